"""An Ethereum account backed by a cluster key, used directly or through web3.py. Needs `tigertally[evm]`."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Unpack, cast

import rlp
from eth_account import Account as Local
from eth_account.messages import SignableMessage, encode_defunct, encode_typed_data
from eth_utils.address import is_address, to_checksum_address
from web3 import Web3
from web3.middleware.base import Web3Middleware
from web3.types import RPCEndpoint, TxParams

from .client import Check, Client, Signed
from .errors import UsageError
from .intent import Kind, Options, RequestParams

# eth-account only encodes signed transactions, so sign with a dummy key and discard the signature.
_DUMMY_KEY = bytes([1] * 32)
# EIP-2718: a lower first byte is a transaction type. Any other starts the RLP list of a legacy transaction.
_RLP_LIST_PREFIX = 0xC0


@dataclass(frozen=True)
class Account:
    """An account whose signatures are all verified against `address`.

    Take `address` from your own configuration (`tally key show`). A key has one purpose, so use one account for
    messages and another for transactions and typed data.
    """

    client: Client
    key: str
    address: str
    path: Sequence[int] = ()

    def __post_init__(self) -> None:
        if not is_address(self.address):
            raise UsageError(f"`{self.address}` is not a valid address; see `tally key show {self.key}`")
        object.__setattr__(self, "address", to_checksum_address(self.address))

    def sign_transaction(self, transaction: Mapping[str, Any], **options: Unpack[Options]) -> bytes:
        """Returns the raw signed transaction. Needs chainId, nonce, gas and fees, as from `build_transaction`."""
        fields = dict(transaction)
        if not self.has(fields.pop("from", self.address)):
            raise UsageError(f"`from` is not {self.address}, the address of {self.key}")
        if not fields.get("chainId"):
            raise UsageError("the transaction needs `chainId`")
        chain = int(str(fields["chainId"]), 0)
        try:
            unsigned = _unsigned(bytes(Local.sign_transaction(fields, _DUMMY_KEY).raw_transaction))
        except (TypeError, ValueError) as error:
            raise UsageError(f"the transaction is not valid: {error}") from None

        def is_valid(signed: Signed) -> bool:
            raw = signed.signed_payload
            return _unsigned(raw) == unsigned and self.has(Local.recover_transaction(raw))

        params = RequestParams(self.key, Kind.EVM_TRANSACTION, unsigned, f"eip155:{chain}", self.path)
        return self.client.sign(params, _false_on_error(is_valid), **options).signed_payload

    def sign_typed_data(self, document: Mapping[str, Any], **options: Unpack[Options]) -> bytes:
        """Signs EIP-712 `{types, primaryType, domain, message}` and returns r, s, v. The domain needs `chainId`."""
        if "chainId" not in document["domain"]:
            raise UsageError("the domain needs `chainId`")
        chain = f"eip155:{int(str(document['domain']['chainId']), 0)}"
        params = RequestParams(self.key, Kind.TYPED_DATA, json.dumps(_json_safe(document)).encode(), chain, self.path)
        return self._sign(params, encode_typed_data(full_message=dict(document)), options)

    def sign_message(self, content: bytes | str, **options: Unpack[Options]) -> bytes:
        """Signs a message with the EIP-191 prefix and returns r, s, v."""
        content = content.encode() if isinstance(content, str) else content
        params = RequestParams(self.key, Kind.PERSONAL_MESSAGE, content, "", self.path)
        return self._sign(params, encode_defunct(content), options)

    def _sign(self, params: RequestParams, signable: SignableMessage, options: Options) -> bytes:
        def is_valid(signed: Signed) -> bool:
            return self.has(Local.recover_message(signable, signature=_with_v(signed)))

        return _with_v(self.client.sign(params, _false_on_error(is_valid), **options))

    def has(self, address: str) -> bool:
        return address.lower() == self.address.lower()

    def middleware(self, **options: Unpack[Options]) -> type[Web3Middleware]:
        """Returns middleware for `w3.middleware_onion.add` that signs transactions sent from this address."""
        if "request_id" in options:
            raise UsageError("a request ID identifies one transaction; pass it to `sign_transaction`")
        account = self

        class Signing(Web3Middleware):
            def request_processor(self, method: RPCEndpoint, params: Any) -> Any:
                if method != "eth_sendTransaction" or not account.has(params[0].get("from", "")):
                    return method, params
                raw = account.sign_transaction(_with_defaults(cast(Web3, self._w3), params[0]), **options)
                return RPCEndpoint("eth_sendRawTransaction"), [f"0x{raw.hex()}"]

            async def async_request_processor(self, method: RPCEndpoint, params: Any) -> Any:
                raise UsageError("this client blocks; with AsyncWeb3, run `sign_transaction` in `asyncio.to_thread`")

        return Signing


def _with_defaults(w3: Web3, given: Mapping[str, Any]) -> dict[str, Any]:
    numbers = ("chainId", "nonce", "gas", "gasPrice", "maxFeePerGas", "maxPriorityFeePerGas", "value", "type")
    fields: dict[str, Any] = {name: int(str(value), 0) if name in numbers else value for name, value in given.items()}
    defaults: dict[str, Callable[[], int]] = {
        "chainId": lambda: w3.eth.chain_id,
        "nonce": lambda: w3.eth.get_transaction_count(fields["from"], "pending"),
        "gas": lambda: w3.eth.estimate_gas(cast(TxParams, fields)),
    }
    if "gasPrice" not in fields:
        defaults["maxPriorityFeePerGas"] = lambda: w3.eth.max_priority_fee
        # Allow the base fee to double, as web3.py does for local accounts.
        defaults["maxFeePerGas"] = lambda: (
            fields["maxPriorityFeePerGas"] + 2 * w3.eth.get_block("latest")["baseFeePerGas"]
        )
    for name, fetch in defaults.items():
        if name not in fields:
            fields[name] = fetch()
    return fields


def _unsigned(raw: bytes) -> bytes:
    """Returns the signing payload of a raw transaction."""
    if raw[0] < _RLP_LIST_PREFIX:
        return raw[:1] + bytes(rlp.encode(rlp.decode(raw[1:])[:-3]))
    *fields, v, _, _ = rlp.decode(raw)
    # EIP-155: v = 2 * chain ID + 35 or 36.
    return bytes(rlp.encode([*fields, (int.from_bytes(v) - 35) // 2, 0, 0]))


def _with_v(signed: Signed) -> bytes:
    return signed.signature + bytes([27 + signed.recovery_id])


def _false_on_error(check: Check) -> Check:
    def checked(signed: Signed) -> bool:
        try:
            return check(signed)
        except Exception:  # noqa: BLE001 - a malformed response can raise any error from three libraries
            return False

    return checked


def _json_safe(value: Any) -> Any:
    """Converts integers to strings, so that no JSON parser rounds them, and bytes to hex."""
    if isinstance(value, Mapping):
        return {name: _json_safe(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_json_safe(item) for item in value]
    if isinstance(value, bytes):
        return f"0x{bytes(value).hex()}"
    return str(value) if type(value) is int else value
