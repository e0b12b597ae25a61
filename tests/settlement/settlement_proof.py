"""The sender and the reconciler together: what must freeze a key, and what must not."""

import json
import sys
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import cluster
import settlement
from eth_utils import keccak
from settlement import FAUCET, GWEI, QUIRKY, TOKEN, UNLISTED, USDC, VENDOR, Anvil, Key, Program, Reconciler, transfer
from settlement_send import Sender

# Each payee gets another amount, so that the chain shows which payment a transfer belongs to.
PAYMENTS = {f"0x{0xFEE0000 + number:040x}": (number + 1) * 1_000 for number in range(200)}
TRANSFER_EVENT = "0x" + keccak(text="Transfer(address,address,uint256)").hex()


def request(report: Any, signed: Any) -> Any:
    """The report's row for a request."""
    return next((row for row in report["requests"] if row["request_id"] == signed["request_id"]), {})


def frozen_keys() -> set[str]:
    return {freeze["key"] for freeze in settlement.freezes()}


class ChainTest(unittest.TestCase):
    def setUp(self) -> None:
        self.chain = self.enterContext(Anvil())
        self.key = self.funded_key()

    def funded_key(self) -> Key:
        key = Key()
        self.chain.fund(key.address())
        return key

    def theft(self, key: Key) -> str:
        """Spends with a stolen copy of the key. Returns the transaction's hash when it is in a block."""
        transaction = self.chain.spend(key.steal(), **transfer(FAUCET, TOKEN))
        self.chain.receipt(transaction)
        return transaction

    def assert_quiet(self, report: Any) -> None:
        """The reconciler has examined the whole chain, and has found and frozen nothing."""
        self.assertEqual((report["verdict"], report.get("findings")), ("reconciled", []), report)
        self.assertEqual(report["chains"][0]["last_block"], self.chain.head())
        self.assertEqual(self.key.freezes(), [])

    def assert_frozen_for(self, report: Any, key: Key, transaction: str) -> None:
        (finding,) = (finding for finding in report["findings"] if finding["transaction"] == transaction)
        self.assertEqual([(freeze["key"], freeze["state"]) for freeze in finding["freezes"]], [(key.name, "frozen")])
        self.assertEqual(len(key.freezes()), 1)


