"""The versions of a key: rotation, retries between replicas, readiness and freezes."""

import subprocess
import unittest
from pathlib import Path
from typing import Any

import cluster
from agent_health import new_agent, probe, wait_until
from agents import Agent

RULES = """
@id("release") @description("release") permit (principal, action == Action::"sign_raw", resource == Key::"release");
@id("others") permit (principal, action == Action::"sign_raw", resource)
when { [Key::"here", Key::"there", Key::"odd"].contains(resource) };
@id("no-long-digests") forbid (principal, action == Action::"sign_raw", resource)
when { resource == Key::"release" && context.raw.bytes > 32 };
@id("create") permit (principal, action == Action::"create_key", resource == Key::"release.v2");
@id("stolen") forbid (principal, action == Action::"sign_message", resource == Key::"release");
@id("odd") forbid (principal, action == Action::"sign_message", resource) when { Key::"odd" == resource };
"""
LIMITS = '[[limit]]\nid = "releases"\nkey = "release"\naction = "sign_raw"\ncount = 2\nper = "1d"\n'


class ShortTimeLock(cluster.Cluster):
    def edit_policy(self, folder: Path) -> None:
        for config in folder.parent.glob("node-*/node.toml"):
            config.write_text(config.read_text().replace("[policy]\n", '[policy]\ndelay_max = "1s"\n'))


def create(name: str, home: str) -> None:
    cluster.shared().tally(f"key create {name} --backing hsm --scheme ecdsa-p384 --purpose raw --home {home}")


def version(number: int, key: str) -> str:
    pin = cluster.shared().tally(f"key show {key}")["public_key"]
    return f'versions.{number} = {{ key = "{key}", public_key = "{pin}" }}\n'


def sign(agent: Agent, name: str, key: str, size: int = 32) -> Any:
    return agent.call("POST", f"/v1/keys/{name}/sign/digest", {"digest": "07" * size}, {"Idempotency-Key": key}).json


def only_keys_are_frozen() -> bool:
    nodes = cluster.shared().tally("node status", codes=range(7))["nodes"]
    return all(freeze["key"] for node in nodes for freeze in node["freezes"])


class Versions(unittest.TestCase):
    def rotate(self, agent: Agent, options: str = "", name: str = "release", code: int = 0) -> Any:
        return cluster.shared().tally(f"service rotate {name} --agent-config {agent.config} {options}", [code])

    def test_a_rotation_keeps_the_home_node_rules_and_limits_and_a_freeze_stops_every_version(self) -> None:
        shared = cluster.shared()
        create("release", "node-2")
        old = self.enterContext(new_agent("[keys.release]"))
        self.assertIn('id = "releases-v2"', self.rotate(old, "--dry-run")["changes"])
        self.assertNotIn("release.v2", shared.run("key list"))
        rotated = self.rotate(old, "--without stolen")
        self.assertNotIn("stolen", rotated["changes"])
        self.assertEqual((rotated["state"], rotated["key"], rotated["home"]), ("ready", "release.v2", "node-2"))
        self.assertEqual(self.rotate(old, "--without stolen")["agent_lines"], rotated["agent_lines"])
        self.assertIn("stolen-v2", self.rotate(old, "--dry-run")["changes"])
        self.assertIn("exists already", str(self.rotate(old, "--dir elsewhere", code=2)))

        # A retry gets no second signature, whichever replica has the first call.
        new = self.enterContext(new_agent("\n".join(["[keys.release]", *rotated["agent_lines"]])))
        self.assertIn(b"is valid", subprocess.check_output([*new.command, "--check"]))
        for first, second, rule in ((old, new, "release"), (new, old, "release-v2")):
            self.assertEqual(sign(first, "release", rule)["rule"], rule)
            self.assertEqual(sign(second, "release", rule)["reason"], "IDEMPOTENCY_KEY_REUSED")
        self.assertNotIn("warning", new.log())

        lines = rotated["agent_lines"] + self.rotate(new)["agent_lines"]
        newest = self.enterContext(new_agent("\n".join(["[keys.release]", *lines])))
        self.assertEqual(sign(newest, "release", "long", 48)["metadata"]["rule"], "no-long-digests")
        outcomes = [sign(newest, "release", f"third {n}") for n in range(3)]
        self.assertEqual(
            [o.get("rule") or o["metadata"]["limit"] for o in outcomes], 2 * ["release-v3"] + ["releases-v3"]
        )

        shared.tally("key retire release.v2 --yes")
        # An incident begins with a freeze of everything, which is then narrowed.
        shared.tally("freeze")
        self.assertEqual(shared.tally("freeze --key release")["other_versions"], ["release.v3"])
        # This replica does not list version 3 yet.
        frozen = shared.tally(f"freeze --key release --agent-config {new.config}")
        self.assertEqual((frozen["not_yet_stopped"], len(frozen["versions"])), ([], 3))
        shared.tally("unfreeze")
        cluster.wait_for("the end of the cluster's freeze", only_keys_are_frozen)
        self.assertNotIn("other_versions", shared.tally("freeze --key release"))
        self.assertIn("tally unfreeze --key release.v3", shared.run("unfreeze --key release --dry-run"))
        self.assertEqual([sign(agent, "release", agent.url)["reason"] for agent in (old, newest)], ["FROZEN"] * 2)
        self.assertEqual(self.rotate(old, "--dry-run")["key"], "release.v4")

    def test_a_name_may_end_like_a_version(self) -> None:
        for key in ("api.v1", "api.v1.v2", "api.v2"):
            create(key, "node-1")
        config = new_agent('[keys."api.v1"]').config
        frozen = cluster.shared().tally(f"freeze --key api.v1 --agent-config {config}")
        self.assertCountEqual(frozen["versions"], ["api.v1", "api.v1.v2"])

    def test_a_rotation_that_cannot_be_drafted_creates_no_key(self) -> None:
        create("odd", "node-1")
        cluster.shared().tally("key create funds --backing hsm --scheme ecdsa-secp256k1 --purpose transaction")
        agent = new_agent("[keys.odd]\n[keys.funds]")
        for name, code, cause in (("odd", 1, "the rule odd"), ("funds", 2, "cannot have versions"), ("x", 2, "keys.x")):
            self.assertIn(cause, str(self.rotate(agent, name=name, code=code)))
            self.assertNotIn(f"{name}.v2", cluster.shared().run("key list"))

    def test_versions_with_two_home_nodes_warn_and_need_only_those_nodes(self) -> None:
        create("here", "node-1")
        create("there", "node-2")
        agent = self.enterContext(new_agent("[keys.split]\n" + version(1, "there") + version(2, "here")))
        cluster.wait_for("the warning", lambda: "a retry can be signed twice" in agent.log())
        checked = subprocess.run([*agent.command, "--check"], capture_output=True, text=True, check=True)
        self.assertIn("different home nodes (node-1, node-2)", checked.stdout + checked.stderr)

        with cluster.shared().down("node-3"):
            self.assertIn("signature", sign(agent, "split", "without node-3"))
            self.assertEqual(probe(agent, "/readyz"), (200, "ready"))
        with cluster.shared().down("node-2"):
            self.assertEqual(sign(agent, "split", "without node-2")["status"], 503)
            wait_until(agent, "nodes_unavailable")
        wait_until(agent, "ready")


if __name__ == "__main__":
    cluster.main(RULES, LIMITS, kind=ShortTimeLock)
