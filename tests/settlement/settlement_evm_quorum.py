"""Deposits with three endpoints of an EVM chain, of which two must agree."""

import json
import sqlite3
import sys
import unittest
from contextlib import closing
from typing import Any

import cluster
import settlement
from rpc_proxy import RpcError, RpcProxy
from settlement import TOKEN, Anvil, Key, Reconciler, transfer
from settlement_evm import refuse

FILES = {"wallets.toml": '[[key]]\nname = "evm-quorum"\ntreasury = ["m"]\ndeposits = ["m/0/*"]\nmax_index = 1\n'}


class TwoOfThree(unittest.TestCase):
    key: Key

    @classmethod
    def setUpClass(cls) -> None:
        cls.key = Key("evm-quorum")

    def setUp(self) -> None:
        self.chain = self.enterContext(Anvil())
        self.proxies = [self.enterContext(RpcProxy(self.chain.url)) for _ in range(3)]
        self.first = self.proxies[0]
        self.reconciler = Reconciler(self.chain, self.key)
        endpoints = [{"name": f"rpc{number}", "url": proxy.url} for number, proxy in enumerate(self.proxies)]
        self.reconciler.config["chain"][0] |= {"rpc": endpoints, "quorum": 2}
        self.reconciler.config["key"][0]["deposits"] = ["m/0/*"]
        self.cursor = "0"

    def deposit(self, tokens: int) -> str:
        return str(self.chain.transact(**transfer(self.key.address("m/0/1"), tokens * TOKEN))["transactionHash"])

    def assert_credits(self, *amounts: str, blocks: int = 2) -> None:
        """Mines, reconciles once, and compares the new credits."""
        self.chain.mine(blocks)
        report = self.reconciler.run()
        self.doubts = json.dumps(report["doubts"])
        page = cluster.shared().tally(f"reconcile deposits --config {self.reconciler.file} --after {self.cursor}")
        self.cursor = page["cursor"]
        finals = [event["data"]["amount"] for event in page["events"] if event["type"] == "tally.deposit.final.v1"]
        self.assertEqual(finals, list(amounts), report)

    def test_an_endpoint_is_left_out_but_never_outvoted(self) -> None:
        self.first.chain_id = 5
        self.deposit(1)
        self.assert_credits("1")
        self.assertIn("rpc0", self.doubts)

        self.first.reset()
        self.first.hidden.add(self.deposit(2))
        self.assert_credits()
        self.assertIn("disagree", self.doubts)
        self.first.chain_id = 5
        self.assert_credits()

        self.first.reset()
        self.assert_credits("2")
        self.assertEqual(self.doubts, "[]")

    def test_logs_that_were_late_are_read_when_their_block_is_final(self) -> None:
        for proxy in self.proxies:
            proxy.rewrite["eth_getLogs"] = lambda *_: []
        self.deposit(1)
        self.assert_credits(blocks=1)
        for proxy in self.proxies:
            proxy.reset()
        self.assert_credits("1")

    @settlement.long_run
    def test_any_one_endpoint_may_fail_but_not_two(self) -> None:
        self.assert_credits(blocks=20)
        faults: list[tuple[str, Any]] = [("lag", 15), ("down", True), ("before", {"eth_getLogs": refuse})]
        for number, (switch, value) in enumerate(faults):
            setattr(self.proxies[number], switch, value)
            self.deposit(1)
            self.assert_credits("1")
            self.assertIn(f"rpc{number}", self.doubts)
            self.proxies[number].reset()
        with closing(sqlite3.connect(self.reconciler.folder / "reconcile.db")) as state:
            oldest = state.execute("SELECT min(number) FROM evm_blocks WHERE lane = 0 AND source != ''").fetchone()
        self.assertEqual(oldest, (self.chain.head() - 2,))

        self.first.down = self.proxies[1].down = True
        self.deposit(2)
        self.assert_credits()

    @settlement.long_run
    def test_an_endpoint_that_has_stalled_on_a_short_fork_is_left_out(self) -> None:
        def fork(_: list[Any], block: Any) -> Any:
            return block | {"hash": "0x" + "11" * 32} if block and block["number"] == hex(stop) else block

        stop = self.chain.head() + 3
        self.first.rewrite["eth_getBlockByNumber"] = fork
        self.assert_credits(blocks=3)
        for _ in range(2):
            self.deposit(1)
            self.first.lag += 10
            self.assert_credits("1", blocks=9)
        self.first.reset()
        self.assert_credits()
        self.assertEqual(self.doubts, "[]")

    @settlement.long_run
    def test_a_rescan_of_pruned_blocks_holds_back_no_credit(self) -> None:
        def prune(params: list[Any]) -> None:
            if params[0].startswith("0x") and int(params[0], 16) < kept:
                raise RpcError(4444, "pruned history unavailable")

        del self.reconciler.config["chain"][0]["quorum"]
        self.assert_credits(blocks=10)
        kept = self.chain.head() - 5
        self.first.before["eth_getBlockByNumber"] = prune
        self.reconciler.config["key"][0]["paths"].append("m/5/0")
        self.deposit(1)
        self.assert_credits("1")
        self.assertIn("pruned", self.doubts)


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