class MustNotFreeze(ChainTest):
    def test_a_zero_value_transfer_and_a_fake_token(self) -> None:
        chain, address = self.chain, self.key.address()
        chain.fund(address, token=QUIRKY)
        chain.transact(**transfer(address, 500 * TOKEN, UNLISTED))
        reconciler = Reconciler(chain, self.key, triggers={"token_outflow": "freeze"})

        def move(token: str, function: str, units: int) -> str:
            data = settlement.call_data(f"{function}(address,address,uint256)", address, FAUCET, units)
            (log,) = chain.transact(to=token, data=data)["logs"]
            self.assertEqual((log["topics"][0], int(log["topics"][1], 16)), (TRANSFER_EVENT, int(address, 16)))
            chain.finalise()
            return str(log["transactionHash"])

        move(USDC, "transferFrom", 0)
        move(QUIRKY, "seize", 0)
        move(UNLISTED, "seize", 500 * TOKEN)
        self.assert_quiet(reconciler.run())
        # The same event does freeze if it moves a listed token, so the reconciler reads these events.
        seizure = move(QUIRKY, "seize", 1)
        self.assert_frozen_for(reconciler.run(), self.key, seizure)

    def test_a_fee_bump_whichever_version_is_mined(self) -> None:
        chain, reconciler = self.chain, Reconciler(self.chain, self.key)
        winners, losers = [], []
        for mined in (0, 1):
            fees = ({"maxFeePerGas": fee * GWEI, "maxPriorityFeePerGas": fee * GWEI} for fee in (20, 30))
            versions = [self.key.sign(chain, **transfer(VENDOR, TOKEN), **fee) for fee in fees]
            chain.receipt(chain.broadcast(versions[mined]["raw_transaction"]))
            winners.append(versions[mined])
            losers.append(versions[1 - mined])
        chain.finalise()
        self.assert_quiet(report := reconciler.run())
        for winner, loser in zip(winners, losers, strict=True):
            rows = [(row["status"], row["transaction"]) for row in (request(report, winner), request(report, loser))]
            self.assertEqual(rows, [("paid", winner["transaction_hash"]), ("failed", winner["transaction_hash"])])

    def test_the_same_finding_after_an_unfreeze(self) -> None:
        chain, key, reconciler = self.chain, self.key, Reconciler(self.chain, self.key)
        theft = self.theft(key)
        (finding,) = reconciler.run("--dry-run")["findings"]
        self.assertEqual((finding["freezes"][0]["state"], key.freezes()), ("would_freeze", []))
        self.assert_frozen_for(reconciler.run(), key, theft)
        cluster.wait_for("the freeze on all nodes", key.is_frozen_everywhere)
        key.unfreeze()

        def mine_again() -> None:
            raw = chain.rpc("eth_getRawTransactionByHash", theft)
            chain.reorganise(1)
            chain.receipt(chain.broadcast(raw))

        for change in (lambda: None, mine_again, reconciler.delete_state):
            change()
            report = reconciler.run()
            self.assertEqual([each["id"] for each in report["findings"]], [finding["id"]], report)
            self.assertEqual((report["verdict"], key.freezes()), ("findings", []))
        second_theft = self.theft(key)
        self.assert_frozen_for(reconciler.run(), key, second_theft)

    def test_nodes_that_are_down(self) -> None:
        chain, early, late = self.chain, self.funded_key(), self.funded_key()
        # The backups and the key records of all three nodes are complete before any of them is killed.
        thieves = [key.steal() for key in (early, late)]
        first, second = Reconciler(chain, self.key, early), Reconciler(chain, self.key, late)
        with cluster.shared().down("node-3"):
            signed = self.key.pay(chain)
            theft = chain.receipt(chain.spend(thieves[0], **transfer(FAUCET, TOKEN)))["transactionHash"]
            self.assert_frozen_for(report := first.run(), early, theft)
            self.assertEqual((len(report["findings"]), request(report, signed)["block"]), (1, chain.head() - 1))

        theft = chain.receipt(chain.spend(thieves[1], **transfer(FAUCET, TOKEN)))["transactionHash"]
        # The remaining node has neither transaction in its log, so it cannot tell the payment from the theft.
        with cluster.shared().down("node-1", "node-2"):
            self.enterContext(second.follow())
            report = second.wait_for_report("the alert", lambda report: theft in json.dumps(report["doubts"]))
            self.assertIn(signed["transaction_hash"], json.dumps(report["doubts"]))
            self.assertEqual((report["verdict"], report["findings"]), ("unknown", []))
            self.assertEqual(frozen_keys() & {self.key.name, late.name}, set())
        report = second.wait_for_report("the verdict", lambda report: is_frozen(report) and not report["doubts"])
        self.assert_frozen_for(report, late, theft)
        self.assertEqual((len(report["findings"]), self.key.freezes()), (1, []))


def is_frozen(report: Any) -> bool:
    return any(freeze["state"] == "frozen" for finding in report["findings"] for freeze in finding["freezes"])


