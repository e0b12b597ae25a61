"""Encodings that several calls share."""

import base64
import hashlib


def base64url(data: bytes) -> str:
    """Base64url without padding."""
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def tagged_hash(tag: str, *fields: bytes | str) -> bytes:
    """The SHA-256 of the tag and the fields, each preceded by its length (`TokenService` in token.proto)."""
    items = [item.encode() if isinstance(item, str) else item for item in (tag, *fields)]
    return hashlib.sha256(b"".join(len(item).to_bytes(8) + item for item in items)).digest()
