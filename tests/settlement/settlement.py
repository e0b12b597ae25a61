"""A cluster, a private EVM chain and the programs, for the tests of `tally reconcile` and `tally send`.

A file settlement_NAME.py may define `RULES`, `LIMITS` and `FILES` (text for other policy files), and ends with
`settlement.main(sys.modules[__name__])`. It then runs alone, from the repository's root:

    PYTHONPATH=clients/test python FILE PROGRAMS EMPTY_FOLDER [TEST...]

This file runs all of them on one cluster. The variable ANVIL names the anvil program. Every script in this folder needs
that PYTHONPATH, for cluster.py and the other modules that it shares with the tests of the clients.
"""

import importlib
import itertools
import json
import os
import re
import shlex
import socket
import subprocess
import unittest
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType
from typing import Any, Self

import cluster
import requests
import tomlkit
from eth_abi import encode
from eth_account import Account
from eth_account.signers.local import LocalAccount
from eth_utils import keccak, to_checksum_address

CHAIN = "eip155:1"
# USDC has the code of chain/Token.sol. QUIRKY and UNLISTED have that of token/QuirkyToken.sol. All have 6 decimals.
USDC, QUIRKY, UNLISTED = map(
    to_checksum_address, ("0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48", "0x" + "9a17" * 10, "0x" + "fa4e" * 10)
)
# The first two accounts of anvil, for which it signs. The first owns all tokens. The second is on the list of vendors.
FAUCET, VENDOR = "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266", "0x70997970C51812dc3A010C7d01b50e0d17dc79C8"
DENIED_PAYEE, APPROVAL_PAYEE = (to_checksum_address("0x" + part * 10) for part in ("de21", "a990"))
ETHER, GWEI, TOKEN = 10**18, 10**9, 10**6

# The keys of the tests may sign any payment, except to two payees. The manual has rules for `hot` and `treasury`.
RULES = f"""
@id("test-payments") permit (principal in Group::"payouts", action == Action::"sign", resource)
unless {{ [Key::"hot", Key::"treasury"].contains(resource)
          || [Address::"{DENIED_PAYEE.lower()}", Address::"{APPROVAL_PAYEE.lower()}"].contains(context.tx.to) }};
@id("test-approvals") @approvals("2 of treasury") permit (principal in Group::"payouts", action == Action::"sign", resource)
when {{ context.tx.to == Address::"{APPROVAL_PAYEE.lower()}" }};
@id("test-others") permit (principal in Group::"payouts",
    action in [Action::"sign_allowance", Action::"consolidate", Action::"fund_deposit"], resource)
unless {{ [Key::"hot", Key::"treasury"].contains(resource) }};
"""
FILES = {"assets.toml": f'[[asset]]\nsymbol = "QRK"\nchain = "{CHAIN}"\ncontract = "{QUIRKY}"\ndecimals = 6\n'}

_numbers = itertools.count()


def long_run(case: Any) -> Any:
    """Marks a test or a class that only `make long RUN=settlement` runs. That command sets TALLY_LONG_RUN."""
    return unittest.skipUnless(os.environ.get("TALLY_LONG_RUN"), "part of the long run `settlement`")(case)


def new_folder() -> Path:
    """An empty folder that is removed with the cluster."""
    folder = cluster.shared().folder / f"test-{next(_numbers)}"
    folder.mkdir()
    return folder


def call_data(signature: str, *arguments: Any) -> str:
    """The data for a function without tuples, such as "transfer(address,uint256)"."""
    types = signature[:-1].partition("(")[2].split(",")
    return "0x" + (keccak(text=signature)[:4] + encode(types, arguments)).hex()


def transfer(to: str, units: int, token: str = USDC) -> dict[str, Any]:
    """The fields of a transaction that transfers a token."""
    return {"to": token, "data": call_data("transfer(address,uint256)", to, units)}


