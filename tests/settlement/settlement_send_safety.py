"""What `tally send` must not broadcast or call paid, and how it answers the refusals and faults of endpoints."""

import sys
from typing import Any

import cluster
import settlement
from eth_abi import decode
from eth_utils import keccak
from rpc_proxy import Disconnect, RpcError, RpcProxy
from settlement import APPROVAL_PAYEE, ETHER, FAUCET, GWEI, Program
from settlement_send import Sender, SendTest, new_id, pay

OP_STACK_ORACLE = "0x420000000000000000000000000000000000000F"
UNKNOWN_REASON = "Unable to complete request at this time."


def wait_for_passes(program: Program, proxy: RpcProxy, passes: int = 3) -> None:
    """Each pass reads the suggested tip once, at its start."""
    before = proxy.calls["eth_maxPriorityFeePerGas"]
    program.wait_for("more passes", lambda: proxy.calls["eth_maxPriorityFeePerGas"] > before + passes)


def refuse_broadcasts(proxy: RpcProxy, message: str) -> set[str]:
    """Returns the set that receives each refused transaction. Like Nethermind, the proxy gives its reason once."""
    offered: set[str] = set()

    def refuse(params: list[Any]) -> None:
        is_known = params[0] in offered and message != UNKNOWN_REASON
        offered.add(params[0])
        raise RpcError(-32000, "AlreadyKnown" if is_known else message)

    proxy.before["eth_sendRawTransaction"] = refuse
    return offered


class Ownership(SendTest):
    def test_one_transfer_pays_only_one_of_two_outboxes(self) -> None:
        loser = pay(new_id())
        other = Sender(self.chain, self.key)
        self.sender.crash(loser, "signed.after")
        winner = other.tally(pay(new_id()))
        self.assertIn(winner["transaction"], self.assert_ends(loser, 1, "unknown", "NONCE_SHARED")["detail"])
        self.assertIsNone(other.tally(pay(new_id()))["warning"])
        self.assertIn("second outbox", self.assert_ends(pay(new_id()), 0, "paid")["warning"])
        self.assert_received(3)

    def test_a_signature_that_never_reached_the_outbox_pays(self) -> None:
        payment = new_id()
        self.sender.crash(pay(payment), "request.after")
        copy = Sender(self.chain, self.key)
        for file in self.sender.folder.glob("send.db*"):
            (copy.folder / file.name).write_bytes(file.read_bytes())
        paid = copy.tally(pay(payment))
        self.assertEqual(self.sender.tally(pay(payment)), paid)
        self.assert_received(1)


class Stops(SendTest):
    def test_a_frozen_key_broadcasts_only_signed_fillers(self) -> None:
        proxy = self.proxy()
        filled, cancelled, kept = (new_id() for _ in range(3))
        for payment in (filled, cancelled, kept):
            self.sender.crash(pay(payment), "signed.after")
        self.sender.tally(f"cancel {filled}")
        self.sender.crash("run", "signed.after")
        with cluster.shared().frozen(self.key.name):
            self.sender.tally(f"cancel {cancelled}")
            program = self.enterContext(self.sender.start())
            self.sender.wait_for(program, filled, state="cancelled")
            self.sender.wait_for(program, cancelled, state="stopping", reason="FROZEN")
            self.sender.wait_for(program, kept, state="sent", reason="FROZEN")
            self.assertEqual(proxy.calls["eth_sendRawTransaction"], 1)
        self.sender.wait_for(program, cancelled, state="cancelled")
        self.sender.wait_for(program, kept, state="paid")
        self.assert_received(1)

    def test_a_cancellation_counts_between_two_endpoints(self) -> None:
        proxy = self.proxy()
        payment = new_id()
        self.sender.configure(rpc=[{"name": "proxy", "url": proxy.url}, {"name": "anvil", "url": self.chain.url}])

        def cancel(_: list[Any]) -> None:
            self.sender.tally(f"cancel {payment}")
            raise RpcError(-32000, "txpool is full")

        proxy.before["eth_sendRawTransaction"] = cancel
        self.assert_ends(pay(payment), 1, "cancelled")
        self.assert_received(0)

    def test_an_undone_final_payment_waits_for_the_end_of_a_freeze(self) -> None:
        later = new_id()
        self.assert_ends(pay(new_id()), 0, "paid")
        self.chain.reorganise(1)
        self.sender.add(later)
        with cluster.shared().frozen(self.key.name), self.sender.start() as program:
            self.wait_for_problem(program, later, "The key is frozen")
        self.assert_received(0)
        self.assert_ends(pay(later), 0, "paid")
        self.assert_received(2)

    @settlement.long_run
    def test_nothing_is_broadcast_while_most_nodes_are_silent(self) -> None:
        payment = new_id()
        self.sender.crash(pay(payment), "signed.after")
        with cluster.shared().down(*cluster.NODES[1:]), self.sender.start() as program:
            self.sender.wait_for(program, payment, state="sent", reason="NODES_UNAVAILABLE")
        self.assert_received(0)
        self.assert_ends(pay(payment), 0, "paid")


