"""Counts what one operation costs all nodes and their HSM processes, with 16 callers. Needs perf, and root."""

import argparse
import json
import shutil
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import perf
from compare import SINGLE_NODE, THRESHOLD
from contender import Contender, Figures
from table import header, row

EVENTS = {
    "raw_syscalls:sys_enter": "system calls",
    "context-switches": "context switches",
    "page-faults": "page faults",
    "instructions": "instructions",
}
COLUMNS = ["CPU ms", "allocations", *EVENTS.values()]
TITLES = {name: title for name, (title, *_) in (THRESHOLD | SINGLE_NODE).items()}

# Samples a second. It is no multiple of a timer's frequency, so that periodic work is not favoured.
SAMPLING_HZ = 1999


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("folder", type=Path, help="the folder with the programs, such as target/tuning")
    parser.add_argument("--generator", type=Path, help="the tally that loads the cluster; default: that of the folder")
    parser.add_argument("--row", action="append", choices=TITLES, help="measure only this row; can be repeated")
    parser.add_argument("--seconds", type=int, default=5, help="the length of a run; default: %(default)s")
    parser.add_argument("--record", type=Path, help="also write ROW.data to this folder, for `perf report -i`")
    parser.add_argument("--json", type=Path, help="write the figures to this file")


def observe(cluster: Contender, name: str, seconds: int, perf_arguments: list[str]) -> Figures:
    """Runs a row's workload, with perf attached during the measured window."""
    if name in THRESHOLD:
        workload, method = cluster.signing(THRESHOLD[name][1]), "Sign"
    else:
        _, workload, method = SINGLE_NODE[name]
    # perf gives up if a thread ends while it attaches, as the idle threads of an earlier run would.
    cluster.restart()
    with perf.attached(perf_arguments, cluster.processes()) as observer:
        if name in THRESHOLD:
            cluster.warm_up(workload)
        return cluster.cost(workload, method, seconds, observer)


def measure(cluster: Contender, name: str, arguments: argparse.Namespace) -> Figures:
    run_with = partial(observe, cluster, name, arguments.seconds)
    file = cluster.directory / "counts.csv"
    stat = ["stat", "-x,", f"--output={file}", "--event"]
    window = run_with([*stat, ",".join(EVENTS)])
    figures = {EVENTS[event]: count / window["calls"] for event, count in perf.counts(file).items() if event in EVENTS}
    figures["CPU ms"] = window["cpu_ms"]
    if arguments.record:
        arguments.record.mkdir(parents=True, exist_ok=True)
        output = arguments.record / f"{name}.data"
        run_with(["record", "-g", "--no-buildid", f"--freq={SAMPLING_HZ}", f"--output={output}"])
    # Each probe enters the kernel, which would distort the other figures.
    with perf.allocation_events(cluster.pids[0]) as events:
        window = run_with([*stat, events])
    figures["allocations"] = sum(perf.counts(file).values()) / window["calls"]
    return figures


def run(arguments: argparse.Namespace) -> None:
    if not shutil.which("perf"):
        raise SystemExit("perf is not on the PATH; Debian has it in the package linux-perf")
    programs = arguments.folder.resolve()
    results: dict[str, Figures] = {}
    with ExitStack() as stack:
        cluster = Contender(stack, programs, (arguments.generator or programs / "tally").resolve(), distant=False)
        header("Counts for one operation", "operation", *COLUMNS)
        for name in arguments.row or TITLES:
            results[name] = measure(cluster, name, arguments)
            row(TITLES[name], *(results[name].get(column, "not available") for column in COLUMNS))
            if arguments.json:
                arguments.json.write_text(json.dumps(results, indent=1) + "\n")