class EvmNode:
    """The calls that every EVM node answers."""

    url: str

    def __init__(self) -> None:
        self._session = requests.Session()
        self._session.trust_env = False

    def rpc(self, method: str, *params: Any) -> Any:
        call = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        answer = self._session.post(self.url, json=call, timeout=cluster.DEADLINE_SECONDS).json()
        assert "error" not in answer, f"{method}: {answer}"
        return answer["result"]

    def head(self) -> int:
        return int(self.rpc("eth_blockNumber"), 16)

    def nonce(self, address: str, block: str = "latest") -> int:
        return int(self.rpc("eth_getTransactionCount", address, block), 16)

    def balance(self, address: str, token: str | None = None) -> int:
        """The balance in wei, or in the token's smallest unit."""
        if token is None:
            return int(self.rpc("eth_getBalance", address, "latest"), 16)
        return int(self.rpc("eth_call", {"to": token, "data": call_data("balanceOf(address)", address)}, "latest"), 16)

    def receipt(self, transaction: str) -> Any:
        """Waits until a transaction is in a block."""
        return cluster.wait_for(f"{transaction} in a block", lambda: self.rpc("eth_getTransactionReceipt", transaction))

    def complete(self, sender: str, fields: dict[str, Any]) -> dict[str, Any]:
        """Adds the fields that a transaction lacks."""
        defaults = {"chainId": 1, "nonce": self.nonce(sender), "gas": 150_000, "value": 0}
        return defaults | {"maxFeePerGas": 20 * GWEI, "maxPriorityFeePerGas": GWEI} | fields

    def broadcast(self, raw: str) -> str:
        """Returns the transaction's hash."""
        return str(self.rpc("eth_sendRawTransaction", raw))

    def spend(self, account: LocalAccount, **fields: Any) -> str:
        """Signs a transaction outside the cluster and broadcasts it. Returns its hash."""
        signed = account.sign_transaction(self.complete(account.address, fields))
        return self.broadcast(signed.raw_transaction.to_0x_hex())


class Anvil(EvmNode):
    """A new chain with the three tokens. It mines each transaction at once. The last two blocks are not final."""

    def __init__(self, *options: str) -> None:
        super().__init__()
        self._options = options

    def __enter__(self) -> Self:
        port = cluster.free_port()
        self.url = f"http://127.0.0.1:{port}"
        command = [os.environ["ANVIL"], "--chain-id", "1", "--slots-in-an-epoch", "1", "--port", str(port), "--silent"]
        self.process = subprocess.Popen([*command, *self._options])
        try:
            cluster.wait_for("anvil", lambda: self._listens(port))
            self._place_tokens()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._session.close()
        self.process.kill()
        self.process.wait()

    def _listens(self, port: int) -> bool:
        assert self.process.poll() is None, "anvil has exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    def _place_tokens(self) -> None:
        plain, quirky = (
            "0x" + "".join((cluster.ROOT / file).read_text().split())
            for file in ("tools/devtools/src/dev/chain/Token.hex", "tests/e2e/token/QuirkyToken.hex")
        )
        # Token.hex is a constructor, which returns the deployed code. Both tokens keep their balances in slot 0.
        plain = self.rpc("eth_call", {"from": FAUCET, "data": plain}, "latest")
        slot = "0x" + keccak(encode(["address", "uint256"], [FAUCET, 0])).hex()
        for address, code in ((USDC, plain), (QUIRKY, quirky), (UNLISTED, quirky)):
            self.rpc("anvil_setCode", address, code)
            self.rpc("anvil_setStorageAt", address, slot, f"0x{10**9 * TOKEN:064x}")
        self.mine(3)

    def mine(self, blocks: int = 1) -> None:
        self.rpc("anvil_mine", blocks)

    def finalise(self) -> None:
        """Makes all present blocks final."""
        self.mine(2)

    def automine(self, is_on: bool) -> None:
        self.rpc("evm_setAutomine", is_on)

    def reorganise(self, depth: int) -> None:
        """Replaces the last blocks with empty ones. Their transactions do not return to the pool."""
        self.rpc("anvil_reorg", depth, [])

    def transact(self, **fields: Any) -> Any:
        """Has FAUCET send a transaction, and returns its receipt. Needs automatic mining."""
        receipt = self.receipt(self.rpc("eth_sendTransaction", {"from": FAUCET} | fields))
        assert receipt["status"] == "0x1", receipt
        return receipt

    def fund(self, address: str, units: int = 10_000 * TOKEN, token: str = USDC) -> None:
        """Gives an address 10 ETH and some of a token, and makes that final."""
        self.transact(to=address, value=hex(10 * ETHER))
        self.transact(**transfer(address, units, token))
        self.finalise()


