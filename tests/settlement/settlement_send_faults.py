"""The slower tests of `tally send`: crashes, nonce gaps, and faults of chains and endpoints."""

import itertools
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import cluster
import settlement
from agents import Agent
from eth_utils import keccak
from rpc_proxy import Disconnect, RpcError
from settlement import APPROVAL_PAYEE, DENIED_PAYEE, GWEI, QUIRKY, TOKEN, USDC, VENDOR, Program
from settlement_send import SendTest, new_id, pay

RULES = """
@id("send-strict") forbid (principal, action == Action::"sign", resource == Key::"send-strict")
when { context.tx.method == "cancel-nonce" || context.tx.fee.greaterThan(decimal("0.0005")) };
"""
LIMITS = '[[limit]]\nid = "send-usdc"\nkey = "send-limited"\nasset = "USDC"\nmax = "25"\nper = "1d"\n'


@settlement.long_run
class Crashes(SendTest):
    def test_a_waiting_process_takes_over_from_one_that_dies_at_any_call(self) -> None:
        proxy = self.proxy()
        calls = ("getTransactionCount", "estimateGas", "getBalance", "sendRawTransaction", "getTransactionReceipt")
        for done, (call, hooks) in enumerate(itertools.product(calls, (proxy.before, proxy.rewrite)), 1):
            payment, method = new_id(), f"eth_{call}"
            with self.sender.start() as first:

                def kill(*_: Any, hooks: Any = hooks, method: str = method, first: Program = first) -> None:
                    del hooks[method]
                    first.kill()
                    raise Disconnect

                hooks[method] = kill
                self.sender.add(payment)
                cluster.wait_for("the first call", first.process.poll)
            self.assert_ends(pay(payment), 0, "paid")
            self.assert_received(done)

        self.chain.automine(False)
        payment = new_id()
        self.sender.add(payment)
        with self.sender.start() as first:
            self.sender.wait_for(first, payment, state="sent")
            with self.sender.start(pay(payment)) as second:
                first.kill()
                self.chain.mine()
                self.assertEqual(second.process.wait(cluster.DEADLINE_SECONDS), 0)

    def test_200_concurrent_payments_land_without_a_gap(self) -> None:
        shared, ids = cluster.shared(), [new_id() for _ in range(200)]
        bodies = [{"id": payment, "asset": "USDC", "amount": "1", "to": VENDOR} for payment in ids]
        self.chain.automine(False)
        settings = f'[send]\nconfig = "{self.sender.file}"\n'
        with Agent(shared.programs, shared.profile, shared.folder, settings) as agent, ThreadPoolExecutor(200) as pool:
            statuses = pool.map(lambda body: agent.call("POST", "/v1/payments", body).status, bodies)
            self.assertEqual(set(statuses), {200})
            for mined in range(0, 200, 64):
                full = min(mined + 64, 200)
                self.wait_until_pooled(full)
                self.chain.mine()
                self.assertEqual(self.chain.nonce(self.address), full)
            self.sender.tally(pay(new_id(), to=DENIED_PAYEE), 3)
            cluster.shared().run(f"send run --until-idle --config {self.sender.file}")
        payments = self.sender.payments()
        self.assertEqual(
            sorted((payments[i]["nonce"], payments[i]["state"]) for i in ids), [(n, "paid") for n in range(200)]
        )
        self.assert_received(200)


