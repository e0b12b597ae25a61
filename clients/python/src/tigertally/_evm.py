"""Encodes and verifies EVM content. Needs `tigertally[evm]`."""

import json
from collections.abc import Mapping
from typing import Any

import rlp
from eth_account import Account
from eth_account.messages import SignableMessage, encode_defunct, encode_typed_data
from eth_utils.address import is_address, to_checksum_address
from eth_utils.crypto import keccak
from eth_utils.exceptions import ValidationError
from hexbytes import HexBytes

from ._public_keys import secp256k1_point
from .errors import UsageError
from .results import Signed

# eth-account only encodes signed transactions, so sign with a dummy key and discard the signature.
_DUMMY_KEY = bytes([1] * 32)
# EIP-2718: a lower first byte is a transaction type. Any other starts the RLP list of a legacy transaction.
_RLP_LIST_PREFIX = 0xC0
# Half the order of secp256k1. Each signature has a twin with a larger s, which eth-account accepts and chains reject.
_S_MAX = 0x7FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF5D576E7357A4501DDFE92F46681B20A0
# The number of arguments of `transfer` and `transferFrom`, by selector. The payee is the one before the last.
_TRANSFERS = {bytes.fromhex("a9059cbb"): 2, bytes.fromhex("23b872dd"): 3}
_SELECTOR_BYTES, _WORD_BYTES, _ADDRESS_BYTES = 4, 32, 20


def checksummed(address: str, key: str) -> str:
    if not is_address(address):
        raise UsageError(f"`{address}` is not a valid address; see `tally key show {key}`")
    return to_checksum_address(address)


def address_of(public_key: bytes) -> str:
    point = secp256k1_point(public_key).public_numbers()
    return to_checksum_address(keccak(point.x.to_bytes(32) + point.y.to_bytes(32))[-20:])


def encode_transaction(transaction: Mapping[str, Any], address: str, key: str, chain: str) -> tuple[bytes, str]:
    """Returns the unsigned bytes and the chain ID."""
    fields = dict(transaction)
    if str(fields.pop("from", address)).lower() != address.lower():
        raise UsageError(f"`from` is not {address}, the address of {key}")
    if not fields.get("chainId"):
        raise UsageError("the transaction needs `chainId`")
    try:
        unsigned = _unsigned(bytes(Account.sign_transaction(fields, _DUMMY_KEY).raw_transaction))
        return unsigned, chain or _chain(fields["chainId"])
    except (TypeError, ValueError) as error:
        raise UsageError(f"the transaction is not valid: {error}") from None


def payee(transaction: Mapping[str, Any]) -> str | None:
    """The address that a plain payment or a token transfer pays."""
    try:
        data = bytes(HexBytes(transaction.get("data") or b""))
        if not data:
            return to_checksum_address(transaction["to"])
    except (KeyError, TypeError, ValueError):
        return None
    arguments = _TRANSFERS.get(data[:_SELECTOR_BYTES])
    if not arguments or len(data) != _SELECTOR_BYTES + arguments * _WORD_BYTES:
        return None
    return to_checksum_address(data[:-_WORD_BYTES][-_ADDRESS_BYTES:])


def is_signed_transaction(raw: bytes, unsigned: bytes, address: str) -> bool:
    s = rlp.decode(raw[1:] if raw[0] < _RLP_LIST_PREFIX else raw)[-1]
    return int.from_bytes(s) <= _S_MAX and _unsigned(raw) == unsigned and Account.recover_transaction(raw) == address


def encode_document(document: Mapping[str, Any], chain: str) -> tuple[bytes, str, SignableMessage]:
    """Returns the JSON of typed data, its chain ID, and the message that a signature covers."""
    try:
        if not chain and "chainId" not in document["domain"]:
            raise UsageError("the domain needs `chainId`")
        signable = encode_typed_data(full_message=dict(document))
        return json.dumps(_json_safe(document)).encode(), chain or _chain(document["domain"]["chainId"]), signable
    except (KeyError, TypeError, ValueError, ValidationError) as error:
        raise UsageError(f"the typed data is not valid: {error!r}") from None


def personal_message(content: bytes) -> SignableMessage:
    return encode_defunct(content)


def with_v(signed: Signed) -> bytes:
    if signed.recovery_id > 1 or int.from_bytes(signed.signature[32:]) > _S_MAX:
        raise ValueError("the recovery ID must be 0 or 1, and s must be low")
    return signed.signature + bytes([27 + signed.recovery_id])


def signer(signable: SignableMessage, signature: bytes) -> str:
    return str(Account.recover_message(signable, signature=signature))


def _chain(chain_id: object) -> str:
    return f"eip155:{int(str(chain_id), 0)}"


def _unsigned(raw: bytes) -> bytes:
    """Returns the signing payload of a raw transaction."""
    if raw[0] < _RLP_LIST_PREFIX:
        return raw[:1] + bytes(rlp.encode(rlp.decode(raw[1:])[:-3]))
    *fields, v, _, _ = rlp.decode(raw)
    # EIP-155: v = 2 * chain ID + 35 or 36.
    return bytes(rlp.encode([*fields, (int.from_bytes(v) - 35) // 2, 0, 0]))


def _json_safe(value: Any) -> Any:
    """Converts integers to strings, so that no JSON parser rounds them, and bytes to hex."""
    if isinstance(value, Mapping):
        return {name: _json_safe(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_json_safe(item) for item in value]
    if isinstance(value, bytes):
        return f"0x{bytes(value).hex()}"
    return str(value) if type(value) is int else value
