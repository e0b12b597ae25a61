"""Reconciliation on an EVM chain with endpoints that lie, lag or have no old state."""

import json
import sqlite3
import sys
import threading
from contextlib import closing
from typing import Any

import settlement
from eth_abi import decode, encode
from eth_account import Account
from eth_utils import keccak
from rpc_proxy import RpcError, RpcProxy
from settlement import FAUCET, GWEI, QUIRKY, TOKEN, VENDOR, Reconciler, call_data, transfer
from settlement_evm import ChainTest, findings, statuses

MULTICALL = "0xca11bde05977b3631167028862be2a173976ca11"


class EndpointTest(ChainTest):
    def setUp(self) -> None:
        super().setUp()
        self.proxy = self.enterContext(RpcProxy(self.chain.url))

    def watch(self, *, alone: bool = False, **settings: Any) -> Reconciler:
        """Uses the proxy first, and unless it is `alone` also anvil itself."""
        reconciler = Reconciler(self.chain, self.key, **settings)
        chain = reconciler.config["chain"][0]
        chain["rpc"] = [{"name": "proxy", "url": self.proxy.url}, *([] if alone else chain["rpc"])]
        return reconciler

    def show_in_block(self, number: int, transaction: Any) -> None:
        def rewrite(params: list[Any], block: Any) -> Any:
            return block | {"transactions": [transaction]} if params == [hex(number), True] else block

        self.proxy.rewrite["eth_getBlockByNumber"] = rewrite


class Lies(EndpointTest):
    def test_an_old_transaction_in_a_new_block_does_not_freeze(self) -> None:
        old = self.spend(self.key.steal())
        self.chain.finalise()
        reconciler, number = self.watch(), self.chain.head() + 1
        self.chain.mine(3)
        self.show_in_block(number, self.chain.rpc("eth_getTransactionByHash", old))
        block_hash = self.chain.rpc("eth_getBlockByNumber", hex(number), False)["hash"]
        moved = {"blockHash": block_hash, "blockNumber": hex(number)}
        self.proxy.rewrite["eth_getTransactionReceipt"] = lambda _, receipt: receipt | moved
        self.proxy.rewrite["eth_getTransactionCount"] = lambda *_: "0x0"
        report = reconciler.run()
        self.assertEqual((findings(report), self.key.freezes()), ([("unverified_activity", old)], []), report)
        self.assertIn(f"disagree about block {number}", json.dumps(report["doubts"]))

    @settlement.long_run
    def test_transactions_of_another_chain_do_not_freeze(self) -> None:
        thief = self.key.steal()
        with settlement.Anvil() as other:
            other.rpc("anvil_setChainId", 5)
            other.rpc("anvil_setBalance", self.address, hex(settlement.ETHER))
            unbound = thief.sign_transaction({"nonce": 0, "gas": 21_000, "gasPrice": 20 * GWEI, "to": FAUCET})
            hashes = [other.receipt(other.broadcast(unbound.raw_transaction.to_0x_hex()))["transactionHash"]]
            hashes.append(other.receipt(other.spend(thief, to=FAUCET, chainId=5))["transactionHash"])
            foreign = [other.rpc("eth_getTransactionByHash", transaction) for transaction in hashes]
        for transaction in foreign:
            reconciler = self.watch()
            self.show_in_block(self.chain.head() + 1, transaction)
            self.chain.mine(3)
            report = reconciler.run()
            self.assertNotIn("unexplained_transaction", dict(findings(report)))
            self.assertEqual((bool(report["doubts"]), self.key.freezes()), (True, []))

    def test_one_endpoint_can_neither_confirm_a_payment_nor_hide_a_theft(self) -> None:
        reconciler, thief = self.watch(), self.key.steal()
        reverted = self.pay(**transfer(VENDOR, TOKEN))
        self.chain.finalise()
        self.proxy.rewrite["eth_getTransactionReceipt"] = lambda _, receipt: receipt | {"status": "0x1"}
        report = reconciler.run()
        self.assertEqual((report["verdict"], statuses(report, reverted)), ("unknown", ["unknown"]))
        self.proxy.rewrite.clear()
        self.assertEqual(statuses(self.reconciled(reconciler), reverted), ["failed"])

        self.proxy.hidden.add(theft := self.spend(thief))
        self.proxy.rewrite["eth_getTransactionCount"] = lambda *_: "0x99"
        self.assertEqual(findings(reconciler.run()), [("unexplained_transaction", theft)])
        self.assertTrue(self.key.freezes())

    @settlement.long_run
    def test_the_nonce_reveals_what_the_only_endpoint_omits(self) -> None:
        reconciler, payment = self.watch(alone=True), self.key.sign(self.chain, to=VENDOR, value=1)
        self.proxy.hidden.add(self.spend(self.key.steal()))
        self.chain.finalise()
        report = reconciler.run()
        self.assertEqual(findings(report), [("balance_shortfall", ""), ("unverified_activity", "")])
        self.assertEqual(statuses(report, payment), ["unknown"])


