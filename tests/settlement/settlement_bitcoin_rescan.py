"""Deposits on Bitcoin while earlier blocks are scanned again. Pruned blocks keep each rescan from ending."""

import copy
import sqlite3
import sys
import unittest
from contextlib import closing
from typing import Any

import settlement
from deposit_feed import events
from settlement_bitcoin import NETWORK, Key, doubts
from settlement_bitcoin_deposits import STRANGER, Chain, summary
from settlement_bitcoin_stand_in import StandIn

NAMES = [f"rescan-{name}" for name in ("added", "replaced", "paths", "dispute", "start")]
FILES = {
    "networks.toml": "".join(f'[[key]]\nname = "{name}"\nnetwork = "{NETWORK}"\n' for name in NAMES),
    "wallets.toml": "".join(f'[[key]]\nname = "{name}"\ntreasury = ["m/0/0"]\nmax_index = 3\n' for name in NAMES),
}


def waits(report: Any) -> dict[str, int]:
    return {wait["reason"]: wait["count"] for wait in report["chains"][0]["waiting_deposits"]}


class BitcoinRescan(unittest.TestCase):
    def begin(self, name: str) -> Chain:
        """Block 2 has a final deposit, and a payment to m/0/3, which is no customer yet. Block 6 has a seen deposit."""
        self.chain = chain = Chain(self, Key(name=f"rescan-{name}"))
        self.settings = chain.reconciler.config["key"][0]
        self.rpc = chain.reconciler.config["chain"][0]["rpc"]
        self.reported: list[str] = []
        self.settings["deposits"] = ["m/0/1-2"]
        chain.mine(chain.payment((1, 700), (3, 900)), blocks=4)
        chain.mine(chain.payment((2, 800)))
        self.expect("reconciled", "seen m/0/1", "final m/0/1", "seen m/0/2")
        return chain

    def expect(self, verdict: str, *new: str) -> Any:
        report = self.chain.reconciler.run()
        self.reported += new
        found = [finding["kind"] for finding in report["findings"]] or [report["verdict"]]
        self.assertEqual((found, summary(events(self.chain.reconciler))), ([verdict], self.reported), report)
        return report

    def add_pruned(self) -> StandIn:
        pruned = self.enterContext(StandIn(STRANGER))
        pruned.blocks = self.chain.stand_in.blocks
        pruned.first_kept = 3
        self.rpc.append({"name": f"pruned-{len(self.rpc)}", "url": pruned.url})
        return pruned

    def test_an_added_pruned_endpoint_stops_no_deposit(self) -> None:
        chain = self.begin("added")
        pruned = self.add_pruned()
        chain.pay_from_treasury(1)
        chain.mine(chain.payment((1, 600)), blocks=2)
        report = self.expect("unknown", "final m/0/2", "own_transfer m/0/1", "seen m/0/1", "final m/0/1")
        self.assertIn("earlier blocks has stopped: endpoint `pruned-1` has pruned block 1", doubts(report))
        pruned.first_kept = 0
        self.expect("reconciled")

    @settlement.long_run
    def test_only_a_reorganisation_removes_a_deposit_after_the_endpoint_is_replaced(self) -> None:
        chain = self.begin("replaced")
        pruned = self.add_pruned()
        del self.rpc[0]
        pruned.down = True
        self.expect("unknown")
        pruned.down = False
        chain.mine()
        self.expect("unknown", "final m/0/2")
        chain.undo(2)
        chain.mine(blocks=3)
        self.expect("removed_deposit", "final_removed m/0/2")

    @settlement.long_run
    def test_a_new_customer_holds_back_only_its_earlier_deposits(self) -> None:
        chain = self.begin("paths")
        pruned = self.add_pruned()
        chain.stand_in.first_kept = 3
        self.settings["deposits"] = ["m/0/1-3"]
        chain.mine(chain.payment((3, 600)), blocks=2)
        self.expect("unknown", "final m/0/2", "seen m/0/3", "final m/0/3")
        chain.stand_in.first_kept = 0
        self.assertEqual(waits(self.expect("unknown")), {"rescan": 1})
        pruned.first_kept = 0
        self.expect("reconciled", "seen m/0/3", "final m/0/3")

    @settlement.long_run
    def test_a_new_endpoint_is_needed_and_never_outvoted(self) -> None:
        chain = self.begin("dispute")
        pruned = self.add_pruned()
        pruned.down = True
        chain.mine(blocks=5)
        self.assertEqual(waits(self.expect("unknown")), {"endpoints": 1})

        # Without these marks, the rescan is stored as 0.4.0 stores it.
        with closing(sqlite3.connect(chain.reconciler.folder / "reconcile.db")) as db, db:
            db.execute("DELETE FROM marks WHERE name IN (?, ?)", (f"{NETWORK} tip", f"{NETWORK} joining"))
        pruned.down = False
        self.expect("unknown", "final m/0/2")

        chain.mine(chain.payment((0, 500)))
        chain.mine(chain.payment((1, 600)), blocks=3)
        pruned.blocks = copy.deepcopy(pruned.blocks)
        pruned.blocks[12]["tx"][0]["vin"][0]["prevout"]["scriptPubKey"]["hex"] = "51"
        self.assertIn("different transactions in block 12", doubts(self.expect("unknown")))

        self.add_pruned()
        chain.reconciler.config["chain"][0]["quorum"] = 2
        self.assertIn("all endpoints must agree", str(chain.reconciler.run()))

    @settlement.long_run
    def test_a_starting_block_past_unscanned_blocks_is_a_finding(self) -> None:
        chain = self.begin("start")
        self.settings["starting_block"] = {NETWORK: 5}
        chain.mine()
        self.expect("reconciled", "final m/0/2")
        chain.mine(chain.payment((1, 600)), blocks=3)
        self.settings["starting_block"] = {NETWORK: 9}
        self.assertIn("blocks 8 to 9", self.expect("uncertain_deposits")["findings"][0]["detail"])


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
