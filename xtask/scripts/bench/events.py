"""Measures what events cost, with the programs of `make build` and nats-server.

Prints the rows of docs/reference/benchmarks.md.
"""

import argparse
import base64
import json
import multiprocessing
import os
import signal
import socket
import statistics
import subprocess
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

RUNS = 5
BATCH = 10_000
LOADS = {"Ed25519": "fast", "ECDSA": "hot --evm"}


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def answer_all(connection: socket.socket) -> None:
    """Answers 204 to each request, as cheaply as Python can."""
    with connection, connection.makefile("rb") as stream, suppress(ConnectionError):
        size = 0
        for line in stream:
            if line.startswith(b"content-length:"):
                size = int(line[15:])
            elif line == b"\r\n":
                stream.read(size)
                connection.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")


def answer_webhooks(port: int) -> None:
    with socket.create_server(("127.0.0.1", port)) as server:
        while True:
            threading.Thread(target=answer_all, args=(server.accept()[0],)).start()


@contextmanager
def running(*command: str | Path) -> Iterator[None]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()


def make_stream(port: int) -> None:
    config = json.dumps({"name": "TALLY", "subjects": ["tally.events.>"], "max_msgs": 100_000}).encode()
    with socket.create_connection(("127.0.0.1", port)) as nats, nats.makefile("rb") as lines:
        nats.sendall(b"CONNECT {}\r\nSUB r 1\r\nPUB $JS.API.STREAM.CREATE.TALLY r %d\r\n%s\r\n" % (len(config), config))
        next(line for line in lines if b"did_create" in line or b'"created"' in line)


class Cluster:
    """A development cluster without presignatures, so that all work for a signature falls into its run."""

    def __init__(self, tally: Path, folder: Path) -> None:
        self.program, self.folder, self.metrics_port = tally, folder, free_port()
        subprocess.run([tally, "dev", "init", "--base-port", "0", "--dir", folder], check=True, capture_output=True)
        self.usual = {file: file.read_text() + "[signing]\npresignatures = 0\n" for file in folder.glob("*/node.toml")}
        self.usual[folder / "node-1/node.toml"] += f'[metrics]\nlisten = "127.0.0.1:{self.metrics_port}"\n'
        for file, text in self.usual.items():
            file.write_text(text)
            file.with_name("secret").touch(0o600)
            file.with_name("secret").write_bytes(b"whsec_" + base64.b64encode(os.urandom(32)))

    def tally(self, words: str, given: bytes = b"") -> bytes:
        environment = {**os.environ, "TALLY_PROFILE": str(self.folder / "client/profile.toml")}
        command = [str(self.program), "--json", *words.split()]
        return subprocess.run(command, input=given, env=environment, capture_output=True, check=False).stdout

    def pids(self) -> dict[Path, int]:
        """The nodes, by their configuration among the arguments of all processes."""
        found: dict[Path, int] = {}
        for arguments in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):
                words = arguments.read_text().split("\0")
                found |= {file: int(arguments.parent.name) for file in self.usual if str(file) in words}
        return found

    def cpu_seconds(self, thread: str = "") -> float:
        """Of all nodes, or of their threads of one name."""
        pids = self.pids().values()
        files = [Path(f"/proc/{pid}/stat") for pid in pids]
        if thread:
            tasks = [task for pid in pids for task in Path(f"/proc/{pid}/task").iterdir()]
            files = [task / "stat" for task in tasks if (task / "comm").read_text().strip() == thread]
        ticks = sum(int(field) for file in files for field in file.read_text().rsplit(")", 1)[1].split()[11:13])
        return ticks / os.sysconf("SC_CLK_TCK")

    def use(self, name: str, sink: str, since: str, first_only: bool = False) -> None:
        """Gives each node this sink alone, or none; or only the first node, which has the long log."""
        entry = f'[[sink]]\nname = "{name}"\ntenants = ["*"]\n{sink}\nsince = "{since}"\n' if sink else ""
        for file, pid in self.pids().items():
            file.write_text(self.usual[file] + ("" if first_only and file.parent.name != "node-1" else entry))
            os.kill(pid, signal.SIGHUP)
        time.sleep(0.5)

    def metric(self, series: str) -> float:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.metrics_port}/metrics") as page:
            lines = page.read().decode().splitlines()
        return next((float(line.split()[-1]) for line in lines if line.startswith(series + " ")), 0.0)

    def sign(self, load: str) -> tuple[float, float, float]:
        """Signatures a second, the nodes' milliseconds of CPU for each, and the sinks' percent of that."""
        before, sink_before = self.cpu_seconds(), self.cpu_seconds("sink")
        result: dict[str, Any] = json.loads(self.tally(f"bench sign {load} --concurrency 16 --seconds 5"))["signing"]
        used, sink_used = self.cpu_seconds() - before, self.cpu_seconds("sink") - sink_before
        return result["rate"], 1_000 * used / result["done"], 100 * sink_used / used