@settlement.long_run
class History(EndpointTest):
    """What happened before the starting block."""

    def delegate(self, authorization: Any) -> str:
        """Has a stranger put an authorization into a final block."""
        self.chain.fund((stranger := Account.create()).address)
        transaction = self.mined(self.chain.spend(stranger, to=FAUCET, authorizationList=[authorization]))
        self.chain.finalise()
        return transaction

    def replay_after_a_low_count(self, reconciler: Reconciler, old: str) -> Any:
        """The proxy denies an old transaction, and then shows it in a new block. Returns the report in between."""
        start = reconciler.config["key"][0]["starting_block"][settlement.CHAIN]
        self.proxy.rewrite["eth_getTransactionCount"] = lambda params, n: "0x0" if params[1] == hex(start) else n
        self.chain.mine(3)
        between = reconciler.run()
        self.show_in_block(self.chain.head() + 1, self.chain.rpc("eth_getTransactionByHash", old))
        self.chain.mine(3)
        report = reconciler.run()
        self.assertIn(("unverified_activity", old), findings(report))
        self.assertEqual(self.key.freezes(), [])
        return between

    def test_a_false_count_at_the_starting_block_neither_causes_nor_prevents_a_freeze(self) -> None:
        old = self.spend(thief := self.key.steal())
        self.chain.finalise()
        report = self.replay_after_a_low_count(reconciler := self.watch(), old)
        self.assertIn("at the starting block", json.dumps(report["doubts"]))
        self.proxy.rewrite = {"eth_getTransactionCount": lambda *_: "0x99"}
        self.proxy.hidden.add(theft := self.spend(thief))
        self.assertIn(("unexplained_transaction", theft), findings(reconciler.run()))

    def test_a_false_count_causes_no_freeze_if_the_other_endpoint_has_no_old_state(self) -> None:
        old = self.spend(self.key.steal())
        self.chain.finalise()
        reconciler, pruned = self.watch(), self.enterContext(RpcProxy(self.chain.url))
        reconciler.config["chain"][0]["rpc"][1]["url"] = pruned.url
        self.discard_present_state(pruned)
        self.replay_after_a_low_count(reconciler, old)

    def discard_present_state(self, proxy: RpcProxy) -> None:
        def refuse(params: list[Any]) -> None:
            if int(params[1], 16) <= last:
                raise RpcError(-32000, "missing trie node")

        last, proxy.before["eth_getTransactionCount"] = self.chain.head(), refuse

    def test_without_old_state_only_a_new_authorization_freezes(self) -> None:
        thief = self.key.steal()
        old, new = (thief.sign_authorization({"chainId": 1, "address": "0x" + "00" * 20, "nonce": n}) for n in (0, 1))
        self.delegate(old)
        reconciler = self.watch(alone=True)
        self.discard_present_state(self.proxy)
        copy = self.delegate(old)
        self.assertEqual((findings(reconciler.run()), self.key.freezes()), ([("unverified_activity", copy)], []))
        reconciler.delete_state()
        theft = self.delegate(new)
        self.assertIn(("unexplained_transaction", theft), findings(reconciler.run()))

    def test_a_count_of_zero_for_a_discarded_state_is_not_believed(self) -> None:
        def like_besu(answer: str | None) -> Any:
            return lambda params, result: answer if int(params[1], 16) <= start else result

        old = self.key.steal().sign_authorization({"chainId": 1, "address": "0x" + "00" * 20, "nonce": 0})
        self.delegate(old)
        start = self.chain.head()
        reconciler = self.watch(alone=True)
        self.proxy.rewrite |= {"eth_getTransactionCount": like_besu("0x0"), "eth_getBalance": like_besu(None)}
        self.assertIn("no state", json.dumps(reconciler.run()["doubts"]))
        self.chain.mine()
        self.reconciled(reconciler)
        self.delegate(old)
        self.reconciled(reconciler)

    def test_an_earlier_delegation_is_a_finding(self) -> None:
        self.delegate(self.key.steal().sign_authorization({"chainId": 1, "address": QUIRKY, "nonce": 0}))
        reconciler = self.watch()
        self.chain.mine(3)
        report = reconciler.run()
        self.assertEqual((findings(report), self.key.freezes()), ([("unverified_activity", "")], []), report)
        self.assertIn("is delegated", report["findings"][0]["detail"])


