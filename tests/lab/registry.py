#!/usr/bin/env python3
"""registry.py ARCHIVE ADDRESS PORT: serves one image, under every name, as a registry would.

ARCHIVE is the result of `ctr images export`. The registry has no TLS and accepts no uploads.
"""
import http.server
import json
import sys
import tarfile


def main(archive, address, port):
    with tarfile.open(archive) as tar:
        files = {entry.name: tar.extractfile(entry).read() for entry in tar if entry.isfile()}
    image = json.loads(files["index.json"])["manifests"][0]

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_HEAD(self):
            path = self.path.split("?")[0]
            is_manifest = "/manifests/" in path
            digest = image["digest"] if is_manifest else path.rsplit("/", 1)[1]
            body = files.get("blobs/" + digest.replace(":", "/"), b"")
            self.send_response(200 if body else 404)
            self.send_header("Content-Type", image["mediaType"] if is_manifest else "application/octet-stream")
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Docker-Content-Digest", digest)
            self.end_headers()
            return body

        def do_GET(self):
            self.wfile.write(self.do_HEAD())

    http.server.ThreadingHTTPServer((address, int(port)), Handler).serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
