"""The cluster of one version in a comparison, and the measurements of a single run."""

import json
import re
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from archive import append
from cluster import free_port, wait_for
from delay import DelayProxy
from measure import MeasuredCluster, Measurement, measurement, process_cpu_ms, running

# The Ed25519 key is `fast`, and the ECDSA key is `hot`. These are alike, but have a limit that is never reached.
LIMITED_KEYS = ("fast-limited", "hot-limited")
LIMIT = '\n[[limit]]\nid = "{key}"\nkey = "{key}"\ncount = 1000000\nper = "24h"\n'
RULE = """
@id("bench-limited")
permit (principal in Group::"payouts", action in [Action::"sign", Action::"sign_message"], resource)
when { resource == Key::"fast-limited" || resource == Key::"hot-limited" };
"""

# `tally bench` spends the first fifth of its time on baseline calls. The second fifth warms up the cluster.
WINDOW_START = 0.4

# The time for which the refilling of an ECDSA pool is watched. It covers several batches at each node.
REFILL_SECONDS = 1.0

# The time that nodes get to finish the background work of a key refresh.
SETTLE_SECONDS = 0.3

# Five idle nodes use 2 to 10 % of a core. After a start, they use a whole one for a moment.
IDLE_CORES_MAX = 0.15

# The calls that one client keeps in progress at a distant cluster. With two round trips of 150 ms, they allow over 250
# signatures a second. More would only wait at a slower cluster, and could exceed their deadline there.
DISTANT_CALLERS = 80

Figures = dict[str, float]


@dataclass(frozen=True)
class Sample:
    """The totals of all nodes at one moment."""

    cpu_ms: float
    calls: float
    presignatures: float


def is_ecdsa(key: str) -> bool:
    return key.startswith("hot")


def total(metrics: str, series: str) -> float:
    """The sum of all series that match a regular expression."""
    return sum(map(float, re.findall(rf"^{series} (\S+)$", metrics, re.MULTILINE)))


