"""Signs JSON Web Tokens (docs/integrate/jwt.md)."""

import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, Unpack

from cryptography.hazmat.primitives.asymmetric import ec, rsa

from . import _public_keys
from ._contract import encode, encode_numbered
from ._encoding import base64url
from ._session import Draft, Seed, Session, about
from ._steps import Steps
from .errors import UsageError, wrong_signature
from .intent import KIND_EXACT, Action, Options, Purpose

Algorithm = Literal["ES256", "ES384", "RS256", "PS256"]

_CURVES = {"ES256": "secp256r1", "ES384": "secp384r1"}

# The claims that `JwtBody` has fields for, and `jti`, which it must not reveal.
_REGISTERED = {"iss", "aud", "sub", "iat", "exp", "jti"}
# 128 random bits keep an auditor from rebuilding the token.
_JTI_BYTES = 16
# The longest signing input that nodes accept.
_SIGNING_INPUT_MAX_BYTES = 16 * 1024
# The longest `kid` or `typ` that nodes accept.
_HEADER_TEXT_MAX_BYTES = 512
# The 20 bytes of a SHA-1 digest in canonical Base64url. Microsoft's libraries add padding.
_X5T = "[A-Za-z0-9_-]{26}[AEIMQUYcgkosw048]=?"


@dataclass(frozen=True)
class Jwt:
    """A signed token. `repr` omits it, because it is a credential."""

    request_id: str
    rule: str
    token: str = field(repr=False)


def sign_jwt(
    session: Session,
    /,
    key: str,
    public_key: bytes | str,
    claims: Mapping[str, Any],
    *,
    algorithm: Algorithm,
    lifetime: int,
    kid: str | None = None,
    typ: str = "JWT",
    x5t: str | None = None,
    **options: Unpack[Options],
) -> Steps[Jwt]:
    """Signs a JWT that is valid for `lifetime` seconds. Adds `exp`, and `iat` and `jti` if they are absent.

    `kid`, `typ` and `x5t` go into the header. The default `kid` is the key's thumbprint (RFC 7638).
    """
    pinned = _public_keys.load(public_key)
    thumbprint = _key_id(pinned, algorithm)
    header = _header(algorithm, typ, thumbprint if kid is None else kid, x5t)
    if "exp" in claims:
        raise UsageError("the claims contain `exp`; give the lifetime instead")
    if type(lifetime) is not int or lifetime <= 0 or type(claims.get("iat", 0)) is not int:
        raise UsageError("`lifetime` and `iat` must be whole numbers of seconds, and `lifetime` must be positive")

    def build(seed: Seed) -> Draft:
        payload = {"iat": seed.now_ms // 1000, "jti": base64url(seed.salt[:_JTI_BYTES]), **claims}
        payload["exp"] = payload["iat"] + lifetime
        return jwt_draft(key, header, payload, _segment(header, ensure_ascii=False) + b"." + _segment(payload))

    answer = yield from session.submit(build, options)
    signing_input, signature = answer.draft.beside["jwt_signing_input"], answer.response.signature.bytes
    digest, padding = (
        _digest(algorithm, signing_input),
        _public_keys.PSS if algorithm == "PS256" else _public_keys.PKCS1,
    )
    with about(answer.request_id):
        if not _public_keys.verifies_digest(pinned, digest, signature, (padding,)):
            raise wrong_signature("JWT", key)
    return Jwt(answer.request_id, answer.response.rule, f"{signing_input.decode()}.{base64url(signature)}")


def jwt_draft(key: str, header: Mapping[str, str], payload: Mapping[str, Any], signing_input: bytes) -> Draft:
    """The intent has what the rules see. The signing input is sent beside it, and is not logged."""
    if len(signing_input) > _SIGNING_INPUT_MAX_BYTES:
        raise UsageError("the JWT exceeds 16 KiB without its signature")
    audience = payload.get("aud", [])
    audiences = list(audience) if isinstance(audience, list | tuple) else [audience]
    issuer, subject = payload.get("iss", ""), payload.get("sub", "")
    if not all(isinstance(text, str) for text in (issuer, subject, *audiences, *payload)):
        raise UsageError("`iss`, `sub` and the claims' names must be strings, and `aud` a string or a list of strings")
    body = encode(
        "JwtBody",
        algorithm=header["alg"],
        type=header.get("typ", ""),
        issuer=issuer,
        audiences=audiences,
        subject=subject,
        issued_at=payload["iat"],
        expires_at=payload["exp"],
        claims=sorted(payload.keys() - _REGISTERED),
        digest=_digest(header["alg"], signing_input),
    )
    intent = {"action": Action.SIGN, "key": key, "kind": KIND_EXACT, "purpose": Purpose.MESSAGE}
    return Draft("Sign", intent | {"content": encode_numbered(b"sign_jwt", body)}, {"jwt_signing_input": signing_input})


def _header(algorithm: str, typ: str, kid: str, x5t: str | None) -> dict[str, str]:
    for text in (typ, kid):
        is_plain = isinstance(text, str) and re.fullmatch(r"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]+", text)
        if not is_plain or len(text.encode()) > _HEADER_TEXT_MAX_BYTES:
            raise UsageError("`kid` and `typ` must have 1 to 512 bytes, with no control characters")
    if x5t is not None and not re.fullmatch(_X5T, str(x5t)):
        raise UsageError("`x5t` must be the certificate's SHA-1 digest in Base64url, not in hex")
    return {"alg": algorithm, "typ": typ, "kid": kid} | ({"x5t": x5t} if x5t else {})


def _digest(algorithm: str, signing_input: bytes) -> bytes:
    return hashlib.new("sha384" if algorithm == "ES384" else "sha256", signing_input).digest()


def _key_id(key: _public_keys.PublicKey, algorithm: str) -> str:
    if isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name == _CURVES.get(algorithm):
        return _public_keys.thumbprint(key)
    if isinstance(key, rsa.RSAPublicKey) and algorithm in ("RS256", "PS256"):
        return _public_keys.thumbprint(key)
    raise UsageError("`algorithm` must be ES256 for a P-256 key, ES384 for P-384, or RS256 or PS256 for an RSA key")


def _segment(members: Mapping[str, Any], ensure_ascii: bool = True) -> bytes:
    try:
        text = json.dumps(members, separators=(",", ":"), allow_nan=False, ensure_ascii=ensure_ascii)
        return base64url(text.encode()).encode()
    except (TypeError, ValueError) as error:
        raise UsageError(f"the claims are not JSON: {error}") from None