def by_turns(cluster: Cluster, load: str, sinks: dict[str, str], behind: bool) -> None:
    runs: dict[str, list[tuple[float, float, float]]] = {name: [] for name in sinks}
    for run in range(RUNS):
        for name, sink in sinks.items():
            now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
            cluster.use(name, sink, f"1970-01-0{run + 1}" if behind else now, first_only=behind)
            runs[name].append(cluster.sign(LOADS[load]))
    for name, figures in runs.items():
        rate, cpu, share = (statistics.median(column) for column in zip(*figures))
        print(f"| {load} | {name}{', far behind' * behind} | {rate:.0f} | {cpu:.2f} | {share:.1f} % |", flush=True)


def catch_up(cluster: Cluster, name: str, sink: str) -> None:
    count = f'tally_sink_events_total{{sink="{name}"}}'
    before, began = cluster.metric(count), time.monotonic()
    cluster.use(name, sink, "beginning")
    while cluster.metric(f'tally_sink_behind_leaves{{sink="{name}"}}') > 0:
        time.sleep(0.5)
    events, seconds = cluster.metric(count) - before, time.monotonic() - began
    print(f"| {name} | {events:.0f} events in {seconds:.0f} s | {events / seconds:.0f} a second |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tally", type=Path, default=Path("target/release/tally"))
    parser.add_argument("--events", type=int, default=1_000_000, help="how far behind a sink is")
    arguments = parser.parse_args()
    tally, http, nats = arguments.tally.absolute(), free_port(), free_port()
    sinks = {
        "none": "",
        "webhook": f'kind = "webhook"\nurl = "http://127.0.0.1:{http}"\nallow = ["127.0.0.1"]\nsecret_file = "secret"',
        "nats": f'kind = "nats"\nurl = "nats://127.0.0.1:{nats}"',
    }
    multiprocessing.Process(target=answer_webhooks, args=(http,), daemon=True).start()
    with tempfile.TemporaryDirectory() as scratch:
        cluster = Cluster(tally, Path(scratch) / "cluster")
        with (
            running("nats-server", "-a", "127.0.0.1", "-p", str(nats), "-js", "-sd", scratch),
            running(tally, "dev", "up", "--dir", cluster.folder),
        ):
            while not json.loads(cluster.tally("node status")).get("well"):
                time.sleep(1)
            make_stream(nats)
            cluster.tally("key create hot --scheme ecdsa-secp256k1 --threshold 2")
            cluster.tally("key create fast --scheme ed25519 --threshold 2 --purpose message")
            for load in LOADS:
                by_turns(cluster, load, sinks, behind=False)
            cluster.use("none", "", "")
            # A refused payment is the quickest way to two events with amount and payee.
            refused = json.dumps(json.loads((cluster.folder / "examples/usdc-5000.json").read_text())).encode() + b"\n"
            for _ in range(arguments.events // 2 // BATCH):
                cluster.tally("batch hot -", refused * BATCH)
            by_turns(cluster, "Ed25519", sinks, behind=True)
            for name in ("webhook", "nats"):
                catch_up(cluster, name, sinks[name])


if __name__ == "__main__":
    main()
