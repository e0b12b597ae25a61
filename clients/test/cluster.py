"""A development cluster on private ports, for the tests in this folder and in tests/settlement, and for the benchmarks.

A test file defines `RULES`, gets its cluster from `shared()`, and ends with `main(RULES)`. It then runs alone as
`python FILE PROGRAMS EMPTY_FOLDER [TEST...]`, and with the other files on one cluster through entry_points.py.

xtask/scripts/bench runs with the system's Python, so this file and processor.py may import only the standard library.
"""

import json
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import time
import unittest
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import ModuleType
from typing import Any, Self, TypeVar

from processor import Processor

ROOT = Path(__file__).resolve().parents[2]
NODES = ("node-1", "node-2", "node-3")
ADMIN_KEYS = "--key client/admins/alice.key --key client/admins/bob.key"
# Only ends a hung test with a message. No test depends on its value.
DEADLINE_SECONDS = 300
# The pause between two checks of a condition. The cluster uses the processor even while a test pauses.
PAUSE_MIN_SECONDS = 0.05
PAUSE_MAX_SECONDS = 0.5

Value = TypeVar("Value")


def wait_for(what: str, condition: Callable[[], Value]) -> Value:
    """Returns the first true value of `condition`."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while True:
        started = time.monotonic()
        if value := condition():
            return value
        assert started < deadline, f"still waiting for {what}"
        # A condition that starts programs would otherwise take the processor from what it waits for.
        time.sleep(min(max(2 * (time.monotonic() - started), PAUSE_MIN_SECONDS), PAUSE_MAX_SECONDS))


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def code_blocks(page: str, language: str) -> list[str]:
    """The fenced blocks of one language on a page of the manual, such as "docs/integrate/agent.md"."""
    return re.findall(rf"^```{language}\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)


class BaseCluster:
    """The files that `tally dev init` creates, and the commands that use them. A subclass starts the nodes."""

    def __init__(self, programs: Path, directory: Path, options: str = "") -> None:
        self.programs = programs
        self.directory = directory
        self.profile = directory / "client/profile.toml"
        self.bundle = directory / "policy.bundle"
        self.environment = os.environ | {"TALLY_PROFILE": str(self.profile)}

        directory.mkdir(parents=True, exist_ok=True)
        self.tally(f"dev init --base-port 0 --dir . {options}")
        self.configs = sorted(directory.glob("*/node.toml"))

    def replace_first_bundle(self) -> None:
        """Signs the policy folder as the first bundle, and pins that at every node. No node may have started yet."""
        self.bundle.unlink()
        digest = self.tally(f"policy sign policy {ADMIN_KEYS} --out policy.bundle")["bundle"]["digest"]
        for config in self.configs:
            config.write_text(re.sub(r'pinned = ".*"', f'pinned = "sha256:{digest}"', config.read_text()))

    def attempt(self, arguments: str, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
        """Runs `tally` in the cluster's directory, and accepts any exit code."""
        command = [str(self.programs / "tally"), *shlex.split(arguments)]
        text = stdin or ""
        return subprocess.run(
            command, cwd=self.directory, env=self.environment, input=text, capture_output=True, text=True, check=False
        )

    def run(self, arguments: str, codes: Sequence[int] = (0,), stdin: str | None = None) -> str:
        """Runs `tally`, and returns its standard output. The exit code must be one of `codes`."""
        done = self.attempt(arguments, stdin)
        assert done.returncode in codes, f"tally {arguments}: {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout

    def tally(self, arguments: str, codes: Sequence[int] = (0,), stdin: str | None = None) -> Any:
        """Runs `tally --json`, and returns its result."""
        return json.loads(self.run(f"--json {arguments}", codes, stdin))


