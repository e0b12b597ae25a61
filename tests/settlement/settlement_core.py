"""The frame of `tally reconcile`: triggers, dry runs, alerts, the state file, and what it reports to the cluster."""

import json
import re
import socket
import sqlite3
import sys
import unittest
from contextlib import closing
from pathlib import Path
from typing import Any

import cluster
import settlement
from eth_account.signers.local import LocalAccount
from settlement import CHAIN, DENIED_PAYEE, FAUCET, QUIRKY, TOKEN, Anvil, Key, Reconciler, call_data, transfer

RULES = """
@id("test-unfreezable") forbid (principal in Group::"reconcilers", action == Action::"freeze", resource == Key::"unfreezable");
"""


def freeze_states(report: Any) -> list[str]:
    return [freeze["state"] for finding in report["findings"] for freeze in finding["freezes"]]


def alerts(file: Path, kind: str) -> list[Any]:
    """The alerts of one kind in a file of JSON lines. Its last line may be incomplete."""
    lines = file.read_text().split("\n")[:-1] if file.exists() else []
    return [alert for alert in map(json.loads, lines) if alert["alert"] == kind]


def reported(node: str, signed: Any) -> list[str]:
    """The outcomes of a request in a node's events."""
    lines = cluster.shared().run(f"--json events --since beginning --node {node} --type request.reported").splitlines()
    events = (json.loads(line)["data"] for line in lines)
    return [event["progress"] for event in events if event["request"] == signed["request_id"]]


def accept(reconciler: Reconciler, findings: list[Any], codes: tuple[int, ...] = (0,)) -> Any:
    ids = " ".join(finding["id"] for finding in findings)
    return cluster.shared().tally(f"reconcile accept --config {reconciler.file} {ids} --note 'a drill'", codes)


class ChainTest(unittest.TestCase):
    def setUp(self) -> None:
        self.chain = self.enterContext(Anvil())

    def watch(self, name: str | None = None, **settings: Any) -> tuple[Key, Reconciler]:
        key = Key(name)
        self.chain.fund(key.address())
        return key, Reconciler(self.chain, key, **settings)

    def steal(self, thief: LocalAccount, count: int = 1) -> list[str]:
        """Spends `count` times in one block, and returns the transactions' hashes."""
        self.chain.automine(False)
        first = self.chain.nonce(thief.address)
        thefts = [self.chain.spend(thief, nonce=first + n, **transfer(FAUCET, TOKEN)) for n in range(count)]
        self.chain.mine()
        self.assertEqual(self.chain.nonce(thief.address), first + count)
        return thefts


