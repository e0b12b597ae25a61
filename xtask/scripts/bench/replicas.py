"""Measures what replicas cost and bring, with the programs of `make build`.

Prints the rows of docs/reference/benchmarks.md.
"""

import argparse
import json
import os
import re
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

RUNS = 3
NOBODY = 65_534
ECDSA, BATCH = "sign hot --evm --concurrency 64 --seconds 4", "token cards --batch --seconds 3"
CARDS = "token cards --concurrency 16 --seconds 2"
WORK = {"cards": CARDS, "wrap": "wrap vault --concurrency 16 --seconds 2"}


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


@contextmanager
def running(*command: str | Path, user: int | None = None) -> Iterator[int]:
    quiet = subprocess.DEVNULL
    with subprocess.Popen(command, stdout=quiet, stderr=quiet, user=user, cwd="/") as process:
        try:
            yield process.pid
        finally:
            process.terminate()


def postgres(stack: ExitStack, databases: int) -> int:
    """A server with its defaults: fsync and synchronous_commit are on."""
    programs, user = max(Path("/usr/lib/postgresql").glob("*/bin")), NOBODY if os.geteuid() == 0 else None
    folder, port = stack.enter_context(tempfile.TemporaryDirectory()), free_port()
    os.chown(folder, user or -1, -1)
    initdb = [str(programs / "initdb"), folder, "-U", "tally", "--auth=trust"]
    subprocess.run(initdb, user=user, cwd="/", check=True, capture_output=True)
    stack.enter_context(running(programs / "postgres", "-D", folder, "-p", str(port), "-k", "", user=user))
    time.sleep(2)
    for number in range(1, databases + 1):
        subprocess.run([programs / "createdb", "-h127.0.0.1", f"-p{port}", "-Utally", f"node{number}"], check=True)
    return port


class Cluster:
    """A development cluster; usually without presignatures, so that all work for a signature falls into its run."""

    def __init__(self, stack: ExitStack, tally: Path, port: int | None, pool: bool = False) -> None:
        self.program, self.tallyd = tally, tally.with_name("tallyd")
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.profile = self.folder / "client/profile.toml"
        subprocess.run(
            [tally, "dev", "init", "--base-port", "0", "--dir", self.folder], check=True, capture_output=True
        )
        self.pids: list[int] = []
        self.cards = 0
        for number, file in enumerate(sorted(self.folder.glob("*/node.toml")), 1):
            file.write_text(file.read_text() + ("" if pool else "[signing]\npresignatures = 0\n"))
            if port:
                self.move(file, f"postgresql://tally@127.0.0.1:{port}/node{number}")
            self.pids.append(stack.enter_context(running(self.tallyd, "--config", file)))
        time.sleep(4)
        self.tally("key create hot --scheme ecdsa-secp256k1 --threshold 2")
        self.tally("domain create cards --home node-1 --reuse random")
        self.tally("wrap create vault --home node-1")

    def move(self, file: Path, url: str) -> None:
        file.with_name("url").touch(0o600)
        file.with_name("url").write_text(url)
        text = file.read_text()
        address = re.findall(r'^listen = (".*")', text, re.MULTILINE)[0]
        store = f'[store]\nengine = "postgres"\nurl_file = "url"\nadvertise = {address}\nsynchronous_standby = false\n'
        file.write_text(text + store)
        subprocess.run([self.tallyd, "--config", file, "--store-to", "postgres"], check=True, capture_output=True)

    def follow(self, stack: ExitStack) -> Path:
        """Gives node-1 a follower; returns a profile that knows only its direct address."""
        config, direct = self.folder / "node-1/follower.toml", f"127.0.0.1:{free_port()}"
        text = config.with_name("node.toml").read_text().replace('"data"', '"follower"')
        for address in set(re.findall(r'"127\.0\.0\.1:\d+"', text)):
            text = text.replace(address, f'"127.0.0.1:{free_port()}"')
        config.write_text(f'{text}direct_listen = "{direct}"\n')
        profile = self.profile.with_name("direct.toml")
        profile.write_text(
            re.sub(r"endpoints = \[[^]]*\]", f'endpoints = ["https://{direct}"]', self.profile.read_text())
        )
        stack.enter_context(running(self.tallyd, "--config", config))
        time.sleep(8)
        return profile

    def tally(self, words: str, profile: Path | None = None) -> dict[str, Any]:
        command = [str(self.program), "--json", "--profile", str(profile or self.profile), *words.split()]
        done = subprocess.run(command, capture_output=True, check=False)
        if done.returncode not in (0, 5):
            raise SystemExit(f"tally {words}: {done.stdout.decode()}{done.stderr.decode()}")
        answer: dict[str, Any] = json.loads(done.stdout)
        return answer

    def bench(self, load: str, profile: Path | None = None) -> dict[str, Any]:
        """The figures of the load itself, not of its floor."""
        answer = self.tally(f"bench {load}", profile)
        batch: dict[str, Any] = {"rate": answer.get("kept_per_second"), "done": answer.get("kept")}
        result: dict[str, Any] = next(
            (answer[name] for name in ("signing", "keeping", "wrapping") if name in answer), batch
        )
        self.cards += result["done"] if "domain" in answer else 0
        return result

    def appends(self) -> list[int]:
        return [node["replicas"]["appends"] for node in self.tally("node status")["nodes"]]


