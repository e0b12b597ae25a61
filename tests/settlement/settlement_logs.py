"""The reconciler finds every kind of signature in real audit logs, and knows when the logs are incomplete."""

import json
import shutil
import subprocess
import sys
import unittest
import uuid
from typing import Any
from unittest import mock

import cluster
import settlement
import tomlkit
from eth_account.signers.local import LocalAccount
from settlement import FAUCET, TOKEN, VENDOR, Anvil, Key, Reconciler, transfer

RULES = """
@id("logs-large-calls") permit (principal in Group::"payouts", action == Action::"sign_opaque", resource == Key::"logs-large");
"""


class HsmKey(Key):
    def __init__(self, name: str, home: str) -> None:
        self.name, self._addresses = name, {}
        options = f"--scheme ecdsa-secp256k1 --backing hsm --purpose transaction --home {home}"
        cluster.shared().tally(f"key create {name} {options}")


def statuses(report: Any) -> dict[str, str]:
    return {row["request_id"]: row["status"] for row in report["requests"]}


def doubts(report: Any) -> str:
    return "\n".join(f"{doubt['subject']}: {doubt['detail']}" for doubt in report["doubts"])


class LogsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.chain = self.enterContext(Anvil())

    def watch(self, *keys: Key) -> Reconciler:
        for key in keys:
            self.chain.fund(key.address())
        return Reconciler(self.chain, *keys)

    def pay(self, key: Key, **fields: Any) -> str:
        """Makes a final payment, and returns the request's ID."""
        paid = key.pay(self.chain, **fields)
        self.chain.receipt(paid["transaction_hash"])
        self.chain.finalise()
        return str(paid["request_id"])

    def spend(self, account: LocalAccount, **fields: Any) -> None:
        self.chain.receipt(self.chain.spend(account, **fields))
        self.chain.finalise()

    def assert_paid(self, report: Any, requests: list[str], verdict: str = "reconciled") -> None:
        self.assertEqual((report["verdict"], report.get("findings")), (verdict, []), report)
        self.assertEqual(statuses(report), dict.fromkeys(requests, "paid"), report)

    def assert_frozen(self, report: Any, key: Key) -> None:
        self.assertEqual([finding["kind"] for finding in report["findings"]], ["unexplained_transaction"], report)
        self.assertEqual(len(key.freezes()), 1)


class Signatures(LogsTest):
    def test_an_hsm_key_detached_content_and_a_reshared_key(self) -> None:
        hsm, large, reshared = HsmKey("logs-hsm", "node-3"), Key("logs-large"), Key()
        reconciler = self.watch(hsm, large, reshared)
        # An intent holds at most 64 KiB.
        requests = [self.pay(hsm), self.pay(large, to=VENDOR, data="0x" + "00" * 100_000, gas=2_000_000)]
        requests.append(self.pay(reshared))
        cluster.shared().tally(f"key reshare {reshared.name} --threshold 2 --nodes node-1,node-2")
        requests.append(self.pay(reshared))
        self.assert_paid(reconciler.run(), requests)

        # Only its home node has the signatures of an HSM key.
        reconciler.delete_state()
        with cluster.shared().down("node-3"):
            report = reconciler.run()
        self.assertEqual((report["verdict"], report["findings"], hsm.freezes()), ("unknown", [], []), report)
        self.assertRegex(doubts(report), "key logs-hsm.*may be a theft.*node-3: it gave no checkpoint")
        self.assertEqual(statuses(report), dict.fromkeys(requests[1:], "paid"))
        self.assert_paid(reconciler.run(), requests)

    def test_a_digest_that_one_child_has_signed_does_not_explain_another_childs_signature(self) -> None:
        key = Key()
        for path in ("m/0/1", "m/0/2"):
            self.chain.fund(key.address(path))
        reconciler = Reconciler(self.chain, key, paths=["m/0/1-2"])
        self.pay(key, path="m/0/1")
        self.spend(key.steal("m/0/2"), **transfer(VENDOR, TOKEN))
        self.assert_frozen(reconciler.run(), key)
        key.unfreeze()

    def test_a_leader_killed_after_its_release(self) -> None:
        nodes, key = cluster.shared(), Key()
        reconciler, account, payment = self.watch(key), key.steal(), transfer(VENDOR, TOKEN)
        profile: Any = tomlkit.parse(nodes.profile.read_text())
        profile["endpoints"] = profile["endpoints"][:1]
        only_leader = nodes.profile.with_name("only-node-1.toml")
        only_leader.write_text(tomlkit.dumps(profile))

        nodes.kill("node-1")
        leader = nodes.restart("node-1", TALLY_FAILPOINT="complete.before")
        nodes.wait_until_ready()
        file = settlement.new_folder() / "transaction.json"
        file.write_text(json.dumps(self.chain.complete(key.address(), payment) | {"value": "0"}))
        request = uuid.uuid4().hex
        command = f"sign {key.name} --evm-tx {file} --request-id {request} --profile {only_leader}"
        with settlement.Program(command, file.parent):
            leader.wait(cluster.DEADLINE_SECONDS)
        try:
            # The dead leader had the signature. The stolen copy signs the same digest in its place.
            self.spend(account, **payment)
            report = reconciler.run()
        finally:
            nodes.restart("node-1")
            nodes.wait_until_ready()
        self.assert_paid(report, [request], verdict="unknown")
        self.assertEqual({doubt["subject"] for doubt in report["doubts"]}, {"node-1"}, report)
        self.assert_paid(reconciler.run(), [request])
        self.assertEqual(key.freezes(), [])


