"""Measures a development cluster and the processes around it."""

import ctypes
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster import BaseCluster, wait_for

# Without presignatures, all the work for a signature falls into the run that requests it.
NO_PRESIGNATURES = "[signing]\npresignatures = 0\n"


@contextmanager
def running(*command: str | Path, user: int | None = None, environment: dict[str, str] | None = None) -> Iterator[int]:
    """Runs a program in the background, and yields its process ID."""
    quiet = subprocess.DEVNULL
    with subprocess.Popen(command, stdout=quiet, stderr=quiet, user=user, env=environment, cwd="/") as process:
        try:
            yield process.pid
        finally:
            process.terminate()


def cpu_ms(process: Path) -> float:
    """The CPU time of the process or thread that has this folder in /proc."""
    user, system = (process / "stat").read_text().rsplit(")", 1)[1].split()[11:13]
    return 1_000 * (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def process_cpu_ms(pid: int) -> float:
    """The CPU time of a process, including its ended threads. Unlike `cpu_ms`, it is not rounded to clock ticks."""
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, f"process {pid} has no CPU clock")
    return 1_000 * time.clock_gettime(clock.value)


@dataclass(frozen=True)
class Measurement:
    """One run of `tally bench`. A batch of cards is a single call, so it has no latencies."""

    count: int
    rate: float
    p50_ms: float = 0
    p99_ms: float = 0
    baseline_p50_ms: float = 0


def measurement(arguments: str, output: dict[str, Any]) -> Measurement:
    """Reads the output of `tally bench`, and fails if any call has failed."""
    phases = [output[name] for name in ("revealing", "signing", "keeping", "wrapping", "forwarding") if name in output]
    if any(phase["errors"] for phase in phases) or output.get("refused"):
        raise SystemExit(f"calls of `tally bench {arguments}` failed: {output}")
    if not phases:
        return Measurement(output["kept"], output.get("revealed_per_second", output["kept_per_second"]))
    calls = phases[0]
    return Measurement(calls["done"], calls["rate"], calls["p50_ms"], calls["p99_ms"], output["floor"]["p50_ms"])


class MeasuredCluster(BaseCluster):
    """Three signers and two witnesses. They run from `start` until the stack closes."""

    def __init__(self, stack: ExitStack, programs: Path, settings: str = NO_PRESIGNATURES) -> None:
        super().__init__(programs, Path(stack.enter_context(tempfile.TemporaryDirectory())))
        self.stack = stack
        self.pids: list[int] = []
        for file in self.configs:
            file.write_text(file.read_text() + settings)

    def start(self) -> None:
        self.pids = [self.start_node(file) for file in self.configs]
        self.wait_until_healthy()
        self.tally("key create hot --scheme ecdsa-secp256k1 --threshold 2")
        self.tally("key create fast --scheme ed25519 --threshold 2 --purpose message")
        self.tally("domain create cards --home node-1 --reuse random")
        self.tally("wrap create vault --home node-1")

    def start_node(self, config: Path) -> int:
        return self.stack.enter_context(running(self.programs / "tallyd", "--config", config))

    def wait_until_healthy(self) -> None:
        wait_for("a healthy cluster", lambda: self.attempt("--json node status").returncode == 0)

    def bench(self, arguments: str) -> Measurement:
        """Measures a workload. With `--purpose`, the result is that of revealing cards."""
        return measurement(arguments, self.tally(f"bench {arguments}"))
