"""The part of the Protocol Buffers wire format that etcd's API uses.

See https://protobuf.dev/programming-guides/encoding/.
"""
from collections import defaultdict

VARINT = 0
LENGTH_DELIMITED = 2


def encode(fields: dict[int, int | str | bytes]) -> bytes:
    """Encodes a message from its field numbers and values. A nested message is passed encoded."""
    encoded = b""
    for number, value in fields.items():
        if isinstance(value, int):
            encoded += _encode_varint(number << 3 | VARINT) + _encode_varint(value)
        else:
            content = value.encode() if isinstance(value, str) else value
            encoded += _encode_varint(number << 3 | LENGTH_DELIMITED)
            encoded += _encode_varint(len(content)) + content
    return encoded


class Message:
    """A decoded message. A field that is absent has its type's default value."""

    def __init__(self, encoded: bytes):
        self._fields = defaultdict(list)
        position = 0
        while position < len(encoded):
            tag, position = _decode_varint(encoded, position)
            number, wire_type = divmod(tag, 8)
            if wire_type == VARINT:
                value, position = _decode_varint(encoded, position)
            elif wire_type == LENGTH_DELIMITED:
                length, position = _decode_varint(encoded, position)
                value = encoded[position : position + length]
                position += length
            else:
                raise ValueError(f"field {number} has the unsupported wire type {wire_type}")
            self._fields[number].append(value)

    def integer(self, number: int) -> int:
        return self._last(number, 0)

    def text(self, number: int) -> str:
        return self._last(number, b"").decode()

    def message(self, number: int) -> "Message":
        return Message(self._last(number, b""))

    def messages(self, number: int) -> list["Message"]:
        return [Message(encoded) for encoded in self._fields[number]]

    def _last(self, number, default):
        values = self._fields[number]
        return values[-1] if values else default


def _encode_varint(value: int) -> bytes:
    encoded = bytearray()
    while value >= 0x80:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def _decode_varint(encoded: bytes, position: int) -> tuple[int, int]:
    """Returns the value at a position, and the position after it."""
    value = 0
    shift = 0
    while True:
        byte = encoded[position]
        position += 1
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            return value, position
