"""Generates data keys, and wraps and unwraps them with a key-encryption key, or KEK (docs/integrate/key-wrapping.md)."""

import base64
import hashlib
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Self, Unpack

from ._contract import encode
from ._encoding import base64url, tagged_hash
from ._session import Answer, Draft, Seed, Session, about
from ._steps import Steps
from .errors import UsageError, WrongAnswer
from .intent import Action, Options, Purpose, without_approval

Context = Mapping[str, str]

_KIND_WRAP_SPEC = 7
_METHODS = {
    Action.GENERATE_DATA_KEY: "GenerateDataKey",
    Action.WRAP: "Wrap",
    Action.UNWRAP: "Unwrap",
    Action.REWRAP: "Rewrap",
}

# Limits that nodes enforce, in bytes.
_DATA_KEY_BYTES, _PLAINTEXT_BYTES, _BLOB_MAX_BYTES = range(16, 65), range(1, 4097), 4320

# The text form is that of `tally wrap`.
_PREFIX = "tally-wrap:v1:"
_MAGIC = b"tlyw\x01"


@dataclass(frozen=True)
class DataKey:
    """A new data key. Store `wrapped`, and forget `plaintext` after use. `repr` omits the plaintext."""

    request_id: str
    plaintext: bytes = field(repr=False)
    wrapped: str


@dataclass(frozen=True)
class _Blob:
    """Wrapped data with its unencrypted header. Only unwrapping authenticates the header."""

    encoded: bytes
    kek: bytes
    version: int
    size: int

    @classmethod
    def parse(cls, encoded: bytes) -> Self | None:
        if not encoded.startswith(_MAGIC) or not len(_MAGIC) < len(encoded) <= _BLOB_MAX_BYTES:
            return None
        end = len(_MAGIC) + 1 + encoded[len(_MAGIC)]
        # After the KEK's name: its version (4 bytes), its ID (16), the plaintext's length (2), and the ciphertext.
        kek, rest = encoded[len(_MAGIC) + 1 : end], encoded[end:]
        version, size, ciphertext = int.from_bytes(rest[:4]), int.from_bytes(rest[20:22]), rest[22:]
        return cls(encoded, kek, version, size) if len(ciphertext) > size else None


def generate_data_key(
    session: Session, /, kek: str, context: Context | None = None, *, size: int = 32, **options: Unpack[Options]
) -> Steps[DataKey]:
    """Generates a data key of `size` bytes in the HSM. Unwrapping it needs the same `context`, which is logged."""
    if size not in _DATA_KEY_BYTES:
        raise UsageError("a data key has 16 to 64 bytes")
    answer = yield from _submit(session, lambda _: data_key_draft(kek, context, size), options)
    return DataKey(answer.request_id, _plaintext(answer, size), _wrapped(answer, kek, size))


def wrap(
    session: Session, /, kek: str, plaintext: bytes, context: Context | None = None, **options: Unpack[Options]
) -> Steps[str]:
    """Wraps 1 to 4096 bytes, and returns them as one line of text."""
    if not isinstance(plaintext, bytes | bytearray):
        raise UsageError(f"the plaintext must be bytes, not {type(plaintext).__name__}: wrap(kek, plaintext, context)")
    if len(plaintext) not in _PLAINTEXT_BYTES:
        raise UsageError("the plaintext must be 1 to 4096 bytes; encrypt larger data with a data key")
    answer = yield from _submit(session, lambda seed: wrap_draft(kek, context, bytes(plaintext), seed.salt), options)
    return _wrapped(answer, kek, len(plaintext))


def unwrap(
    session: Session, /, kek: str, wrapped: str, context: Context | None = None, **options: Unpack[Options]
) -> Steps[bytes]:
    """Returns the plaintext of wrapped data."""
    blob = _read(wrapped, kek)
    answer = yield from _submit(session, lambda _: blob_draft(Action.UNWRAP, kek, context, blob.encoded), options)
    return _plaintext(answer, blob.size)


def rewrap(
    session: Session, /, kek: str, wrapped: str, context: Context | None = None, **options: Unpack[Options]
) -> Steps[str]:
    """Wraps data again with the KEK's newest version. The client does not see the plaintext."""
    blob = _read(wrapped, kek)
    answer = yield from _submit(session, lambda _: blob_draft(Action.REWRAP, kek, context, blob.encoded), options)
    return _wrapped(answer, kek, blob.size)


def data_key_draft(kek: str, context: Context | None, size: int) -> Draft:
    return _draft(Action.GENERATE_DATA_KEY, kek, context, {"bytes": size, "plaintext": True}, {})


def wrap_draft(kek: str, context: Context | None, plaintext: bytes, salt: bytes) -> Draft:
    commitment = tagged_hash("tally/v1/wrap-plaintext", salt, plaintext)
    return _draft(Action.WRAP, kek, context, {"digest": commitment}, {"salt": salt, "plaintext": plaintext})


def blob_draft(action: Action, kek: str, context: Context | None, blob: bytes) -> Draft:
    return _draft(action, kek, context, {"digest": hashlib.sha256(blob).digest()}, {"wrapped": blob})


def _draft(
    action: Action, kek: str, context: Context | None, spec: Mapping[str, object], beside: Mapping[str, object]
) -> Draft:
    context = {} if context is None else context
    if not isinstance(context, Mapping) or not all(isinstance(text, str) for pair in context.items() for text in pair):
        raise UsageError("the context must be a mapping of strings to strings")
    # Code points sort as their UTF-8 bytes do, which is the order that nodes require.
    pairs = [{"key": key, "value": value} for key, value in sorted(context.items())]
    content = encode("WrapSpecBody", context=pairs, call=action, **spec)
    intent = {"action": action, "key": kek, "kind": _KIND_WRAP_SPEC, "content": content, "purpose": Purpose.WRAP}
    return Draft(_METHODS[action], intent, beside)


def _submit(session: Session, build: Callable[[Seed], Draft], options: Options) -> Steps[Answer]:
    return session.submit(build, without_approval(options))


def _read(wrapped: str, kek: str) -> _Blob:
    # Editors add a byte order mark and line ends.
    text = wrapped.removeprefix("\ufeff").strip() if isinstance(wrapped, str) else ""
    found = re.fullmatch(f"{_PREFIX}([A-Za-z0-9_-]{{1,{2 * _BLOB_MAX_BYTES}}})", text)
    is_base64 = found and len(found[1]) % 4 != 1
    blob = _Blob.parse(base64.urlsafe_b64decode(found[1] + "==")) if found and is_base64 else None
    if not blob:
        raise UsageError(f"`wrapped` is not wrapped data: expected one line of text that begins with `{_PREFIX}`")
    if blob.kek != kek.encode():
        raise UsageError(f"the data was wrapped with the KEK {blob.kek.decode(errors='replace')!r}, not with {kek!r}")
    return blob


def _wrapped(answer: Answer, kek: str, size: int) -> str:
    blob = _Blob.parse(answer.response.wrapped)
    with about(answer.request_id):
        if not blob or (blob.kek, blob.version, blob.size) != (kek.encode(), answer.response.version, size):
            raise WrongAnswer(f"the result is not {size} bytes wrapped with the KEK {kek}")
    return _PREFIX + base64url(blob.encoded)


def _plaintext(answer: Answer, size: int) -> bytes:
    with about(answer.request_id):
        if len(answer.response.plaintext) != size:
            raise WrongAnswer(f"the result is not a plaintext of {size} bytes")
    return bytes(answer.response.plaintext)
