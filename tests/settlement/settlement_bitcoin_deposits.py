"""Deposits on Bitcoin, their list and their webhooks. The long run repeats the first test against Bitcoin Core."""

import base64
import copy
import hashlib
import os
import signal
import sys
import threading
import unittest
from decimal import Decimal
from typing import Any

import cluster
import exchange_transactions
import regtest
import settlement
from btclib.script import Witness
from btclib.tx import OutPoint, Tx, TxIn, TxOut
from deposit_feed import Ledger, events
from eth_keys.datatypes import PrivateKey
from settlement import Reconciler
from settlement_bitcoin import NETWORK, Key, doubts, freeze_states, watch
from settlement_bitcoin_stand_in import COIN, StandIn, theft

NAMES = ("customers-stand-in", "customers-core", "customers-webhooks", "customers-taproot", "customers-excluded")
FILES = {
    "networks.toml": "".join(f'[[key]]\nname = "{name}"\nnetwork = "{NETWORK}"\n' for name in NAMES),
    "wallets.toml": "".join(f'[[key]]\nname = "{name}"\ntreasury = ["m/0/0"]\nmax_index = 3\n' for name in NAMES),
}
OP_TRUE = b"\x51"
STRANGER = b"\x00\x20" + hashlib.sha256(OP_TRUE).digest()


class Chain:
    """The stand-in, and a reconciler for which two confirmations are final."""

    def __init__(self, case: unittest.TestCase, key: Key) -> None:
        self.key = key
        self.reconciler = Reconciler(None, key, interval="200ms")
        self.reconciler.config["chain"] = [{"id": NETWORK, "confirmations": 2, "rpc": [self.start(case)]}]
        self.reconciler.config["key"][0]["starting_block"] = {NETWORK: 1}

    def start(self, case: unittest.TestCase) -> dict[str, str]:
        self.stand_in = case.enterContext(StandIn(self.script(0)))
        self.stand_in.mine()
        return {"name": "own", "url": self.stand_in.url}

    def script(self, index: int) -> bytes:
        return exchange_transactions.segwit(self.key.xpub, 0, index).script

    def payment(self, *outputs: tuple[int, int]) -> Tx:
        """A stranger's transaction. Each output is an index below m/0, and satoshis."""
        spent = TxIn(self.coin(), script_witness=Witness([OP_TRUE]))
        return Tx(2, 0, [spent], [TxOut(satoshis, self.script(index)) for index, satoshis in outputs])

    def coin(self) -> OutPoint:
        return OutPoint(os.urandom(32), 0)

    def mine(self, tx: Tx | None = None, blocks: int = 1) -> None:
        for number in range(blocks):
            self.stand_in.mine(None if number else tx, STRANGER)

    def undo(self, blocks: int) -> None:
        del self.stand_in.blocks[-blocks:]

    def reward(self, index: int) -> None:
        self.mine(Tx(2, 0, [TxIn(OutPoint(), OP_TRUE * 2)], [TxOut(COIN, self.script(index))]))

    def pay_from_treasury(self, index: int) -> None:
        treasury = exchange_transactions.segwit(self.key.xpub, 0, 0)
        payee = exchange_transactions.Script(self.script(index))
        psbt = exchange_transactions.psbt([(treasury, COIN)], [(payee, 100_000), (treasury, COIN - 101_000)])
        signed = self.key.sign_psbt(base64.b64encode(psbt).decode())
        self.stand_in.mine(Tx.parse(bytes.fromhex(signed["raw_transaction"])))


class CoreChain(Chain):
    def start(self, case: unittest.TestCase) -> dict[str, str]:
        self.node = case.enterContext(regtest.Bitcoind())
        return self.node.endpoint("own")

    def coin(self) -> OutPoint:
        (coin,) = self.node.fund(f"raw({STRANGER.hex()})")
        return OutPoint(bytes.fromhex(coin.txid), coin.vout)

    def mine(self, tx: Tx | None = None, blocks: int = 1) -> None:
        self.node.mine(*([tx.serialize(include_witness=True).hex()] if tx else []), blocks=blocks)

    def undo(self, blocks: int) -> None:
        self.node.invalidate(self.node.height() + 1 - blocks)

    def reward(self, index: int) -> None:
        self.node.rpc("generateblock", f"raw({self.script(index).hex()})", [])

    def pay_from_treasury(self, index: int) -> None:
        psbt = self.node.psbt(self.node.fund(f"wpkh({self.key.xpub}/0/0)"), f"raw({self.script(index).hex()})")
        self.node.mine(self.key.sign_psbt(psbt)["raw_transaction"])


