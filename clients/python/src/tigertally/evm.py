"""An Ethereum account backed by a cluster key, used directly or through web3.py. Needs `tigertally[evm]`."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Unpack, cast

from web3 import Web3
from web3.middleware.base import Web3Middleware
from web3.types import RPCEndpoint, TxParams

from ._evm import checksummed, payee
from .client import Client
from .errors import UsageError
from .intent import Options, Paths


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
    own_addresses: Mapping[str, Sequence[int]] = field(default_factory=dict, repr=False, compare=False)
    """The paths of the key's other addresses, which are checksummed or in lower case. A plain payment or a token
    transfer to one of them gets its path as the receiving path."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "address", checksummed(self.address, self.key))

    def sign_transaction(
        self, transaction: Mapping[str, Any], *, receiving_paths: Paths = (), **options: Unpack[Options]
    ) -> bytes:
        """Returns the raw signed transaction. Needs chainId, nonce, gas and fees, as from `build_transaction`."""
        paths = receiving_paths or self._receiving_paths(transaction)
        signed = self.client.sign_evm_transaction(
            self.key, self.address, transaction, path=self.path, receiving_paths=paths, **options
        )
        return signed.signed_payload

    def sign_typed_data(
        self, document: Mapping[str, Any], *, receiving_paths: Paths = (), **options: Unpack[Options]
    ) -> bytes:
        """Signs EIP-712 `{types, primaryType, domain, message}` and returns r, s, v. The domain needs `chainId`."""
        signed = self.client.sign_typed_data(
            self.key, self.address, document, path=self.path, receiving_paths=receiving_paths, **options
        )
        return signed.signature

    def sign_message(self, content: bytes | str, **options: Unpack[Options]) -> bytes:
        """Signs a message with the EIP-191 prefix and returns r, s, v."""
        return self.client.sign_personal_message(self.key, self.address, content, path=self.path, **options).signature

    def has(self, address: str) -> bool:
        return address.lower() == self.address.lower()

    def middleware(self, **options: Unpack[Options]) -> type[Web3Middleware]:
        """Returns middleware that signs the transactions sent from this address.

        Install it with `w3.middleware_onion.inject(..., layer=0)`. In any other layer, it would sign before web3.py
        applies the gas price strategy and adds its margin to the gas estimate.
        """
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
                raise UsageError("this client blocks; with AsyncWeb3, use `AsyncClient.sign_evm_transaction`")

        return Signing

    def _receiving_paths(self, transaction: Mapping[str, Any]) -> Paths:
        # Looked up for each transaction, because an exchange adds deposit addresses while it runs.
        address = payee(transaction) if isinstance(transaction, Mapping) else None
        paths = [self.own_addresses.get(spelling) for spelling in (address, address.lower())] if address else []
        return [path for path in paths if path is not None][:1]


def _with_defaults(w3: Web3, given: Mapping[str, Any]) -> dict[str, Any]:
    numbers = ("chainId", "nonce", "gas", "gasPrice", "maxFeePerGas", "maxPriorityFeePerGas", "value", "type")
    fields: dict[str, Any] = {name: int(str(value), 0) if name in numbers else value for name, value in given.items()}
    defaults: dict[str, Callable[[], int]] = {
        "chainId": lambda: w3.eth.chain_id,
        "nonce": lambda: w3.eth.get_transaction_count(fields["from"], "pending"),
        "gas": lambda: w3.eth.estimate_gas(cast(TxParams, fields)),
    }
    if "gasPrice" not in fields and "maxFeePerGas" in fields:
        defaults["maxPriorityFeePerGas"] = lambda: min(w3.eth.max_priority_fee, fields["maxFeePerGas"])
    elif "gasPrice" not in fields:
        base_fee = w3.eth.get_block("latest").get("baseFeePerGas")
        if base_fee is None and "maxPriorityFeePerGas" not in fields:
            defaults["gasPrice"] = lambda: w3.eth.gas_price
        else:
            defaults["maxPriorityFeePerGas"] = lambda: w3.eth.max_priority_fee
            # Allow the base fee to double, as web3.py does for local accounts.
            defaults["maxFeePerGas"] = lambda: fields["maxPriorityFeePerGas"] + 2 * (base_fee or 0)
    for name, fetch in defaults.items():
        if name not in fields:
            fields[name] = fetch()
    return fields