class Endpoints(SendTest):
    def test_only_a_version_that_can_help_is_signed(self) -> None:
        proxy = self.proxy()
        payment = new_id()
        self.sender.configure(bump_after="1ms")
        self.sender.add(payment)
        for message in ("insufficient funds for gas * price + value", UNKNOWN_REASON, "intrinsic gas too low"):
            offered = refuse_broadcasts(proxy, message)
            with self.sender.start() as program:
                wait_for_passes(program, proxy)
            self.assertEqual(len(offered), 1, message)
        proxy.rewrite["eth_estimateGas"] = lambda *_: hex(200_000)
        for message, versions in (("intrinsic gas too low", 2), ("transaction underpriced", 3)):
            offered = refuse_broadcasts(proxy, message)
            with self.sender.start() as program:
                wait_for_passes(program, proxy, 5)
            self.assertEqual(len(offered), versions, message)
        del proxy.before["eth_sendRawTransaction"]
        self.sender.configure(bump_after="1h")
        self.assert_ends(pay(payment), 0, "paid")
        self.assertGreater(int(self.sent[0]["gas"], 16), 200_000)

    def test_after_a_refused_replacement_the_whole_price_rises(self) -> None:
        proxy = self.proxy()
        payment = new_id()
        self.chain.automine(False)
        proxy.rewrite["eth_getBlockByNumber"] = lambda _, block: block | {"baseFeePerGas": hex(10 * GWEI)}
        self.sender.crash(pay(payment), "broadcast.after")
        offered = refuse_broadcasts(proxy, "ReplacementNotAllowed")
        self.sender.configure(bump_after="1ms")
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, reason="BUMP_REFUSED")
            program.wait_for("three replacements", lambda: len(offered) == 4)
        del proxy.before["eth_sendRawTransaction"]
        self.sender.crash(pay(payment), "broadcast.after")
        first, last = (10 * GWEI + int(sent["maxPriorityFeePerGas"], 16) for sent in self.sent)
        self.assertGreaterEqual(last * 10, first * 11)

    def test_the_balance_must_cover_a_data_fee(self) -> None:
        def quote(params: list[Any], result: str) -> str:
            data = bytes.fromhex(params[0]["data"][2:])
            if params[0]["to"] != OP_STACK_ORACLE or data[:4] != keccak(text="getL1Fee(bytes)")[:4]:
                return result
            (transaction,) = decode(["bytes"], data[4:])
            return f"0x{ETHER:064x}" if transaction[0] == 2 else result

        def fail(params: list[Any]) -> None:
            if params[0]["to"] == OP_STACK_ORACLE:
                raise RpcError(-32001, UNKNOWN_REASON)

        proxy = self.proxy()
        self.chain.rpc("anvil_setCode", OP_STACK_ORACLE, "0x00")
        proxy.before["eth_call"] = fail
        self.assertIn(UNKNOWN_REASON, self.sender.tally(f"{pay(new_id())} --dry-run", 1)["error"]["message"])
        proxy.before.clear()
        proxy.rewrite["eth_call"] = quote
        self.chain.rpc("anvil_setBalance", self.address, hex(2 * ETHER))
        self.assert_ends(pay(new_id()), 3, "refused", "INSUFFICIENT_FUNDS")
        self.chain.rpc("anvil_setBalance", self.address, hex(2 * ETHER + ETHER // 100))
        self.assert_ends(pay(new_id()), 0, "paid")

    def test_a_fault_in_one_estimate_or_address_holds_up_nothing_else(self) -> None:
        proxy = self.proxy()
        self.use_approval_paths("m/9/0")
        pending = self.assert_ends(pay(new_id(), to=APPROVAL_PAYEE), 4, "awaiting_approval")
        delayed = new_id()

        def fail(params: list[Any]) -> None:
            if FAUCET in str(params) or pending["from"] in params:
                raise RpcError(-32001, UNKNOWN_REASON)

        proxy.before |= {"eth_estimateGas": fail, "eth_getTransactionCount": fail}
        self.sender.add(delayed, to=FAUCET, asset="ETH", amount="0.001")
        self.assert_ends(pay(new_id()), 0, "paid")
        self.assert_ends(f"status {delayed}", 0, "queued", "RPC_FAILED")
        proxy.before.clear()
        self.sender.tally(f"cancel {pending['id']}")
        self.assertEqual(self.sender.tally("run --until-idle"), {"states": {"paid": 2, "cancelled": 1}})

    def test_an_estimate_that_breaks_the_connection_stops_no_broadcast(self) -> None:
        def drop(_: list[Any]) -> None:
            raise Disconnect

        signed = pay(new_id())
        self.sender.crash(signed, "signed.after")
        self.proxy().before["eth_estimateGas"] = drop
        self.sender.add(new_id())
        self.assert_ends(signed, 0, "paid")

    def test_an_endpoint_that_is_behind_gets_no_payment_refused(self) -> None:
        self.assert_ends(pay(new_id()), 0, "paid")
        self.proxy().rewrite |= {"eth_getTransactionCount": lambda *_: "0x0", "eth_call": lambda *_: "0x"}
        payment = new_id()
        self.sender.add(payment)
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, state="queued", reason="RPC_FAILED")

    def test_recent_state_is_enough_to_settle_a_nonce_that_was_used_outside(self) -> None:
        proxy = self.proxy()
        self.sender.configure(confirmations=4)

        def is_pruned(params: list[Any]) -> bool:
            return bool(params[1].startswith("0x")) and int(params[1], 16) < self.chain.head()

        # These are the answers of Besu.
        proxy.rewrite["eth_getTransactionCount"] = lambda params, count: "0x0" if is_pruned(params) else count
        proxy.rewrite["eth_getBalance"] = lambda params, balance: None if is_pruned(params) else balance
        for reason in ("NONCE_TAKEN", "NONCE_UNTRACED"):
            payment = new_id()
            self.sender.crash(pay(payment), "signed.after")
            if reason == "NONCE_TAKEN":
                self.chain.receipt(self.key.pay(self.chain, to=self.address)["transaction_hash"])
            else:
                self.chain.rpc("anvil_setNonce", self.address, "0x2")
                self.chain.mine()
            with self.sender.start() as program:
                wait_for_passes(program, proxy)
                self.assert_ends(f"status {payment}", 0, "sent")
                self.chain.mine(3)
                self.sender.wait_for(program, payment, final=True, reason=reason)


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
