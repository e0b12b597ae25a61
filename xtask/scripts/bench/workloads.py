"""Measures signatures, key wrapping, cards and key management on one cluster."""

import json
import re
import time
from contextlib import ExitStack
from pathlib import Path

from cluster import wait_for
from measure import MeasuredCluster, Measurement
from table import RUNS, header, medians, number, row

ONE, MANY = "--concurrency 1 --seconds 2", "--concurrency 16 --seconds 3"
FEW = "--concurrency 1 --count 3 --seconds 60"

KEYS = [
    "tap --scheme schnorr-secp256k1-taproot --threshold 2 --purpose message",
    "spend --scheme schnorr-secp256k1-taproot --threshold 2 --purpose raw",
    "btc --scheme ecdsa-secp256k1 --threshold 2",
    "bank --scheme ecdsa-secp256k1 --threshold 2",
    "jwt --backing hsm --scheme ecdsa-p256",
]
SIGNING = {
    "ECDSA, 1 caller": f"sign hot --evm {ONE}",
    "ECDSA, 16 callers": f"sign hot --evm {MANY}",
    "Ed25519, 1 caller": f"sign fast {ONE}",
    "Ed25519, 16 callers": f"sign fast {MANY}",
    "Taproot, 16 callers": f"sign tap {MANY}",
}
LIMITED = {"Ed25519, 1 caller": f"sign fast {ONE}", "Ed25519, 16 callers": f"sign fast {MANY}"}
HSM = {
    "P-256 signature, 1 caller": f"sign jwt --message-bytes 40 {ONE}",
    "P-256 signature, 16 callers": f"sign jwt --message-bytes 40 {MANY}",
    "wrap 32 bytes, 16 callers": f"wrap vault {MANY}",
}
LARGE = {
    "100 digests, Taproot": f"sign spend --digests 100 {FEW}",
    "PSBT with 100 inputs, ECDSA": f"sign btc --inputs 100 {FEW}",
    "payment file with 1,000 transfers": f"sign bank --transfers 1000 {FEW}",
    "payment file with 25,000 transfers": f"sign bank --transfers 25000 {FEW}",
}
CARDS = {
    "`Tokenize`, 1 caller": f"token cards {ONE}",
    "`Tokenize`, 16 callers": f"token cards {MANY}",
    "`Reveal`, 16 callers": "token cards --purpose refund --concurrency 16 --seconds 2",
    "`BatchTokenize`": "token cards --batch --seconds 2",
    "`BatchReveal`": "token cards --batch --purpose refund --seconds 1",
}
BURSTS = {"ECDSA, 1 caller": "sign hot --evm --concurrency 1", "ECDSA, 16 callers": "sign hot --evm --concurrency 16"}
COLUMNS = ("workload", "per second", "lowest to highest", "p50 ms", "p99 ms", "baseline p50 ms")


def report(name: str, runs: list[Measurement]) -> None:
    rate, *latencies = medians((run.rate, run.p50_ms, run.p99_ms, run.baseline_p50_ms) for run in runs)
    rates = sorted(run.rate for run in runs)
    row(name, rate, f"{number(rates[0])} to {number(rates[-1])}", *latencies)


def measure(cluster: MeasuredCluster, title: str, workloads: dict[str, str]) -> None:
    header(title, *COLUMNS)
    rounds = [{name: cluster.bench(arguments) for name, arguments in workloads.items()} for _ in range(RUNS)]
    for name in workloads:
        report(name, [results[name] for results in rounds])
    statuses = "".join(Path(f"/proc/{pid}/status").read_text() for pid in cluster.pids)
    peak_kib = max(map(int, re.findall(r"VmHWM:\s+(\d+)", statuses)))
    print(f"\nPeak memory of the largest node so far: {peak_kib // 1024} MiB")


def add_limit(cluster: MeasuredCluster) -> None:
    """Adds a limit that is never reached. This is a restrictive change, so it takes effect immediately."""
    limits, bundle = cluster.directory / "policy/limits.toml", cluster.directory / "policy/bundle.toml"
    limits.write_text(limits.read_text() + '\n[[limit]]\nid = "bench"\nkey = "fast"\ncount = 50000\nper = "1h"\n')
    bundle.write_text(bundle.read_text().replace("version = 1", "version = 2"))
    for admin in ("alice", "bob"):
        cluster.tally(f"policy sign policy --previous policy.bundle --key client/admins/{admin}.key --out 2.bundle")
    cluster.tally("policy propose 2.bundle")
    cluster.wait_until_healthy()


def key_management(cluster: MeasuredCluster) -> None:
    def seconds(arguments: str) -> float:
        start = time.monotonic()
        cluster.tally(arguments)
        return time.monotonic() - start

    header("Key management", "scheme", "create, seconds", "refresh, seconds")
    for scheme in ("ecdsa-secp256k1", "ed25519"):
        keys = [f"{scheme}-{run}" for run in range(RUNS)]
        options = f"--scheme {scheme} --threshold 2"
        row(scheme, *medians((seconds(f"key create {key} {options}"), seconds(f"key refresh {key}")) for key in keys))


def run(stack: ExitStack, programs: Path) -> None:
    cluster = MeasuredCluster(stack, programs)
    cluster.start()
    for key in KEYS:
        cluster.tally(f"key create {key}")
    measure(cluster, "Signing", SIGNING)
    add_limit(cluster)
    measure(cluster, "Velocity limits", LIMITED)
    measure(cluster, "HSM keys", HSM)
    key_management(cluster)
    measure(cluster, "Large requests", LARGE)
    measure(cluster, "Cards", CARDS)


def presignatures(stack: ExitStack, programs: Path) -> None:
    cluster = MeasuredCluster(stack, programs, settings="")
    cluster.start()

    def pools_are_full() -> bool:
        status = json.loads(cluster.attempt("--json node status").stdout)
        keys = [key for node in status["nodes"] for key in node["work"]["keys"]]
        return all(key["presignatures"] >= key["presignatures_wanted"] for key in keys)

    def burst(arguments: str) -> Measurement:
        wait_for("full presignature pools", pools_are_full)
        return cluster.bench(f"{arguments} --count 200 --seconds 60")

    # Nodes size their pools by the recent demand.
    cluster.bench("sign hot --evm --concurrency 16 --seconds 6")
    header("Presignatures", *COLUMNS)
    for name, arguments in BURSTS.items():
        report(name, [burst(arguments) for _ in range(RUNS)])
