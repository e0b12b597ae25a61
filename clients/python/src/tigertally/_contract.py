"""Loads proto/tally/v1 from its descriptor set, because generated code rejects older protobuf runtimes."""

from importlib.resources import files
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_POOL = descriptor_pool.DescriptorPool()
for _file in descriptor_pb2.FileDescriptorSet.FromString((files("tigertally") / "tally.bin").read_bytes()).file:
    _POOL.Add(_file)


def message(name: str) -> Any:
    """Returns the class of the named message."""
    return message_factory.GetMessageClass(_POOL.FindMessageTypeByName(f"tally.v1.{name}"))


def encode(name: str, /, **fields: object) -> bytes:
    """Encodes canonically, as nodes require for signed bodies: fields in ascending order, defaults omitted."""
    return bytes(message(name)(**fields).SerializeToString(deterministic=True))