@settlement.long_run
class Machines(LogsTest):
    """These tests leave gaps in the logs, so each has a cluster of its own."""

    def setUp(self) -> None:
        super().setUp()
        self.nodes = cluster.Cluster(cluster.shared().programs, settlement.new_folder(), settlement.RULES)
        self.enterContext(self.nodes)
        self.enterContext(mock.patch.object(cluster, "shared", return_value=self.nodes))
        self.key = Key()
        self.reconciler, self.stolen = self.watch(self.key), self.key.steal()

    def assert_theft_waits_for_node_1(self, reason: str) -> None:
        """Without node-1, the log of node-3 would be needed."""
        self.spend(self.stolen, **transfer(FAUCET, TOKEN))
        with self.nodes.down("node-1"):
            report = self.reconciler.run()
        self.assertEqual((report["verdict"], report["findings"], self.key.freezes()), ("unknown", [], []), report)
        self.assertRegex(doubts(report), f"may be a theft.*node-3: .*{reason}.*move the key's starting block")
        self.assert_frozen(self.reconciler.run(), self.key)

    def test_a_node_restored_from_a_copy(self) -> None:
        data, copy = self.nodes.directory / "node-3/data", self.nodes.folder / "copy"
        with self.nodes.down("node-3"):
            shutil.copytree(data, copy)
        with self.nodes.down("node-1"):
            requests = [self.pay(self.key)]
        self.assert_paid(self.reconciler.run(), requests)

        self.nodes.kill("node-3")
        shutil.rmtree(data)
        copy.rename(data)
        self.nodes.restart("node-3")
        cluster.wait_for("the fence", lambda: self.nodes.tally("node status", range(7))["nodes"][2].get("recovering"))
        report = self.reconciler.run()
        self.assert_paid(report, requests, verdict="unknown")
        self.assertIn("node-3: it is fenced", doubts(report))

        for node in ("node-1", "node-2"):
            self.nodes.kill(node)
            command = [self.nodes.programs / "tallyd", "--config", self.nodes.directory / node / "node.toml"]
            subprocess.run([*command, "--accept-restore", "node-3"], check=True, capture_output=True)
            self.nodes.restart(node)
        self.nodes.wait_until_ready()
        self.assert_paid(self.reconciler.run(), requests)
        self.assert_theft_waits_for_node_1("restored")

    def test_a_replaced_machine(self) -> None:
        requests = [self.pay(self.key)]
        self.nodes.run("dev replace node-3 --dir .")
        self.nodes.wait_until_ready()
        requests.append(self.pay(self.key))
        self.assert_paid(self.reconciler.run(), requests)
        self.assert_theft_waits_for_node_1("a former machine left")


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
