"""Compares the last release with the current code in interleaved runs. Fails if a call fails, but not if it is slow."""

import argparse
import json
import statistics
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, redirect_stdout
from functools import cache, partial
from pathlib import Path

import transit
from contender import Contender, Figures
from table import RUNS, header, number, row

VERSIONS = ("release", "current")

# For each row: its title and the key.
THRESHOLD = {
    "ed25519": ("Ed25519", "fast"),
    "ecdsa": ("ECDSA", "hot"),
    "ed25519-limit": ("Ed25519 under a limit", "fast-limited"),
    "ecdsa-limit": ("ECDSA under a limit", "hot-limited"),
}
# For each row: its title, the arguments of `tally bench`, and the method.
SINGLE_NODE = {
    "p256": ("P-256 in the HSM", "sign jwt --message-bytes 40", "Sign"),
    "wrap": ("wrap 32 bytes", "wrap vault", "Wrap"),
    "tokenize": ("`Tokenize`", "token cards", "Tokenize"),
    "reveal": ("`Reveal`", "token cards --purpose refund", "Reveal"),
}
ROWS = [*THRESHOLD, *SINGLE_NODE, "loopback", "round-trips", "distant"]

# Round-trip times between nodes.
NEAR_MS, FAR_MS = 40, 150
# The number of requests in a run of one caller, by round-trip time. A longer delay hides more of the noise.
REQUESTS = {0: 41, NEAR_MS: 5, FAR_MS: 3}

# The runs of each measurement, by version.
Results = dict[str, dict[str, list[Figures]]]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    for version in VERSIONS:
        parser.add_argument(version, type=Path, help=f"the folder with the {version} programs")
    parser.add_argument("--generator", type=Path, help="the tally that loads both clusters; default: the current one")
    row_help = (
        "measure only this row; can be repeated. Most rows measure CPU time. `loopback` and `round-trips` measure "
        f"one caller's latency without and with a delay between nodes, and `distant` the rate at {FAR_MS} ms"
    )
    parser.add_argument("--row", action="append", choices=ROWS, help=row_help)
    parser.add_argument("--runs", type=int, default=RUNS, help="runs of each version for a row; default: %(default)s")
    parser.add_argument("--seconds", type=int, default=5, help="the length of a run; default: %(default)s")
    parser.add_argument("--out", type=Path, help="also write the tables to this file")
    parser.add_argument("--json", type=Path, help="write the figures of every run to this file")


class Comparison:
    """Starts each server when a row first needs it, and collects the results."""

    def __init__(self, stack: ExitStack, arguments: argparse.Namespace) -> None:
        self.arguments, self.start = arguments, time.monotonic()
        self.results: Results = {}
        generator = (arguments.generator or arguments.current / "tally").resolve()

        def start_cluster(version: str, distant: bool) -> Contender:
            self.progress(f"starting the {version} cluster{' behind a proxy' if distant else ''}")
            return Contender(stack, getattr(arguments, version).resolve(), generator, distant)

        self.cluster, self.vault = cache(start_cluster), cache(lambda: transit.Transit(stack))

    def progress(self, text: str) -> None:
        print(f"[{time.monotonic() - self.start:4.0f} s] {text}", file=sys.stderr, flush=True)

    def measure(self, name: str, workload: Callable[[Contender], Figures], distant: bool = False) -> None:
        runners = {version: partial(workload, self.cluster(version, distant)) for version in VERSIONS}
        if name == "p256" and not transit.missing_programs():
            self.progress(f"Vault {self.vault().version} runs")
            runners["vault"] = partial(self.vault().cost, self.arguments.seconds)
        for run in range(self.arguments.runs):
            # The order alternates, so that a drift in the machine's speed favours neither version.
            for version in reversed(runners) if run % 2 else runners:
                figures = runners[version]()
                self.results.setdefault(name, {}).setdefault(version, []).append(figures)
                self.progress(f"{name}, {version}: " + ", ".join(f"{k} {v:.4g}" for k, v in figures.items()))
        if self.arguments.json:
            self.arguments.json.write_text(json.dumps(self.results, indent=1) + "\n")

    def measure_latencies(self, round_trip_ms: int) -> None:
        for name, (_, key) in THRESHOLD.items():
            workload = partial(Contender.latency, key=key, round_trip_ms=round_trip_ms, count=REQUESTS[round_trip_ms])
            self.measure(f"{name} at {round_trip_ms} ms", workload, distant=round_trip_ms > 0)
        for version in VERSIONS:
            self.cluster(version, round_trip_ms > 0).restart()

    def measure_row(self, name: str) -> None:
        seconds = self.arguments.seconds
        if name in THRESHOLD:
            self.measure(name, lambda cluster: cluster.sustained_cost(THRESHOLD[name][1], seconds))
        elif name in SINGLE_NODE:
            self.measure(name, lambda cluster: cluster.cost(*SINGLE_NODE[name][1:], seconds))
        elif name == "loopback":
            self.measure_latencies(0)
        elif name == "round-trips":
            self.measure_latencies(NEAR_MS)
            self.measure_latencies(FAR_MS)
        else:
            self.measure(name, lambda cluster: cluster.distant_rate("fast-limited", FAR_MS, seconds), distant=True)