class Cluster(BaseCluster):
    """Three nodes with the development policy, followed by `rules` and `limits`.

    `files` maps the names of other policy files, such as "assets.toml", to the text that is appended to them.

    node-1 is connected to `processor`. The route `pay` sends it the cards of the token domain `cards`.
    """

    def __init__(
        self, programs: Path, folder: Path, rules: str = "", limits: str = "", files: Mapping[str, str] | None = None
    ) -> None:
        self.folder = Path(folder).resolve()
        super().__init__(Path(programs).resolve(), self.folder / "cluster", "--witnesses 0")
        self.environment["TALLY_TEST_TIMINGS"] = "1"
        self._stack = ExitStack()
        self._restarted: dict[str, subprocess.Popen[bytes]] = {}
        self._events: dict[tuple[str, str], list[Any]] = {}

        self.processor = self._stack.enter_context(Processor(self.directory))
        self._append("policy/policy.cedar", rules)
        self._append("policy/limits.toml", limits)
        for name, text in (files or {}).items():
            self._append(f"policy/{name}", text)
        # Several test files pay the same vendor.
        limits_file = self.directory / "policy/limits.toml"
        limits_file.write_text(limits_file.read_text().replace('"5_000"', '"500_000"', 1))
        self.edit_policy(self.directory / "policy")
        self.replace_first_bundle()

        for config in self.configs:
            # SoftHSM takes a random time to find RSA primes, and answers no other call meanwhile.
            text = config.read_text().replace("[hsm]\n", '[hsm]\ntimeout = "60s"\n')
            config.write_text(text + "[signing]\npresignatures = 0\n")

    def edit_policy(self, folder: Path) -> None:
        """Lets a subclass change the policy's files before they are signed."""

    def __enter__(self) -> Self:
        with self._stack as stack:
            command = (self.programs / "tally", "dev", "up", "--dir", self.directory)
            nodes = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, env=self.environment))
            stack.callback(nodes.terminate)
            # `dev up` prints its first line when all nodes are ready.
            assert nodes.stdout and b"listens at" in nodes.stdout.readline()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def kill(self, node: str) -> None:
        """Ends a node with SIGKILL."""
        if started := self._restarted.pop(node, None):
            started.kill()
            started.wait()
            return
        pids = self.directory / "pids"
        os.kill(int(dict(line.split() for line in pids.read_text().splitlines())[node]), signal.SIGKILL)

        def is_unlisted() -> bool:
            try:
                listed = pids.read_text()
            except FileNotFoundError:
                return True
            # The file is empty while it is being rewritten.
            return bool(listed) and node not in listed

        wait_for(f"the end of {node}", is_unlisted)

    def restart(self, node: str, **variables: str) -> subprocess.Popen[bytes]:
        """Starts a node that is not running, with further environment variables. See also `wait_until_ready`."""
        # The test may have replaced the node's log.
        self._events.clear()
        command = (self.programs / "tallyd", "--config", self.directory / node / "node.toml")
        with (self.directory / node / "tallyd.log").open("a") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log, env=self.environment | variables)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        self._restarted[node] = process
        return process

    def wait_until_ready(self) -> None:
        """Waits until every node serves requests and reaches the others."""
        self._wait_for_nodes("all nodes", _is_ready)

    @contextmanager
    def down(self, *nodes: str) -> Iterator[None]:
        """Kills nodes, and restarts them after the block."""
        for node in nodes:
            self.kill(node)
        try:
            yield
        finally:
            for node in nodes:
                self.restart(node)
            self.wait_until_ready()

    def _append(self, name: str, text: str) -> None:
        with (self.directory / name).open("a") as file:
            file.write(f"\n{text}\n")

    def approve(self, request_id: str) -> None:
        """Gives the two approvals that `@approvals("2 of treasury")` asks for."""
        for approver in ("alice", "bob"):
            self.decide("approve", request_id, approver)

    def decide(self, verdict: str, request_id: str, approver: str) -> None:
        """Has one approver approve or reject a request."""
        self.run(f"{verdict} {request_id} --key client/people/{approver}.key --yes")

    @contextmanager
    def frozen(self, key: str) -> Iterator[None]:
        """Freezes a key on every node, for the duration of the block."""
        self.tally(f"freeze --key {key}")
        self._wait_for_nodes("the freeze", lambda node: key in _frozen_keys(node))
        try:
            yield
        finally:
            self.tally(f"unfreeze --key {key}")
            self._wait_for_nodes("the end of the freeze", lambda node: key not in _frozen_keys(node))

    def _wait_for_nodes(self, what: str, condition: Callable[[Any], bool]) -> None:
        # `node status` exits with an error while a key is frozen.
        wait_for(what, lambda: all(map(condition, self.tally("node status", codes=range(7))["nodes"])))

    def events(self, kind: str) -> list[Any]:
        """The data of all events of one type, such as "request.signed", from the audit logs of all nodes."""
        return [event["data"] for node in NODES for event in self._read_events(node, kind)]

    def _read_events(self, node: str, kind: str) -> list[Any]:
        """Continues after the last known event, because a node needs long to read its whole log."""
        known = self._events.get((node, kind), [])
        since = known[-1]["cursor"] if known else "beginning"
        lines = self.run(f"--json events --since {since} --node {node} --type {kind}").splitlines()
        events = self._events[node, kind] = [*known, *map(json.loads, lines)]
        return events

    def signatures(self, key: str) -> list[str]:
        """The IDs of the requests that a key has signed, according to the audit logs."""
        return self._request_ids("request.signed", key)

    def requests(self, key: str) -> list[str]:
        """The IDs of all requests for a key in the audit logs, whatever their outcome."""
        return self._request_ids("request.asked", key)

    def _request_ids(self, kind: str, key: str) -> list[str]:
        return list(dict.fromkeys(event["request"] for event in self.events(kind) if event.get("key") == key))


def _is_ready(node: Any) -> bool:
    if not node["up"] or node["recovering"] or node["learning"]:
        return False
    return all(peer["reachable"] and not peer["learning"] for peer in node["peers"])


def _frozen_keys(node: Any) -> list[str]:
    return [freeze["key"] for freeze in node["freezes"]]


_shared: list[Cluster] = []


def shared() -> Cluster:
    """The cluster that `main` or `share` has started."""
    return _shared[0]


@contextmanager
def share(cluster: Cluster) -> Iterator[Cluster]:
    """Runs a cluster during the block, as the one that `shared` returns."""
    with cluster:
        _shared.append(cluster)
        try:
            yield cluster
        finally:
            _shared.clear()


def long_run(case: type[unittest.TestCase]) -> type[unittest.TestCase]:
    """Marks tests that only `make long RUN=tools` runs. That command sets TALLY_LONG_RUN."""
    return unittest.skipUnless(os.environ.get("TALLY_LONG_RUN"), "part of the long run `tools`")(case)


def main(
    rules: str = "",
    limits: str = "",
    modules: Sequence[ModuleType] = (),
    files: Mapping[str, str] | None = None,
    kind: type[Cluster] = Cluster,
) -> None:
    """Starts the shared cluster, and runs the tests of `modules`, or else those of the script."""
    programs, folder, *names = sys.argv[1:]
    loader, suite = unittest.TestLoader(), unittest.TestSuite()
    loader.testNamePatterns = [f"*{name}*" for name in names] or None
    with share(kind(Path(programs), Path(folder), rules, limits, files)):
        for module in modules or [sys.modules["__main__"]]:
            suite.addTests(loader.loadTestsFromModule(module))
        result = unittest.TextTestRunner(verbosity=2).run(suite)
    sys.exit(0 if result.wasSuccessful() and result.testsRun else 1)