class Key:
    """A new key of the cluster, of which two nodes can sign."""

    def __init__(self, name: str | None = None, options: str = "") -> None:
        self.name, self._addresses = name or f"key-{next(_numbers)}", dict[str, str]()
        cluster.shared().tally(f"key create {self.name} --scheme ecdsa-secp256k1 --threshold 2 {options}")

    def address(self, path: str = "m") -> str:
        if path not in self._addresses:
            self._addresses[path] = cluster.shared().run(f"key address {self.name} --path {path}").strip()
        return self._addresses[path]

    def sign(self, chain: Anvil, path: str = "m", options: str = "", codes: Sequence[int] = (0,), **fields: Any) -> Any:
        """Runs `tally sign`. The result has `request_id` and `raw_transaction`."""
        file = new_folder() / "transaction.json"
        fields = chain.complete(self.address(path), fields)
        file.write_text(json.dumps(fields | {"value": str(fields["value"])}))
        return cluster.shared().tally(f"sign {self.name} --path {path} --evm-tx {file} {options}", codes)

    def pay(self, chain: Anvil, path: str = "m", **fields: Any) -> Any:
        """Signs and broadcasts a transaction, by default of 1 USDC to VENDOR. The result has `transaction_hash`."""
        signed = self.sign(chain, path, **(transfer(VENDOR, TOKEN) if "to" not in fields else {}), **fields)
        return signed | {"transaction_hash": chain.broadcast(signed["raw_transaction"])}

    def steal(self, path: str = "m") -> LocalAccount:
        """Reconstructs the private key from the backups of two nodes."""
        nodes, file = cluster.NODES[:2], new_folder() / "key.txt"
        command = [cluster.shared().programs / "tally-recover", "export", self.name, *(f"backups/{n}" for n in nodes)]

        def run(*options: Any) -> subprocess.CompletedProcess[str]:
            folder = cluster.shared().directory
            return subprocess.run([*command, *options], cwd=folder, capture_output=True, text=True, check=False)

        cluster.wait_for("the backups", lambda: run("--dry-run").returncode == 0)
        shares = [f"--recovery-share=custodians/{node}/part-{part}.txt" for node in nodes for part in (1, 2)]
        done = run(*shares, "--path", path, "--out", file)
        assert done.returncode == 0, done.stderr
        return Account.from_key(re.findall(r"^private-key\W+(\w+)", file.read_text(), re.MULTILINE)[-1])

    def freezes(self) -> list[Any]:
        """The key's current freezes on all reachable nodes. Each is listed once."""
        return [freeze for freeze in freezes() if freeze["key"] == self.name]

    def is_frozen_everywhere(self) -> bool:
        nodes = cluster.shared().tally("node status", codes=range(7))["nodes"]
        return all(any(freeze["key"] == self.name for freeze in node["freezes"]) for node in nodes)

    def unfreeze(self) -> None:
        def have_spread() -> bool:
            nodes = cluster.shared().tally("node status", codes=range(7))["nodes"]
            lists = (node["freezes"] for node in nodes if node.get("freezes") is not None)
            return len({frozenset(one["id"] for one in listed if one["key"] == self.name) for listed in lists}) == 1

        # A node that learns of a freeze later would not have lifted it.
        cluster.wait_for("the same freezes on every running node", have_spread)
        cluster.shared().tally(f"unfreeze --key {self.name}")
        cluster.wait_for("the end of the freeze", lambda: not self.freezes())


def freezes() -> list[Any]:
    """The current freezes on all reachable nodes. Each is listed once."""
    nodes = cluster.shared().tally("node status", codes=range(7))["nodes"]
    return list({freeze["id"]: freeze for node in nodes for freeze in node.get("freezes") or []}.values())