def cpu_ms(pid: int) -> float:
    """Of a node and of its token's process."""
    ticks = 0
    for file in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            fields = file.read_text().rsplit(")", 1)[1].split()
            ticks += int(fields[11]) + int(fields[12]) if str(pid) in (file.parent.name, fields[1]) else 0
    return 1_000 * ticks / os.sysconf("SC_CLK_TCK")


def by_turns(name: str, load: str, one: Cluster, other: Cluster) -> None:
    rates = [[cluster.bench(load)["rate"] for cluster in (one, other)] for _ in range(RUNS)]
    first, second = (statistics.median(column) for column in zip(*rates, strict=True))
    print(f"| {name} | {first:.0f} | {second:.0f} | {second / first:.2f} |", flush=True)


def at_owner(cluster: Cluster, load: str, profile: Path | None) -> tuple[float, float]:
    """Calls a second, and milliseconds of the owner's CPU for each."""
    before, result = cpu_ms(cluster.pids[0]), cluster.bench(load, profile)
    return result["rate"], (cpu_ms(cluster.pids[0]) - before) / result["done"]


def count_appends(name: str, cluster: Cluster) -> None:
    load = "sign hot --evm --concurrency 1 --count 100"
    cluster.bench(load)
    time.sleep(3)
    before, done = cluster.appends(), cluster.bench(load)["done"]
    each = [round((now - then) / done, 2) for then, now in zip(before, cluster.appends(), strict=True)]
    print(f"appends of each node for a signature, {name}: {each}", flush=True)


def cost_of_a_card(alone: Cluster, shared: Cluster) -> None:
    # Until backups have caught up.
    time.sleep(5)
    runs = [[at_owner(cluster, CARDS, None)[1] for cluster in (alone, shared)] for _ in range(RUNS)]
    first, second = (statistics.median(column) for column in zip(*runs, strict=True))
    print(f"| CPU ms a card, with {alone.cards} and {shared.cards} | {first:.2f} | {second:.2f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tally", type=Path, default=Path("target/release/tally"))
    tally = parser.parse_args().tally.resolve()
    with ExitStack() as stack:
        count_appends("by default", Cluster(stack, tally, postgres(stack, 5), pool=True))
    with ExitStack() as stack:
        alone, shared = Cluster(stack, tally, None), Cluster(stack, tally, postgres(stack, 5))
        count_appends("without presignatures", shared)
        cost_of_a_card(alone, shared)
        few = shared.cards
        by_turns("ECDSA, 64 callers", ECDSA, alone, shared)
        by_turns("cards by batch", BATCH, alone, shared)
        for cluster in (alone, shared):
            while cluster.cards < 10 * few:
                cluster.bench(BATCH)
        cost_of_a_card(alone, shared)
        direct = shared.follow(stack)
        by_turns("ECDSA, 64 callers, with a follower", ECDSA, alone, shared)
        by_turns("cards by batch, with a follower", BATCH, alone, shared)
        for name, load in WORK.items():
            runs = [(*at_owner(shared, load, None), *at_owner(shared, load, direct)) for _ in range(RUNS)]
            rate, cpu, direct_rate, direct_cpu = (statistics.median(column) for column in zip(*runs, strict=True))
            print(f"| {name} | {rate:.0f} | {cpu:.2f} | {direct_rate:.0f} | {direct_cpu:.2f} |", flush=True)


if __name__ == "__main__":
    main()
