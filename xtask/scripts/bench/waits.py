"""Compares the last release with the current code where a slow disk, HSM, database or network dominates."""

import argparse
import base64
import http.client
import json
import secrets
import statistics
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from archive import append
from cluster import free_port, wait_for
from contender import Contender
from measure import MeasuredCluster, running
from slow_cluster import Slow, SlowCluster
from table import RUNS, header, medians, row

VERSIONS = ("release", "current")

# As many as one client has slots, by default and with `slots = 128`.
CALLERS, MANY_CALLERS = 24, 96

SYNC_MS, BATCH_SYNC_MS, DISTANCE_MS = 100, 20, 150
CONDITIONS = {
    Slow.SYNC: (SYNC_MS, "for each sync"),
    Slow.HSM: (100, "for each operation of the HSM"),
    Slow.POSTGRES: (100, "to PostgreSQL and back"),
}

# `{}` is `-limited` for the run under a limit.
WORKLOADS = {
    "Ed25519 signature": "sign fast{}",
    "HSM signature": "sign notes{}",
    "wrap": "wrap vault{}",
    "reveal": "token cards{} --purpose refund",
    "forward": "forward --route pay{}",
    "tokenize": "token cards",
}

BATCH_ITEMS = 256
READY_KEYS = {
    "Ed25519": "fast",
    "ECDSA": "hot",
    "Ed25519 under a limit": "fast-limited",
    "ECDSA under a limit": "hot-limited",
}


@dataclass(frozen=True)
class Run:
    """The folders of both versions' programs, and the durations."""

    programs: tuple[Path, Path]
    seconds: int
    idle_seconds: int

    def clusters(self, stack: ExitStack, slow: Slow, new_settings: str = "") -> list[SlowCluster]:
        release, current = self.programs
        return [SlowCluster(stack, release, current, slow), SlowCluster(stack, current, current, slow, new_settings)]

    def rate(self, cluster: SlowCluster, workload: str, callers: int, delay_ms: int) -> float:
        # Each HSM session looks up a key at its first use, and does so alone.
        cluster.rate(f"{workload} --concurrency {callers} --seconds 1")
        with cluster.delayed(delay_ms):
            return cluster.rate(f"{workload} --concurrency {callers} --seconds {self.seconds}")


def calls(stack: ExitStack, run: Run, slow: Slow) -> None:
    clusters = run.clusters(stack, slow)
    delay_ms, place = CONDITIONS[slow]
    columns = [version + limit for limit in ("", ", under a limit") for version in VERSIONS]

    header(f"{CALLERS} callers, and {delay_ms} ms {place}", "per second", *columns)
    for title, workload in WORKLOADS.items():
        variants = dict.fromkeys(workload.format(suffix) for suffix in ("", "-limited"))
        row(title, *(run.rate(cluster, variant, CALLERS, delay_ms) for variant in variants for cluster in clusters))


def slots(stack: ExitStack, run: Run) -> None:
    clusters = run.clusters(stack, Slow.SYNC, "[load]\nslots = 128\n")
    runs = ([run.rate(cluster, "wrap vault", MANY_CALLERS, SYNC_MS) for cluster in clusters] for _ in range(RUNS))
    header(f"{MANY_CALLERS} callers, and {SYNC_MS} ms for each sync", "per second", "release", "with 128 slots")
    row("wrap", *medians(runs))


def known_cards(stack: ExitStack, run: Run) -> None:
    def ratio(cluster: SlowCluster, delay_ms: int) -> float:
        new, mixed = (run.rate(cluster, f"token cards --batch --known {percent}", 1, delay_ms) for percent in (0, 10))
        return new / mixed

    clusters = run.clusters(stack, Slow.SYNC)
    header("A stream with a tenth of known cards", "time, against new cards", *VERSIONS)
    for delay_ms in (0, SYNC_MS):
        runs = ([ratio(cluster, delay_ms) for cluster in clusters] for _ in range(RUNS))
        row(f"{delay_ms} ms more for each sync", *medians(runs))


