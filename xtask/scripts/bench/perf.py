"""Attaches Linux's `perf` to running processes. Its tracepoints and probes need root."""

import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

ALLOCATING_FUNCTIONS = ("malloc", "calloc", "realloc", "posix_memalign")


def obeys(perf: subprocess.Popen[bytes], order: bytes) -> bool:
    assert perf.stdin and perf.stdout
    perf.stdin.write(order + b"\n")
    return b"ack" in perf.stdout.readline()


@contextmanager
def enabled(perf: subprocess.Popen[bytes]) -> Iterator[None]:
    has_started = obeys(perf, b"enable")
    yield
    if not (has_started and obeys(perf, b"disable")):
        raise SystemExit("perf ended during the measurement")


@contextmanager
def attached(arguments: list[str], pids: set[int]) -> Iterator[AbstractContextManager[None]]:
    """Starts `perf stat` or `perf record`, which can take seconds. It measures only within the yielded context."""
    command = ["perf", *arguments, f"--pid={','.join(map(str, pids))}", "--delay=-1", "--control=fd:0,1"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0) as perf:
        if not obeys(perf, b"ping"):
            raise SystemExit(f"perf cannot attach: {perf.communicate()[1].decode()}")
        try:
            yield enabled(perf)
        finally:
            perf.send_signal(signal.SIGINT)
            # If its input closed first, perf would leave the recording unfinished.
            perf.wait()


def counts(file: Path) -> dict[str, float]:
    """Reads the output of `perf stat -x,`. Events that the machine cannot count are left out."""
    lines = re.findall(r"^([\d.]+),[^,]*,([^,]+)", file.read_text(), re.MULTILINE)
    return {event: float(count) for count, event in lines}


@contextmanager
def allocation_events(pid: int) -> Iterator[str]:
    """Defines an event for each allocating function of a process's C library, and yields a pattern for them."""
    library = re.findall(r"/\S+/libc\.so\S*", Path(f"/proc/{pid}/maps").read_text())[0]
    group = f"tally_{os.getpid()}"
    probes = [f"--add={group}:{function}={function}" for function in ALLOCATING_FUNCTIONS]
    added = subprocess.run(["perf", "probe", f"--exec={library}", *probes], capture_output=True, text=True, check=False)
    if added.returncode != 0:
        raise SystemExit(f"cannot count allocations: {added.stderr}")
    try:
        yield f"{group}:*"
    finally:
        subprocess.run(["perf", "probe", "--quiet", f"--del={group}:*"], check=True)