def series(results: Results, name: str, figure: str) -> list[list[float]]:
    """One figure of every run, for the release and for the current code."""
    return [[figures[figure] for figures in results[name][version]] for version in VERSIONS]


def spread(runs: list[float]) -> str:
    median = number(statistics.median(runs))
    return f"{median} ({number(min(runs))} to {number(max(runs))})" if len(runs) > 1 else median


def ratio_row(title: str, runs: list[list[float]]) -> None:
    baseline, current = map(statistics.median, runs)
    row(title, *map(spread, runs), current / baseline)


def report_vault(results: Results) -> None:
    if "vault" not in results["p256"]:
        print(f"\nVault was not measured: no {' or '.join(transit.missing_programs())} on the PATH.")
        return
    header("Against Vault", "measure", "Vault", "current", "ratio")
    rates = [[figures["rate"] for figures in results["p256"][version]] for version in ("vault", "current")]
    ratio_row("P-256 signatures per second", rates)


def round_trips_row(results: Results, name: str) -> None:
    """Each round trip adds the difference between the two delays to the latency."""
    near, far = (series(results, f"{name} at {ms} ms", "p50_ms") for ms in (NEAR_MS, FAR_MS))
    trips = [
        [(far_ms - near_ms) / (FAR_MS - NEAR_MS) for near_ms, far_ms in zip(*version, strict=True)]
        for version in zip(near, far, strict=True)
    ]
    ratio_row(f"{THRESHOLD[name][0]}, round trips", trips)


def report(results: Results) -> None:
    header("Against the release", "measure", *VERSIONS, "ratio")
    for name, (title, *_) in (THRESHOLD | SINGLE_NODE).items():
        if name in results:
            ratio_row(f"{title}, CPU ms", series(results, name, "cpu_ms"))
    if "p256" in results:
        ratio_row("P-256 in the HSM, per second", series(results, "p256", "rate"))
    for name in THRESHOLD:
        if f"{name} at {FAR_MS} ms" in results:
            round_trips_row(results, name)
    if "distant" in results:
        ratio_row(f"Ed25519 under a limit at {FAR_MS} ms, per second", series(results, "distant", "rate"))
    for name, (title, *_) in THRESHOLD.items():
        if f"{name} at 0 ms" in results:
            ratio_row(f"{title}, 1 caller, p50 ms", series(results, f"{name} at 0 ms", "p50_ms"))
    if "p256" in results:
        report_vault(results)
    if delays := [ms for ms in REQUESTS if f"ed25519 at {ms} ms" in results]:
        header("Latency", "1 caller, p50 ms", *(f"{version} at {ms} ms" for ms in delays for version in VERSIONS))
        for name, (title, *_) in THRESHOLD.items():
            cells = [runs for ms in delays for runs in series(results, f"{name} at {ms} ms", "p50_ms")]
            row(title, *map(statistics.median, cells))


def run(arguments: argparse.Namespace) -> None:
    if min(arguments.runs, arguments.seconds) < 1:
        raise SystemExit("--runs and --seconds must be at least 1")
    with ExitStack() as stack:
        comparison = Comparison(stack, arguments)
        for name in dict.fromkeys(arguments.row or ROWS):
            comparison.measure_row(name)
            # Written after every row, so that a later failure loses nothing.
            if arguments.out:
                with arguments.out.open("w") as file, redirect_stdout(file):
                    report(comparison.results)
    report(comparison.results)
