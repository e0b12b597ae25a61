"""Nodes at the HSM level `shares` whose devices take 600 ms for each signature or decryption, under load and random kills.

Usage: P11FAULT=libp11fault.so [TALLY_SLOW_HSM_SEED=N] python small_hsm_slow.py PROGRAMS EMPTY_FOLDER
"""

import os
import random
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cluster import NODES, wait_for
from small_hsm_cluster import ANY_CODE, SHARES, MixedCluster
from small_hsm_tokens import Token, add_key_pairs, empty_softhsm

# The time for which a node at this level reuses a checkpoint.
CHECKPOINT_REUSE_MS = 10_000
# The counted period starts and ends between two checkpoints.
CHECKPOINTS_AT_THE_ENDS = 2
# Without reuse, a node would sign several times as many checkpoints as permitted during this many requests.
STEADY_REQUESTS = 40
KILLS_PER_NODE = 2
# About as long as a start takes on the slow device, so that the second kill can hit any of its steps.
START_SECONDS = 8
# More decryptions than a device could do within its timeout.
BURST_REQUESTS = 20
# The test of the share after a start, and its first use.
DECRYPTIONS_AFTER_A_START = 2
# Leaves processor time for the nodes.
REQUEST_PAUSE_SECONDS = 0.3


class Load:
    """One client for each node, which signs until the end of `running`."""

    def __init__(self, cluster: MixedCluster) -> None:
        self.cluster = cluster
        self.signed: Counter[str] = Counter()
        self.failures: list[Any] = []
        self._stop = threading.Event()

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(len(NODES)) as pool:
            clients = [pool.submit(self._sign_until_stopped, node) for node in NODES]
            try:
                yield
            finally:
                self._stop.set()
                for client in clients:
                    client.result()

    def wait_for_signatures(self, count: int) -> None:
        """Waits until each node has led this many more."""
        wanted = {node: self.signed[node] + count for node in NODES}
        wait_for("signatures at every node", lambda: all(self.signed[node] >= wanted[node] for node in NODES))

    def _sign_until_stopped(self, node: str) -> None:
        while not self._stop.wait(REQUEST_PAUSE_SECONDS):
            result = self.cluster.tally(f"sign notes --message - --profile client/{node}.toml", ANY_CODE, "a note")
            if "signature" in result:
                self.signed[node] += 1
            else:
                self.failures.append(result)


def move_to_slow_devices(cluster: MixedCluster) -> None:
    rules = cluster.folder / "faults"
    rules.touch()
    for node in NODES:
        real = empty_softhsm(cluster.folder / node)
        add_key_pairs(real)
        variables = real.variables | {"P11FAULT_MODULE": str(real.module), "P11FAULT_FILE": str(rules)}
        cluster.move(node, Token(real.folder, Path(os.environ["P11FAULT"]), variables), SHARES)
    rules.write_text("habit slow-signatures 600\nC_Decrypt delay_ms=600\n")


def identity_signatures(status: Any) -> Any:
    """The statistics of the identity key, which signs only checkpoints once the node has started."""
    return next(row for row in status["hsm"]["latencies"] if row["operation"] == "signing")


def healthy_devices(cluster: MixedCluster) -> list[Any]:
    statuses = cluster.statuses()
    for status in statuses:
        hsm = status["hsm"]
        assert (hsm["ok"], hsm["breaker"], hsm["hung"], hsm["restarts"]) == (True, "closed", 0, 0), status
        # The status shows only the calls that hang now.
        assert "is hung" not in (cluster.directory / status["node"] / "tallyd.log").read_text()
    return statuses


def steady_load_needs_few_checkpoints(cluster: MixedCluster, load: Load) -> None:
    started = time.monotonic()
    before = healthy_devices(cluster)
    load.wait_for_signatures(STEADY_REQUESTS)
    after = healthy_devices(cluster)
    assert not load.failures, load.failures

    # A slow machine only raises this limit.
    limit = (time.monotonic() - started) * 1000 // CHECKPOINT_REUSE_MS + CHECKPOINTS_AT_THE_ENDS
    for old, new in zip(before, after, strict=True):
        count = identity_signatures(new)["count"] - identity_signatures(old)["count"]
        print(f"{new['node']}: {count} checkpoints, limit {limit:.0f}, {identity_signatures(new)}", flush=True)
        assert 0 < count <= limit


def burst_after_a_start_decrypts_the_share_once(cluster: MixedCluster) -> None:
    node = NODES[0]
    cluster.kill(node)
    cluster.restart(node)
    cluster.wait_until_ready()
    with ThreadPoolExecutor(BURST_REQUESTS) as pool:
        list(pool.map(cluster.sign_at, [node] * BURST_REQUESTS))

    [status] = (status for status in healthy_devices(cluster) if status["node"] == node)
    [decryptions] = (row for row in status["hsm"]["latencies"] if row["operation"] == "opening")
    assert decryptions["count"] <= DECRYPTIONS_AFTER_A_START, decryptions


def kills_fence_nobody(cluster: MixedCluster, load: Load, generator: random.Random) -> None:
    victims = list(NODES * KILLS_PER_NODE)
    generator.shuffle(victims)
    for node in victims:
        # The log grows beyond the checkpoint that the node is reusing.
        load.wait_for_signatures(generator.randint(1, 5))
        healthy_devices(cluster)
        print(f"killing {node}", flush=True)
        with cluster.down(node):
            if generator.choice((True, False)):
                cluster.restart(node)
                time.sleep(generator.uniform(0, START_SECONDS))
                cluster.kill(node)
    load.wait_for_signatures(1)


def main() -> None:
    programs, folder = sys.argv[1:]
    seed = int(os.environ.get("TALLY_SLOW_HSM_SEED", "1"))
    print(f"TALLY_SLOW_HSM_SEED={seed}", flush=True)
    with MixedCluster(Path(programs), Path(folder)) as cluster:
        move_to_slow_devices(cluster)
        cluster.start()
        cluster.create_key("notes")
        burst_after_a_start_decrypts_the_share_once(cluster)

        load = Load(cluster)
        with load.running():
            steady_load_needs_few_checkpoints(cluster, load)
            kills_fence_nobody(cluster, load, random.Random(seed))

        cluster.wait_until_healthy()
        healthy_devices(cluster)
        cluster.audit()


if __name__ == "__main__":
    main()
