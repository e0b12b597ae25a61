"""Reconciliation on an EVM chain with endpoints that lie, lag or have no old state."""

import json
import sys
import threading
from typing import Any

import settlement
from eth_abi import decode, encode
from eth_utils import keccak
from rpc_proxy import RpcError, RpcProxy
from settlement import FAUCET, GWEI, QUIRKY, TOKEN, VENDOR, Reconciler, transfer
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
        self.assertEqual((findings(report), statuses(report, payment)), ([("unverified_activity", "")], ["unknown"]))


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
        self.assertEqual(asked, [deposit])


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
