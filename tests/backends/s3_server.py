"""An in-memory S3 server with one bucket. Prints its port. Like GCS, it has no bulk delete.
With the argument "careless", it ignores If-None-Match. It rejects the access key "expired"."""

import logging
import sys

import boto3
from moto.server import ThreadedMotoServer

logging.getLogger("werkzeug").setLevel(logging.ERROR)
server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
server.start()
host, port = server.get_host_and_port()
client = boto3.client(
    "s3",
    endpoint_url=f"http://127.0.0.1:{port}",
    region_name="us-east-1",
    aws_access_key_id="ada",
    aws_secret_access_key="hunter2-s3",
)
client.create_bucket(Bucket="states")
whole = server._server.app


def limited(environ, start_response):
    if environ["REQUEST_METHOD"] == "POST" and environ["QUERY_STRING"].startswith("delete"):
        start_response("501 Not Implemented", [("Content-Length", "0")])
        return []
    if "Credential=expired/" in environ.get("HTTP_AUTHORIZATION", ""):
        start_response("403 Forbidden", [("Content-Length", "0")])
        return []
    if "careless" in sys.argv:
        environ.pop("HTTP_IF_NONE_MATCH", None)
    return whole(environ, start_response)


server._server.app = limited
print(port, flush=True)
server._thread.join()