class Contender(MeasuredCluster):
    """A default development cluster with metrics. If it is `distant`, its nodes reach each other through a proxy."""

    def __init__(self, stack: ExitStack, programs: Path, generator: Path, distant: bool) -> None:
        super().__init__(stack, programs, settings="")
        self.generator, self.metrics_ports = generator, [free_port() for _ in self.configs]
        for config, port in zip(self.configs, self.metrics_ports, strict=True):
            append(config, f'[metrics]\nlisten = "127.0.0.1:{port}"\n')
        append(self.directory / "policy/policy.cedar", RULE)
        append(self.directory / "policy/limits.toml", "".join(LIMIT.format(key=key) for key in LIMITED_KEYS))
        self.bench_profile = self.profile
        self.proxy = self.add_proxy() if distant else None
        self.replace_first_bundle()
        self.nodes = stack.enter_context(ExitStack())
        self.keys: set[str] = set()
        self.restart()
        self.tally("domain create cards --home node-1 --reuse random")
        self.tally("wrap create vault --home node-1")
        self.tally("key create jwt --backing hsm --scheme ecdsa-p256 --home node-1")

    def signing(self, key: str) -> str:
        """The arguments of `tally bench` for a threshold key. The first use creates the key, which can take seconds."""
        if key not in self.keys:
            self.tally(f"key create {key} --threshold 2 --scheme {'ecdsa-secp256k1' if is_ecdsa(key) else 'ed25519'}")
            self.keys.add(key)
        return f"sign {key} --evm" if is_ecdsa(key) else f"sign {key}"

    def add_proxy(self) -> DelayProxy:
        """Nodes take their peers' addresses from the roster. The client stands next to node-1, and calls only that."""
        roster, address = self.directory / "policy/roster.toml", re.compile(r'(?<=address = "127\.0\.0\.1:)\d+')
        proxy = DelayProxy(self.stack, [int(port) for port in address.findall(roster.read_text())])
        roster.write_text(address.sub(lambda port: str(proxy.proxy_ports[int(port[0])]), roster.read_text()))
        self.bench_profile = self.profile.with_name("near.toml")
        self.bench_profile.write_text(re.sub(r'(endpoints = \["[^"]*")[^]]*', r"\1", self.profile.read_text()))
        return proxy

    def start_node(self, config: Path) -> int:
        return self.nodes.enter_context(running(self.programs / "tallyd", "--config", config))

    def restart(self) -> None:
        """Puts the cluster at rest: nodes forget their presignatures, and the demand that makes them compute more."""
        self.nodes.close()
        self.pids = [self.start_node(config) for config in self.configs]
        self.wait_until_healthy()
        wait_for("idle nodes", self.is_idle)

    def is_idle(self) -> bool:
        before = self.cpu_ms()
        time.sleep(SETTLE_SECONDS)
        return self.cpu_ms() - before < 1_000 * SETTLE_SECONDS * IDLE_CORES_MAX

    @contextmanager
    def delayed(self, round_trip_ms: int) -> Iterator[None]:
        if self.proxy:
            self.proxy.round_trip_ms.value = round_trip_ms
        yield
        if self.proxy:
            self.proxy.round_trip_ms.value = 0

    def processes(self) -> set[int]:
        """All nodes and their child processes."""
        lists = [file for pid in self.pids for file in Path(f"/proc/{pid}").glob("task/*/children")]
        children = []
        for file in lists:
            try:
                children += file.read_text().split()
            except (FileNotFoundError, ProcessLookupError):
                continue  # The thread has ended, and another one has inherited its children.
        return {*self.pids, *map(int, children)}

    def cpu_ms(self) -> float:
        return sum(map(process_cpu_ms, self.processes()))

    def metrics(self) -> str:
        opener, pages = urllib.request.build_opener(urllib.request.ProxyHandler({})), []
        for port in self.metrics_ports:
            with opener.open(f"http://127.0.0.1:{port}/metrics") as page:
                pages.append(page.read().decode())
        return "".join(pages)

    def sample(self, method: str = "Sign") -> Sample:
        metrics = self.metrics()
        calls = total(metrics, rf'tally_calls_total\{{method="(?:[^"]*/)?{method}",outcome="ok"\}}')
        return Sample(self.cpu_ms(), calls, total(metrics, r'tally_presignatures\{leader="node"\}'))

    def wait_for_full_pools(self) -> None:
        def are_full() -> bool:
            keys = [key for node in self.tally("node status")["nodes"] for key in node["work"]["keys"]]
            return all(key["presignatures"] >= key["presignatures_wanted"] for key in keys)

        wait_for("full presignature pools", are_full)

    @contextmanager
    def loaded(self, arguments: str) -> Iterator[dict[str, Any]]:
        """Runs `tally bench` in the background. The yielded dictionary gets its output when the block ends."""
        command = [str(self.generator), "--json", "--profile", str(self.bench_profile), "bench", *arguments.split()]
        output: dict[str, Any] = {}
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
            try:
                yield output
                text, errors = process.communicate()
            finally:
                process.kill()
        if process.returncode != 0:
            raise SystemExit(f"`tally bench {arguments}` failed: {text}{errors}")
        output.update(json.loads(text))

    def bench(self, arguments: str) -> Measurement:
        with self.loaded(arguments) as output:
            pass
        return measurement(arguments, output)

    def warm_up(self, arguments: str) -> None:
        """The first signature of each pair of nodes after a start costs far more than the others."""
        self.bench(f"{arguments} --concurrency 16 --count 16 --seconds 600")

    def cost(
        self, arguments: str, method: str, seconds: int, observer: AbstractContextManager[None] | None = None
    ) -> Figures:
        """Measures a window within a load of 16 callers. `method` is the gRPC method whose calls are counted."""
        # Before it reveals cards, `tally bench` tokenizes them for the same time.
        before, start = self.sample(method), time.monotonic() + (seconds if method == "Reveal" else 0)
        with self.loaded(f"{arguments} --concurrency 16 --seconds {seconds}") as output:
            time.sleep(start + WINDOW_START * seconds - time.monotonic())
            with observer or nullcontext():
                first = self.sample(method)
                time.sleep(max(0, start + seconds - time.monotonic()))
                last = self.sample(method)
        result, counted = measurement(arguments, output), self.sample(method).calls - before.calls
        if counted != result.count:
            raise SystemExit(f"`tally bench {arguments}` made {result.count} calls, but the nodes counted {counted}")
        if not before.calls < first.calls < last.calls:
            raise SystemExit(f"{seconds} s are too short to warm up and measure `tally bench {arguments}`")
        calls = last.calls - first.calls
        cpu_ms, surplus = (last.cpu_ms - first.cpu_ms) / calls, (last.presignatures - first.presignatures) / calls
        return {"cpu_ms": cpu_ms, "rate": result.rate, "calls": calls, "surplus": surplus}

    def sustained_cost(self, key: str, seconds: int) -> Figures:
        """Measures threshold signatures, with the cost of exactly one presignature for each.

        `surplus` is the growth of the pools for each signature. Its cost is subtracted, or added if the pools shrank.
        """
        arguments = self.signing(key)
        refresh_ms = 0 if is_ecdsa(key) else self.refresh_cpu_ms(key)
        self.warm_up(arguments)
        figures = self.cost(arguments, "Sign", seconds)
        price = 0.0
        if figures["surplus"] and is_ecdsa(key):
            # Under load, an ECDSA pool stays far below its target, so the idle nodes now do nothing but fill it.
            first = self.sample()
            time.sleep(REFILL_SECONDS)
            wait_for("new presignatures", lambda: self.sample().presignatures > first.presignatures)
            last = self.sample()
            price = (last.cpu_ms - first.cpu_ms) / (last.presignatures - first.presignatures)
        elif figures["surplus"]:
            # An Ed25519 pool keeps up with the load. A refresh discards it, and the nodes fill it again.
            self.wait_for_full_pools()
            price = (self.refresh_cpu_ms(key) - refresh_ms) / self.sample().presignatures
        self.restart()
        corrected = figures["cpu_ms"] - figures["surplus"] * price
        return {**figures, "cpu_ms": corrected, "uncorrected_cpu_ms": figures["cpu_ms"], "presignature_ms": price}

    def refresh_cpu_ms(self, key: str) -> float:
        before = self.cpu_ms()
        self.tally(f"key refresh {key}")
        time.sleep(SETTLE_SECONDS)
        self.wait_for_full_pools()
        return self.cpu_ms() - before

    def latency(self, key: str, round_trip_ms: int, count: int) -> Figures:
        """Measures one caller whose every request finds a presignature."""
        arguments = f"{self.signing(key)} --concurrency 1 --count {count} --seconds 600"
        # A node keeps as many presignatures as it has recently led signatures.
        self.bench(arguments)
        self.wait_for_full_pools()
        with self.delayed(round_trip_ms):
            p50_ms = self.bench(arguments).p50_ms
        self.wait_for_full_pools()
        return {"p50_ms": p50_ms}

    def distant_rate(self, key: str, round_trip_ms: int, seconds: int) -> Figures:
        """Measures the rate of one client, after a warm-up at the same delay."""
        arguments = f"{self.signing(key)} --concurrency {DISTANT_CALLERS}"
        with self.delayed(round_trip_ms):
            # Running nodes remember the shortest round trip of the last minute.
            self.restart()
            self.bench(f"{arguments} --count {3 * DISTANT_CALLERS} --seconds 600")
            rate = self.bench(f"{arguments} --seconds {seconds}").rate
        self.restart()
        return {"rate": rate}
