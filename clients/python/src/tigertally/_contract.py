"""Loads proto/tally/v1 from its descriptor set, because generated code rejects older protobuf runtimes."""

from importlib.resources import files
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

from .errors import UsageError, WrongAnswer

_FILES = descriptor_pb2.FileDescriptorSet.FromString((files("tigertally") / "tally.bin").read_bytes()).file
_POOL = descriptor_pool.DescriptorPool()
for _file in _FILES:
    _POOL.Add(_file)

_PATHS = {
    method.name: f"/{file.package}.{service.name}/{method.name}"
    for file in _FILES
    for service in file.service
    if not service.name.startswith(("Peer", "Replica"))
    for method in service.method
}


def path_of(method: str) -> str:
    """Returns the gRPC path of a method of the clients' services."""
    return _PATHS[method]


def message(name: str) -> Any:
    """Returns the class of the named message."""
    return message_factory.GetMessageClass(_POOL.FindMessageTypeByName(f"tally.v1.{name}"))


def encode(name: str, /, **fields: object) -> bytes:
    """Encodes canonically, as nodes require for signed bodies: fields in ascending order, defaults omitted."""
    try:
        return bytes(message(name)(**fields).SerializeToString(deterministic=True))
    except (TypeError, ValueError):
        # Protobuf's own message quotes the value, which may be a secret.
        raise UsageError(f"an argument has the wrong type or range for {name} ({', '.join(fields)})") from None


def decode(name: str, encoded: bytes) -> Any:
    """Decodes a message that a node has sent."""
    try:
        return message(name).FromString(encoded)
    except DecodeError:
        raise WrongAnswer(f"the node's response is not a valid {name}") from None


def encode_numbered(*fields: bytes | int) -> bytes:
    """Canonically encodes fields 1, 2, 3... of a message of `tally.formats.v1`, which the descriptor set lacks."""
    return b"".join(
        _varint(number << 3) + _varint(value)
        if isinstance(value, int)
        else _varint(number << 3 | 2) + _varint(len(value)) + value
        for number, value in enumerate(fields, 1)
        if value
    )


def decode_numbered(encoded: bytes) -> dict[int, Any]:
    """Returns the fields of a message that the descriptor set lacks, by number."""
    items: Any = UnknownFieldSet(Empty.FromString(encoded))
    return {item.field_number: item.data for item in items}


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)
