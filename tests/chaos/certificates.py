"""Reads certificates with OpenSSL, and presents them to the members."""
from dataclasses import dataclass
from pathlib import Path

import etcd
import lab
from lab import Host


def read_field(certificate: Path, *options: str) -> str:
    """Returns what `openssl x509` prints for these options. Raises OSError if it fails."""
    result = lab.execute("openssl", "x509", "-noout", "-in", certificate, *options)
    if result.status != 0:
        raise OSError(f"cannot read {certificate}: {result.output}")
    return result.output.strip()


def issuer_name(certificate: Path) -> str:
    return read_field(certificate, "-issuer", "-nameopt", "RFC2253").removeprefix("issuer=CN=")


@dataclass(frozen=True)
class ClientCertificate:
    """An application's certificate, from `quorate cert issue`."""

    directory: Path
    serial: str

    @staticmethod
    def read(directory: Path) -> "ClientCertificate":
        serial = read_field(directory / "tls.crt", "-serial").removeprefix("serial=")
        return ClientCertificate(directory, serial.lower())

    @property
    def name(self) -> str:
        return self.directory.name

    def is_signed_by(self, ca_bundle: Path) -> bool:
        verify = ("openssl", "verify", "-CAfile", ca_bundle, self.directory / "tls.crt")
        return lab.execute(*verify).status == 0

    def is_accepted(self, host: Host, port: int) -> bool:
        """Returns true if the port answers a request with this certificate.

        Raises OSError if the port is closed or silent, which is no proof of a rejection.
        """
        context = etcd.tls_context(self.directory / "tls.crt", self.directory / "tls.key")
        with lab.connect(host, port, timeout=15) as connection:
            try:
                # With TLS 1.3, the client's handshake ends before the server has judged it.
                with context.wrap_socket(connection) as tls:
                    tls.sendall(b"GET /version HTTP/1.1\r\nHost: etcd\r\n\r\n")
                    return tls.recv(64).startswith(b"HTTP/")
            except TimeoutError:
                raise
            except OSError:
                return False
