"""Verifies Solana results. Needs `tigertally[solana]`."""

from collections.abc import Callable

from solders.message import from_bytes_versioned, to_bytes_versioned
from solders.pubkey import Pubkey
from solders.signature import Signature
from solders.transaction import VersionedTransaction

from .errors import UsageError
from .results import Signed

_SIGNATURE_BYTES = 64
_KEY_BYTES = 32
# The first byte of a transaction of version 1, whose signatures follow its message.
_VERSION_ONE = b"\x81"
# An off-chain message of version 0 starts with the signing domain, the version and an empty application domain.
_OFF_CHAIN_PREFIX = b"\xffsolana offchain" + bytes(1 + 32)
# The longest off-chain message that has one of the two formats for hardware wallets.
_PACKET_BYTES = 1232
# The preamble's format, number of signers, signer and length of the text.
_PREAMBLE_BYTES = len(_OFF_CHAIN_PREFIX) + 1 + 1 + _KEY_BYTES + 2
_UNREADABLE = "`transaction` must be the bytes of a Solana transaction, or of its message"


def address_of(public_key: bytes) -> str:
    """`public_key` is 32 bytes, or a SubjectPublicKeyInfo that ends with them."""
    return str(Pubkey(public_key[-_KEY_BYTES:]))


def transaction_check(transaction: bytes, address: str) -> Callable[[Signed], bool]:
    pinned, asked = _key(address), _read(transaction)
    message = to_bytes_versioned(asked.message)
    signers = asked.message.account_keys[: len(asked.signatures)]
    if pinned not in signers:
        raise UsageError(f"{address} is not a signer of the transaction")

    def check(signed: Signed) -> bool:
        signatures = VersionedTransaction.from_bytes(signed.signed_payload).signatures
        if signed.signed_payload != bytes(VersionedTransaction.populate(asked.message, signatures)):
            return False
        for signer, before, after in zip(signers, asked.signatures, signatures, strict=True):
            if (after != before or signer == pinned) and not after.verify(signer, message):
                return False
        is_complete = Signature.default() not in signatures
        return signed.final_transaction in (b"", signed.signed_payload if is_complete else b"")

    return check


def message_check(text: bytes, address: str) -> Callable[[Signed], bool]:
    pinned = _key(address)

    def check(signed: Signed) -> bool:
        # The narrowest format that holds the text: printable ASCII or UTF-8 within a packet, or UTF-8 beyond one.
        is_ascii = all(0x20 <= byte <= 0x7E for byte in text)
        form = 2 if _PREAMBLE_BYTES + len(text) > _PACKET_BYTES else 0 if is_ascii else 1
        message = _OFF_CHAIN_PREFIX + bytes([form, 1]) + bytes(pinned) + len(text).to_bytes(2, "little") + text
        is_valid = Signature.from_bytes(signed.signature).verify(pinned, message)
        return is_valid and signed.signed_payload == b"\x01" + signed.signature + message

    return check


def _key(address: str) -> Pubkey:
    try:
        return Pubkey.from_string(address)
    except (TypeError, ValueError):
        raise UsageError(f"`{address}` is not a Solana address; see `tally key address`") from None


def _read(encoded: bytes) -> VersionedTransaction:
    """Reads a whole transaction, or else its message alone, as nodes do."""
    if isinstance(encoded, bytes) and encoded.startswith(_VERSION_ONE):
        return _read_version_one(encoded)
    count = encoded[0] if isinstance(encoded, bytes) and encoded else 0
    for start in (1 + count * _SIGNATURE_BYTES, 0):
        try:
            message = from_bytes_versioned(encoded[start:])
        except Exception:  # noqa: BLE001, S112 - solders' errors have no common base class
            continue
        needed = message.header.num_required_signatures
        if to_bytes_versioned(message) == encoded[start:] and (not start or needed == count):
            whole = encoded if start else bytes([needed]) + bytes(needed * _SIGNATURE_BYTES) + encoded
            return VersionedTransaction.from_bytes(whole)
    raise UsageError(_UNREADABLE)


def _read_version_one(encoded: bytes) -> VersionedTransaction:
    unsigned = bytes(int.from_bytes(encoded[1:2], "little") * _SIGNATURE_BYTES)
    for whole in (encoded, encoded + unsigned):
        try:
            transaction = VersionedTransaction.from_bytes(whole)
        except Exception:  # noqa: BLE001, S112 - solders' errors have no common base class
            continue
        if bytes(transaction) == whole:
            return transaction
    raise UsageError(_UNREADABLE)
