#!/usr/bin/env python3
"""gaps.py KUBECONFIG_JSON NODE...: measures how long the workload and the API fail to answer.

Sends a request to each of them every second, on a new connection, and retries it until it succeeds.
A gap is the time from the first try to the answer. Prints "watching" at the start, and the longest
gaps in seconds, as JSON, when its input ends.
"""
import base64
import collections
import http.client
import json
import ssl
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

# These two are in workload.yaml.
NODE_PORT = 30001
PAGE = b"from-the-secret"
# The last request is abandoned after this many seconds, which is more than any test accepts.
PATIENCE = 15
FAILURES = (OSError, http.client.HTTPException)


def expect(connection, path, content):
    with closing(connection):
        connection.connect()
        connection.sock.settimeout(5)
        connection.request("GET", path)
        response = connection.getresponse()
        if content not in response.read():
            raise http.client.HTTPException(f"unexpected answer with status {response.status}")


class Service:
    """Uses the node port of one node, and of the next after a failure, as a load balancer does."""

    def __init__(self, nodes):
        self.nodes = collections.deque(nodes)

    def request(self):
        try:
            # The kernel accepts a connection at once, however busy the machine is.
            expect(http.client.HTTPConnection(self.nodes[0], NODE_PORT, timeout=0.2), "/", PAGE)
        except FAILURES:
            self.nodes.rotate()
            raise


class Api:
    """Reads the Secret through the control plane endpoint, which needs a quorum of etcd."""

    def __init__(self, kubeconfig):
        cluster = kubeconfig["clusters"][0]["cluster"]
        user = kubeconfig["users"][0]["user"]
        self.endpoint = cluster["server"].removeprefix("https://")
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname = "tls-server-name" not in cluster
        authority = base64.b64decode(cluster["certificate-authority-data"])
        self.tls.load_verify_locations(cadata=authority.decode())
        with tempfile.NamedTemporaryFile(buffering=0) as identity:
            identity.write(base64.b64decode(user["client-certificate-data"]))
            identity.write(base64.b64decode(user["client-key-data"]))
            self.tls.load_cert_chain(identity.name)

    def request(self):
        connection = http.client.HTTPSConnection(self.endpoint, timeout=4, context=self.tls)
        expect(connection, "/api/v1/namespaces/judge/secrets/web", base64.b64encode(PAGE))


def gap(target, ended):
    begun = time.monotonic()
    failures = set()
    while not ended.is_set() or time.monotonic() - begun < PATIENCE:
        try:
            target.request()
            break
        except FAILURES as failure:
            failures.add(str(failure))
            time.sleep(0.1)
    seconds = time.monotonic() - begun
    if seconds > 3:
        name = type(target).__name__
        print(f"{time.strftime('%T')} {name}: {seconds:.1f} s {sorted(failures)}", file=sys.stderr)
    return seconds


def longest_gap(target, ended):
    longest = gap(target, ended)
    while not ended.is_set():
        ended.wait(1)
        longest = max(longest, gap(target, ended))
    return longest


def main(kubeconfig, *nodes):
    with open(kubeconfig) as file:
        targets = {"service": Service(nodes), "api": Api(json.load(file))}
    ended = threading.Event()
    with ThreadPoolExecutor() as pool:
        gaps = {name: pool.submit(longest_gap, target, ended) for name, target in targets.items()}
        try:
            print("watching", flush=True)
            sys.stdin.read()
        finally:
            ended.set()
    print(json.dumps({name: longest.result() for name, longest in gaps.items()}))


if __name__ == "__main__":
    main(*sys.argv[1:])
