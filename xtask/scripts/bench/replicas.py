"""Measures what a PostgreSQL journal costs, and how much work a follower takes from the owner replica."""

import os
import re
import subprocess
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path

from cluster import free_port, wait_for
from measure import MeasuredCluster, cpu_ms, running
from table import RUNS, header, medians, row

# PostgreSQL refuses to run as root.
NOBODY = 65_534

JOURNAL = {"ECDSA, 16 callers": "sign hot --evm --concurrency 16", "`BatchTokenize`": "token cards --batch"}
DIRECT = {"`Tokenize`, 16 callers": "token cards", "wrap 32 bytes, 16 callers": "wrap vault"}


def postgres(stack: ExitStack, databases: int) -> int:
    """Starts a server with its defaults (fsync and synchronous_commit are on), and returns its port."""
    programs, user = max(Path("/usr/lib/postgresql").glob("*/bin")), NOBODY if os.geteuid() == 0 else None
    folder, port = stack.enter_context(tempfile.TemporaryDirectory()), free_port()
    os.chown(folder, user or -1, -1)
    initdb = [str(programs / "initdb"), folder, "-U", "tally", "--auth=trust"]
    subprocess.run(initdb, user=user, cwd="/", check=True, capture_output=True)
    stack.enter_context(running(programs / "postgres", "-D", folder, "-p", str(port), "-k", "", user=user))
    is_ready = [str(programs / "pg_isready"), "-q", "-h127.0.0.1", f"-p{port}"]
    wait_for("PostgreSQL", lambda: subprocess.run(is_ready, check=False).returncode == 0)
    for number in range(1, databases + 1):
        subprocess.run([programs / "createdb", "-h127.0.0.1", f"-p{port}", "-Utally", f"node{number}"], check=True)
    return port


def move_to_postgres(cluster: MeasuredCluster, port: int) -> None:
    for number, file in enumerate(cluster.configs, 1):
        file.with_name("url").touch(0o600)
        file.with_name("url").write_text(f"postgresql://tally@127.0.0.1:{port}/node{number}")
        text = file.read_text()
        address = re.findall(r'^listen = (".*")', text, re.MULTILINE)[0]
        store = f'[store]\nengine = "postgres"\nurl_file = "url"\nadvertise = {address}\nsynchronous_standby = false\n'
        file.write_text(text + store)
        tallyd = cluster.programs / "tallyd"
        subprocess.run([tallyd, "--config", file, "--store-to", "postgres"], check=True, capture_output=True)


def add_follower(cluster: MeasuredCluster) -> Path:
    """Starts a follower of node-1. Returns a profile that has only the follower's direct address."""
    config, direct = cluster.directory / "node-1/follower.toml", f"127.0.0.1:{free_port()}"
    text = config.with_name("node.toml").read_text().replace('"data"', '"follower"')
    for address in set(re.findall(r'"127\.0\.0\.1:\d+"', text)):
        text = text.replace(address, f'"127.0.0.1:{free_port()}"')
    config.write_text(f'{text}direct_listen = "{direct}"\n')
    profile = cluster.profile.with_name("direct.toml")
    profile.write_text(
        re.sub(r"endpoints = \[[^]]*\]", f'endpoints = ["https://{direct}"]', cluster.profile.read_text())
    )
    cluster.start_node(config)
    probe = f"--profile {profile} bench wrap vault --seconds 1"
    wait_for("the follower", lambda: cluster.attempt(probe).returncode == 0)
    return profile


def owner_cpu_ms(cluster: MeasuredCluster) -> float:
    """The CPU time of node-1 and its HSM process."""
    total = 0.0
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            parent = (process / "stat").read_text().rsplit(")", 1)[1].split()[1]
            total += cpu_ms(process) if str(cluster.pids[0]) in (process.name, parent) else 0
    return total


def owner_cpu_ms_per_call(cluster: MeasuredCluster, arguments: str, profile: Path) -> float:
    before = owner_cpu_ms(cluster)
    calls = cluster.bench(f"{arguments} --concurrency 16 --seconds 2 --profile {profile}").count
    return (owner_cpu_ms(cluster) - before) / calls


def run(stack: ExitStack, programs: Path) -> None:
    sqlite, journaled = MeasuredCluster(stack, programs), MeasuredCluster(stack, programs)
    move_to_postgres(journaled, postgres(stack, len(journaled.configs)))
    both = (sqlite, journaled)
    for cluster in both:
        cluster.start()
    header("Replicas", "workload", "throughput with PostgreSQL, as a share of that without")
    for name, arguments in JOURNAL.items():
        rates = medians([cluster.bench(f"{arguments} --seconds 3").rate for cluster in both] for _ in range(RUNS))
        row(name, rates[1] / rates[0])
    profiles = (journaled.profile, add_follower(journaled))
    header("Direct calls", "workload", "owner's CPU ms per call to the owner", "per call to a follower")
    for name, arguments in DIRECT.items():
        runs = ([owner_cpu_ms_per_call(journaled, arguments, profile) for profile in profiles] for _ in range(RUNS))
        row(name, *medians(runs))
