"""A GitLab-style HTTP state backend with basic authentication and POST/DELETE locking.
A file named "cut" in the state directory injects a write fault: "before" or "after" drops the
connection before or after the state is stored, "hang" never responds, and "lost" stores one write
but returns 502. An optional number after the word is how many writes succeed first.
A line "METHOD PATH STATUS" in the file "answers" makes one such request only return that status.
The file "no-project" makes it answer as GitLab does for an unknown project, and "endless" makes the
state endless. Like GitLab, it reports a lock with the operation and the path of the refused request.
An optional second argument enables mutual TLS. It names a directory that contains "server.pem",
"server.key" and "ca.pem"."""

import base64
import contextlib
import http.server
import json
import os
import ssl
import sys
import time

USER = "Basic " + base64.b64encode(b"ada:hunter2-http").decode()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self, status, body=b""):
        self.send_response(status)
        if status == 301:
            self.send_header("Location", "/state")
        if status == 429:
            self.send_header("Retry-After", "1")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def answer_endlessly(self):
        self.send_response(200)
        self.end_headers()
        self.close_connection = True
        with contextlib.suppress(OSError):
            while True:
                self.wfile.write(b" " * 2**20)

    def lock(self):
        try:
            with open("lock", "rb") as file:
                return file.read()
        except FileNotFoundError:
            return None

    def body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def cut(self):
        self.close_connection = True
        self.connection.shutdown(2)

    def when(self):
        if not os.path.exists("cut"):
            return ""
        when, _, well = open("cut").read().partition(" ")
        if well in ("", "0"):
            return when
        with open("cut", "w") as file:
            file.write("%s %d" % (when, int(well) - 1))
        return ""

    def is_refused(self):
        if self.headers.get("Authorization") != USER:
            self.answer(401)
            return True
        if os.path.exists("no-project"):
            self.answer(404, b'{"message":"404 Project Not Found"}')
            return True
        lines = open("answers").read().splitlines() if os.path.exists("answers") else []
        request = "%s %s " % (self.command, self.path.partition("?")[0])
        for line in lines:
            if line.startswith(request):
                lines.remove(line)
                with open("answers", "w") as file:
                    file.write("\n".join(lines))
                self.answer(int(line.removeprefix(request)))
                return True
        return False

    def do_GET(self):
        if self.is_refused():
            return
        if os.path.exists("endless"):
            return self.answer_endlessly()
        if not os.path.exists("state"):
            return self.answer(404, b'{"message":"404 Not found"}')
        with open("state", "rb") as file:
            self.answer(200, file.read())

    def do_POST(self):
        text = self.body()
        if self.is_refused():
            return
        path, _, query = self.path.partition("?")
        held = self.lock()
        if path == "/state/lock":
            try:
                with open("lock", "xb") as file:
                    file.write(text)
            except FileExistsError:
                asked, stored = json.loads(text), json.loads(self.lock() or "{}")
                info = {name: asked[name] for name in ("Operation", "Path")}
                info |= {name: stored.get(name, "") for name in ("ID", "Who", "Created")}
                return self.answer(423, json.dumps(info).encode())
            return self.answer(200)
        if held is not None and query != "ID=" + json.loads(held)["ID"]:
            return self.answer(423, held)
        when = self.when()
        if when == "before":
            return self.cut()
        if when == "hang":
            open("hanging", "w").close()
            time.sleep(3600)
        # GitLab rejects a serial that it has already stored.
        serial = "%d\n" % json.loads(text)["serial"]
        if os.path.exists("serials") and serial in open("serials").readlines():
            return self.answer(422)
        # Write atomically, as a database would.
        with open("state.new", "wb") as file:
            file.write(text)
        os.replace("state.new", "state")
        with open("serials", "a") as file:
            file.write(serial)
        if when == "after":
            return self.cut()
        if when == "lost":
            os.remove("cut")
            return self.answer(502)
        self.answer(200)

    def do_DELETE(self):
        text = self.body()
        if self.is_refused():
            return
        held = self.lock()
        if held is not None and json.loads(text)["ID"] != json.loads(held)["ID"]:
            return self.answer(409, held)
        if held is not None:
            os.remove("lock")
        self.answer(200)

    def log_message(self, *_):
        pass


os.chdir(sys.argv[1])
server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
if len(sys.argv) > 2:
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=sys.argv[2] + "/ca.pem")
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_cert_chain(sys.argv[2] + "/server.pem", sys.argv[2] + "/server.key")
    server.socket = tls.wrap_socket(server.socket, server_side=True)
print(server.server_address[1], flush=True)
server.serve_forever()
