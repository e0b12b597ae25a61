"""The messages of proto/tally/v1, from its descriptor set: generated code would refuse any older protobuf."""

from importlib.resources import files
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_POOL = descriptor_pool.DescriptorPool()
for _file in descriptor_pb2.FileDescriptorSet.FromString((files("tigertally") / "tally.bin").read_bytes()).file:
    _POOL.Add(_file)


def message(name: str) -> Any:
    """The class of a message."""
    return message_factory.GetMessageClass(_POOL.FindMessageTypeByName(f"tally.v1.{name}"))


def encode(name: str, /, **fields: object) -> bytes:
    """Ascending fields and no defaults, which is the only encoding of a signed body that nodes take."""
    return bytes(message(name)(**fields).SerializeToString(deterministic=True))