class Freezes(ChainTest):
    def test_a_dry_run_a_crash_a_rebuilt_state_file_and_an_acceptance(self) -> None:
        key, reconciler = self.watch()
        paged = reconciler.folder / "paged"
        reconciler.config["on_alert"] = ["tee", "-a", str(paged)]
        thefts = self.steal(key.steal(), 2)

        report = reconciler.run("--dry-run")
        self.assertEqual(freeze_states(report), ["would_freeze"] * 2, report)
        self.assertEqual(([file.name for file in reconciler.folder.iterdir()], key.freezes()), (["reconcile.toml"], []))

        findings = reconciler.run()["findings"]
        self.assertEqual([finding["id"] for finding in findings], [finding["id"] for finding in report["findings"]])
        self.assertEqual([alert["transaction"] for alert in alerts(paged, "finding")], thefts)
        self.assertEqual((len(alerts(paged, "frozen")), len(key.freezes())), (2, 1))
        cluster.shared().tally(f"unfreeze --key {key.name} --profile reconciler/profile.toml", codes=(3,))
        key.unfreeze()

        # This is the state after a crash between the freeze and its record.
        with closing(sqlite3.connect(reconciler.folder / "reconcile.db")) as state, state:
            state.execute("UPDATE freezes SET state = 'pending', intent_digest = NULL")
        self.assertEqual((freeze_states(reconciler.run()), key.freezes()), (["frozen"] * 2, []))
        reconciler.delete_state()
        text = cluster.shared().run(reconciler.arguments(), codes=(1,))
        self.assertRegex(text, rf"(?s)^FINDINGS.*{findings[0]['id']}.*{thefts[0]}")
        self.assertEqual(key.freezes(), [])

        self.assertIn("no finding", accept(reconciler, [*findings, {"id": "typo"}], codes=(2,))["error"]["message"])
        accept(reconciler, findings)
        report = cluster.shared().tally(reconciler.arguments())
        self.assertEqual([finding["accepted"]["note"] for finding in report["findings"]], ["a drill"] * 2)

    def test_a_denied_freeze_alerts_beside_a_hung_chain_until_it_is_accepted(self) -> None:
        key, reconciler = self.watch("unfreezable")
        hung = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        endpoint = {"name": "hung", "url": f"http://127.0.0.1:{hung.getsockname()[1]}"}
        reconciler.config["chain"].insert(0, {"id": "eip155:10", "rpc": [endpoint]})
        reconciler.config["key"][0]["starting_block"]["eip155:10"] = 0
        with reconciler.follow() as follower:
            reconciler.wait_for_report("the warning", lambda report: "may not freeze" in str(report["warnings"]))
            self.assertIn("another `tally reconcile`", reconciler.run()["error"]["message"])
            self.steal(key.steal())
            (alert,) = follower.wait_for("the alert", lambda: alerts(follower.output, "freeze_failed"))
            self.assertIn("POLICY_DENIED", alert["message"])
            accept(reconciler, [{"id": alert["finding"]}])
            report = reconciler.wait_for_report("the acceptance", lambda report: freeze_states(report) == ["cancelled"])
            self.assertEqual(report["verdict"], "unknown")
            follower.process.terminate()
            self.assertEqual(follower.process.wait(), 0)

    @settlement.long_run
    def test_a_freeze_and_its_alerts_are_kept_until_they_can_be_delivered(self) -> None:
        key, reconciler = self.watch(on_alert=["false"])
        (profile,) = map(Path, reconciler.config["profiles"])
        cut_off = profile.with_name("cut-off.toml")
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            endpoints = f'endpoints = ["https://127.0.0.1:{closed.getsockname()[1]}"]'
            cut_off.write_text(re.sub(r"endpoints = .*", endpoints, profile.read_text()))
            reconciler.config["profiles"] = [str(cut_off)]
            self.steal(key.steal())
            report = reconciler.run()
        self.assertEqual((freeze_states(report), key.freezes()), (["pending"], []))
        self.assertIn("on_alert: false failed", str(report["warnings"]))
        paged = reconciler.folder / "paged"
        reconciler.config |= {"profiles": [str(profile)], "on_alert": ["tee", "-a", str(paged)]}
        self.assertEqual((freeze_states(reconciler.run()), len(key.freezes())), (["frozen"], 1))
        self.assertEqual([len(alerts(paged, kind)) for kind in ("finding", "freeze_failed", "frozen")], [1, 1, 1])

    @settlement.long_run
    def test_many_thefts_leave_few_freezes_and_none_follows_the_unfreeze(self) -> None:
        key, reconciler = self.watch()
        thief = key.steal()
        self.steal(thief, 25)
        self.assertEqual(freeze_states(reconciler.run()), ["frozen"] * 20 + ["already_frozen"] * 5)
        self.assertEqual(len(key.freezes()), 4)
        key.unfreeze()
        self.assertEqual((reconciler.run()["verdict"], key.freezes()), ("findings", []))
        self.steal(thief)
        self.assertEqual((freeze_states(reconciler.run())[-1], len(key.freezes())), ("frozen", 1))


