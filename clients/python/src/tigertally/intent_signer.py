"""An intent key that stays in a KMS, TPM or HSM."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from contextlib import suppress

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils

from . import _public_keys
from .errors import IntentSignerError, UsageError

# The order of P-256 (FIPS 186-5). Nodes accept only low-s signatures.
_P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_SCALAR_BYTES = 32
SIGNATURE_BYTES = 2 * _SCALAR_BYTES

_FAILED = "the intent signer failed; repeat the call with the same request ID"
_INVALID = (
    "the intent signer's signature does not verify under its public key; "
    "check that it uses that key, and that a P-256 key signs the SHA-256 of the message"
)


class IntentSigner:
    """`sign` receives a whole message, and signs it with Ed25519, or with ECDSA P-256 over its SHA-256.

    An ECDSA signature may be DER, or r and s, and s may be high. `public_key` is PEM or DER. `AsyncClient` awaits a
    coroutine function, and calls any other function in a thread.
    """

    def __init__(self, public_key: bytes | str, sign: Callable[[bytes], bytes | Awaitable[bytes]]) -> None:
        self._public_key = _public_keys.load(public_key)
        self._sign = sign
        self.key_id = roster_form(self._public_key)
        """The value of `intent_key` in the roster."""

    def sign(self, message: bytes) -> bytes:
        try:
            returned = self._sign(message)
        except Exception as error:
            raise IntentSignerError(_FAILED) from error
        if inspect.iscoroutine(returned):
            returned.close()
            raise UsageError("an asynchronous signer needs `AsyncClient`, with `ticket_async` or `sign_forward_async`")
        return self._verified(message, returned)

    async def sign_async(self, message: bytes) -> bytes:
        try:
            is_blocking = not inspect.iscoroutinefunction(self._sign)
            returned = await asyncio.to_thread(self._sign, message) if is_blocking else self._sign(message)
            if inspect.isawaitable(returned):
                returned = await returned
        except Exception as error:
            raise IntentSignerError(_FAILED) from error
        return self._verified(message, returned)

    def _verified(self, message: bytes, returned: object) -> bytes:
        if not isinstance(returned, bytes | bytearray | memoryview):
            raise IntentSignerError(f"the intent signer must return bytes, not {type(returned).__name__}")
        is_ecdsa = isinstance(self._public_key, ec.EllipticCurvePublicKey)
        for signature in _ecdsa_readings(bytes(returned)) if is_ecdsa else [bytes(returned)]:
            if _public_keys.verifies_message(self._public_key, message, signature):
                return signature
        raise IntentSignerError(_INVALID)


def roster_form(key: _public_keys.PublicKey) -> str:
    if isinstance(key, ed25519.Ed25519PublicKey):
        return f"ed25519:{key.public_bytes_raw().hex()}"
    if isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name == "secp256r1":
        return f"p256:{_public_keys.compressed(key).hex()}"
    raise UsageError("an intent key must be an Ed25519 or P-256 key")


def with_low_s(r: int, s: int) -> bytes:
    return r.to_bytes(_SCALAR_BYTES) + min(s, _P256_ORDER - s).to_bytes(_SCALAR_BYTES)


def _ecdsa_readings(returned: bytes) -> list[bytes]:
    """DER can have 64 bytes too, so the length does not tell the encoding."""
    pairs = [(int.from_bytes(returned[:_SCALAR_BYTES]), int.from_bytes(returned[_SCALAR_BYTES:]))]
    with suppress(ValueError):
        pairs.append(utils.decode_dss_signature(returned))
    return [with_low_s(r, s) for r, s in pairs if 0 < r < _P256_ORDER and 0 < s < _P256_ORDER]
