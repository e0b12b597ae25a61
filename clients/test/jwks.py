"""Verifies JWTs with jose and the agent's key sets, across a key rotation and while nodes are unreachable."""

import json
import os
import re
import select
import socket
import socketserver
import subprocess
import tempfile
import threading
import unittest
from contextlib import suppress
from pathlib import Path
from typing import Any

import agents
import cluster

PAGE = "docs/integrate/jwt.md"
RULES = """
@id("jwks-tokens")
permit (principal, action == Action::"sign_jwt", resource)
when { resource == Key::"jwks-old" || resource == Key::"jwks-new" };
"""
CLAIMS = cluster.code_blocks(PAGE, "json")[0]


def key_set(*keys: str) -> str:
    """The manual's configuration, with other keys."""
    return cluster.code_blocks(PAGE, "toml")[-1].replace('["service-tokens"]', json.dumps(keys))


class Relay(socketserver.ThreadingTCPServer):
    """Forwards connections to a node while `is_open`. The shared cluster's nodes themselves must keep running."""

    daemon_threads = True

    def __init__(self, node_port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.node_port, self.is_open = node_port, True
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()

    def finish_request(self, request: Any, client_address: Any) -> None:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.node_port)) as node:
            while (source := select.select([request, node], [], [])[0][0]) and self.is_open:
                if not (data := source.recv(65536)):
                    return
                (node if source is request else request).sendall(data)

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class KeySets(unittest.TestCase):
    cluster: cluster.Cluster

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = cluster.shared()
        cls.cluster.tally("key create jwks-old --backing hsm --scheme ecdsa-p256 --purpose jwt")
        cls.cluster.tally("key create jwks-new --backing hsm --scheme ecdsa-p256 --purpose jwt")

    def agent(self, settings: str, profile: Path | None = None) -> agents.Agent:
        return agents.Agent(self.cluster.programs, profile or self.cluster.profile, self.cluster.folder, settings)

    def fetch(self, agent: agents.Agent, name: str = "services") -> agents.Reply:
        return agent.call("GET", f"/jwks/{name}", headers={"Authorization": None})

    def verify(self, agent: agents.Agent, token: str) -> str:
        """Runs the manual's program. Returns its output, or the code of jose's error."""
        with tempfile.TemporaryDirectory(dir=self.cluster.folder) as folder:
            modules = os.environ.get("NODE_MODULES") or cluster.ROOT / "clients/typescript/node_modules"
            Path(folder, "node_modules").symlink_to(modules)
            program = cluster.code_blocks(PAGE, "js")[-1].replace("http://127.0.0.1:8200", agent.url)
            # jose's own timeout would make the test depend on the machine's speed.
            patient = f'/jwks/services"), {{ timeoutDuration: {cluster.DEADLINE_SECONDS * 1000} }}'
            Path(folder, "verify.mjs").write_text(program.replace('/jwks/services")', patient))
            environment = {"PATH": os.environ["PATH"], "TOKEN": token}
            done = subprocess.run(
                ["node", "verify.mjs"], cwd=folder, env=environment, capture_output=True, text=True, check=False
            )
        return done.stdout.strip() or "".join(re.findall(r"code: '(\w+)'", done.stderr)) or done.stderr

    def test_jose_verifies_across_a_rotation(self) -> None:
        (self.cluster.directory / "jwks-claims.json").write_text(CLAIMS)
        sign = "sign jwks-{} --jwt jwks-claims.json --lifetime 1h"
        tokens = [self.cluster.tally(sign.format(age))["token"] for age in ("old", "new")]
        valid, unknown = json.loads(CLAIMS)["sub"], "ERR_JWKS_NO_MATCHING_KEY"
        for keys, expected in [
            (["jwks-old"], [valid, unknown]),
            (["jwks-old", "jwks-new"], [valid, valid]),
            (["jwks-new"], [unknown, valid]),
        ]:
            with self.subTest(keys=keys), self.agent(key_set(*keys)) as agent:
                self.assertEqual([self.verify(agent, token) for token in tokens], expected)
                reply = self.fetch(agent)
                self.assertEqual(reply.body.decode(), self.cluster.run(f"key export {' '.join(keys)} --format jwks"))
                self.assertEqual(reply.headers["Cache-Control"], "public, max-age=300")

    def test_jose_verifies_a_token_that_curl_gets_from_the_agent(self) -> None:
        self.cluster.tally("key create service-tokens --backing hsm --scheme ecdsa-p256 --purpose jwt")
        with self.agent("".join(cluster.code_blocks(PAGE, "toml"))) as agent:
            (agent.folder / "claims.json").write_text(CLAIMS)
            script = cluster.code_blocks(PAGE, "sh")[0].replace("http://127.0.0.1:8200", agent.url)
            token = subprocess.check_output(["bash", "-o", "pipefail", "-c", script], cwd=agent.folder, text=True)
            self.assertEqual(self.verify(agent, token.strip()), json.loads(CLAIMS)["sub"])

    def test_configured_kid_is_in_the_token_and_in_the_set(self) -> None:
        settings = key_set("jwks-old", "jwks-new") + '[keys.jwks-old]\nkid = "K1"\n'
        with self.agent(settings) as agent:
            self.assertEqual(self.fetch(agent).json["keys"][0]["kid"], "K1")
            token = agent.call("POST", "/v1/keys/jwks-old/sign/jwt", {"claims": json.loads(CLAIMS)}).json["token"]
            self.assertEqual(self.verify(agent, token), json.loads(CLAIMS)["sub"])
        with self.agent(settings + '[keys.jwks-new]\nkid = "K1"\n') as agent:
            self.assertEqual(self.fetch(agent).status, 503)

    def test_set_is_served_whole_or_not_at_all(self) -> None:
        with self.agent(key_set("jwks-old", "jwks-missing")) as agent:
            reply = self.fetch(agent)
            self.assertEqual((reply.status, reply.headers["Cache-Control"]), (503, "no-store"))
            self.assertNotIn(b"jwks-missing", reply.body)
            self.assertIn("key jwks-missing: There is no key", agent.log())
            unknown = self.fetch(agent, "other")
            self.assertEqual((unknown.status, unknown.json["reason"]), (404, "PATH_NOT_FOUND"))
            checked = subprocess.run([*agent.command, "--check"], capture_output=True, text=True, check=False)
            self.assertNotEqual(checked.returncode, 0)
            self.assertIn("[jwks.services]: key jwks-missing", checked.stderr)

    def test_set_lists_only_jwt_keys(self) -> None:
        self.cluster.tally("key create jwks-raw --backing hsm --scheme ecdsa-p256 --purpose raw")
        with self.agent(key_set("jwks-raw")) as agent:
            self.assertEqual(self.fetch(agent).status, 503)
            self.assertIn("only keys with the purpose `jwt`", agent.log())

    def test_set_needs_two_nodes_or_a_pin_and_then_survives_an_outage(self) -> None:
        relays: list[Relay] = []

        def relayed(endpoint: re.Match[str]) -> str:
            relays.append(self.enterContext(Relay(int(endpoint[2]))))
            return f"{endpoint[1]}:{relays[-1].server_address[1]}"

        profile = self.cluster.profile.with_name("jwks-profile.toml")
        profile.write_text(re.sub(r"(https://[\w.]+):(\d+)", relayed, self.cluster.profile.read_text()))
        # The first node is listed twice, and must still count once.
        profile.write_text(re.sub(r'("https://[^"]+)"', r'\1", \1/"', profile.read_text(), count=1))
        relays[1].is_open = relays[2].is_open = False
        pin = self.cluster.tally("key show jwks-old")["public_key"]
        with self.agent(f'{key_set("jwks-old")}[keys.jwks-old]\npublic_key = "{pin}"\n', profile) as agent:
            pinned = self.fetch(agent)
            self.assertEqual(pinned.status, 200)
        with self.agent(f"{key_set('jwks-old')}[keys.jwks-new]\ntools = true\n", profile) as agent:
            self.assertEqual(self.fetch(agent).status, 503)
            self.assertIn("Only one node has reported", agent.log())
            relays[1].is_open = True
            cluster.wait_for("a connection to the second node", lambda: self.fetch(agent).status == 200)
            relays[0].is_open = relays[1].is_open = False
            self.assertEqual(agent.call("GET", "/v1/transit/keys/jwks-new").status, 503)
            self.assertEqual(self.fetch(agent).body, pinned.body)


if __name__ == "__main__":
    cluster.main(RULES)
