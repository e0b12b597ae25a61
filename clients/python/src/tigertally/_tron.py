"""Verifies Tron results. Needs `tigertally[tron]`."""

import hashlib
import re
from collections.abc import Callable

from eth_keys.constants import SECPK1_N
from eth_keys.datatypes import PublicKey, Signature

from ._contract import encode_numbered
from ._public_keys import secp256k1_point
from .errors import UsageError
from .results import Signed, SignedTronTransaction

_BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
# An address is this byte, the key's EVM address and a checksum. In Base58 it always has the same length.
_PREFIX, _CHECKSUM_BYTES, _ADDRESS_BYTES, _ADDRESS_DIGITS = b"\x41", 4, 25, 34
# A signature is r, s and v, which is the recovery ID plus 27.
_SIGNATURE_BYTES, _V_OFFSET = 65, 27


def address_of(public_key: bytes) -> str:
    point = secp256k1_point(public_key).public_numbers()
    return _format(PublicKey(point.x.to_bytes(32) + point.y.to_bytes(32)).to_canonical_address())


def raw_data_bytes(raw_data: bytes | str) -> bytes:
    if isinstance(raw_data, str) and re.fullmatch(r"(0x)?([0-9a-fA-F]{2})+", raw_data.strip()):
        return bytes.fromhex(raw_data.strip().removeprefix("0x"))
    if isinstance(raw_data, bytes) and raw_data:
        return raw_data
    raise UsageError("`raw_data` must be the transaction's `raw_data_hex`, or the same as bytes")


def transaction_check(raw_data: bytes, address: str) -> Callable[[Signed], bool]:
    if not _is_address(address):
        raise UsageError(f"`{address}` is not a Tron address in Base58; see `tally key address`")

    def check(signed: Signed) -> bool:
        encoded = signed.signed_payload[-_SIGNATURE_BYTES:]
        signature = Signature(encoded[:-1] + bytes([encoded[-1] - _V_OFFSET]))
        signer = signature.recover_public_key_from_msg_hash(hashlib.sha256(raw_data).digest())
        is_asked = signed.signed_payload == encode_numbered(raw_data, encoded)
        return is_asked and signature.s <= SECPK1_N // 2 and _format(signer.to_canonical_address()) == address

    return check


def result(raw_data: bytes, signed: Signed) -> SignedTronTransaction:
    transaction_id, signature = hashlib.sha256(raw_data).hexdigest(), signed.signed_payload[-_SIGNATURE_BYTES:]
    return SignedTronTransaction(signed.request_id, signed.rule, transaction_id, signature, signed.signed_payload)


def _format(account: bytes) -> str:
    checksum = hashlib.sha256(hashlib.sha256(_PREFIX + account).digest()).digest()[:_CHECKSUM_BYTES]
    number = int.from_bytes(_PREFIX + account + checksum)
    return "".join(_BASE58[number // 58**place % 58] for place in reversed(range(_ADDRESS_DIGITS)))


def _is_address(text: str) -> bool:
    if not isinstance(text, str) or len(text) != _ADDRESS_DIGITS or not set(text) <= set(_BASE58):
        return False
    number = sum(_BASE58.index(digit) * 58**place for place, digit in enumerate(reversed(text)))
    return _format(number.to_bytes(_ADDRESS_BYTES)[len(_PREFIX) : -_CHECKSUM_BYTES]) == text
