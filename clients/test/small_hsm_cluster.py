"""A development cluster whose nodes get other tokens, by the commands of the installation and replacement guides."""

import re
import shlex
import subprocess
import tempfile
import tomllib
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, Self

from cluster import ADMIN_KEYS, DEADLINE_SECONDS, NODES, Cluster, wait_for
from small_hsm_tokens import Token

RULES = """
@id("notes") permit (principal, action == Action::"sign_message", resource == Key::"notes");
"""
ANY_CODE = range(7)
SHARES = "--hsm-level shares"
# Enough to show why a node has stopped or is unhealthy.
LOG_LINES_SHOWN = 25


class MixedCluster(Cluster):
    """Its nodes run only after `start`, so that a test can first `move` them to other tokens."""

    def __init__(self, programs: Path, folder: Path) -> None:
        super().__init__(programs, folder, RULES)
        self.addresses = {node: self.settings(node)["listen"] for node in NODES}
        self._moved: list[str] = []
        for node, address in self.addresses.items():
            profile = re.sub(r"endpoints = .*", f'endpoints = ["https://{address}"]', self.profile.read_text())
            self.profile.with_name(f"{node}.toml").write_text(profile)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        super().__exit__()
        if any(error):
            for log in sorted(self.directory.glob("node-*/tallyd.log")):
                print(log, *log.read_text().splitlines()[-LOG_LINES_SHOWN:], sep="\n")

    def keep(self, device: AbstractContextManager[Token]) -> Token:
        """Runs a device for as long as the cluster."""
        return self._stack.enter_context(device)

    def config(self, node: str) -> Path:
        return self.directory / node / "node.toml"

    def settings(self, node: str) -> Any:
        return tomllib.loads(self.config(node).read_text())

    def configure(self, node: str, section: str) -> None:
        self._append(f"{node}/node.toml", section)

    def program(self, command: str, *, fails: bool = False, variables: Mapping[str, str] | None = None) -> str:
        """Runs any of our programs, and returns both of its outputs."""
        name, *arguments = shlex.split(command)
        done = subprocess.run(
            [self.programs / name, *arguments],
            cwd=self.directory,
            env={**self.environment, **(variables or {})},
            capture_output=True,
            text=True,
            check=False,
            timeout=DEADLINE_SECONDS,
        )
        assert bool(done.returncode) == fails, f"{command}: {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def init_command(self, folder: str, node: str, token: Token) -> str:
        variables = shlex.join(f"--env={name}={value}" for name, value in token.variables.items())
        place = f"--cluster dev --name {node} --address {self.addresses[node]}"
        return f"tally node init {folder} {place} {token.options} {variables}"

    def move(self, node: str, token: Token, options: str) -> str:
        """Gives a node that has never run another token. Returns the output of `tally node init`."""
        printed = self._new_machine(node, token, options)
        roster = self.directory / "policy/roster.toml"
        text = roster.read_text()
        old = tomllib.loads(text)["node"][NODES.index(node)]
        for name, key in self._public_keys(node).items():
            text = text.replace(old[name], key)
        roster.write_text(text)
        self._moved.append(node)
        return printed

    def sign_first_bundle(self) -> str:
        """Signs the policy with the keys of the moved nodes, and returns its digest."""
        self.bundle.unlink()
        return self.tally(f"policy sign policy {ADMIN_KEYS} --out policy.bundle")["bundle"]["digest"]

    def start(self) -> None:
        digest = self.sign_first_bundle()
        for node in NODES:
            if node in self._moved:
                self.program(join_command(node, "policy.bundle", digest))
            else:
                config = self.config(node)
                config.write_text(re.sub(r"sha256:\w+", f"sha256:{digest}", config.read_text()))
            self.restart(node)
        self.wait_until_ready()

    def replace(self, node: str, token: Token, options: str = "") -> None:
        """Follows docs/runbooks/replace-node.md up to the refresh."""
        self.program(self.prepare_replacement(node, token, options))
        self.restart(node)
        self.wait_until_ready()

    def prepare_replacement(self, node: str, token: Token, options: str) -> str:
        """Follows that runbook up to the restore, and returns the command for it."""
        # Later audits also need the old machine's log.
        self.run("audit export --out logs")
        logs = self.directory / "logs"
        (logs / node).rename(logs / f"{node}@{len(list(logs.iterdir()))}")

        self.kill(node)
        self._new_machine(node, token, f"--replace {options}")
        keys = ",".join(self._public_keys(node).values())
        for other in NODES:
            if other != node:
                self.program(f"tallyd --config {other}/node.toml --accept-node {node}={keys} --even-if-alive")

        draft, bundle = f"{node}/draft", f"{node}/next.bundle"
        self.run(f"policy nodes {draft} {node}/card.toml --fetch")
        signed = self.tally(f"policy sign {draft} --previous {draft}.bundle {ADMIN_KEYS} --out {bundle}")
        self.run(f"policy propose {bundle}")
        self.program(join_command(node, bundle, signed["bundle"]["digest"]))

        self._grant_restore(node)
        return f"tallyd --config {node}/node.toml --restore {node}/grant"

    def _new_machine(self, node: str, token: Token, options: str) -> str:
        (self.directory / node).rename(tempfile.mkdtemp(prefix="former-", dir=self.folder))
        printed = self.program(f"{self.init_command(node, node, token)} {options}")
        self.run(f"cert issue --authority . --out {node}/certs --node {node} 127.0.0.1 {node}/node.csr")

        # Production mode would need a machine without swap, and a second file system for the backups.
        config = self.config(node)
        config.write_text('mode = "development"\n' + re.sub(r"(?m)^mode = .*\n", "", config.read_text()))
        self.configure(node, f'[recovery]\nkey = "../custodians/{node}/recovery-key.pem"\nmedium = "../backups/{node}"')
        self.configure(node, "[signing]\npresignatures = 0")
        return printed

    def _public_keys(self, node: str) -> dict[str, str]:
        [card] = tomllib.loads((self.directory / node / "card.toml").read_text())["node"]
        return {name: card[name] for name in ("identity", "tls_spki_sha256")}

    def _grant_restore(self, node: str) -> None:
        printed = self.program(f"tallyd --config {node}/node.toml --restore-request {node}/request.pem")
        request = f"--request {node}/request.pem --request-id {re.findall('[0-9a-f]{64}', printed)[0]}"
        self.program(f"tally-recover grant backups/{node} {request} --out {node}/grant {recovery_shares(node)}")

    def statuses(self) -> list[Any]:
        """The status of each node. Fails if a node has stopped by itself, or has fenced another."""
        stopped = [node for node, process in self._restarted.items() if process.poll() is not None]
        assert not stopped, f"stopped: {stopped}"
        nodes = self.tally("node status", ANY_CODE)["nodes"]
        assert not any(peer["fenced"] for node in nodes if node["up"] for peer in node["peers"]), nodes
        return nodes

    def _wait_for_nodes(self, what: str, condition: Callable[[Any], bool]) -> None:
        wait_for(what, lambda: all(map(condition, self.statuses())))

    def wait_until_healthy(self) -> None:
        wait_for("a healthy cluster", lambda: self.tally("node status", ANY_CODE)["well"])

    def create_key(self, name: str) -> Any:
        return self.tally(f"key create {name} --scheme ed25519 --threshold 2 --purpose message")

    def sign_at(self, node: str) -> None:
        """Signs with the key `notes`. A leader is always among the signers, so this uses the node's share."""
        signed = self.tally(f"sign notes --message - --profile client/{node}.toml", stdin="a note")
        assert signed["signature"], signed

    def audit(self) -> str:
        """Exports and verifies all logs, and returns the report."""
        self.run("audit export --out logs")
        return self.run("audit verify logs --bundle policy.bundle")


def join_command(node: str, bundle: str, digest: str) -> str:
    return f"tally node join {node} {bundle} --digest {digest} --cert {node}/certs/{node}.pem --ca {node}/certs/ca.pem"


def recovery_shares(node: str) -> str:
    return " ".join(f"--recovery-share custodians/{node}/part-{part}.txt" for part in (1, 2))
