"""One short Bitcoin reconciliation for the gate, against a stand-in of our own for Bitcoin Core.

The stand-in validates nothing. settlement_bitcoin.py has the tests against the real node.
"""

import base64
import struct
import sys
import time
import unittest
from typing import Any

import exchange_transactions
import settlement
import settlement_bitcoin
from btclib.hashes import hash256
from btclib.script import Witness, sig_hash
from btclib.tx import OutPoint, Tx, TxIn, TxOut
from eth_keys.datatypes import PrivateKey
from rpc_proxy import RpcError, RpcProxy
from settlement_bitcoin import NETWORK, Key

GENESIS = "0f9188f13cb7b2c71f2a335e3a4fc328" + "0" * 32
COIN = 5_000_000


class StandIn(RpcProxy):
    """A chain whose blocks have one transaction each. Every input spends COIN satoshis from `script`."""

    def __init__(self, script: bytes) -> None:
        super().__init__("")
        self._script, self._time = script.hex(), int(time.time())
        self.blocks: list[dict[str, Any]] = [{"hash": GENESIS}]
        self.first_kept = 0

    def mine(self, tx: Tx | None = None, script: bytes = b"") -> str:
        """Returns the ID of the block's transaction, which is a coinbase by default. It may spend another `script`."""
        prevout = {"value": COIN / 10**8, "scriptPubKey": {"hex": script.hex() or self._script}}
        spent = {"prevout": prevout} if tx and any(tx.vin[0].prev_out.tx_id) else {"coinbase": ""}
        tx, parent = tx or Tx(2, 0, [TxIn(OutPoint(), b"\x51\x51")], [TxOut(0, b"\x51")]), self.blocks[-1]["hash"]
        header = struct.pack("<I32s32sIII", 1, bytes.fromhex(parent)[::-1], tx.id[::-1], self._time, 1, 0)
        block = {"hash": hash256(header)[::-1].hex(), "height": len(self.blocks), "previousblockhash": parent}
        transactions = [{"hex": tx.serialize(include_witness=True).hex(), "vin": [spent]}]
        self.blocks += [block | {"version": 1, "time": self._time, "bits": "00000001", "nonce": 0, "tx": transactions}]
        return str(tx.id.hex())

    def _forward(self, method: str, params: list[Any]) -> Any:
        height, best = len(self.blocks) - 1, self.blocks[-1]["hash"]
        if method == "getblockhash":
            return self.blocks[params[0]]["hash"]
        if method in ("getblock", "getblockheader"):
            block = next(block for block in self.blocks if block["hash"] == params[0])
            if method == "getblock" and block["height"] < self.first_kept:
                raise RpcError(-1, "Block not available (pruned data)")
            return block
        pruning = {"pruneheight": self.first_kept} if self.first_kept else {}
        unspent = [{"scriptPubKey": self._script, "amount": 2 * COIN / 10**8}]
        return {
            "getblockchaininfo": {"blocks": height, "bestblockhash": best} | pruning,
            "getbestblockhash": best,
            "gettxout": {},
            "scantxoutset": {"success": True, "height": height, "bestblock": best, "unspents": unspent},
        }[method]


def der(number: int) -> bytes:
    length = number.bit_length() // 8 + 1
    return bytes([2, length]) + number.to_bytes(length)


def theft(key: PrivateKey, script: bytes) -> Tx:
    tx = Tx(2, 0, [TxIn(OutPoint(b"\x07" * 32, 0))], [TxOut(COIN - 1_000, b"\x51")])
    signature = key.sign_msg_hash(sig_hash.segwit_v0(b"\x76\xa9" + script[1:] + b"\x88\xac", tx, 0, 1, COIN))
    numbers = der(signature.r) + der(signature.s)
    stack = [bytes([0x30, len(numbers)]) + numbers + b"\x01", key.public_key.to_compressed_bytes()]
    return Tx(2, 0, [TxIn(OutPoint(b"\x07" * 32, 0), script_witness=Witness(stack))], tx.vout)


class BitcoinStandIn(unittest.TestCase):
    def test_payment_reorganisation_balance_duplicate_and_theft_during_a_rescan(self) -> None:
        key = Key()
        ours, payee = exchange_transactions.segwit(key.xpub, 0, 1), exchange_transactions.customer(1)
        chain, reconciler = self.enterContext(StandIn(ours.script)), settlement.Reconciler(None, key)
        chain.mine()
        reconciler.config["chain"] = [{"id": NETWORK, "confirmations": 1, "rpc": [{"name": "own", "url": chain.url}]}]
        reconciler.config["key"][0] |= {"paths": ["m/0/0-1"], "starting_block": {NETWORK: 1}}
        psbt = exchange_transactions.psbt([(ours, COIN)], [(payee, COIN - 1_000)])
        signed = key.sign_psbt(base64.b64encode(psbt).decode())

        def check(status: str, balance: str) -> None:
            report = reconciler.run()
            found = (report["verdict"], report["requests"][0]["status"], report["balances"][0]["amount"])
            self.assertEqual(found, ("reconciled", status, balance), report)

        check("outstanding", "0.1")
        chain.mine(Tx.parse(bytes.fromhex(signed["raw_transaction"])))
        check("paid", "0.05")
        chain.blocks.pop()
        chain.mine()
        check("outstanding", "0.1")

        key.sign_psbt(base64.b64encode(psbt).decode())
        shared = chain.mine(Tx.parse(bytes.fromhex(signed["raw_transaction"])))
        self.assertEqual([row["status"] for row in reconciler.run()["requests"]], ["paid", "failed"])

        def prune(params: list[Any]) -> None:
            if params[0] == chain.blocks[1]["hash"]:
                raise RpcError(-1, "Block not available (pruned data)")

        # The rescan for the new paths never ends.
        chain.before["getblock"] = prune
        reconciler.config["key"][0]["paths"] = ["m/0/0-2"]
        txid = chain.mine(theft(PrivateKey(key.steal("m/0/1").key), ours.script))
        found = [(finding["kind"], finding["transaction"]) for finding in reconciler.run()["findings"]]
        self.assertEqual(found, [("shared_transaction", shared), ("unexplained_transaction", txid)])
        self.assertTrue(key.freezes())
        key.unfreeze()


if __name__ == "__main__":
    FILES = settlement_bitcoin.FILES
    settlement.main(sys.modules[__name__])
