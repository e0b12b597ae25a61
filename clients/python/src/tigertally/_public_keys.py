"""Pinned public keys, and verification with them."""

import hashlib
import json
from typing import TypeAlias

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa, utils

from ._encoding import base64url
from .errors import UsageError

PublicKey: TypeAlias = ed25519.Ed25519PublicKey | ec.EllipticCurvePublicKey | rsa.RSAPublicKey

# The length of an Ed25519 key, and of a coordinate on secp256k1.
_FIELD_BYTES = 32
_HASHES = {32: hashes.SHA256(), 48: hashes.SHA384(), 64: hashes.SHA512()}
_NIST_CURVES = ("secp256r1", "secp384r1")

PKCS1 = padding.PKCS1v15()
PSS = padding.PSS(padding.MGF1(hashes.SHA256()), salt_length=32)


def load(pinned: bytes | str) -> PublicKey:
    """Reads a SubjectPublicKeyInfo in PEM or DER, or the 32 bytes of an Ed25519 key."""
    try:
        encoded = pinned.encode() if isinstance(pinned, str) else bytes(memoryview(pinned))
        if len(encoded) == _FIELD_BYTES and not isinstance(pinned, str):
            return ed25519.Ed25519PublicKey.from_public_bytes(encoded)
        if (start := encoded.find(b"-----BEGIN")) >= 0:
            key = serialization.load_pem_public_key(encoded[start:])
        else:
            key = serialization.load_der_public_key(encoded)
        if isinstance(key, ed25519.Ed25519PublicKey | ec.EllipticCurvePublicKey | rsa.RSAPublicKey):
            return key
    except (TypeError, ValueError, UnsupportedAlgorithm):
        pass
    raise UsageError(
        "`public_key` must be the PEM that `tally key export` prints (in UTF-8), the same in DER, "
        "or the 32 bytes of an Ed25519 key"
    )


def curve_name(key: PublicKey) -> str:
    return key.curve.name if isinstance(key, ec.EllipticCurvePublicKey) else ""


def digest_to_sign(key: PublicKey, digest: bytes) -> bytes:
    """ECDSA uses only as many bytes of a digest as its curve has, and nodes accept no more."""
    takes_any_hash = isinstance(key, rsa.RSAPublicKey) or curve_name(key) in _NIST_CURVES
    if len(digest) not in (_HASHES if takes_any_hash else (_FIELD_BYTES,)):
        raise UsageError("a digest has 32 bytes, or also 48 or 64 for a P-256, P-384 or RSA PKCS#1 key")
    return digest[: key.key_size // 8] if isinstance(key, ec.EllipticCurvePublicKey) else digest


def verifies_digest(
    key: PublicKey, digest: bytes, signature: bytes, paddings: tuple[padding.AsymmetricPadding, ...] = (PSS, PKCS1)
) -> bool:
    """An RSA public key does not name its padding, so by default either counts. Its HSM signs with only one."""
    try:
        if isinstance(key, ed25519.Ed25519PublicKey):
            key.verify(signature, digest)
        elif isinstance(key, ec.EllipticCurvePublicKey):
            size = key.key_size // 8
            der = utils.encode_dss_signature(int.from_bytes(signature[:size]), int.from_bytes(signature[size:]))
            key.verify(der, digest, ec.ECDSA(utils.Prehashed(_HASHES[len(digest)])))
            return len(signature) == 2 * size
        elif len(paddings) > 1:
            return any(verifies_digest(key, digest, signature, (one,)) for one in paddings)
        else:
            key.verify(signature, digest, paddings[0], utils.Prehashed(_HASHES[len(digest)]))
    except InvalidSignature:
        return False
    return True


def verifies_message(key: PublicKey, content: bytes, signature: bytes) -> bool:
    is_hashed = not isinstance(key, ed25519.Ed25519PublicKey)
    hash_of = hashlib.sha384 if curve_name(key) == "secp384r1" else hashlib.sha256
    return verifies_digest(key, hash_of(content).digest() if is_hashed else content, signature)


def secp256k1_point(encoded: bytes | str) -> ec.EllipticCurvePublicKey:
    """Reads a compressed point, which threshold keys have, or the SubjectPublicKeyInfo of an HSM key."""
    if isinstance(encoded, bytes) and len(encoded) == 1 + _FIELD_BYTES:
        return ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256K1(), encoded)
    key = load(encoded)
    if not (isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name == "secp256k1"):
        raise UsageError("the public key is not a secp256k1 key")
    return key


def compressed(key: ec.EllipticCurvePublicKey) -> bytes:
    return key.public_bytes(serialization.Encoding.X962, serialization.PublicFormat.CompressedPoint)


def thumbprint(key: ec.EllipticCurvePublicKey | rsa.RSAPublicKey) -> str:
    """The JWK thumbprint (RFC 7638) of a P-256, P-384 or RSA key."""
    if isinstance(key, rsa.RSAPublicKey):
        numbers = {"e": key.public_numbers().e, "n": key.public_numbers().n}
        members = {name: base64url(value.to_bytes((value.bit_length() + 7) // 8)) for name, value in numbers.items()}
        members["kty"] = "RSA"
    else:
        numbers = {"x": key.public_numbers().x, "y": key.public_numbers().y}
        members = {name: base64url(value.to_bytes(key.key_size // 8)) for name, value in numbers.items()}
        members |= {"crv": f"P-{key.key_size}", "kty": "EC"}
    return base64url(hashlib.sha256(json.dumps(members, separators=(",", ":"), sort_keys=True).encode()).digest())