@settlement.long_run
class Stalls(EndpointTest):
    def test_finality_that_stalls_is_a_doubt(self) -> None:
        def stall(params: list[Any], block: Any) -> Any:
            return block | {"number": hex(start)} if params[0] == "finalized" else block

        reconciler, start = self.watch(), self.chain.head()
        self.proxy.rewrite["eth_getBlockByNumber"] = stall
        self.chain.mine(3)
        self.reconciled(reconciler)
        self.chain.rpc("evm_increaseTime", 3 * 3600)
        self.chain.mine(3)
        report = reconciler.run()
        self.assertEqual(report["verdict"], "unknown")
        self.assertIn(f"`proxy` has not finalized block {start + 1}", json.dumps(report["doubts"]))
        self.proxy.rewrite.clear()
        self.reconciled(reconciler)

    def test_a_block_with_too_many_logs_is_read_from_its_receipts(self) -> None:
        reconciler, self.proxy.max_log_results = self.watch(), 2
        self.chain.mine(3)
        self.chain.automine(False)
        calls = [call_data("seize(address,address,uint256)", self.address, VENDOR, units) for units in (0, 0, 0, 5)]
        sent = [self.chain.rpc("eth_sendTransaction", {"from": FAUCET, "to": QUIRKY, "data": data}) for data in calls]
        self.chain.mine(3)
        report = reconciler.run()
        self.assertEqual((findings(report), report["doubts"]), ([("token_outflow", sent[-1])], []), report)
        self.assertTrue(self.proxy.refusals["max_log_results"])

    def test_an_approval_of_zero_is_kept_only_if_it_ends_an_allowance(self) -> None:
        def log_approval(_: list[Any], logs: list[Any]) -> list[Any]:
            """Turns each transfer of zero into the approval that some tokens log with it."""
            topic = "0x" + keccak(text="Approval(address,address,uint256)").hex()
            return [log if int(log["data"], 16) else log | {"topics": [topic, *log["topics"][1:]]} for log in logs]

        reconciler, self.proxy.rewrite["eth_getLogs"] = self.watch(alone=True), log_approval
        approval = self.pay(to=QUIRKY, data=call_data("approve(address,uint256)", FAUCET, 5))["transaction_hash"]
        take = call_data("transferFrom(address,address,uint256)", self.address, FAUCET, 0)
        ending, *_ = [self.chain.transact(to=QUIRKY, data=take)["transactionHash"] for _ in range(3)]
        self.reconciled(reconciler)
        with closing(sqlite3.connect(reconciler.folder / "reconcile.db")) as state:
            kept = ["0x" + row[0].hex() for row in state.execute("SELECT tx FROM evm_activity ORDER BY block")]
        self.assertEqual(kept, [approval, ending])