@settlement.long_run
class Nonces(SendTest):
    def test_a_denial_after_the_simulation_leaves_no_gap(self) -> None:
        self.use_key("send-limited")
        for _ in range(4):
            self.sender.add(new_id(), amount="10")
        self.assert_ends(pay(new_id(), asset="ETH"), 0, "paid")
        cluster.shared().run(f"send run --until-idle --config {self.sender.file}")
        payments = [payment for payment in self.sender.payments().values() if payment["asset"] == "USDC"]
        refused = [payment for payment in payments if payment["state"] != "paid"]
        self.assertEqual({(p["state"], p["reason"]) for p in refused}, {("refused", "VELOCITY_LIMIT")})
        self.assertEqual(
            (sorted(payment["nonce"] for payment in payments), self.chain.nonce(self.address)), ([0, 1, 2, 3], 5)
        )
        self.assert_received(10 * (4 - len(refused)))

    def test_without_a_filler_the_next_payment_takes_the_nonce_and_a_denied_bump_changes_nothing(self) -> None:
        self.use_key("send-strict", bump_after="1ms")
        cancelled, later = new_id(), new_id()
        self.sender.crash(pay(cancelled), "request.after")
        self.assertTrue(self.sender.tally(f"cancel {cancelled}")["cancel_requested"])
        self.chain.automine(False)
        with self.sender.start() as program:
            self.sender.wait_for(program, cancelled, state="stopping", reason="FILLER_DENIED")
            self.sender.add(later, amount="2")
            self.sender.wait_for(program, later, state="sent", nonce=0, reason="BUMP_DENIED")
            self.chain.mine()
            self.sender.wait_for(program, later, state="paid")
            self.sender.wait_for(program, cancelled, state="cancelled")
        self.assert_received(2)

    def test_a_sent_payment_is_cancelled_unless_it_is_mined_first(self) -> None:
        self.proxy()
        self.chain.automine(False)
        for nonce, state in enumerate(("cancelled", "paid")):
            payment = new_id()
            self.sent.clear()
            self.sender.add(payment)
            with self.sender.start() as program:
                program.wait_for("the broadcast", lambda: self.sent)
                self.sender.tally(f"cancel {payment}")
                program.wait_for("the filler", lambda: len(self.sent) == 2)
            if state == "paid":
                self.chain.rpc("anvil_dropAllTransactions")
                self.chain.broadcast(self.sent[-2]["raw"])
            self.chain.mine()
            self.assert_ends(pay(payment), 1 - nonce, state)
        self.assert_received(1)

    def test_an_outside_transaction_fails_a_payment_and_a_copy_leaves_it_unknown(self) -> None:
        proxy = self.proxy()

        def prune(params: list[Any]) -> None:
            if params[1].startswith("0x") and int(params[1], 16) < self.chain.head():
                raise RpcError(-32000, "missing trie node")

        for nonce, (fields, state) in enumerate((({"to": self.address}, "failed"), ({}, "unknown"))):
            payment = new_id()
            self.sender.crash(pay(payment), "signed.after")
            self.chain.mine(40)
            outside = self.key.pay(self.chain, nonce=nonce, **fields)
            self.chain.receipt(outside["transaction_hash"])
            self.chain.mine(3)
            self.assert_ends(pay(payment), 1, state, "NONCE_TAKEN" if state == "failed" else "NONCE_SHARED")
            proxy.before["eth_getTransactionCount"] = prune
        self.assert_received(1)

    def test_the_gap_of_a_vanished_outside_transaction_is_filled(self) -> None:
        payment = new_id()
        self.chain.automine(False)
        outside = self.key.pay(self.chain)
        self.sender.crash(pay(payment), "signed.after")
        self.chain.rpc("anvil_dropTransaction", outside["transaction_hash"])
        self.chain.automine(True)
        self.sender.configure(bump_after="200ms")
        self.assertEqual(self.assert_ends(pay(payment), 0, "paid")["nonce"], 1)
        self.assert_received(1)

    def test_a_payment_that_turns_out_to_need_approval_moves_to_an_approval_address(self) -> None:
        self.use_approval_paths("m/9/0", "m/9/1", "m/9/2")
        moved, other = pay(new_id(), to=APPROVAL_PAYEE), pay(new_id(), to=APPROVAL_PAYEE)
        self.sender.crash(moved, "request.after")
        # The request is now one from the main address, as it would be if the policy had changed since the simulation.
        self.sender.configure(path="m/9/0", approval_paths=["m/9/1", "m/9/2"])
        first = self.assert_ends(moved, 4, "awaiting_approval")
        second = self.assert_ends(other, 4, "awaiting_approval")
        self.assertEqual(
            (first["path"], second["path"], self.chain.nonce(self.key.address("m/9/0"))), ("m/9/1", "m/9/2", 1)
        )
        cluster.shared().approve(second["request_id"])
        self.assert_ends(other, 0, "paid")
        self.sender.tally(f"cancel {first['id']}")
        with self.sender.start() as program:
            self.sender.wait_for(program, first["id"], state="cancelled")
        self.assert_received(1, APPROVAL_PAYEE)

    def test_an_approval_that_expires_leaves_no_gap(self) -> None:
        self.use_approval_paths("m/9/0")
        self.sender.configure(approval_time="10s")
        payment = new_id()
        self.sender.add(payment, to=APPROVAL_PAYEE)
        with self.sender.start() as program:
            expired = self.sender.wait_for(program, payment, state="refused", reason="EXPIRED")
        self.assertEqual(self.chain.nonce(expired["from"]), 1)

    def test_one_endpoint_cannot_make_the_outbox_skip_nonces(self) -> None:
        proxy, payment = self.proxy(), new_id()
        self.sender.configure(rpc=[{"name": "proxy", "url": proxy.url}, {"name": "anvil", "url": self.chain.url}])
        proxy.rewrite["eth_getTransactionCount"] = lambda *_: hex(1_000_000)
        self.sender.add(payment)
        with self.sender.start() as program:
            self.wait_for_problem(program, payment, "disagree about the next nonce")
            self.assertIsNone(self.sender.payments()[payment]["nonce"])
        del proxy.rewrite["eth_getTransactionCount"]
        self.assertEqual(self.sender.tally("run --until-idle"), {"states": {"paid": 1}})
        self.assertEqual(self.sender.payments()[payment]["nonce"], 0)

    def test_a_nonce_far_ahead_of_the_chain_costs_no_fillers(self) -> None:
        proxy, stranded = self.proxy(), new_id()
        proxy.rewrite["eth_getTransactionCount"] = lambda *_: hex(1_000_000)
        self.sender.crash(pay(stranded), "signed.after")
        del proxy.rewrite["eth_getTransactionCount"]
        self.sender.configure(bump_after="1ms")
        with self.sender.start() as program:
            self.wait_for_problem(program, stranded, "a new `path` and a new `state`")
        self.assertEqual(self.chain.nonce(self.address), 0)
        self.chain.fund(self.key.address("m/1"))
        self.sender.configure(path="m/1", state="new.db", bump_after="1h")
        self.assert_ends(pay(new_id()), 0, "paid")
        self.assert_received(1)

    def test_a_payee_that_needs_too_much_gas_gets_no_nonce(self) -> None:
        payee = "0x" + "c0" * 20
        # The code fails unless more than 12,000,000 gas is left.
        self.chain.rpc("anvil_setCode", payee, "0x5a62b71b0010600a57fe5b")
        self.assertIsNone(self.assert_ends(pay(new_id(), to=payee, asset="ETH"), 3, "refused", "GAS_TOO_HIGH")["nonce"])

    def test_funds_in_flight_are_counted(self) -> None:
        first, second, third = new_id(), new_id(), new_id()
        self.chain.automine(False)
        for payment, amount in ((first, "6000"), (second, "6000"), (third, "1")):
            self.sender.add(payment, amount=amount)
        with self.sender.start() as program:
            self.sender.wait_for(program, third, state="sent", nonce=1)
            self.sender.wait_for(program, second, state="queued", reason="INSUFFICIENT_FUNDS")
            self.chain.mine()
            self.sender.wait_for(program, second, state="refused", nonce=None)
        self.assert_received(6001)