class TwoHundredPayments(ChainTest):
    def setUp(self) -> None:
        super().setUp()
        self.other_key = self.funded_key()
        self.reconciler = Reconciler(self.chain, self.key, self.other_key)
        self.outbox = Sender(self.chain, self.key, confirmations=None, interval="200ms")

    def add(self, payee: str) -> None:
        self.outbox.add(payee, amount=f"{PAYMENTS[payee] / TOKEN:.3f}", to=payee)

    def count(self, state: str) -> int:
        return sum(payment["state"] == state for payment in self.outbox.payments().values())

    def has_broadcast(self, count: int) -> Callable[[], bool]:
        return lambda: self.chain.nonce(self.key.address(), "pending") >= count

    def send_through_faults(self) -> None:
        """The sender has at most 64 transactions that are not mined, so each fault finds payments in flight."""
        chain, address = self.chain, self.key.address()
        chain.automine(False)
        with ThreadPoolExecutor(8) as callers:
            added = callers.map(self.add, PAYMENTS)
            with self.outbox.start() as sender:
                sender.wait_for("the first transactions", self.has_broadcast(10))
            list(added)
        with self.outbox.start() as sender:
            sender.wait_for("more transactions", self.has_broadcast(40))
            chain.mine()
            # Clients call this node first, so it leads the requests.
            with cluster.shared().down("node-1"):
                sender.wait_for("signatures without node-1", self.has_broadcast(chain.nonce(address) + 60))
                chain.mine()
            mined = chain.nonce(address)
            sender.wait_for("receipts", lambda: self.count("mined") == mined)
            self.reconciler.wait_for_report(
                "the blocks", lambda report: sum(row["block"] is not None for row in report["requests"]) >= mined
            )
            chain.reorganise(2)
            self.assertEqual(chain.nonce(address), 0)
            self.mine_until(sender, lambda: chain.nonce(address) > 0)
        with self.outbox.start() as sender:
            self.mine_until(sender, lambda: chain.nonce(address) >= len(PAYMENTS))
            chain.finalise()
            sender.wait_for("the final states", lambda: all(each["final"] for each in self.outbox.payments().values()))

    def mine_until(self, sender: Program, condition: Callable[[], bool]) -> None:
        def mine() -> bool:
            if int(self.chain.rpc("txpool_status")["pending"], 16):
                self.chain.mine()
            return condition()

        sender.wait_for("transactions to mine", mine)

    def transfers_on_chain(self) -> dict[str, tuple[str, int]]:
        """Checks that the chain has each payment once and no other transaction. Returns their hashes and blocks."""
        address = self.key.address()
        topics = [TRANSFER_EVENT, f"0x{int(address, 16):064x}"]
        logs = self.chain.rpc("eth_getLogs", {"fromBlock": "0x0", "address": USDC, "topics": topics})
        transfers = [("0x" + log["topics"][2][-40:], int(log["data"], 16)) for log in logs]
        self.assertEqual(sorted(transfers), sorted(PAYMENTS.items()))
        self.assertEqual([self.chain.nonce(address, block) for block in ("finalized", "pending")], [len(PAYMENTS)] * 2)
        self.assertEqual(self.chain.rpc("txpool_status"), {"pending": "0x0", "queued": "0x0"})
        return {"0x" + log["topics"][2][-40:]: (log["transactionHash"], int(log["blockNumber"], 16)) for log in logs}

    def test_they_land_once_and_are_accounted_for_and_then_a_theft_freezes_the_key(self) -> None:
        chain, key, reconciler = self.chain, self.key, self.reconciler
        frozen_before = frozen_keys()
        program = self.enterContext(reconciler.follow())
        self.send_through_faults()
        transfers, payments = self.transfers_on_chain(), self.outbox.payments().values()
        expected = {payee: ("paid", *place) for payee, place in transfers.items()}
        self.assertEqual(
            {each["id"]: (each["state"], each["transaction"], each["block"]) for each in payments}, expected
        )

        head = chain.head()
        report = reconciler.wait_for_report(
            "the last block", lambda report: report["chains"][0]["final_block"] == head - 2 and not report["doubts"]
        )
        self.assert_quiet(report)
        rows = {each["id"]: request(report, each) for each in payments}
        self.assertEqual(
            {payee: (row["status"], row["transaction"], row["block"]) for payee, row in rows.items()}, expected
        )
        self.assertEqual([report["counts"][status] for status in ("paid", "outstanding", "unknown")], [200, 0, 0])

        theft = chain.spend(key.steal(), **transfer(FAUCET, TOKEN))
        chain.mine()
        program.wait_for("the freeze", key.is_frozen_everywhere)
        self.assert_frozen_for(reconciler.wait_for_report("the finding", is_frozen), key, theft)
        self.assertEqual((chain.head(), frozen_keys() - frozen_before), (head + 1, {key.name}))
        self.assertEqual(key.sign(chain, codes=[3], **transfer(VENDOR, TOKEN))["reason"], "FROZEN")
        self.assertEqual(self.other_key.sign(chain, **transfer(VENDOR, TOKEN))["verdict"], "permitted")


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
