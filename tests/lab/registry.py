#!/usr/bin/env python3
"""Serves images as a registry would, whatever the domain in their names. Accepts no uploads."""
import argparse
import base64
import hashlib
import http.server
import json
import pathlib
import ssl
import tarfile

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar+gzip"
TOKEN = "of-the-lab"


class Images:
    def __init__(self):
        self.blobs = {}  # by digest
        self.manifests = {}  # digests, by REPOSITORY:TAG

    def add_blob(self, media_type, content):
        digest = "sha256:" + hashlib.sha256(content).hexdigest()
        self.blobs[digest] = content
        return {"mediaType": media_type, "digest": digest, "size": len(content)}

    def add_archive(self, path):
        with tarfile.open(path) as tar:
            files = {entry.name: tar.extractfile(entry).read() for entry in tar if entry.isfile()}
        [image] = json.loads(files["manifest.json"])
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": self.add_blob(CONFIG, files[image["Config"]]),
            "layers": [self.add_blob(LAYER, files[layer]) for layer in image["Layers"]],
        }
        digest = self.add_blob(MANIFEST, json.dumps(manifest).encode())["digest"]
        for name in image["RepoTags"]:
            self.manifests[name.split("/", 1)[1]] = digest


def handler(images, withheld, login: str | None, realm: str | None):
    password = login and "Basic " + base64.b64encode(login.encode()).decode()
    admitted = f"Bearer {TOKEN}" if realm else password
    challenge = f'Bearer realm="{realm}",service="lab"' if realm else 'Basic realm="lab"'

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def respond(self, status: int, body: bytes) -> bytes:
            self.send_response(status)
            self.send_header("WWW-Authenticate", challenge)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            return body

        def do_HEAD(self):
            authorization = self.headers["Authorization"]
            if self.path.startswith("/token") and authorization == password:
                return self.respond(200, json.dumps({"token": TOKEN}).encode())
            if login and authorization != admitted:
                return self.respond(401, b"")
            path = self.path.split("?")[0].removeprefix("/v2/")
            repository, kind, reference = path.rsplit("/", 2)
            name = f"{repository}:{reference}"
            digest = images.manifests.get(name, reference)
            body = b"" if name in withheld.read_text().split() else images.blobs.get(digest, b"")
            self.send_response(200 if body else 404)
            media_type = MANIFEST if kind == "manifests" else "application/octet-stream"
            self.send_header("Content-Type", media_type)
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Docker-Content-Digest", digest)
            self.end_headers()
            return body

        def do_GET(self):
            self.wfile.write(self.do_HEAD())

    return Handler


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("archives", nargs="+", help="from mkimage.py or `ctr images export`")
    parser.add_argument("address")
    parser.add_argument("port", type=int)
    parser.add_argument("--tls", nargs=2, metavar=("CERTIFICATE", "KEY"))
    parser.add_argument("--withheld", type=pathlib.Path, default="/dev/null",
                        help="a file, read for each request, with a REPOSITORY:TAG on each line")
    parser.add_argument("--login", metavar="USER:PASSWORD", help="what every pull requires")
    parser.add_argument("--tokens", action="store_true",
                        help="exchange that login for a token, as Docker Hub and Harbor do")
    args = parser.parse_args()
    images = Images()
    realm = f"https://{args.address}:{args.port}/token" if args.tokens else None
    # It listens first, so that an early client waits and does not fail.
    server = http.server.ThreadingHTTPServer(
        (args.address, args.port), handler(images, args.withheld, args.login, realm))
    for archive in args.archives:
        images.add_archive(archive)
    if args.tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*args.tls)
        server.socket = context.wrap_socket(
            server.socket, server_side=True, do_handshake_on_connect=False)
    server.serve_forever()


if __name__ == "__main__":
    main()
