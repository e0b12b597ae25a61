"""`tally reconcile` and `tally send` behind endpoints that limit, lag, hide, fail or serve another chain."""

import json
import sys
import unittest
from typing import Any

import settlement
from rpc_proxy import RpcProxy
from settlement import FAUCET, QUIRKY, TOKEN, USDC, VENDOR, Anvil, Key, Reconciler, call_data
from settlement_send import Sender, new_id, pay

API_KEY = "k3y0123456789"


def apply_limits(proxy: RpcProxy) -> None:
    proxy.max_batch, proxy.reverse_batches = 3, True
    proxy.max_log_blocks, proxy.max_log_results = 2, 1
    proxy.limit_every_request, proxy.limit_every_call = 17, 23


def results(report: Any) -> Any:
    """The parts of a report that depend only on the chain and the logs.

    A request's time and position are those of the first log that was read, and each signer has its own clock.
    """
    same = {name: report[name] for name in ("verdict", "doubts", "counts", "balances", "address_balances")}
    requests = {row["request_id"]: row | {"signed_at": None} for row in report["requests"]}
    findings = [(finding["id"], finding["kind"]) for finding in report["findings"]]
    return same | {"requests": requests, "findings": findings}


class EndpointTest(unittest.TestCase):
    def setUp(self) -> None:
        self.chain, self.key = self.enterContext(Anvil()), Key()
        self.proxy = self.enterContext(RpcProxy(self.chain.url))
        self.direct = {"name": "own", "url": self.chain.url}
        self.proxied = {"name": "provider", "url": f"{self.proxy.url}/v3/{API_KEY}"}
        self.chain.fund(self.key.address())

    def reconciler(self, *endpoints: dict[str, str]) -> Reconciler:
        reconciler = Reconciler(self.chain, self.key)
        reconciler.config["chain"][0]["rpc"] = list(endpoints)
        return reconciler

    def assert_unknown(self, reconciler: Reconciler, cause: str) -> None:
        report = reconciler.run()
        self.assertEqual((report["verdict"], report["findings"], report["counts"]["paid"]), ("unknown", [], 0), report)
        self.assertTrue(any(cause in doubt["detail"] for doubt in report["doubts"]), report["doubts"])
        self.assertNotIn(API_KEY, json.dumps(report))

    def assert_recovers(self, reconciler: Reconciler) -> None:
        report = reconciler.run()
        self.assertEqual((report["verdict"], report["counts"]["paid"]), ("reconciled", 1), report)
        self.assertEqual(self.key.freezes(), [])

    def test_limits_do_not_change_the_report(self) -> None:
        direct, limited = self.reconciler(self.direct), self.reconciler(self.proxied)
        self.chain.fund(self.key.address(), token=QUIRKY)
        for _ in range(2):
            self.chain.receipt(self.key.pay(self.chain)["transaction_hash"])
        # Only a log shows this outflow.
        seizure = call_data("seize(address,address,uint256)", self.key.address(), FAUCET, TOKEN)
        self.chain.transact(to=QUIRKY, data=seizure)
        self.chain.mine(8)
        apply_limits(self.proxy)

        expected = results(direct.run("--dry-run"))
        self.assertEqual((expected["counts"]["paid"], expected["doubts"]), (2, []))
        self.assertEqual([kind for _, kind in expected["findings"]], ["token_outflow"])
        self.assertEqual(results(limited.run("--dry-run")), expected)
        self.assertLessEqual({"max_batch", "limit_every_request", "limit_every_call"}, set(self.proxy.refusals))
        self.assertTrue(self.proxy.refusals["max_log_blocks"] + self.proxy.refusals["max_log_results"])

    def test_a_faulty_endpoint_makes_the_result_unknown_until_it_recovers(self) -> None:
        reconciler = self.reconciler(self.direct, self.proxied)
        payment = self.key.pay(self.chain)["transaction_hash"]
        self.chain.receipt(payment)
        self.chain.mine(10)
        faults: list[tuple[str, object, str]] = [
            ("chain_id", 5, "serves eip155:5"),
            ("fail_status", 401, "`provider` denies access"),
            ("lag", 11, "`provider` lags"),
            ("hidden", {payment}, "disagree"),
        ]
        for switch, value, cause in faults:
            healthy = getattr(self.proxy, switch)
            setattr(self.proxy, switch, value)
            with self.subTest(switch):
                self.assert_unknown(reconciler, cause)
            setattr(self.proxy, switch, healthy)
        self.assert_recovers(reconciler)

    def test_limits_only_delay_a_payment(self) -> None:
        sender = Sender(self.chain, self.key, rpc=[self.proxied])
        self.proxy.max_batch, self.proxy.limit_every_request, self.proxy.limit_every_call = 0, 7, 11
        self.assertEqual(sender.tally(pay(new_id()))["state"], "paid")
        self.assertEqual((self.chain.balance(VENDOR, USDC), self.chain.nonce(self.key.address())), (TOKEN, 1))
        self.assertLessEqual({"limit_every_request", "limit_every_call"}, set(self.proxy.refusals))

    @settlement.long_run
    def test_an_endpoint_that_is_down_makes_the_result_unknown(self) -> None:
        alone, with_another = self.reconciler(self.proxied), self.reconciler(self.direct, self.proxied)
        self.chain.receipt(self.key.pay(self.chain)["transaction_hash"])
        self.chain.finalise()
        for self.proxy.down, self.proxy.fail_status in ((True, None), (False, 502)):
            for reconciler in (alone, with_another):
                self.assert_unknown(reconciler, "`provider` is unavailable")
        self.proxy.fail_status = None
        for reconciler in (alone, with_another):
            self.assert_recovers(reconciler)

    @settlement.long_run
    def test_a_single_endpoint_that_hides_a_transaction_is_revealed_by_the_nonce(self) -> None:
        reconciler = self.reconciler(self.proxied)
        self.proxy.hidden = {payment := self.key.pay(self.chain)["transaction_hash"]}
        self.chain.receipt(payment)
        self.chain.finalise()
        report = reconciler.run()
        kinds = sorted(finding["kind"] for finding in report["findings"])
        self.assertEqual(kinds, ["balance_shortfall", "balance_shortfall", "unverified_activity"], report)
        self.assertEqual((report["counts"]["paid"], report["counts"]["failed"], self.key.freezes()), (0, 0, []))

    @settlement.long_run
    def test_a_faulty_endpoint_does_not_prevent_the_freeze_for_what_another_shows(self) -> None:
        thief = self.key.steal()
        for switch in ("hidden", "lag", "chain_id", "down"):
            with self.subTest(switch), RpcProxy(self.chain.url) as proxy:
                reconciler = self.reconciler({"name": "provider", "url": proxy.url}, self.direct)
                theft = self.chain.spend(thief, to=FAUCET, value=1)
                self.chain.receipt(theft)
                setattr(proxy, switch, {"hidden": {theft}, "lag": 1, "chain_id": 5, "down": True}[switch])
                self.assertEqual([finding["transaction"] for finding in reconciler.run()["findings"]], [theft])
                self.assertEqual(len(self.key.freezes()), 1)
                self.key.unfreeze()


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
