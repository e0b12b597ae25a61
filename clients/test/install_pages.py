"""Runs the `sh` blocks of the installation page and of the runbook for a lost node, each as the person whom it names.

The pages' prose is played here: files are handed over, values are read aloud, and people wait for the nodes.
"""

import json
import re
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Protocol

DOCS = Path(__file__).resolve().parents[2] / "docs"
INSTALL = (DOCS / "operate/install.md").read_text()
REPLACE = (DOCS / "runbooks/replace-node.md").read_text()

NODES = ("node-1", "node-2", "node-3")
ADMINS = ("alice", "bob", "carol")
CLIENTS = ("ops", "payouts", "audit")
MEMBERS = (*NODES, *ADMINS, *CLIENTS)
PEOPLE = ("custodians-1", "custodians-2", "custodians-3", "ca", "coordinator", *ADMINS, *CLIENTS)

OPS = "tally --profile ops/profile.toml"
ID = r"\b[0-9a-f]{64}\b"
FINGERPRINT = r"(?:[0-9a-f]{4}-){15}[0-9a-f]{4}"
# Only ends a wait for something that never happens.
WAIT_SECONDS = 180


class Machines(Protocol):
    """Where the people work. `who` is one of `PEOPLE`, or one of `NODES` for root on that node's machine."""

    def run(self, who: str, command: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        """Runs bash in a home that nobody else can read, without a terminal."""

    def address(self, node: str) -> str:
        """The node's HOST:PORT."""

    def lose(self, node: str) -> None:
        """Replaces the node's machine with an empty one that has the old /mnt/backups."""


@dataclass(frozen=True)
class Step:
    who: str
    command: str

    @property
    def action(self) -> str:
        """Such as `policy sign`, `grant` or `--restore`."""
        program, *words = self.command.split()
        return " ".join(words[: 2 if program == "tally" else 1])

    @property
    def node(self) -> str:
        """The node of an operator or of custodians."""
        return self.who.replace("custodians", "node")

    @property
    def is_one_program(self) -> bool:
        """False if the line could hide an edit or a second command."""
        programs = ("tally", "tally-recover", "tallyd-admin", "apt-get install", "systemctl enable")
        return self.command.startswith(programs) and not re.search(r"[>|;&$`]", self.command)


def steps(page: str) -> Iterator[Step]:
    """The commands after `# As A. Repeat for B and C.` run once for each name. An indented line continues a command."""
    for block in re.findall(r"```sh\n(.*?)```", page, re.DOTALL):
        nameless, *parts = re.sub(r"\\?\n +", " ", block).split("# As ")
        assert not nameless, f"nobody runs {nameless}"
        for part in parts:
            heading, *commands = part.splitlines()
            names = re.split(r"\. Repeat for |, | and ", heading.removeprefix("the custodians of ").removesuffix("."))
            for name in names:
                who = name.replace("node", "custodians") if "custodians" in heading else name
                yield from (Step(who, re.sub(rf"\b{names[0]}\b", name, command)) for command in commands)


def find(pattern: str, text: str) -> str:
    found = re.search(pattern, text)
    assert found, f"no {pattern} in: {text}"
    return found[0]


def directory(who: str) -> str:
    return "/etc/tigertally" if who in NODES else who


def is_synced(status: str, count: int) -> bool:
    """Whether the first `count` nodes have finished their state sync, and reach only each other."""
    return all(
        node.get("learning") is None and sum(peer["reachable"] for peer in node.get("peers", [])) == count - 1
        for node in json.loads(status)["nodes"][:count]
    )


class Site:
    def __init__(self, machines: Machines) -> None:
        self.machines = machines
        # What each person has been told by telephone, under the pages' placeholders.
        self.heard: dict[str, dict[str, str]] = {who: {} for who in (*NODES, *PEOPLE)}

    def run(self, who: str, command: str) -> tuple[int, str]:
        result = self.machines.run(who, command)
        text = (result.stdout + result.stderr).decode()
        print(f"{who}$ {command}\n{text}", flush=True)
        return result.returncode, text

    def must(self, who: str, command: str) -> str:
        code, text = self.run(who, command)
        assert code == 0, f"{who}: `{command}` exited with {code}: {text}"
        return text

    def refused(self, who: str, command: str, reason: str) -> None:
        code, text = self.run(who, command)
        assert code != 0, f"{who}: `{command}` succeeded"
        find(reason, text)

    def until(self, who: str, command: str, holds: Callable[[str], bool] | None = None) -> str:
        """Polls a command that only reads, until its output `holds`, or by default until it succeeds."""
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            result = self.machines.run(who, command)
            text = result.stdout.decode()
            if holds(text) if holds else result.returncode == 0:
                return text
            assert time.monotonic() < deadline, f"{who}: `{command}` still prints: {text}{result.stderr.decode()}"
            time.sleep(0.5)

    def hand(self, giver: str, path: str, taker: str, destination: str | None = None) -> None:
        """Copies a file or a folder, which then belongs to the taker."""
        source, target = PurePosixPath(path), PurePosixPath(destination or path)
        packed = self.machines.run(giver, f"tar -c -C {source.parent} {source.name}")
        assert packed.returncode == 0, packed.stderr
        assert b"PRIVATE KEY" not in packed.stdout, f"{giver} gives a key away in {path}"

        unpack = f"mkdir -p inbox {target.parent} && tar -x --no-same-owner -C inbox"
        taken = self.machines.run(
            taker, f"{unpack} && rm -rf {target} && mv inbox/{source.name} {target}", packed.stdout
        )
        assert taken.returncode == 0, taken.stderr

    def typed(self, step: Step) -> str:
        addresses = {f"{node}.example:7101": self.machines.address(node) for node in NODES}
        command = step.command.replace("/media/", "media/")
        for placeholder, value in (addresses | self.heard[step.who]).items():
            command = command.replace(placeholder, value)
        return command

    def follow(self, step: Step) -> str:
        return self.must(step.who, self.typed(step))

    def files(self, who: str) -> set[str]:
        listed = self.machines.run(who, f"find {directory(who)} -type f -exec sha256sum {{}} +")
        assert listed.returncode == 0, listed.stderr
        return set(listed.stdout.decode().splitlines())

    def repeat(self, step: Step) -> None:
        before = self.files(step.who)
        self.follow(step)
        changed = before ^ self.files(step.who)
        assert not changed, f"repeating {step} changed {changed}"

    def install(self) -> None:
        page = list(steps(INSTALL))
        for step in page:
            self.install_step(step)
        self.until("ops", f"{OPS} recovery status", lambda text: text.count("last passed") == len(NODES))

        # A playbook also runs against a cluster that is in use.
        for step in page:
            if step.action.endswith(" init"):
                self.repeat(step)
            elif step.action == "cluster join":
                self.repeat(Step(step.who, f"{step.command} --fingerprint FINGERPRINT"))
        self.must("node-1", "tally cluster check")

        counts = {
            "commands of one operator": max(sum(step.who == node for step in page) for node in NODES),
            "commands of everybody": len(page),
            "files edited by hand": sum(not step.is_one_program for step in page),
            "values confirmed by telephone": len({value for heard in self.heard.values() for value in heard.values()}),
        }
        print(counts)
        assert list(counts.values()) == [3, 35, 0, 4], counts
        assert f"take {len(page)} commands" in INSTALL

    def install_step(self, step: Step) -> None:
        who = step.who
        match step.action:
            case "keygen":
                self.generate_recovery_key(step)
            case "node init" | "admin init" | "client init":
                self.follow(step)
                self.repeat(step)
                for taker in ("ca", "coordinator"):
                    self.hand(who, f"{directory(who)}/card.toml", taker, f"cards/{who}.toml")
            case "cluster create":
                self.hand("ca", "certs", who)
                self.follow(step)
            case "cluster sign":
                self.hand("coordinator", "prod.cluster", who)
                self.follow(step)
                self.hand(who, "prod.cluster", "coordinator")
            case "cluster join":
                if "FINGERPRINT" not in self.heard[who]:
                    self.call_the_roll()
                self.follow(Step(who, f"script -qec '{step.command}' /dev/null <<<FINGERPRINT"))
            case "drill":
                self.drill(step)
            case "sign hot":
                self.sign()
            case _:
                self.follow(step)

    def generate_recovery_key(self, step: Step) -> None:
        """`script` provides the terminal for the paper copies. The public file is written after the recovery shares."""
        public = f"{step.node}-recovery.pem"
        papers = f"until [ -e {public} ] || [ -e failed ]; do sleep 0.1; done; tail -qn1 media/*/*.txt"
        command = shlex.quote(f"{self.typed(step)} || ! touch failed")
        text = self.must(step.who, f"mkdir -p media/{{a,b,c}}; ({papers}) | script -qec {command} /dev/null")
        self.hand(step.who, public, step.node)
        self.heard[step.node]["RECOVERY_KEY_ID"] = find(ID, text)

    def call_the_roll(self) -> None:
        answers = {}
        for step in steps(INSTALL):
            if step.action == "cluster join":
                self.hand("coordinator", "prod.cluster", step.who)
                before = self.files(step.who)
                shown = self.must(step.who, f"{step.command} --dry-run")
                assert all(member in shown for member in MEMBERS)
                answers[step.who] = find(FINGERPRINT, shown)
                if step.who in MEMBERS:
                    self.refused(step.who, step.command, "--fingerprint")
                assert self.files(step.who) == before, f"{step.who} trusts something before the call"

        assert answers == dict.fromkeys(("ca", *MEMBERS), answers["ca"])
        for who, fingerprint in answers.items():
            self.heard[who]["FINGERPRINT"] = fingerprint

    def drill(self, step: Step) -> None:
        self.hand(step.node, "/mnt/backups", step.who, "backups")
        self.follow(step)
        self.hand(step.who, "backups/drill.json", step.node, "/mnt/backups/drill.json")

    def sign(self) -> None:
        (payment,) = (step for step in steps(INSTALL) if step.action == "sign hot")
        find(r"0x02[0-9a-f]{200}", self.follow(payment))

    def check_rights(self) -> None:
        create = "key create other --scheme ed25519 --threshold 2"
        for node in NODES:
            self.must(node, f"tally recovery prune /mnt/backups --node {node} --yes")
            self.refused(node, f"tally {create}", "DENIED")
        self.refused("carol", f"tally --profile carol/profile.toml {create}", "DENIED")

        self.must("node-2", "tally freeze --key hot")
        self.refused("node-2", "tally unfreeze --key hot", "DENIED")
        find("FROZEN", self.must("ops", f"{OPS} key show hot"))
        self.must("ops", f"{OPS} unfreeze --key hot")

        rule = '@id("no-cold") forbid (principal, action == Action::"sign", resource == Key::"cold");'
        sign = "tally policy sign next --previous next.bundle --out 2.bundle --key"
        self.must("bob", f"tally policy fetch next --profile bob/profile.toml && echo '{rule}' >>next/policy.cedar")
        self.must("bob", f"{sign} bob/admin.key")
        for path in ("next", "next.bundle", "2.bundle"):
            self.hand("bob", path, "carol")
        self.must("carol", f"{sign} carol/admin.key")
        find("ACTIVE", self.must("carol", "tally policy propose 2.bundle --profile carol/profile.toml"))
        self.must("node-1", "tally cluster check")

    def replace(self) -> None:
        self.machines.lose("node-3")
        self.until("ops", f"{OPS} --json node status", lambda status: is_synced(status, 2))
        page = list(steps(REPLACE))
        for step in page:
            self.replace_step(step)
        self.sign()

        print({"commands to replace a lost node": len(page)})
        assert len(page) == 24
        assert all(step.is_one_program for step in page)
        assert f"takes {len(page)} commands" in REPLACE

    def replace_step(self, step: Step) -> None:
        who = step.who
        match step.action:
            case "node init":
                keys = find(r"node-3=\w+:\S+", self.follow(step))
                self.repeat(step)
                for peer in NODES[:2]:
                    self.heard[peer]["node-3=IDENTITY,TLS_SPKI_SHA256"] = keys
                for taker in ("ca", "alice"):
                    self.hand(who, f"{directory(who)}/card.toml", taker, "new-cards/node-3.toml")
            case "policy sign" if who == "bob":
                for path in ("draft", "draft.bundle", "node.bundle", "client.bundle"):
                    self.hand("alice", path, who)
                self.follow(step)
            case "cluster fingerprint":
                self.heard["node-3"]["FINGERPRINT"] = find(FINGERPRINT, self.follow(step))
            case "cluster join":
                self.hand("bob", "node.bundle", who)
                self.hand("ca", "new-certs", who)
                self.follow(step)
                self.repeat(step)
                self.must(who, "! systemctl is-active --quiet tallyd")
            case "--restore-request":
                self.heard["custodians-3"]["REQUEST_ID"] = find(ID, self.follow(step))
            case "grant":
                self.hand(step.node, "request.pem", who)
                self.hand(step.node, "/mnt/backups", who, "backups")
                self.follow(step)
                self.hand(who, "node-3.grant", step.node)
            case "node status":
                self.until(who, f"{step.command} --json", lambda status: is_synced(status, len(NODES)))
            case "drill":
                self.drill(step)
            case "recovery prune" if who == "node-3":
                # The new machine's client is still under the time lock.
                self.refused(who, step.command, "UNKNOWN_CLIENT")
                self.refused(who, "tally key list", "roster")
            case "recovery prune":
                listing = step.command.removesuffix(" --yes")
                self.until(who, listing, lambda text: "would destroy" in text and "kept" not in text)
                find("destroyed +/mnt/backups/share", self.follow(step))
            case _:
                self.follow(step)
