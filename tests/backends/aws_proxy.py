"""An HTTPS proxy that stands in for S3, and says that every bucket is in the region in the file
"region". Prints its port. Its argument is the directory with that file, "s3.pem" and "s3.key"."""

import http.server
import os
import ssl
import sys
from pathlib import Path


class S3(http.server.BaseHTTPRequestHandler):
    def do_HEAD(self):
        self.send_response(301)
        self.send_header("x-amz-bucket-region", Path("region").read_text())
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class Proxy(S3):
    def do_CONNECT(self):
        self.send_response(200)
        self.end_headers()
        with tls.wrap_socket(self.connection, server_side=True) as connection:
            S3(connection, self.client_address, self.server)


os.chdir(sys.argv[1])
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain("s3.pem", "s3.key")
server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
print(server.server_address[1], flush=True)
server.serve_forever()
