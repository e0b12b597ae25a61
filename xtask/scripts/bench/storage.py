"""Measures what signatures and cards take on disk, and how disk use and the audit scale with the log's length."""

import hashlib
import os
import re
import sqlite3
import subprocess
import time
from contextlib import ExitStack, closing
from pathlib import Path

from archive import enable_archive, remove_limits
from measure import MeasuredCluster
from table import RUNS, header, medians, row
from workloads import add_limit

# The shorter log's signatures. They fill about one segment of the archive.
SIGNATURES = 5_000
LOAD = "--concurrency 16 --seconds 600"
MIB = 1 << 20


def store_bytes(config: Path) -> int:
    """The size of a node's store, including free pages and those that are still in the write-ahead log."""
    with closing(sqlite3.connect(f"{config.with_name('data').as_uri()}/tally.db?mode=ro", uri=True)) as store:
        return int(
            store.execute("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size").fetchone()[0]
        )


def sizes(stack: ExitStack, programs: Path) -> None:
    cluster = MeasuredCluster(stack, programs)
    cluster.start()
    # The first node leads every request, so it takes part in every signature.
    first_only = cluster.profile.with_name("first.toml")
    first_only.write_text(re.sub(r'(endpoints = \[\s*"[^"]+")[^\]]*', r"\1", cluster.profile.read_text()))

    def used() -> tuple[int, int]:
        cluster.tally("audit export --out logs")
        return (cluster.directory / "logs/node-1/entries.bin").stat().st_size, store_bytes(cluster.configs[0])

    def measure(name: str, arguments: str) -> None:
        before = used()
        count = cluster.bench(f"{arguments} --profile {first_only}").count
        row(name, *((after - earlier) / count for earlier, after in zip(before, used(), strict=True)))

    header("Bytes for each item", "item", "log entries", "store, including the log")
    measure("Ed25519 signature", f"sign fast --count 1000 {LOAD}")
    measure("ECDSA signature of an EVM transaction", f"sign hot --evm --count 500 {LOAD}")
    add_limit(cluster)
    measure("Ed25519 signature under a velocity limit", f"sign fast --count 1000 {LOAD}")
    measure("card, with `Tokenize`", "token cards --concurrency 16 --seconds 3")
    measure("card, with `BatchTokenize`", "token cards --batch --seconds 3")


def verify(cluster: MeasuredCluster, signatures: int) -> tuple[float, float, float, float]:
    """Returns an audit's signatures per second, peak MiB and seconds, and the seconds for only hashing its input."""
    command = [str(cluster.programs / "tally"), "audit", "verify", "logs", "--bundle", "policy.bundle"]
    quiet = subprocess.DEVNULL
    started = time.monotonic()
    with subprocess.Popen(command, cwd=cluster.directory, stdout=quiet, stderr=quiet) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise SystemExit("the audit failed")
    seconds = time.monotonic() - started
    for path in cluster.directory.glob("logs/*/entries.bin"):
        with path.open("rb") as file:
            hashlib.file_digest(file, "sha256")
    return (signatures / seconds, usage.ru_maxrss / 1024, seconds, time.monotonic() - started - seconds)


def audit(_: ExitStack, programs: Path) -> None:
    columns = ("audited per second", "audit, MiB", "audit, seconds", "hashing, seconds")
    header("Long logs", "signatures", "store, MiB", "store with a retention, MiB", *columns)
    for scheme, key, totals in [
        ("Ed25519", "fast", [SIGNATURES, 10 * SIGNATURES]),
        ("ECDSA", "hot --evm", [SIGNATURES]),
    ]:
        with ExitStack() as stack:
            cluster, signed = MeasuredCluster(stack, programs), 0
            remove_limits(cluster)
            enable_archive(cluster.configs[1], 'retention = "1s"\n')
            cluster.start()
            for total in totals:
                signed += cluster.bench(f"sign {key} --count {total - signed} {LOAD}").count
                stores = [store_bytes(config) / MIB for config in cluster.configs[:2]]
                cluster.tally("audit export --out logs")
                row(f"{signed:,} {scheme}", *stores, *medians(verify(cluster, signed) for _ in range(RUNS)))
