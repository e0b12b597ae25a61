"""No customer's money is lost or repeated in silence when the configuration or the state file changes."""

import shutil
import sqlite3
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import settlement
import settlement_deposits
from rpc_proxy import RpcError
from settlement import CHAIN, ETHER, TOKEN, transfer


class Changes(settlement_deposits.DepositTest):
    def pay_from_contract(self, address: str, ethers: int) -> None:
        wei = ethers * ETHER
        self.call(settlement_deposits.DISPERSE, "disperseEther(address[],uint256[])", [address], [wei], value=wei)

    def assert_reviews(self, *expected: str) -> None:
        """An increase is read at the head, and reported when that block is final."""
        self.assert_outcomes()
        self.assertNotEqual(self.report["verdict"], "reconciled")
        self.assert_outcomes(*expected)

    def findings(self) -> list[str]:
        return [finding["kind"] for finding in self.report["findings"]]

    def test_an_increase_is_reported_once_across_new_paths_and_starting_blocks(self) -> None:
        self.settings["deposits"] = ["m/0/1"]
        self.assert_outcomes()
        start = self.chain.head()
        self.pay_from_contract(self.alice, 5)
        self.pay_from_contract(self.bob, 2)
        self.assertEqual(self.news(), [])

        self.settings["paths"].append("m/5/0")
        self.settings["deposits"] = ["m/0/*"]
        self.assert_outcomes("unexplained_increase 5 ETH")
        self.settings["starting_block"] = {CHAIN: start}
        self.assert_outcomes("possible_repeat 2 ETH")
        self.assert_outcomes()
        self.assertEqual(self.report["verdict"], "reconciled")

    def test_skipped_blocks_are_a_finding_and_their_funds_a_review(self) -> None:
        self.chain.transact(**transfer(self.alice, TOKEN))
        self.assert_outcomes("final 1 USDC")
        self.chain.transact(**transfer(self.alice, 2 * TOKEN))
        self.settings["starting_block"] = {CHAIN: self.chain.head()}
        self.chain.transact(**transfer(self.alice, 4 * TOKEN))
        self.assert_outcomes("possible_repeat 2 USDC", "final 4 USDC")
        self.assertEqual(self.findings(), ["uncertain_deposits"])

    @settlement.long_run
    def test_a_starting_block_that_moves_back_removes_no_credit(self) -> None:
        self.chain.transact(**transfer(self.bob, TOKEN))
        self.assert_outcomes("final 1 USDC")
        self.settings["deposits"] = ["m/0/1"]
        for start in ({CHAIN: self.chain.head() + 1000}, self.settings["starting_block"]):
            self.settings["starting_block"] = start
            self.assert_outcomes()

    def test_without_old_state_an_older_balance_is_a_review_and_a_finding(self) -> None:
        def prune(params: list[Any]) -> None:
            if int(params[1], 16) < self.chain.head():
                raise RpcError(-32000, "missing trie node")

        self.use_proxy().before["eth_getBalance"] = prune
        self.pay_from_contract(self.alice, 5)
        self.assert_reviews("possible_repeat 5 ETH")
        self.assertEqual(self.findings(), ["uncertain_deposits"])

    def check_restore(self, restore: Callable[[str, Path], object], *lost: str) -> None:
        self.assert_outcomes()
        state = self.reconciler.file.parent / self.reconciler.config["state"]
        with closing(sqlite3.connect(state)) as db:
            db.execute("VACUUM INTO ?", [f"{state}.copy"])
        self.pay_from_contract(self.alice, 5)
        self.assert_reviews("unexplained_increase 5 ETH")

        for suffix in ("-wal", "-shm", *lost):
            Path(f"{state}{suffix}").unlink(missing_ok=True)
        restore(f"{state}.copy", state)
        self.cursor = "0"
        self.assert_reviews("possible_repeat 5 ETH")

    def test_a_copy_that_overwrites_the_state_file_warns_of_the_repeat(self) -> None:
        self.check_restore(shutil.copy)

    @settlement.long_run
    def test_a_copy_on_a_new_disk_warns_of_the_repeat(self) -> None:
        self.check_restore(shutil.move, "-" + CHAIN.replace(":", "-"))

    @settlement.long_run
    def test_funds_that_return_after_a_wrong_reading_are_a_possible_repeat(self) -> None:
        self.chain.transact(to=self.alice, value=hex(ETHER))
        self.assert_outcomes("final 1 ETH")
        proxy = self.use_proxy()
        proxy.rewrite["eth_getBalance"] = lambda *_: "0x0"
        self.assert_outcomes()
        proxy.reset()
        self.assert_reviews("possible_repeat 1 ETH")

    @settlement.long_run
    def test_an_opening_that_fails_holds_back_only_new_customers(self) -> None:
        def fail(params: list[Any]) -> None:
            if int(params[1], 16) < self.chain.head():
                raise RpcError(-32603, "internal error")

        self.settings["deposits"] = ["m/0/1"]
        self.assert_outcomes()
        proxy = self.use_proxy()
        proxy.before["eth_getBalance"] = fail
        self.settings["deposits"] = ["m/0/*"]
        self.chain.transact(to=self.alice, value=hex(ETHER))
        self.chain.transact(to=self.bob, value=hex(2 * ETHER))
        self.assert_outcomes("final 1 ETH")
        proxy.reset()
        self.assert_outcomes("final 2 ETH")

    def test_a_rescan_that_cannot_finish_holds_back_only_earlier_deposits_of_new_customers(self) -> None:
        def prune(params: list[Any]) -> None:
            if params == [early["blockNumber"], True]:
                raise RpcError(4444, "pruned history unavailable")

        self.settings["deposits"] = ["m/0/1"]
        early = self.chain.transact(**transfer(self.bob, TOKEN))
        self.assert_outcomes()
        proxy = self.use_proxy()
        proxy.before["eth_getBlockByNumber"] = prune
        self.settings["deposits"] = ["m/0/*"]
        self.chain.transact(**transfer(self.alice, 2 * TOKEN))
        self.chain.transact(to=self.bob, value=hex(ETHER))
        self.assert_outcomes("final 2 USDC", "final 1 ETH")
        self.assertEqual(self.report["verdict"], "unknown")

        proxy.reset()
        self.assert_outcomes("final 1 USDC")
        self.assertEqual((self.report["verdict"], self.report["differences"]), ("reconciled", []))

    def test_coins_that_the_balance_lacks_are_not_credited(self) -> None:
        self.chain.transact(to=self.alice, value=hex(ETHER))
        self.chain.rpc("anvil_setBalance", self.alice, hex(ETHER - 1))
        self.assert_reviews("amount_mismatch 1 ETH")


if __name__ == "__main__":
    settlement.main(sys.modules[__name__], settlement_deposits)
