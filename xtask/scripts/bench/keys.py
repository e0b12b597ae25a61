"""Measures what grows with the number of threshold keys."""

import argparse
import re
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from measure import MeasuredCluster, process_cpu_ms, running
from table import header, row

# Enough to keep two cores busy. An HSM creates one object at a time, so more would only time out.
CREATORS = 3

# The nodes test all shares after a start. Then they are watched for the same time.
IDLE_SECONDS = 60

SAMPLES = 5


def seconds(action: Callable[[], object]) -> float:
    start = time.monotonic()
    action()
    return time.monotonic() - start


class GrowingCluster(MeasuredCluster):
    """A default development cluster, in which every signer holds a share of every key."""

    def __init__(self, stack: ExitStack, programs: Path) -> None:
        super().__init__(stack, programs, settings="")
        self.nodes = stack.enter_context(ExitStack())
        self.key_count = 0
        self.start_nodes()

    def start_nodes(self) -> None:
        tallyd = self.programs / "tallyd"
        self.pids = [self.nodes.enter_context(running(tallyd, "--config", config)) for config in self.configs]
        self.wait_until_healthy()

    def create(self, number: int) -> None:
        self.tally(f"key create key-{number} --scheme ed25519 --threshold 2 --purpose message")
        if number % 100 == 0:
            print(f"{number} keys", file=sys.stderr, flush=True)

    def grow_to(self, count: int) -> None:
        with ThreadPoolExecutor(CREATORS) as pool:
            list(pool.map(self.create, range(self.key_count + 1, count + 1)))
        self.key_count = max(self.key_count, count)

    def first_node(self) -> list[int]:
        """The first signer and its child processes."""
        lists = Path(f"/proc/{self.pids[0]}").glob("task/*/children")
        return [self.pids[0], *(int(child) for file in lists for child in file.read_text().split())]

    def measure(self) -> dict[str, float]:
        self.nodes.close()
        start = seconds(self.start_nodes)

        time.sleep(IDLE_SECONDS)
        processes = self.first_node()
        before = sum(map(process_cpu_ms, processes))
        time.sleep(IDLE_SECONDS)
        idle_ms = sum(map(process_cpu_ms, processes)) - before

        listing = [seconds(lambda: self.tally("key list")) for _ in range(SAMPLES)]
        new_key = [seconds(lambda: self.grow_to(self.key_count + 1)) for _ in range(SAMPLES)]
        statuses = "".join(Path(f"/proc/{pid}/status").read_text() for pid in processes)
        return {
            "start of all nodes, until they are healthy, seconds": start,
            "a new key, seconds": statistics.median(new_key),
            "`tally key list`, seconds": statistics.median(listing),
            "one signer's CPU time in an idle hour, seconds": idle_ms / 1_000 * 3_600 / IDLE_SECONDS,
            "one signer's peak memory, MiB": sum(map(int, re.findall(r"VmHWM:\s+(\d+)", statuses))) / 1_024,
        }


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("programs", type=Path, help="the folder with the programs")
    parser.add_argument("--counts", type=int, nargs="+", default=[500, 5_000], help="the numbers of keys, ascending")


def run(arguments: argparse.Namespace) -> None:
    with ExitStack() as stack:
        cluster = GrowingCluster(stack, arguments.programs.resolve())
        columns = []
        for count in arguments.counts:
            cluster.grow_to(count)
            columns.append(cluster.measure())
            print(count, columns[-1], file=sys.stderr, flush=True)

    header("Many keys", "measure", *(f"{count:,} keys" for count in arguments.counts), "ratio")
    for name in columns[0]:
        row(name, *(column[name] for column in columns), columns[-1][name] / columns[0][name])
