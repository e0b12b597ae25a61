"""A cluster whose disks, HSMs or database can be slowed down while it runs."""

import json
import os
import re
import struct
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from enum import Enum
from pathlib import Path

from archive import append
from delay import DelayProxy
from forward import add_routes
from measure import MeasuredCluster, measurement, running
from replicas import move_to_postgres, postgres

RULE = """
@id("bench-anything")
permit (principal, action in [Action::"sign_message", Action::"wrap", Action::"tokenize", Action::"reveal"], resource);
"""
LIMITS = """
[[limit]]
id = "bench-reveals"
domain = "cards-limited"
action = "reveal"
count = 1000000
per = "24h"
"""
KEY_LIMIT = '\n[[limit]]\nid = "{key}"\nkey = "{key}"\ncount = 1000000\nper = "24h"\n'

# Each also exists with the suffix `-limited`.
KEYS = {
    "fast": "key create {name} --scheme ed25519 --threshold 2 --purpose message",
    "notes": "key create {name} --backing hsm --scheme ecdsa-p256 --purpose message --home node-1",
    "vault": "wrap create {name} --home node-1",
}

# With fewer workers than callers, a slow HSM is the limit whatever the node does.
HSM_WORKERS = 24
SLOW_HSM_FUNCTIONS = ("C_Sign", "C_Encrypt", "C_Decrypt", "C_WrapKey", "C_UnwrapKey")


class Slow(Enum):
    """What is slow."""

    SYNC = "sync"
    HSM = "hsm"
    POSTGRES = "postgres"


class SlowCluster(MeasuredCluster):
    """A default development cluster of `programs`. The `tally` in the folder `tools` generates the load."""

    def __init__(self, stack: ExitStack, programs: Path, tools: Path, slow: Slow, settings: str = "") -> None:
        super().__init__(stack, programs, settings)
        self.tools, self.slow = tools, slow
        self.delay_file = self.directory / "delay"
        self.node_environment = dict(os.environ)

        self.add_policy()
        match slow:
            case Slow.SYNC:
                self.preload_slow_sync()
            case Slow.HSM:
                self.wrap_hsm_module()
            case Slow.POSTGRES:
                self.move_behind_proxy()

        self.pids = [self.start_node(config) for config in self.configs]
        self.wait_until_healthy()
        for suffix in ("", "-limited"):
            self.tally(f"domain create cards{suffix} --home node-1")
            for name, command in KEYS.items():
                self.tally(command.format(name=name + suffix))

    def add_policy(self) -> None:
        append(self.directory / "policy/policy.cedar", RULE)
        key_limits = "".join(KEY_LIMIT.format(key=f"{name}-limited") for name in KEYS)
        append(self.directory / "policy/limits.toml", LIMITS + key_limits)

        # The command serves as the processor for as long as its input is open.
        command = [str(self.tools / "tally"), "--json", "--profile", str(self.profile), "bench", "forward"]
        server = self.stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.stack.callback(server.kill)
        assert server.stdout
        processor = json.loads(server.stdout.readline())
        add_routes(self, processor["port"], processor["ca"])

    def preload_slow_sync(self) -> None:
        library = self.directory / "slow_sync.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("slow_sync.c")], check=True)
        self.delay_file.write_bytes(bytes(4))
        self.node_environment |= {"LD_PRELOAD": str(library), "SLOW_SYNC_FILE": str(self.delay_file)}

    def wrap_hsm_module(self) -> None:
        self.delay_file.touch()
        self.node_environment["P11FAULT_FILE"] = str(self.delay_file)
        for config in self.configs:
            text = config.read_text()
            (module,) = re.findall(r'^module = "(.*)"', text, re.MULTILINE)
            self.node_environment["P11FAULT_MODULE"] = module
            text = text.replace(module, f"{self.tools}/libp11fault.so")
            config.write_text(re.sub(r"workers = \d+", f"workers = {HSM_WORKERS}", text))

    def move_behind_proxy(self) -> None:
        port = postgres(self.stack, len(self.configs))
        self.proxy = DelayProxy(self.stack, [port])
        move_to_postgres(self, self.proxy.proxy_ports[port])

    def start_node(self, config: Path) -> int:
        command = (self.programs / "tallyd", "--config", config)
        return self.stack.enter_context(running(*command, environment=self.node_environment))

    def set_delay(self, ms: int) -> None:
        match self.slow:
            case Slow.SYNC:
                # The nodes have mapped this file, so it must keep its length.
                with self.delay_file.open("r+b") as file:
                    file.write(struct.pack("I", 1_000 * ms))
            case Slow.HSM:
                new = self.delay_file.with_suffix(".new")
                new.write_text("".join(f"{name} delay_ms={ms}\n" for name in SLOW_HSM_FUNCTIONS if ms))
                new.replace(self.delay_file)
            case Slow.POSTGRES:
                self.proxy.round_trip_ms.value = ms

    @contextmanager
    def delayed(self, ms: int) -> Iterator[None]:
        self.set_delay(ms)
        yield
        self.set_delay(0)

    def rate(self, arguments: str) -> float:
        command = [str(self.tools / "tally"), "--json", "--profile", str(self.profile), "bench", *arguments.split()]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise SystemExit(f"`tally bench {arguments}` failed: {result.stdout}{result.stderr}")
        return measurement(arguments, json.loads(result.stdout)).rate