class Program:
    """A `tally --json` command that runs until it is killed. Its output goes to files in `folder`."""

    def __init__(self, arguments: str, folder: Path, **variables: str) -> None:
        self.output, self.errors = (folder / f"{next(_numbers)}.{kind}" for kind in ("out", "err"))
        command = [cluster.shared().programs / "tally", "--json", *shlex.split(arguments)]
        environment = cluster.shared().environment | variables
        with self.output.open("w") as output, self.errors.open("w") as errors:
            self.process = subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=errors)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def wait_for(self, what: str, condition: Callable[[], cluster.Value]) -> cluster.Value:
        """Waits for a condition, and fails as soon as the program exits."""

        def check() -> cluster.Value:
            assert self.process.poll() is None, (
                f"exited before {what}: {self.output.read_text()}{self.errors.read_text()}"
            )
            return condition()

        return cluster.wait_for(what, check)


class Reconciler:
    """A configuration that watches keys from the chain's present block. Edit `config` at any time."""

    def __init__(self, chain: EvmNode | None, *keys: Key, paths: Sequence[str] = ("m",), **settings: Any) -> None:
        self.folder, directory = new_folder(), cluster.shared().directory
        self.file, self.report_file = self.folder / "reconcile.toml", self.folder / "report.json"
        profile = str(directory / "reconciler/profile.toml")
        self.config: Any = {"state": "reconcile.db", "bundle": str(cluster.shared().bundle), "interval": "1s"}
        self.config |= {"auditor": profile, "profiles": [profile], "key": [{"name": key.name} for key in keys]}
        if chain:
            # A test mines only when it needs a block.
            self.config["chain"] = [{"id": CHAIN, "max_head_age": "1h", "rpc": [{"name": "anvil", "url": chain.url}]}]
            for key in self.config["key"]:
                key |= {"paths": list(paths), "starting_block": {CHAIN: chain.head()}}
        self.config |= settings

    def use(self, text: str) -> None:
        """Replaces the configuration."""
        self.config = tomlkit.parse(text)
        self.file.write_text(text)

    def arguments(self, options: str = "") -> str:
        """Writes the configuration, and returns the arguments of `tally`."""
        self.file.write_text(tomlkit.dumps(self.config))
        return f"reconcile {options} --config {self.file}"

    def run(self, options: str = "") -> Any:
        """Reconciles once, and returns the report or the error."""
        return cluster.shared().tally(self.arguments(options), codes=range(7))

    @contextmanager
    def follow(self, options: str = "") -> Iterator[Program]:
        """Runs `--follow` during the block, and then kills it. See `wait_for_report`."""
        self.report_file.unlink(missing_ok=True)
        with Program(self.arguments(f"--follow --report {self.report_file} {options}"), self.folder) as self.program:
            yield self.program

    def wait_for_report(self, what: str, condition: Callable[[Any], Any]) -> Any:
        """Returns the first report of `follow` that meets the condition."""

        def check() -> Any:
            report = self.report_file.exists() and json.loads(self.report_file.read_text())
            return report and condition(report) and report

        return self.program.wait_for(what, check)

    def delete_state(self) -> None:
        for file in self.folder.glob("reconcile.db*"):
            file.unlink()


def main(*modules: ModuleType) -> None:
    """Starts the cluster, and runs the tests of the modules."""
    rules, limits = ("\n".join(getattr(module, name, "") for module in modules) for name in ("RULES", "LIMITS"))
    files = dict(FILES)
    for name, text in (item for module in modules for item in getattr(module, "FILES", {}).items()):
        files[name] = f"{files.get(name, '')}\n{text}"
    cluster.main(RULES + rules, limits, modules, files)


if __name__ == "__main__":
    # The test files import this file under its own name, and that copy numbers their keys.
    tests = sorted(Path(__file__).parent.glob("settlement_*.py"))
    importlib.import_module("settlement").main(*(importlib.import_module(file.stem) for file in tests))
