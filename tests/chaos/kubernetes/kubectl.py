"""kubectl, with a kubeconfig that only a rotation replaces. A failure raises OSError."""
import contextlib
import http.client
import json
import socket
import subprocess
from collections.abc import Iterator

import lab
from kubernetes.configuration import NEW_RELEASE
from lab import Host

# `tests/lab/workload login` saves it.
KUBECONFIG = lab.DIRECTORY / "workload.kubeconfig"
PROXY_SOCKET = lab.DIRECTORY / "kubectl.sock"


def run(*arguments: str, server: Host | None = None, stdin: str = "") -> str:
    """Runs kubectl against one API server, or else against the control plane endpoint."""
    options = ["--request-timeout=20s"]
    if server:
        options.append(f"--server=https://{server.address}:6443")
    command = _command(*options, *arguments)
    done = subprocess.run(command, input=stdin, capture_output=True, text=True)
    if done.returncode != 0:
        raise OSError(f"kubectl {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout


def get(path: str, server: Host | None = None) -> dict:
    return json.loads(run("get", f"--raw={path}", server=server))


def objects(path: str, server: Host | None = None) -> dict[str, dict]:
    """Returns the objects of a collection, by name."""
    return {item["metadata"]["name"]: item for item in get(path, server)["items"]}


def is_ready(server: Host) -> bool:
    try:
        run("get", "--raw=/readyz", server=server)
    except OSError:
        return False
    return True


class Proxy:
    """`kubectl proxy`, because a process for each request would take the cluster's CPU time."""

    def __init__(self, max_seconds: float):
        command = _command("proxy", f"--unix-socket={PROXY_SOCKET}")
        self._process = subprocess.Popen(
            # With HTTP/2, all requests would share one connection to one API server.
            ["timeout", str(max_seconds), "env", "DISABLE_HTTP2=1", *command],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait()

    def request(self, method: str, path: str, timeout: float, body=None) -> Iterator[dict]:
        """Yields the JSON documents of the response, as they arrive."""
        with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(timeout)
            connection.sock.connect(str(PROXY_SOCKET))
            content = json.dumps(body) if body else None
            try:
                connection.request(method, path, content, {"Content-Type": "application/json"})
                response = connection.getresponse()
                if response.status not in (http.client.OK, http.client.CREATED):
                    raise OSError(f"{method} {path}: status {response.status}")
                yield from map(json.loads, response)
            except (http.client.HTTPException, json.JSONDecodeError) as error:
                raise OSError(f"{method} {path}: {error}") from error


def _command(*arguments: str) -> list[str]:
    kubectl = lab.artifact("kubernetes", "control-plane", NEW_RELEASE) / "kubectl"
    options = [f"--kubeconfig={KUBECONFIG}", f"--cache-dir={lab.DIRECTORY}/kubectl-cache"]
    return [*lab.IN_NETWORK, "env", "NO_PROXY=*", str(kubectl), *options, *arguments]
