"""Builds and verifies Tron transactions with TronWeb and tronpy, offline. TRONWEB is the path of `tronweb.mjs`."""

import hashlib
import json
import os
import subprocess
from dataclasses import dataclass
from typing import Any, NoReturn

from tronpy import Contract, Tron
from tronpy.keys import Signature
from tronpy.proto import tron_pb2
from tronpy.providers import HTTPProvider
from tronpy.tron import TransactionBuilder

Json = dict[str, Any]

TRX = 1_000_000
USDT = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t"
VENDOR = "TCFuxhPHVgjZr5ZrbQitHzAqmziNKS8X4t"
BLOCK_ID = "0000000004a1b2c30102030405060708" + "00" * 16
TRANSFER_ABI = {
    "type": "function",
    "name": "transfer",
    "stateMutability": "nonpayable",
    "inputs": [{"name": "to", "type": "address"}, {"name": "amount", "type": "uint256"}],
}


def tronweb(operation: str, arguments: list[Any]) -> list[Any]:
    """Runs one operation of `tronweb.mjs` for each argument, in one process."""
    calls = json.dumps([[operation, argument] for argument in arguments])
    done = subprocess.run(["node", os.environ["TRONWEB"]], input=calls, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    results: list[Any] = json.loads(done.stdout)
    return results


@dataclass
class Recipes:
    """Arguments for TronWeb's builder, for transactions that are made at `now` and expire `lifetime` ms later."""

    now: int
    lifetime: int = 3_600_000

    def of(self, method: str, *args: object, memo: str = "", **options: object) -> Json:
        """Any method of `transactionBuilder` whose last argument is its options."""
        return {"method": method, "args": [*args, self._options(options)], "memo": memo}

    def call(self, owner: str, function: str, to: str, amount: int, contract: str = USDT, **options: object) -> Json:
        """A call of a token's function that takes an address and an amount."""
        values = [{"type": "address", "value": to}, {"type": "uint256", "value": str(amount)}]
        options = self._options({"txLocal": True, "feeLimit": 30 * TRX} | options)
        args = [contract, f"{function}(address,uint256)", options, values, owner]
        return {"method": "triggerSmartContract", "args": args}

    def give_away(self, owner: str) -> Json:
        """Gives control of an account to the vendor."""
        keys = {"threshold": 1, "keys": [{"address": VENDOR, "weight": 1}]}
        active = {"type": 2, "permission_name": "active", "operations": "7fff1fc0033e" + "00" * 26} | keys
        return self.of("updateAccountPermissions", owner, {"type": 0, "permission_name": "owner"} | keys, None, active)

    def _options(self, options: Json) -> Json:
        block = {"ref_block_bytes": BLOCK_ID[12:16], "ref_block_hash": BLOCK_ID[16:32]}
        return {"blockHeader": block | {"timestamp": self.now, "expiration": self.now + self.lifetime}} | options


def with_tronweb(recipes: dict[str, Json]) -> dict[str, Json]:
    """The transaction of each recipe."""
    return dict(zip(recipes, tronweb("build", list(recipes.values())), strict=True))


class Offline(HTTPProvider):
    """Fails the test if tronpy tries to reach a Tron node."""

    def make_request(self, method: str, params: object = None) -> NoReturn:
        raise AssertionError(f"tronpy asked a Tron node for {method} {params}")


TRONPY = Tron(Offline("http://offline.invalid"))


def tronpy_usdt(owner: str, to: str, amount: int) -> TransactionBuilder:
    """A USDT transfer."""
    token = Contract(USDT, abi=[TRANSFER_ABI], client=TRONPY)
    return token.functions.transfer(to, amount).with_owner(owner).fee_limit(30 * TRX)


def with_tronpy(builder: TransactionBuilder) -> Json:
    """The transaction as JSON, valid for an hour. It has no `raw_data_hex`."""
    built: Json = builder.expiration(3_600_000).build(offline=True, ref_block_id=BLOCK_ID).to_json()
    return built


def signer_by_tronpy(protobuf: bytes, transaction_id: str) -> str:
    """Checks the ID of a signed protobuf `Transaction`, and recovers its signer."""
    message = tron_pb2.Transaction.FromString(protobuf)
    digest = hashlib.sha256(message.raw_data.SerializeToString()).digest()
    assert digest.hex() == transaction_id
    (signature,) = message.signature
    return str(Signature(signature).recover_public_key_from_msg_hash(digest).to_base58check_address())
