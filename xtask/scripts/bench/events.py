"""Measures what event sinks cost, and how fast they catch up. Needs nats-server."""

import base64
import json
import multiprocessing
import os
import signal
import socket
import threading
import time
import urllib.request
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from pathlib import Path

from cluster import free_port, wait_for
from measure import MeasuredCluster, cpu_ms, running
from table import RUNS, header, medians, row

# The backlog for a sink to catch up on. Each denied request gives two events.
BATCHES, DENIED_PER_BATCH = 3, 10_000


def serve_connection(connection: socket.socket) -> None:
    """Answers 204 to each request, as cheaply as Python can."""
    with connection, connection.makefile("rb") as stream, suppress(ConnectionError):
        size = 0
        for line in stream:
            if line.startswith(b"content-length:"):
                size = int(line[15:])
            elif line == b"\r\n":
                stream.read(size)
                connection.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")


def serve_webhooks(port: int) -> None:
    with socket.create_server(("127.0.0.1", port)) as server:
        while True:
            threading.Thread(target=serve_connection, args=(server.accept()[0],)).start()


def make_stream(port: int) -> None:
    config = json.dumps({"name": "TALLY", "subjects": ["tally.events.>"], "max_msgs": 100_000}).encode()
    with socket.create_connection(("127.0.0.1", port)) as nats, nats.makefile("rb") as lines:
        nats.sendall(b"CONNECT {}\r\nSUB r 1\r\nPUB $JS.API.STREAM.CREATE.TALLY r %d\r\n%s\r\n" % (len(config), config))
        next(line for line in lines if b"did_create" in line or b'"created"' in line)


class Sinks:
    """Switches the sinks of a running cluster."""

    def __init__(self, cluster: MeasuredCluster) -> None:
        self.cluster, self.metrics_port = cluster, free_port()
        self.without_sink = {file: file.read_text() for file in cluster.configs}
        self.without_sink[cluster.configs[0]] += f'[metrics]\nlisten = "127.0.0.1:{self.metrics_port}"\n'
        for file, text in self.without_sink.items():
            file.write_text(text)
            file.with_name("secret").touch(0o600)
            file.with_name("secret").write_bytes(b"whsec_" + base64.b64encode(os.urandom(32)))

    def use(self, name: str, settings: str, since: str, first_node_only: bool = False) -> None:
        """Makes this the only sink. Empty settings remove all sinks."""
        sink = f'[[sink]]\nname = "{name}"\ntenants = ["*"]\n{settings}\nsince = "{since}"\n' if settings else ""
        for file, pid in zip(self.cluster.configs, self.cluster.pids, strict=True):
            file.write_text(
                self.without_sink[file] + ("" if first_node_only and file.parent.name != "node-1" else sink)
            )
            os.kill(pid, signal.SIGHUP)
        time.sleep(0.5)

    def metric(self, series: str) -> float:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.metrics_port}/metrics") as page:
            lines = page.read().decode().splitlines()
        return next((float(line.split()[-1]) for line in lines if line.startswith(series + " ")), 0.0)

    def cpu_percent(self, name: str, settings: str) -> float:
        """The sink threads' share of the nodes' CPU time while the cluster signs."""
        self.use(name, settings, datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ"))
        nodes = [Path(f"/proc/{pid}") for pid in self.cluster.pids]
        threads = [task for node in nodes for task in node.glob("task/*") if (task / "comm").read_text() == "sink\n"]
        nodes_before, threads_before = sum(map(cpu_ms, nodes)), sum(map(cpu_ms, threads))
        self.cluster.bench("sign fast --concurrency 16 --seconds 3")
        return 100 * (sum(map(cpu_ms, threads)) - threads_before) / (sum(map(cpu_ms, nodes)) - nodes_before)

    def catch_up(self, name: str, settings: str) -> tuple[float, float]:
        """Sends the first node's whole log to a new sink. Returns the number of events, and the events per second."""
        total = f'tally_sink_events_total{{sink="{name}"}}'
        self.use(name, settings, "beginning", first_node_only=True)
        wait_for("the first event", lambda: self.metric(total))
        start, before = time.monotonic(), self.metric(total)
        wait_for("the sink", lambda: self.metric(f'tally_sink_behind_leaves{{sink="{name}"}}') == 0)
        events = self.metric(total)
        return events, (events - before) / (time.monotonic() - start)


def run(stack: ExitStack, programs: Path) -> None:
    http, nats = free_port(), free_port()
    kinds = {
        "webhook": f'kind = "webhook"\nurl = "http://127.0.0.1:{http}"\nallow = ["127.0.0.1"]\nsecret_file = "secret"',
        "nats": f'kind = "nats"\nurl = "nats://127.0.0.1:{nats}"',
    }
    multiprocessing.Process(target=serve_webhooks, args=(http,), daemon=True).start()
    cluster = MeasuredCluster(stack, programs)
    stack.enter_context(running("nats-server", "-a", "127.0.0.1", "-p", str(nats), "-js", "-sd", cluster.directory))
    sinks = Sinks(cluster)
    cluster.start()
    make_stream(nats)
    percents = medians([sinks.cpu_percent(*kind) for kind in kinds.items()] for _ in range(RUNS))
    sinks.use("none", "", "")
    denied = json.dumps(json.loads((cluster.directory / "examples/usdc-5000.json").read_text())) + "\n"
    for _ in range(BATCHES):
        cluster.attempt("--json batch hot -", denied * DENIED_PER_BATCH)
    header("Events", "sink", "share of the nodes' CPU time, %", "events in the backlog", "events per second")
    for (name, settings), percent in zip(kinds.items(), percents, strict=True):
        row(name, percent, *sinks.catch_up(f"{name}-backlog", settings))
