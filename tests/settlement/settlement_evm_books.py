"""Balances on an EVM chain must add up, unless a person accepts the difference."""

import json
import sys
from typing import Any

import cluster
import settlement
from rpc_proxy import RpcError, RpcProxy
from settlement import CHAIN, ETHER, QUIRKY, TOKEN, VENDOR, Reconciler, call_data, transfer
from settlement_evm import ChainTest, findings, statuses

SHORTFALL = ("balance_shortfall", "")


def differences(report: Any) -> list[tuple[str, str]]:
    return sorted((row["asset"], row["amount"]) for row in report["differences"])


class Books(ChainTest):
    """The key has 100 QRK at its starting block, and that token has the code of token/OddToken.sol."""

    def setUp(self) -> None:
        super().setUp()
        code = "".join((cluster.ROOT / "tests/e2e/token/OddToken.hex").read_text().split())
        self.chain.rpc("anvil_setCode", QUIRKY, f"0x{code}")
        self.chain.mine()
        self.reconciler = Reconciler(self.chain, self.key)

    def scale(self, percent: int) -> None:
        """Changes the balance without a `Transfer` event."""
        self.chain.transact(to=QUIRKY, data=call_data("scale(address,uint256)", self.address, percent))

    def use_proxy(self) -> RpcProxy:
        proxy = self.enterContext(RpcProxy(self.chain.url))
        self.reconciler.config["chain"][0]["rpc"][0]["url"] = proxy.url
        return proxy

    def accept(self, what: str, code: int = 0) -> None:
        cluster.shared().tally(f"reconcile accept --config {self.reconciler.file} {what} --note known", [code])

    def test_a_loss_before_the_first_run_is_found_behind_a_larger_deposit(self) -> None:
        self.scale(0)
        self.chain.fund(self.address, 500 * TOKEN, QUIRKY)
        report = self.reconciler.run()
        self.assertEqual((findings(report), differences(report), self.key.freezes()), ([SHORTFALL], [], []), report)
        self.assertIn("which is 100 QRK", report["findings"][0]["detail"])
        self.chain.reorganise(1)
        self.accept(report["findings"][0]["id"])
        self.assertRegex(cluster.shared().run(self.reconciler.arguments()), "Accepted findings\n.*accepted: known")

    def test_a_loss_that_equals_a_deposit_is_found_before_the_deposit_is_final(self) -> None:
        self.reconciled(self.reconciler)
        self.chain.transact(**transfer(self.address, 100 * TOKEN, QUIRKY))
        self.scale(50)
        self.assertEqual(findings(self.reconciler.run()), [SHORTFALL])

    def test_fees_reverts_and_reorganisations_add_up_and_a_loss_of_one_wei_does_not(self) -> None:
        self.pay(to=QUIRKY, value=ETHER)
        self.pay(to=self.address, value=ETHER)
        self.pay(**transfer(VENDOR, TOKEN, QUIRKY))
        self.chain.transact(to=self.address, value=hex(ETHER))
        self.assertEqual(self.reconciler.run()["verdict"], "reconciled")
        self.chain.reorganise(2)
        self.assertEqual(differences(self.reconciled(self.reconciler)), [])
        self.chain.mine()
        self.chain.rpc("anvil_setBalance", self.address, hex(self.chain.balance(self.address) - 1))
        self.chain.mine()
        self.assertEqual(findings(self.reconciler.run()), [SHORTFALL])

    def test_the_acceptance_of_a_rebase_does_not_cover_a_wipe(self) -> None:
        self.scale(200)
        self.assertEqual(differences(self.reconciled(self.reconciler)), [("QRK", "+100")])
        self.scale(99)
        self.assertEqual(self.reconciler.run()["verdict"], "findings")
        self.accept(f"--chain {CHAIN} --asset TYPO --up-to 1", code=2)
        self.accept(f"--chain {CHAIN} --asset QRK --up-to 1")
        self.scale(99)
        report = self.reconciler.run()
        self.assertEqual((report["verdict"], differences(report)), ("reconciled", [("QRK", "+100"), ("QRK", "-1.98")]))
        self.scale(0)
        self.assertEqual(self.reconciler.run()["verdict"], "findings")

    def test_a_fee_is_accepted_for_one_payment_or_for_the_token(self) -> None:
        payments = []
        for fee in (1, 1, 100):
            self.chain.transact(to=QUIRKY, data=call_data("setFee(uint256)", fee))
            payments.append(self.pay(**transfer(VENDOR, TOKEN, QUIRKY)))
        self.chain.finalise()
        report = self.reconciler.run()
        self.assertEqual(statuses(report, *payments), ["unknown"] * 3)
        self.assertIn("received 1 % too little", json.dumps(report["requests"]))
        self.accept(f"{payments[0]['request_id']} {payments[2]['request_id']}")
        report = self.reconciler.run()
        self.assertEqual((report["verdict"], statuses(report, *payments)), ("unknown", ["paid", "unknown", "unknown"]))
        self.accept(f"--chain {CHAIN} --asset QRK --up-to 1")
        self.assertEqual(statuses(self.reconciled(self.reconciler), *payments), ["paid", "paid", "unknown"])

    def test_a_node_without_old_state_is_enough_but_one_without_balances_is_not(self) -> None:
        def prune(params: list[Any]) -> None:
            if params[1] != "latest" and int(params[1], 16) <= self.chain.head() - kept_blocks:
                raise RpcError(-32000, "missing trie node")

        self.use_proxy().before["eth_call"] = prune
        kept_blocks = 0
        self.assertEqual(self.reconciler.run()["verdict"], "unknown")
        kept_blocks = 1
        report = self.reconciled(self.reconciler)
        self.assertIn("opening balances", json.dumps(report["unwatched"]))
        self.assertEqual(differences(report), [])
        self.scale(0)
        self.assertEqual(findings(self.reconciler.run()), [SHORTFALL])

    def test_neither_a_new_starting_block_nor_a_broken_token_hides_a_loss(self) -> None:
        self.reconciled(self.reconciler)
        self.reconciler.config["key"][0]["starting_block"] = {CHAIN: self.chain.head()}
        self.reconciled(self.reconciler)
        self.chain.rpc("anvil_setCode", settlement.USDC, "0x60006000fd")
        self.scale(0)
        self.assertEqual(findings(self.reconciler.run()), [SHORTFALL])

    @settlement.long_run
    def test_a_follower_finds_a_wipe_among_many_addresses(self) -> None:
        reconciler = Reconciler(self.chain, self.key, paths=["m", "m/0/0-500"], interval="100ms")
        with reconciler.follow():
            reconciler.wait_for_report("the balances", lambda report: report["verdict"] == "reconciled")
            self.scale(0)
            self.assertEqual(findings(reconciler.wait_for_report("the finding", findings)), [SHORTFALL])

    @settlement.long_run
    def test_balances_that_are_not_checked_yet_are_a_doubt(self) -> None:
        def fail(params: list[Any]) -> None:
            if params[1] == start["number"]:
                raise RpcError(-32603, "internal error")

        start = self.chain.rpc("eth_getBlockByNumber", "latest", False)
        self.scale(0)
        proxy = self.use_proxy()
        proxy.before["eth_call"] = fail
        self.assertIn("at the starting block", json.dumps(self.reconciler.run()["doubts"]))
        proxy.before.clear()
        proxy.rewrite["eth_getBlockByNumber"] = lambda params, block: start if params[0] == "latest" else block
        self.assertIn("not checked", json.dumps(self.reconciler.run()["doubts"]))
        proxy.rewrite.clear()
        self.assertEqual(findings(self.reconciler.run()), [SHORTFALL])


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