class Triggers(ChainTest):
    def test_a_burst_of_denials_freezes_the_keys_that_it_names(self) -> None:
        key, other = Key(), Key()
        reconciler = Reconciler(
            None, key, other, triggers={"denials": {"action": "freeze", "count": 2, "window": "1h"}}
        )
        key.sign(self.chain, codes=(3,), to=DENIED_PAYEE, value=1)
        self.assertEqual(reconciler.run()["verdict"], "reconciled")
        for _ in range(2):
            key.sign(self.chain, codes=(3,), to=DENIED_PAYEE, value=1)
        (finding,) = reconciler.run()["findings"]
        self.assertEqual((finding["kind"], finding["keys"]), ("denials", [key.name]))
        self.assertEqual((len(key.freezes()), other.freezes()), (1, []))

    @settlement.long_run
    def test_an_outflow_freezes_only_if_it_follows_the_change_of_the_trigger(self) -> None:
        key, reconciler = self.watch()
        self.chain.fund(key.address(), token=QUIRKY)

        def seize() -> Any:
            self.chain.transact(to=QUIRKY, data=call_data("seize(address,address,uint256)", key.address(), FAUCET, 1))
            self.chain.finalise()
            return [(finding["kind"], finding["action"]) for finding in reconciler.run()["findings"]]

        self.assertEqual(seize(), [("token_outflow", "alert")])
        reconciler.config["triggers"] = {"token_outflow": "freeze"}
        self.assertEqual((reconciler.run()["verdict"], key.freezes()), ("findings", []))
        self.assertEqual(seize(), [("token_outflow", "alert"), ("token_outflow", "freeze")])
        self.assertEqual(len(key.freezes()), 1)


class Reports(ChainTest):
    def test_the_cluster_gets_each_outcome_once_and_the_balances(self) -> None:
        key, reconciler = self.watch()
        paid = key.pay(self.chain, options="--note 'invoice 7'")
        self.chain.receipt(paid["transaction_hash"])
        (row,) = reconciler.run()["requests"]
        self.assertEqual((row["status"], row["note"], row["block"]), ("outstanding", "invoice 7", self.chain.head()))
        self.chain.finalise()
        reconciler.run()
        report = reconciler.run(f"--report {reconciler.report_file}")
        self.assertEqual(json.loads(reconciler.report_file.read_text())["requests"], report["requests"])
        self.assertEqual((report["verdict"], report["counts"]["paid"]), ("reconciled", 1))
        self.assertIn("depends on one endpoint", str(report["warnings"]))

        # A node that took no part in the signature may have no result, and then refuses outcomes.
        histories = [reported(node, paid) for node in cluster.NODES]
        self.assertEqual({tuple(history) for history in histories if history}, {("sent", "final")})
        (found,) = cluster.shared().tally(f"request list --key {key.name} --state final")["requests"]
        self.assertEqual(found["request_id"], paid["request_id"])

        (usdc,) = (row for row in report["address_balances"] if row["asset"] == "USDC")
        self.assertEqual((usdc["address"].lower(), usdc["amount"]), (key.address().lower(), "9999"))
        # The first four fields of a balance, in Protocol Buffers.
        fields = enumerate((key.name, CHAIN, "USDC", "9999"), start=1)
        balance = b"".join(bytes([number << 3 | 2, len(text)]) + text.encode() for number, text in fields)
        summaries = cluster.shared().directory.glob("node-*/**/balances/*.summary")
        self.assertEqual([balance in summary.read_bytes() for summary in summaries], [True] * len(cluster.NODES))

    @settlement.long_run
    def test_a_node_that_was_down_gets_the_outcomes_later(self) -> None:
        key, reconciler = self.watch()
        paid = key.pay(self.chain)
        self.chain.receipt(paid["transaction_hash"])
        self.chain.finalise()
        with reconciler.follow() as follower:
            cluster.wait_for("the outcome", lambda: reported("node-1", paid))
            later = key.sign(self.chain, **transfer(FAUCET, TOKEN))
            with cluster.shared().down("node-1"):
                self.chain.receipt(self.chain.broadcast(later["raw_transaction"]))
                self.chain.finalise()
                reconciler.wait_for_report(
                    "the payment",
                    lambda report: report["counts"]["paid"] == 2 and "outcomes" in str(report["warnings"]),
                )
            follower.wait_for("the later outcome", lambda: reported("node-1", later))
            follower.wait_for("the end of the doubt", lambda: alerts(follower.output, "doubt_ended"))
        self.assertEqual((reported("node-1", paid), reported("node-1", later)), (["final"], ["final"]))


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