class Agent:
    """The agent of a cluster's version, which serves the KEK `vault` over the transit API."""

    def __init__(self, cluster: MeasuredCluster) -> None:
        self.port, self.token = free_port(), secrets.token_hex(32)
        config, token_file = cluster.directory / "agent.toml", cluster.directory / "agent.token"
        token_file.touch(0o600)
        token_file.write_text(self.token)
        config.write_text(
            f'profile = "{cluster.profile}"\nlisten = "127.0.0.1:{self.port}"\ntoken_file = "agent.token"\n'
            "[keys.vault]\ntools = true\n"
        )
        cluster.stack.enter_context(running(cluster.programs / "tally", "agent", "--config", config))
        wait_for("the agent", self.is_ready)

    def is_ready(self) -> bool:
        try:
            return self.encrypt(1) > 0
        except ConnectionError:
            return False

    def encrypt(self, items: int) -> float:
        """Returns the time of one call, in seconds."""
        body = json.dumps({"batch_input": [{"plaintext": base64.b64encode(bytes(32)).decode()}] * items})
        start = time.monotonic()
        with closing(http.client.HTTPConnection("127.0.0.1", self.port)) as connection:
            connection.request("PUT", "/v1/transit/encrypt/vault", body, {"X-Vault-Token": self.token})
            response = connection.getresponse()
            text = response.read()
        if response.status != http.HTTPStatus.OK:
            raise SystemExit(f"a transit call failed: {text!r}")
        return time.monotonic() - start


def transit_batch(stack: ExitStack, run: Run) -> None:
    def ratio(cluster: SlowCluster, agent: Agent) -> float:
        with cluster.delayed(BATCH_SYNC_MS):
            return agent.encrypt(BATCH_ITEMS) / statistics.median(agent.encrypt(1) for _ in range(20))

    agents = [(cluster, Agent(cluster)) for cluster in run.clusters(stack, Slow.SYNC)]
    header(f"A transit batch, and {BATCH_SYNC_MS} ms for each sync", "time, in single calls", *VERSIONS)
    row(f"{BATCH_ITEMS} items", *medians([ratio(*both) for both in agents] for _ in range(RUNS)))


def idle_keys(stack: ExitStack, run: Run) -> None:
    def latencies(cluster: Contender) -> list[float]:
        once = "--concurrency 1 --count 1 --seconds 600"
        return [cluster.bench(f"{cluster.signing(key)} {once}").p50_ms for key in READY_KEYS.values()]

    release, current = (
        Contender(stack, programs, run.programs[1] / "tally", distant=True) for programs in run.programs
    )
    append(current.configs[0], f"[signing]\nkeep_ready = {json.dumps(list(READY_KEYS.values()))}\n")
    for cluster in (release, current):
        for key in READY_KEYS.values():
            cluster.signing(key)
        stack.enter_context(cluster.delayed(DISTANCE_MS))
        cluster.restart()
        latencies(cluster)

    time.sleep(run.idle_seconds)
    columns = [latencies(release), latencies(current)]
    release.wait_for_full_pools()
    columns.append(latencies(release))

    title = f"A signature after {run.idle_seconds} idle seconds, with nodes {DISTANCE_MS} ms apart"
    header(title, "ms", "release", "kept ready", "release, with a full pool")
    for name, *cells in zip(READY_KEYS, *columns, strict=True):
        row(name, *cells)


PARTS: dict[str, Callable[[ExitStack, Run], None]] = {
    "sync": lambda stack, run: calls(stack, run, Slow.SYNC),
    "hsm": lambda stack, run: calls(stack, run, Slow.HSM),
    "postgres": lambda stack, run: calls(stack, run, Slow.POSTGRES),
    "slots": slots,
    "known-cards": known_cards,
    "transit": transit_batch,
    "idle": idle_keys,
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("release", type=Path, help="the folder with the last release's programs")
    parser.add_argument("current", type=Path, help="the folder with the current programs, and libp11fault.so")
    parser.add_argument("--part", action="append", choices=PARTS, help="measure only this part; can be repeated")
    parser.add_argument("--seconds", type=int, default=10, help="the time of one run (default: 10)")
    parser.add_argument("--idle-seconds", type=int, default=660, help="the pause of the part `idle` (default: 660)")


def run(arguments: argparse.Namespace) -> None:
    programs = (arguments.release.resolve(), arguments.current.resolve())
    for name in arguments.part or PARTS:
        with ExitStack() as stack:
            PARTS[name](stack, Run(programs, arguments.seconds, arguments.idle_seconds))
