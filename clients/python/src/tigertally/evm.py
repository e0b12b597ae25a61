"""An Ethereum account whose key is in the cluster, alone or in web3.py. Needs `tigertally[evm]`."""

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
from .intent import Kind, Options, Order

# eth-account shows the encoding of a transaction only with a signature. This key's is thrown away.
_ANY_KEY = bytes([1] * 32)
# EIP-2718: a first byte below this is a type; from here on it begins a list, which is a legacy transaction.
_LIST = 0xC0


@dataclass(frozen=True)
class Account:
    """`address` is from your own configuration (`tally key show`), and each result is checked against it. A key has one
    purpose, so messages need another account than transactions and typed data."""

    client: Client
    key: str
    address: str
    path: Sequence[int] = ()

    def __post_init__(self) -> None:
        if not is_address(self.address):
            raise UsageError(f"`{self.address}` is no address; `tally key show {self.key}` has it")
        object.__setattr__(self, "address", to_checksum_address(self.address))

    def sign_transaction(self, transaction: Mapping[str, Any], **options: Unpack[Options]) -> bytes:
        """The raw transaction, ready to send, of what `build_transaction` gives: with chainId, nonce, gas and fees."""
        fields = dict(transaction)
        if not self.has(fields.pop("from", self.address)):
            raise UsageError(f"`from` is not {self.address}, the address of {self.key}")
        if not fields.get("chainId"):
            raise UsageError("the transaction needs `chainId`")
        chain = int(str(fields["chainId"]), 0)
        try:
            asked = _unsigned(bytes(Local.sign_transaction(fields, _ANY_KEY).raw_transaction))
        except (TypeError, ValueError) as error:
            raise UsageError(f"the transaction is not valid: {error}") from None

        def is_it(signed: Signed) -> bool:
            raw = signed.signed_payload
            return _unsigned(raw) == asked and self.has(Local.recover_transaction(raw))

        order = Order(self.key, Kind.EVM_TRANSACTION, asked, f"eip155:{chain}", self.path)
        return self.client.sign(order, _or_false(is_it), **options).signed_payload

    def sign_typed_data(self, document: Mapping[str, Any], **options: Unpack[Options]) -> bytes:
        """r, s and v over `{types, primaryType, domain, message}` (EIP-712), whose domain has `chainId`."""
        if "chainId" not in document["domain"]:
            raise UsageError("the domain needs `chainId`")
        chain = f"eip155:{int(str(document['domain']['chainId']), 0)}"
        order = Order(self.key, Kind.TYPED_DATA, json.dumps(_exact(document)).encode(), chain, self.path)
        return self._sign(order, encode_typed_data(full_message=dict(document)), options)

    def sign_message(self, content: bytes | str, **options: Unpack[Options]) -> bytes:
        """r, s and v over a message under the prefix of EIP-191."""
        content = content.encode() if isinstance(content, str) else content
        order = Order(self.key, Kind.PERSONAL_MESSAGE, content, "", self.path)
        return self._sign(order, encode_defunct(content), options)

    def _sign(self, order: Order, signable: SignableMessage, options: Options) -> bytes:
        def is_it(signed: Signed) -> bool:
            return self.has(Local.recover_message(signable, signature=_with_v(signed)))

        return _with_v(self.client.sign(order, _or_false(is_it), **options))

    def has(self, address: str) -> bool:
        return address.lower() == self.address.lower()

    def middleware(self, **options: Unpack[Options]) -> type[Web3Middleware]:
        """For `w3.middleware_onion.add`: signs what `transact` and `send_transaction` send from this address."""
        if "request_id" in options:
            raise UsageError("a request id names one transaction; give it to `sign_transaction`")
        account = self

        class Signing(Web3Middleware):
            def request_processor(self, method: RPCEndpoint, params: Any) -> Any:
                if method != "eth_sendTransaction" or not account.has(params[0].get("from", "")):
                    return method, params
                raw = account.sign_transaction(_filled(cast(Web3, self._w3), params[0]), **options)
                return RPCEndpoint("eth_sendRawTransaction"), [f"0x{raw.hex()}"]

            async def async_request_processor(self, method: RPCEndpoint, params: Any) -> Any:
                raise UsageError("this client blocks; with AsyncWeb3 call `sign_transaction` by `asyncio.to_thread`")

        return Signing


def _filled(w3: Web3, given: Mapping[str, Any]) -> dict[str, Any]:
    numbers = ("chainId", "nonce", "gas", "gasPrice", "maxFeePerGas", "maxPriorityFeePerGas", "value", "type")
    fields: dict[str, Any] = {name: int(str(value), 0) if name in numbers else value for name, value in given.items()}
    asked: dict[str, Callable[[], int]] = {
        "chainId": lambda: w3.eth.chain_id,
        "nonce": lambda: w3.eth.get_transaction_count(fields["from"], "pending"),
        "gas": lambda: w3.eth.estimate_gas(cast(TxParams, fields)),
    }
    if "gasPrice" not in fields:
        asked["maxPriorityFeePerGas"] = lambda: w3.eth.max_priority_fee
        # As web3.py does for its own accounts: room for the base fee to double.
        asked["maxFeePerGas"] = lambda: fields["maxPriorityFeePerGas"] + 2 * w3.eth.get_block("latest")["baseFeePerGas"]
    for name, ask in asked.items():
        if name not in fields:
            fields[name] = ask()
    return fields


def _unsigned(raw: bytes) -> bytes:
    """What the signature of a raw transaction is over."""
    if raw[0] < _LIST:
        return raw[:1] + bytes(rlp.encode(rlp.decode(raw[1:])[:-3]))
    *fields, v, _, _ = rlp.decode(raw)
    # EIP-155: v is 35 or 36 above twice the chain's id.
    return bytes(rlp.encode([*fields, (int.from_bytes(v) - 35) // 2, 0, 0]))


def _with_v(signed: Signed) -> bytes:
    return signed.signature + bytes([27 + signed.recovery_id])


def _or_false(check: Check) -> Check:
    def checked(signed: Signed) -> bool:
        try:
            return check(signed)
        except Exception:  # noqa: BLE001 - what a bad node sends can raise any error of three libraries
            return False

    return checked


def _exact(value: Any) -> Any:
    """Numbers as text, which no reader rounds, and bytes as hex."""
    if isinstance(value, Mapping):
        return {name: _exact(one) for name, one in value.items()}
    if isinstance(value, list | tuple):
        return [_exact(one) for one in value]
    if isinstance(value, bytes):
        return f"0x{bytes(value).hex()}"
    return str(value) if type(value) is int else value
