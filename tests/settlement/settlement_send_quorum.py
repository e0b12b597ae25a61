"""`tally send` with endpoints that stall, hang, forget or contradict, and what it says while payments wait."""

import sys
import threading
from typing import Any

import settlement
from rpc_proxy import Disconnect, RpcError, RpcProxy
from settlement_send import SendTest, new_id, pay
from settlement_send_safety import wait_for_passes


class Quorum(SendTest):
    def setUp(self) -> None:
        super().setUp()
        self.first, self.odd = (self.enterContext(RpcProxy(self.chain.url)) for _ in range(2))
        urls = {"first": self.first.url, "second": self.chain.url, "odd": self.odd.url}
        self.sender.configure(rpc=[{"name": name, "url": url} for name, url in urls.items()], quorum=2)
        self.payment = new_id()

    def test_a_stalled_endpoint_is_named_once_and_only_a_quorum_leaves_it_out(self) -> None:
        self.chain.mine(20)
        self.odd.lag = 20
        self.sender.configure(quorum=None)
        self.sender.add(self.payment)
        with self.sender.start() as program:
            status = self.sender.wait_for(program, self.payment, state="mined", reason="ENDPOINT_BEHIND")
            wait_for_passes(program, self.first)
        self.assertIn("`odd`", status["detail"])
        self.assertEqual(program.errors.read_text().count(f"{self.payment} waits (ENDPOINT_BEHIND)"), 1)

        self.sender.configure(quorum=2)
        self.assert_ends(pay(self.payment), 0, "paid")
        self.sender.delete_outbox()
        self.assertEqual(self.assert_ends(pay(new_id()), 0, "paid")["nonce"], 1)

    def test_an_endpoint_that_has_the_block_without_the_payment_is_not_outvoted(self) -> None:
        self.odd.rewrite |= {"eth_getTransactionReceipt": lambda *_: None, "eth_getTransactionCount": lambda *_: "0x0"}
        # The block must be at every endpoint before the sender reads the heads.
        self.sender.crash(pay(self.payment), "mined.after")
        with self.sender.start() as program:
            self.sender.wait_for(program, self.payment, state="mined", reason="ENDPOINTS_DISAGREE")
            self.odd.reset()
            self.sender.wait_for(program, self.payment, state="paid")

    @settlement.long_run
    def test_an_untraced_nonce_needs_every_endpoint(self) -> None:
        self.sender.crash(pay(self.payment), "signed.after")
        self.chain.rpc("anvil_setNonce", self.address, "0x1")
        self.chain.mine()
        self.odd.down = True
        with self.sender.start() as program:
            self.sender.wait_for(program, self.payment, state="sent", reason="RPC_FAILED")
            self.odd.reset()
            self.sender.wait_for(program, self.payment, reason="NONCE_UNTRACED")

    @settlement.long_run
    def test_a_hanging_endpoint_is_asked_for_nothing_but_its_head(self) -> None:
        released = threading.Event()
        self.addCleanup(released.set)
        self.odd.before["eth_getBlockByNumber"] = lambda _: released.wait()
        self.assert_ends(pay(self.payment), 0, "paid")
        self.assertEqual(set(self.odd.calls), {"eth_chainId", "eth_getBlockByNumber"})

    @settlement.long_run
    def test_reads_fall_back_if_the_highest_endpoint_serves_only_heads(self) -> None:
        def fail(_: list[Any]) -> None:
            raise fault

        # Among equal heads, the first counts as the highest. With a price, it is chosen for the pass.
        calls = ("call", "estimateGas", "getBalance", "getCode", "getTransactionCount", "getTransactionReceipt")
        self.first.before |= {f"eth_{call}": fail for call in (*calls, "sendRawTransaction", "getTransactionByHash")}
        fault: Exception = Disconnect()
        self.assert_ends(pay(new_id()), 0, "paid")
        fault = RpcError(-32601, "the method is not available")
        self.assert_ends(pay(new_id()), 0, "paid")
        self.assertIn("eth_estimateGas", self.first.calls)
        self.assert_received(2)

        self.sender.configure(confirmations=3)
        self.sender.crash(pay(self.payment), "broadcast.after")
        with self.sender.start() as program:
            program.wait_for("the block", lambda: self.chain.nonce(self.address) == 3)
            wait_for_passes(program, self.first)
        self.assertEqual(self.sender.payments()[self.payment]["state"], "mined")


class MissingAnswers(SendTest):
    def test_an_empty_balance_only_delays_a_payment_and_its_receipt_needs_no_index(self) -> None:
        proxy, payment = self.proxy(), new_id()
        proxy.rewrite |= {"eth_call": lambda *_: "0x", "eth_getTransactionReceipt": lambda *_: None}
        self.sender.add(payment)
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, state="queued", reason="RPC_FAILED")
            del proxy.rewrite["eth_call"]
            self.sender.wait_for(program, payment, state="paid")
        self.assertEqual(program.errors.read_text().count(f"{payment} waits (RPC_FAILED)"), 1)

    @settlement.long_run
    def test_a_payment_ends_while_the_endpoint_builds_its_index(self) -> None:
        def refuse(_: list[Any]) -> None:
            raise RpcError(-32000, "transaction indexing is in progress")

        self.proxy().before["eth_getTransactionReceipt"] = refuse
        self.assert_ends(pay(new_id()), 0, "paid")

    def test_a_payment_behind_a_full_pool_says_so(self) -> None:
        payment = new_id()
        self.proxy().rewrite["eth_getTransactionCount"] = lambda params, _: hex(64 if params[1] == "pending" else 0)
        self.sender.add(payment)
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, state="queued", reason="PATH_BUSY")


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