def summary(found: list[Any]) -> list[str]:
    return [f"{event['data'].get('cause', event['type'].split('.')[2])} {event['data']['path']}" for event in found]


def credit_ids(found: list[Any]) -> list[str]:
    return sorted(event["id"] for event in found if event["type"] == "tally.deposit.final.v1")


class BitcoinDeposits(unittest.TestCase):
    def test_history_on_the_stand_in(self) -> None:
        self.check_history(Chain(self, Key(name="customers-stand-in")))

    @settlement.long_run
    def test_history_on_bitcoin_core(self) -> None:
        self.check_history(CoreChain(self, Key(name="customers-core")))

    def check_history(self, chain: Chain) -> None:
        reconciler = chain.reconciler
        chain.mine(chain.payment((0, 900), (1, 700), (1, 700), (2, 0), (4, 900)), blocks=2)
        self.assertEqual((reconciler.run()["verdict"], events(reconciler)), ("reconciled", []))
        reconciler.config["key"][0]["deposits"] = ["m/0/*"]
        ledger = self.enterContext(Ledger(reconciler))
        self.assertEqual((reconciler.run("--dry-run")["verdict"], ledger.events), ("reconciled", []))

        def expect(*new: str) -> Any:
            before = len(ledger.events)
            report = reconciler.run()
            self.assertEqual((summary(ledger.events[before:]), report["doubts"]), (list(new), []), report)
            return report

        expect(*["seen m/0/1", "final m/0/1"] * 2)
        payment = chain.payment((2, 123_456))
        chain.mine(payment)
        expect("seen m/0/2")
        chain.undo(1)
        expect("removed m/0/2")
        chain.mine(payment, blocks=2)
        expect("seen m/0/2", "final m/0/2")
        data = ledger.events[-1]["data"]
        self.assertEqual((data["amount"], data["units"], data["asset"]), ("0.00123456", "123456", "regtestBTC"))
        self.assertEqual((data["transaction"], data["output"]), (payment.id.hex(), 0))
        self.assertEqual(data["sender"], "bcrt1qft5p2uhsdcdc3l2ua4ap5qqfg4pjaqlp250x7us7a8qqhrxrxfsqseac85")

        chain.undo(2)
        chain.mine(blocks=2)
        self.assertEqual([one["kind"] for one in expect("final_removed m/0/2")["findings"]], ["removed_deposit"])
        chain.mine(payment)
        chain.pay_from_treasury(1)
        chain.reward(3)
        chain.mine(blocks=98)
        expect("final_again m/0/2", "own_transfer m/0/1", "seen m/0/3")
        chain.mine()
        reconciler.config["key"][0]["paths"] = ["m/5/0"]
        expect("final m/0/3")
        ledger.verify()

        old = ledger.events
        command = f"reconcile deposits --config {reconciler.file} --after"
        page = cluster.shared().tally(f"{command} 0 --limit 3")
        self.assertEqual((page["events"], events(reconciler, page["cursor"])), (old[:3], old[3:]))
        self.assertEqual(cluster.shared().run(f"{command} {old[-1]['cursor']}"), f"Cursor: {old[-1]['cursor']}\n")
        reconciler.delete_state()
        reconciler.run()
        self.assertEqual(credit_ids(events(reconciler)), credit_ids(old))
        self.assertIn("without --after", str(cluster.shared().tally(f"{command} {old[5]['cursor']}", codes=[2])))

    @settlement.long_run
    def test_deposits_wait_for_the_logs_that_name_an_excluded_payer(self) -> None:
        chain = Chain(self, Key(name="customers-excluded"))
        reconciler = chain.reconciler
        settings = reconciler.config["key"][0]
        settings |= {"deposits": ["m/0/*"], "exclude": ["m/0/0"]}
        self.assertEqual(reconciler.run()["verdict"], "reconciled")
        chain.pay_from_treasury(1)
        chain.mine(chain.payment((2, 700)), blocks=2)
        with cluster.shared().down(*cluster.NODES):
            waiting = reconciler.run()
        self.assertEqual(summary(events(reconciler)), [])
        self.assertIn("2 wait for logs", doubts(waiting))
        chain.mine(chain.payment((3, 800)))
        self.assertEqual(reconciler.run()["verdict"], "reconciled")
        found = events(reconciler)
        self.assertEqual(summary(found), ["own_transfer m/0/1", "seen m/0/2", "final m/0/2", "seen m/0/3"])

        settings["starting_block"] = {NETWORK: len(chain.stand_in.blocks) - 1}
        chain.mine()
        self.assertEqual(reconciler.run()["verdict"], "reconciled")
        self.assertEqual(summary(events(reconciler, found[-1]["cursor"])), ["removed m/0/3", "before_start m/0/3"])

    @settlement.long_run
    def test_a_watched_script_tree_takes_no_deposits(self) -> None:
        key = Key("schnorr-secp256k1-taproot", "customers-taproot")
        node = self.enterContext(regtest.Bitcoind())
        reconciler = watch(node, key)
        reconciler.config["key"][0]["deposits"] = ["m/0/*"]
        key.sign_psbt(node.psbt(node.fund(f"tr({key.xpub}/0/1,pk({regtest.COSIGNER}))", f"tr({key.xpub}/0/2)")))
        self.assertEqual(Decimal(reconciler.run()["balances"][0]["amount"]), 2 * Decimal("0.12345678"))
        self.assertEqual(summary(events(reconciler)), ["seen m/0/2"])

    def test_disagreement_failing_receiver_kill_and_reload(self) -> None:
        chain = Chain(self, Key(name="customers-webhooks"))
        reconciler = chain.reconciler
        reconciler.config["key"][0]["deposits"] = ["m/0/*"]
        ledger = self.enterContext(Ledger(reconciler))
        other = self.enterContext(StandIn(STRANGER))
        reconciler.config["chain"][0]["rpc"].append({"name": "other", "url": other.url})
        other.blocks = copy.deepcopy(chain.stand_in.blocks)
        other.mine(chain.payment((1, 9_000)))
        other.mine()
        chain.mine(chain.payment((1, 700), (2, 800)), blocks=2)
        self.assertIn("different transactions", doubts(reconciler.run()))
        self.assertEqual(events(reconciler), [])

        other.blocks = chain.stand_in.blocks
        ledger.answer = lambda: 500
        report = reconciler.run()
        self.assertRegex(doubts(report), r"HTTP status 500.*undelivered events \(4,")
        self.assertNotIn("private-path", str(report))
        listed = events(reconciler)
        self.assertCountEqual([event["data"]["units"] for event in listed], ["700", "800"] * 2)

        released = threading.Event()
        self.addCleanup(released.set)
        ledger.posts.clear()
        ledger.answer = lambda: 204 if len(ledger.posts) == 1 or released.wait() else 500
        with reconciler.follow() as program:
            program.wait_for("a post that hangs", lambda: len(ledger.posts) > 1)
            second = self.enterContext(Ledger(reconciler, "second"))
            reconciler.arguments()
            program.process.send_signal(signal.SIGHUP)
            program.wait_for("the new webhook's events", lambda: second.events == listed)
            self.assertEqual(events(reconciler), listed)
            chain.stand_in.mine(theft(PrivateKey(chain.key.steal("m/0/0").key), chain.script(0)))
            reconciler.wait_for_report("the freeze", lambda report: freeze_states(report) == ["frozen"])
        released.set()
        ledger.answer = lambda: 204 if ledger.posts[-1][1]["webhook-signature"].count("v1,") == 2 else 500
        with reconciler.follow() as program:
            program.wait_for("the alert", lambda: "HTTP status 500" in program.output.read_text())
            ledger.add_secret()
            program.wait_for("the rest", lambda: ledger.events[-3:] == listed[1:])
        self.assertEqual(ledger.events.count(listed[0]), 1)
        del ledger.posts[:-3]
        ledger.verify()
        chain.key.unfreeze()


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
