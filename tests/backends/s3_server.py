"""An in-memory S3 server with one bucket. Prints its port. Like GCS, it has no bulk delete.
These arguments add a fault:

careless       It ignores If-None-Match.
bare-etags     Like Ceph, it refuses If-Match with quotes.
never-matches  It refuses every If-Match.
overloaded     After the first write of a state, five get 503, and then every second one gets 429.

It rejects the access key "expired", lets "reader" only read, and sends "endless-STATUS" a reply
without an end. It also serves the key of an IAM role, like a machine's metadata service."""

import itertools
import json
import logging
import re
import sys
import threading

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

writes = itertools.count()
# S3 tests the condition of a write and writes in one step. moto does not, and could give two runs the lock.
one_at_a_time = threading.Lock()
ROLE = {"AccessKeyId": "a", "SecretAccessKey": "b", "Token": "c", "Expiration": "2999-01-01T00:00:00Z"}


def refusal(environ, key):
    """Returns the status with which a request is refused, if it is."""
    method = environ["REQUEST_METHOD"]
    if method == "POST" and environ["QUERY_STRING"].startswith("delete"):
        return "501 Not Implemented"
    if key == "expired" or (key == "reader" and method != "GET"):
        return "403 Forbidden"
    if tag := environ.get("HTTP_IF_MATCH"):
        if "never-matches" in sys.argv or ("bare-etags" in sys.argv and '"' in tag):
            return "412 Precondition Failed"
    if "overloaded" in sys.argv and method == "PUT" and environ["PATH_INFO"].endswith(".json"):
        earlier = next(writes)
        if 1 <= earlier <= 5:
            return "503 Slow Down"
        if earlier % 2:
            return "429 Too Many Requests"
    return None


def limited(environ, start_response):
    key = "".join(re.findall("Credential=([^/]*)", environ.get("HTTP_AUTHORIZATION", "")))
    if environ["PATH_INFO"].startswith("/latest/"):
        start_response("200 OK", [])
        return [json.dumps(ROLE).encode() if environ["PATH_INFO"].endswith("/role") else b"role"]
    if key.startswith("endless-"):
        start_response(key.removeprefix("endless-") + " Endless", [])
        return itertools.repeat(b" " * 2**20)
    if status := refusal(environ, key):
        start_response(status, [("Content-Length", "0")])
        return []
    if "careless" in sys.argv:
        environ.pop("HTTP_IF_NONE_MATCH", None)
    with one_at_a_time:
        return whole(environ, start_response)


server._server.app = limited
print(port, flush=True)
server._thread.join()