@settlement.long_run
class Faults(EndpointTest):
    def test_only_a_long_lag_or_another_chain_is_a_doubt(self) -> None:
        reconciler = self.watch()
        self.chain.mine(20)
        self.proxy.lag = 10
        self.assertIn("lags", json.dumps(reconciler.run()["doubts"]))
        self.proxy.lag = 2
        self.reconciled(reconciler)
        self.proxy.chain_id = 5
        self.assertIn("serves eip155:5", json.dumps(reconciler.run()["doubts"]))

    def test_an_endpoint_that_hangs_does_not_prevent_the_freeze(self) -> None:
        reconciler, released = self.watch(), threading.Event()
        self.addCleanup(released.set)
        self.proxy.before["eth_chainId"] = lambda _: released.wait()
        theft = self.spend(self.key.steal())
        with reconciler.follow():
            report = reconciler.wait_for_report("the finding", lambda report: report["findings"])
            self.assertEqual(findings(report), [("unexplained_transaction", theft)])
            released.set()
            reconciler.wait_for_report("the endpoint", lambda report: len(report["chains"][0]["endpoints"]) == 2)

    def test_a_node_without_old_state(self) -> None:
        def refuse_old_state(params: list[Any]) -> None:
            if int(params[1], 16) < self.chain.head() - 1:
                raise RpcError(-32000, "missing trie node")

        old = self.pay()
        reconciler = self.watch(alone=True)
        new = self.pay()
        # The final block is also too old, so the count is read at the head, and judged when that is final.
        reconciler.config["chain"][0]["confirmations"] = 110
        self.proxy.before["eth_getTransactionCount"] = refuse_old_state
        for _ in range(2):
            self.chain.mine(110)
            report = self.reconciled(reconciler)
        self.assertEqual(statuses(report, old, new), ["not_covered", "paid"])

    def test_balances_through_multicall_follow_the_transfers(self) -> None:
        def aggregate(params: list[Any], result: str) -> str:
            if params[0]["to"] != MULTICALL:
                return result
            data = bytes.fromhex(params[0]["data"][2:])
            self.assertEqual(data[:4], keccak(text="aggregate((address,bytes)[])")[:4])
            answers = []
            for target, call in decode(["(address,bytes)[]"], data[4:])[0]:
                asked.append(owner := "0x" + call[-20:].hex())
                amount = (0 if target == MULTICALL else holdings.get((target, owner), 0)).to_bytes(32)
                answers.append(amount)
            return "0x" + encode(["uint256", "bytes[]"], [0, answers]).hex()

        def total(report: Any) -> Any:
            return next((row["amount"] for row in report["balances"] if row["asset"] == "QRK"), None)

        asked: list[str] = []
        deposit = self.key.address("m/0/600").lower()
        holdings = {(QUIRKY.lower(), deposit): 3 * TOKEN}
        self.proxy.rewrite |= {"eth_getCode": lambda *_: "0x01", "eth_call": aggregate}
        reconciler = self.watch(alone=True, paths=["m/0/0-699"], interval="100ms")
        with reconciler.follow():
            reconciler.wait_for_report("the balance", lambda report: total(report) == "3")
            asked.clear()
            holdings[QUIRKY.lower(), deposit] += TOKEN
            self.chain.transact(**transfer(deposit, TOKEN, QUIRKY))
            reconciler.wait_for_report("the deposit", lambda report: total(report) == "4")
        self.assertEqual(set(asked), {deposit})


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
