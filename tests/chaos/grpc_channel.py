"""Unary gRPC calls on one HTTP/2 connection (RFC 9113).

etcd's JSON gateway would be simpler, but it rejects client certificates with a common name once
authentication is enabled.
"""
import ssl
import struct
from enum import IntEnum

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
SETTINGS_INITIAL_WINDOW_SIZE = 4
# More than a connection ever receives, so flow control needs no further attention.
WINDOW = 2**30

END_STREAM = 0x1
ACK = 0x1
END_HEADERS = 0x4

# The length in three bytes, the type, the flags and the stream.
FRAME_HEADER = struct.Struct(">3sBBI")
# Whether the message is compressed, and its length.
MESSAGE_PREFIX = struct.Struct(">BI")


class Frame(IntEnum):
    """The types of frame that a client has to handle."""

    DATA = 0
    HEADERS = 1
    RST_STREAM = 3
    SETTINGS = 4
    PING = 6
    GOAWAY = 7
    WINDOW_UPDATE = 8


class Channel:
    """A connection for one call at a time. Every failure is an OSError."""

    def __init__(self, connection: ssl.SSLSocket):
        self._connection = connection
        self._reader = connection.makefile("rb")
        self._next_stream = 1

    def __enter__(self):
        return self

    def __exit__(self, *_exception):
        self.close()

    def close(self) -> None:
        self._reader.close()
        self._connection.close()

    def call(self, path: str, request: bytes) -> bytes:
        """Sends an encoded request, and returns the encoded response."""
        stream = self._next_stream
        self._next_stream += 2
        frames = _opening() if stream == 1 else b""
        frames += _frame(Frame.HEADERS, END_HEADERS, stream, _request_headers(path))
        message = MESSAGE_PREFIX.pack(False, len(request)) + request
        frames += _frame(Frame.DATA, END_STREAM, stream, message)
        self._connection.sendall(frames)

        response = self._receive(stream)
        # An error has only trailers. Reading its status would need a decoder for HPACK.
        if not response:
            raise OSError(f"{path} returned an error")
        return response[MESSAGE_PREFIX.size :]

    def _receive(self, wanted_stream: int) -> bytes:
        """Returns the data of a stream once it has ended."""
        data = bytearray()
        while True:
            length, kind, flags, stream = FRAME_HEADER.unpack(self._read(FRAME_HEADER.size))
            payload = self._read(int.from_bytes(length, "big"))
            if kind in (Frame.RST_STREAM, Frame.GOAWAY):
                raise OSError("the server ended the call")
            if kind == Frame.SETTINGS and not flags & ACK:
                self._connection.sendall(_frame(Frame.SETTINGS, ACK, 0, b""))
            if kind == Frame.PING and not flags & ACK:
                self._connection.sendall(_frame(Frame.PING, ACK, 0, payload))
            if stream != wanted_stream:
                continue
            if kind == Frame.DATA:
                data += payload
            if kind in (Frame.DATA, Frame.HEADERS) and flags & END_STREAM:
                return bytes(data)

    def _read(self, length: int) -> bytes:
        data = self._reader.read(length)
        if len(data) < length:
            raise OSError("the server closed the connection")
        return data


def _frame(kind: Frame, flags: int, stream: int, payload: bytes) -> bytes:
    return FRAME_HEADER.pack(len(payload).to_bytes(3, "big"), kind, flags, stream) + payload


def _opening() -> bytes:
    settings = struct.pack(">HI", SETTINGS_INITIAL_WINDOW_SIZE, WINDOW)
    window_update = _frame(Frame.WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW))
    return PREFACE + _frame(Frame.SETTINGS, 0, 0, settings) + window_update


def _request_headers(path: str) -> bytes:
    """Encodes literal fields without indexing (RFC 7541, section 6.2.2), of under 127 bytes."""
    headers = {
        ":method": "POST",
        ":scheme": "https",
        ":path": path,
        ":authority": "etcd",
        "content-type": "application/grpc",
        "te": "trailers",
    }
    block = b""
    for name, value in headers.items():
        block += bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode()
    return block