@settlement.long_run
class Chains(SendTest):
    def test_a_reorganised_payment_is_broadcast_again(self) -> None:
        payment = new_id()
        self.sender.configure(confirmations=None)
        self.sender.add(payment)
        with self.sender.start() as program:
            mined = self.sender.wait_for(program, payment, state="mined")
            self.chain.reorganise(1)
            self.sender.wait_for(program, payment, state="mined", block=mined["block"] + 1)
            self.chain.finalise()
            self.sender.wait_for(program, payment, state="paid", transaction=mined["transaction"])
        # A block that counted as final is undone too.
        self.chain.reorganise(3)
        self.sender.configure(confirmations=1)
        self.assertEqual(self.assert_ends(pay(new_id()), 0, "paid")["nonce"], 1)
        self.assert_received(2)

    def test_a_transfer_that_fails_on_the_chain_is_not_paid(self) -> None:
        self.chain.fund(self.address, TOKEN, QUIRKY)
        for asset, token, reason in (("QRK", QUIRKY, "NO_TRANSFER"), ("USDC", USDC, "REVERTED")):
            arguments = pay(new_id(), asset=asset)
            self.sender.crash(arguments, "signed.after")
            balance = "0x" + keccak(bytes(12) + bytes.fromhex(self.address[2:]) + bytes(32)).hex()
            self.chain.rpc("anvil_setStorageAt", token, balance, "0x" + "00" * 32)
            failed = self.assert_ends(arguments, 1, "failed", reason)
            self.assertEqual(self.outcomes(failed["request_id"]) - {"sent"}, {"failed"})

    def test_a_transfer_event_without_indexed_arguments_is_not_a_failure(self) -> None:
        def unindex(_: list[Any], receipt: Any) -> Any:
            for log in receipt["logs"] if receipt else []:
                words = [*log["topics"][1:], log["data"]]
                log |= {"topics": log["topics"][:1], "data": "0x" + "".join(word[2:] for word in words)}
            return receipt

        self.proxy().rewrite["eth_getTransactionReceipt"] = unindex
        self.assert_ends(pay(new_id()), 1, "unknown", "TRANSFER_UNCLEAR")
        self.assert_received(1)

    def test_a_mistyped_key_or_chain_does_not_tie_up_the_outbox(self) -> None:
        arguments = pay(new_id(), asset="ETH")
        for settings, cause in (({"key": "sned"}, "no key sned"), ({"chain": "eip155:10"}, "eip155:10")):
            self.sender.configure(**settings)
            self.assertIn(cause, self.sender.tally(arguments, 2)["error"]["message"])
            self.sender.configure(key=self.key.name, chain=settlement.CHAIN)
        self.assert_ends(arguments, 0, "paid")
        self.sender.configure(key="sned")
        self.assertIn("belongs to key send", self.sender.tally(arguments, 2)["error"]["message"])

    def test_no_payment_ends_while_an_endpoint_is_down_lags_lacks_the_receipt_or_disagrees(self) -> None:
        proxy, payment = self.proxy(), new_id()
        self.sender.configure(rpc=[{"name": "proxy", "url": proxy.url}, {"name": "anvil", "url": self.chain.url}])
        proxy.down = True
        self.sender.add(payment)
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, state="mined")
            self.wait_for_problem(program, payment, "until every endpoint")
            proxy.lag, proxy.down = 1, False
            program.wait_for("three passes", lambda: proxy.calls["eth_getTransactionReceipt"] > 3)
            proxy.rewrite["eth_getTransactionReceipt"] = lambda *_: None
            proxy.rewrite["eth_getBlockReceipts"] = lambda *_: []
            proxy.lag = 0
            self.wait_for_problem(program, payment, "has no receipt")
            proxy.rewrite["eth_getTransactionReceipt"] = lambda _, receipt: receipt | {"status": "0x0"}
            self.wait_for_problem(program, payment, "disagree")
            del proxy.rewrite["eth_getTransactionReceipt"]
            self.sender.wait_for(program, payment, state="paid")
        self.assert_received(1)

    def test_a_refused_broadcast_and_a_high_base_fee_only_delay_a_payment(self) -> None:
        proxy, payment = self.proxy(), new_id()

        def refuse(_: list[Any]) -> None:
            raise RpcError(-32000, "nonce too low")

        proxy.before["eth_sendRawTransaction"] = refuse
        proxy.rewrite["eth_getBlockByNumber"] = lambda _, block: block | {"baseFeePerGas": hex(1000 * GWEI)}
        self.sender.add(payment)
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, state="queued", reason="FEE_CAP")
            del proxy.rewrite["eth_getBlockByNumber"]
            self.sender.wait_for(program, payment, reason="BROADCAST_REFUSED")
            del proxy.before["eth_sendRawTransaction"]
            self.sender.wait_for(program, payment, state="paid", nonce=0)

    def test_a_chain_without_a_base_fee_gets_legacy_transactions_and_another_chain_gets_none(self) -> None:
        proxy, payment = self.proxy(), new_id()
        proxy.chain_id = 5
        self.assertIn("serves eip155:5", self.sender.tally(pay(payment), 2)["error"]["message"])
        proxy.chain_id = None
        proxy.rewrite["eth_getBlockByNumber"] = lambda _, block: block | {"baseFeePerGas": None}
        self.assert_ends(pay(payment), 0, "paid")
        self.assertEqual([sent["type"] for sent in self.sent], ["0x0"])


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
