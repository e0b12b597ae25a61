"""Measures the CPU time that archiving, a log witness and a retention add to a signature. Needs Go and ssh-agent."""

import os
import re
import signal
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from cluster import free_port, wait_for
from measure import MeasuredCluster, cpu_ms, running
from table import RUNS, header, medians, row

# Small segments, so that every run archives and drops several. They cost more for each entry than the default size.
SEGMENTS = "segment_entries = 1024\n"


def append(file: Path, text: str) -> None:
    file.write_text(file.read_text() + text)


def enable_archive(config: Path, settings: str) -> None:
    config.with_name("archive").mkdir()
    recipient = "../custodians/node-1/recovery-key.pem"
    append(config, f'[archive]\ndir = "archive"\nrecipients = ["{recipient}"]\n{settings}')


def remove_limits(cluster: MeasuredCluster) -> None:
    """Signs the first bundle again without its daily limits, because nodes drop nothing within a limit's window."""
    (cluster.directory / "policy/limits.toml").unlink()
    cluster.replace_first_bundle()


class LogWitness:
    """A running litewitness."""

    def __init__(self, stack: ExitStack) -> None:
        self.folder, self.address = (
            Path(stack.enter_context(tempfile.TemporaryDirectory())),
            f"127.0.0.1:{free_port()}",
        )
        subprocess.run(["tests/go/build", self.folder], check=True)
        stack.enter_context(running("ssh-agent", "-D", "-a", self.folder / "agent"))
        wait_for("ssh-agent", (self.folder / "agent").exists)
        self.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key")
        self.run("env", "SSH_AUTH_SOCK=agent", "ssh-add", "key")
        fingerprint, log = (self.run("ssh-keygen", "-lf", "key.pub").split()[1], self.folder / "log")
        command = f"./litewitness -name witness.test -ssh-agent agent -key {fingerprint} -listen {self.address}"
        with log.open("w") as output:
            stack.callback(subprocess.Popen(command.split(), cwd=self.folder, stderr=output).terminate)
        wait_for("litewitness", lambda: "vkey=" in log.read_text())
        self.key: str = re.findall(r'vkey="?([^"\s]+)', log.read_text())[0]

    def run(self, *command: str) -> str:
        return subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=True).stdout

    def watch(self, cluster: MeasuredCluster) -> None:
        for log in cluster.tally("audit origin")["logs"]:
            self.run("./witnessctl", "add-log", "-origin", log["origin"])
            self.run("./witnessctl", "add-key", "-origin", log["origin"], "-key", log["verifier_key"])
        sink = f'[[sink]]\nname = "witness"\nkind = "witness"\nurl = "http://{self.address}"\nallow = ["127.0.0.1"]\n'
        for config, pid in zip(cluster.configs, cluster.pids, strict=True):
            append(config, f'{sink}verifier_key = "{self.key}"\n')
            os.kill(pid, signal.SIGHUP)

    def audit(self, cluster: MeasuredCluster) -> None:
        """Fails unless this log witness has cosigned every log, so that a broken sink cannot look cheap."""
        logs = "".join(f"log {log['verifier_key']}\n" for log in cluster.tally("audit origin")["logs"])
        (cluster.directory / "witnesses").write_text(f"{logs}witness only {self.key}\nquorum only\n")
        cluster.tally("audit export --out logs")
        cluster.tally("audit verify logs --bundle policy.bundle --witness-policy witnesses")


def cpu_per_signature(cluster: MeasuredCluster) -> float:
    """The milliseconds that all nodes and their HSM processes spend on one signature."""
    lists = [file for pid in cluster.pids for file in Path(f"/proc/{pid}").glob("task/*/children")]
    processes = [Path(f"/proc/{pid}") for pid in [*cluster.pids, *" ".join(map(Path.read_text, lists)).split()]]
    before = sum(map(cpu_ms, processes))
    count = cluster.bench("sign fast --concurrency 16 --seconds 20").count
    return (sum(map(cpu_ms, processes)) - before) / count


def run(stack: ExitStack, programs: Path) -> None:
    variants = {"neither": "", "archive and log witness": SEGMENTS, "also a retention": f'{SEGMENTS}retention = "1s"\n'}
    witness, clusters = LogWitness(stack), [MeasuredCluster(stack, programs) for _ in variants]
    for cluster, settings in zip(clusters, variants.values(), strict=True):
        remove_limits(cluster)
        for config in cluster.configs if settings else []:
            enable_archive(config, settings)
        cluster.start()
        if settings:
            witness.watch(cluster)
    # The clusters run at the same time, because the machine's speed varies by more than the cost to be measured.
    with ThreadPoolExecutor(len(clusters)) as threads:
        runs = [list(threads.map(cpu_per_signature, clusters)) for _ in range(RUNS)]
    shares = medians([100 * cost / costs[0] for cost in costs] for costs in runs)
    header("Archiving", "configuration", "CPU ms per signature", "% of the first row", "entries archived", "dropped")
    for name, cluster, cost, share in zip(variants, clusters, medians(runs), shares, strict=True):
        status = cluster.tally("archive status")["nodes"][0]
        row(name, cost, share, status["archived_entries"], status["dropped_entries"])
        if variants[name]:
            witness.audit(cluster)
