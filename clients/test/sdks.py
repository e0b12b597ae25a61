"""sdks.py PROGRAMS ANVIL EMPTY_FOLDER: installs the SDKs outside the checkout, and tests them against one cluster."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import fixtures
import golang
import scenarios
from cluster import ROOT, Cluster, code_blocks, wait_for
from web3 import Web3

PROGRAMS, ANVIL, FOLDER = Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3])
PACKAGES, REPOSITORY, TYPESCRIPT = FOLDER / "packages", FOLDER / "repository", FOLDER / "typescript"
NPM_QUIET = ("--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline")


def run(*command: str | Path, cwd: Path = FOLDER, **env: str) -> str:
    result = subprocess.run(command, cwd=cwd, env=os.environ | env, capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{command}: {result.returncode}\n{result.stdout}{result.stderr}"
    return result.stdout + result.stderr


def make_repository() -> None:
    """Commits the SDKs' files as they are now to a new repository, which has no Rust source to compile."""
    ignored = shutil.ignore_patterns("node_modules", "dist", "gen", "__pycache__", "*.rs")
    for folder in ("clients", "proto/src/generated"):
        shutil.copytree(ROOT / folder, REPOSITORY / folder, ignore=ignored)
    run("git", "init", "--quiet", cwd=REPOSITORY)
    run("git", "add", ".", cwd=REPOSITORY)
    settings = ("-c", "user.name=Test", "-c", "user.email=test@build.invalid", "-c", "commit.gpgsign=false")
    run("git", *settings, "commit", "--quiet", "--message", "Add the SDKs", cwd=REPOSITORY)


def files_of(folder: Path) -> dict[Path, bytes]:
    return {file.relative_to(folder): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def install_python() -> None:
    install = (sys.executable, "-m", "pip", "install", "--no-deps", "--no-compile", "--target")
    run(*install, "python", next(PACKAGES.glob("*.whl")))
    run(*install, "python-from-git", f"git+{REPOSITORY.as_uri()}#subdirectory=clients/python")
    assert files_of(FOLDER / "python/tigertally") == files_of(FOLDER / "python-from-git/tigertally")


def install_typescript() -> None:
    # npm cannot install from a subfolder of a repository, so the manual has users clone and pack.
    run("git", "clone", "--quiet", REPOSITORY.as_uri(), "clone")
    source = FOLDER / "clone/clients/typescript"
    run("npm", "ci", *NPM_QUIET, cwd=source)
    run("npm", "pack", "--silent", cwd=source)
    package = next(PACKAGES.glob("*.tgz"))
    with tarfile.open(package) as built, tarfile.open(source / package.name) as packed:
        assert built.getnames() == packed.getnames()
    shutil.copytree(ROOT / "clients/typescript/test", TYPESCRIPT)
    (TYPESCRIPT / "package.json").write_text("{}")
    pinned = json.loads((source / "package.json").read_text())["devDependencies"]
    peers = [f"{name}@{pinned[name]}" for name in ("ethers", "viem", "@scure/btc-signer", "jose")]
    run("npm", "install", *NPM_QUIET, package, *peers, cwd=TYPESCRIPT)


@contextmanager
def anvil() -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    with subprocess.Popen([ANVIL, "--chain-id", "1", "--port", port], stdout=subprocess.DEVNULL) as chain:
        try:
            wait_for("anvil", Web3(Web3.HTTPProvider(f"http://127.0.0.1:{port}")).is_connected)
            yield f"http://127.0.0.1:{port}"
        finally:
            chain.terminate()


def run_own_tests(cluster: Cluster, keys: Any, chain: str) -> None:
    fixture = {"tally": str(PROGRAMS / "tally"), "cluster": str(cluster.directory), "chain": chain, "keys": keys}
    for vectors in ("vectors.json", "card-vectors.json", "action-vectors.json"):
        fixture |= json.loads((ROOT / "clients" / vectors).read_text())
    # The environment cannot hold the large PSBTs and batches.
    fixture["keys"] = {name: key for name, key in keys.items() if name not in ("psbts", "batches")}
    os.environ["FIXTURE"] = json.dumps(fixture)
    for file in sorted((ROOT / "clients/python/tests").glob("test_*.py")):
        print(run(sys.executable, "-B", file, "-v"))
    for file in sorted(TYPESCRIPT.glob("*.mjs")):
        if not file.name.startswith(("driver", "support")):
            print(run("node", file))
    golang.test()


def run_manual(address: str, chain: str) -> None:
    """The first program of each SDK's page sends a payment, and the second wraps and unwraps a data key."""
    runners = {
        ("python", "python"): lambda text: run(sys.executable, "-c", text),
        ("typescript", "js"): lambda text: run("node", "--input-type=module", "--eval", text, cwd=TYPESCRIPT),
        ("go", "go"): lambda text: golang.run_example(FOLDER / "go", text),
    }
    for (page, language), runner in runners.items():
        programs = code_blocks(f"docs/integrate/{page}.md", language)[:2]
        for program, expected in zip(programs, ("sent 0x[0-9a-f]{64}", "unwrapped 32 bytes"), strict=True):
            output = runner(program.replace("0xYOUR_ADDRESS", address).replace("http://127.0.0.1:8545", chain))
            assert re.search(f"^{expected}$", output, re.MULTILINE), (page, output)


def main() -> None:
    run(sys.executable, ROOT / "deploy/package.py", "--only", "sdks", "--out", PACKAGES)
    make_repository()
    install_python()
    install_typescript()
    python_driver = [sys.executable, "-B", str(ROOT / "clients/python/tests/driver.py")]
    drivers = {
        "Python": [*python_driver, "blocking"],
        "asyncio": [*python_driver, "asyncio"],
        "TypeScript": ["node", str(TYPESCRIPT / "driver.mjs")],
        "Go": golang.install(FOLDER / "go", PACKAGES, REPOSITORY),
    }
    os.environ["PYTHONPATH"] = str(FOLDER / "python")
    with (
        Cluster(PROGRAMS, FOLDER, fixtures.RULES, files={"contracts.toml": fixtures.CONTRACTS}) as cluster,
        anvil() as chain,
    ):
        os.environ["TALLY_PROFILE"] = str(cluster.profile)
        values = fixtures.create(cluster)
        run_own_tests(cluster, values, chain)
        run_manual(values["hot"]["address"], chain)
        failures = sum(scenarios.run(cluster, values, name, command) for name, command in drivers.items())
        assert not any("VALIDITY_TOO_LONG" in log.read_text() for log in cluster.directory.glob("*/tallyd.log"))
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
