"""packages.py PROGRAMS ANVIL EMPTY_FOLDER: builds the packages, installs them there, and runs the clients' tests with them."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS, ANVIL, FOLDER = sys.argv[1], sys.argv[2], Path(sys.argv[3])
OUT, SYSTEM, CLUSTER = FOLDER / "out", FOLDER / "system", FOLDER / "cluster"
TALLY = SYSTEM / "usr/bin/tally"
RULES = """
@id("said") permit (principal == Client::"payouts-1", action == Action::"sign_message", resource == Key::"said");
@id("mail") permit (principal == Client::"payouts-1", action == Action::"sign_typed_data", resource == Key::"mail");
"""


def run(*command: str | Path, cwd: Path = FOLDER, codes: tuple[int, ...] = (0,), **more: str) -> str:
    done = subprocess.run(command, cwd=cwd, env=os.environ | more, capture_output=True, text=True, check=False)
    assert done.returncode in codes, f"{command}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def tally(words: str) -> dict[str, object]:
    done = subprocess.run([TALLY, "--json", *words.split()], cwd=CLUSTER, capture_output=True, check=False)
    assert done.returncode == 0, (words, done)
    return json.loads(done.stdout)


def sources_pass_their_checks() -> None:
    python = ROOT / "clients/python"
    for check in (["check"], ["format", "--check"]):
        files = [python, ROOT / "clients/test", ROOT / "deploy/package.py"]
        run(sys.executable, "-m", "ruff", *check, "--no-cache", "--config", python / "pyproject.toml", *files)
    # Most of mypy's work is on the installed libraries, so its cache lives as long as their environment.
    cache = Path(sys.prefix, "mypy-cache")
    run(sys.executable, "-m", "mypy", "--cache-dir", cache, "src", ROOT / "deploy/package.py", cwd=python)


def the_debian_package_installs_and_its_unit_verifies() -> None:
    run(
        sys.executable,
        ROOT / "deploy/package.py",
        "--programs",
        PROGRAMS,
        "--out",
        OUT,
        DPKG_DEB_COMPRESSOR_TYPE="none",
    )
    run("sha256sum", "--check", "SHA256SUMS", cwd=OUT)
    names = {one["name"] for one in json.loads(next(OUT.glob("*.cdx.json")).read_text())["components"]}
    assert {"dkls23-core", "rustls", "tallyd"} <= names and "proptest" not in names
    run("dpkg-deb", "--extract", next(OUT.glob("*.deb")), SYSTEM)
    pages = ("1/tally-sign.1", "1/tallyd.1", "1/hsmd.1", "1/tally-recover-drill.1", "8/tallyd-admin.8")
    for name in (*(f"man/man{page}.gz" for page in pages), "bash-completion/completions/tally"):
        assert (SYSTEM / "usr/share" / name).stat().st_size > 0
    for target in Path("/lib/systemd/system").glob("*.target"):
        shutil.copy(target, SYSTEM / "usr/lib/systemd/system")
    (SYSTEM / "bin").mkdir()
    shutil.copy("/bin/kill", SYSTEM / "bin")
    # It ends with 0 even for a misspelt key.
    assert run("systemd-analyze", "verify", "--man=no", f"--root={SYSTEM}", "tallyd.service") == ""
    run("systemd-analyze", "security", "--offline=true", "--threshold=16", f"--root={SYSTEM}", "tallyd.service")


def make_cluster() -> None:
    CLUSTER.mkdir()
    tally("dev init --base-port 0 --witnesses 0 --dir .")
    with (CLUSTER / "policy/policy.cedar").open("a") as rules:
        rules.write(RULES)
    limits = CLUSTER / "policy/limits.toml"
    limits.write_text(limits.read_text().replace('"5_000"', '"50_000"'))
    (CLUSTER / "policy.bundle").unlink()
    signed = tally("policy sign policy --key client/admins/alice.key --key client/admins/bob.key --out policy.bundle")
    for config in CLUSTER.glob("node-*/node.toml"):
        text = re.sub(r"sha256:\w+", f"sha256:{signed['bundle']['digest']}", config.read_text())
        config.write_text(text + "[signing]\npresignatures = 0\n")


def the_units_credentials_stand_for_the_files_and_a_wrong_pin_ends_restarts() -> None:
    unit, node, given = (
        (SYSTEM / "usr/lib/systemd/system/tallyd.service").read_text(),
        CLUSTER / "node-1",
        FOLDER / "run",
    )
    given.mkdir()
    files = {node / file: given / name for name, file in re.findall(r"LoadCredential=(.*):/etc/tigertally/(.*)", unit)}
    for file, credential in files.items():
        file.rename(credential).chmod(0o440 if os.getuid() == 0 else 0o400)
    tallyd = [SYSTEM / "usr/bin/tallyd", "--config", node / "node.toml"]
    assert "2 faults" in run(*tallyd, "--check-config", codes=(1,))
    run(*tallyd, "--check-config", CREDENTIALS_DIRECTORY=str(given))
    run(*tallyd, "--init", CREDENTIALS_DIRECTORY=str(given))
    for file, credential in files.items():
        credential.rename(file).chmod(0o400)
    files[node / "pin"].touch(0o600)
    files[node / "pin"].write_text("wrong")
    run(*tallyd, codes=(int(re.findall(r"RestartPreventExitStatus=(\d+)", unit)[0]),), CREDENTIALS_DIRECTORY=str(given))


def install_clients() -> None:
    run(sys.executable, "-m", "pip", "install", "--no-deps", "--target", "python", next(OUT.glob("*.whl")))
    shutil.copytree(ROOT / "clients/typescript/test", FOLDER / "typescript")
    (FOLDER / "typescript/package.json").write_text("{}")
    pinned = json.loads((ROOT / "clients/typescript/package.json").read_text())["devDependencies"]
    packages = [next(OUT.glob("*.tgz")), *(f"{name}@{pinned[name]}" for name in ("ethers", "viem"))]
    quiet = ["--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"]
    run("npm", "install", *quiet, *packages, cwd=FOLDER / "typescript")


def clients_sign() -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    with ExitStack() as stack:
        nodes = stack.enter_context(subprocess.Popen([TALLY, "dev", "up", "--dir", CLUSTER], stdout=subprocess.PIPE))
        stack.callback(nodes.terminate)
        chain = stack.enter_context(
            subprocess.Popen([ANVIL, "--chain-id", "1", "--port", port], stdout=subprocess.DEVNULL)
        )
        stack.callback(chain.terminate)
        install_clients()
        # `dev up` prints its first line when all nodes are ready.
        assert b"listens at" in nodes.stdout.readline()
        tally("node status")
        kinds = {"hot": "transaction", "mail": "transaction", "said": "message"}
        keys = {
            one: tally(f"key create {one} --scheme ecdsa-secp256k1 --threshold 2 --purpose {kinds[one]}")
            for one in kinds
        }
        keys["fast"] = tally("key create fast --scheme ed25519 --threshold 2 --purpose message")
        world = {"tally": str(TALLY), "cluster": str(CLUSTER), "chain": f"http://127.0.0.1:{port}", "keys": keys}
        world |= json.loads((ROOT / "clients/vectors.json").read_text())
        more = {
            "WORLD": json.dumps(world),
            "TALLY_PROFILE": str(CLUSTER / "client/profile.toml"),
            "PYTHONPATH": "python",
        }
        print(run(sys.executable, "-B", ROOT / "clients/python/tests/test_client.py", "-v", **more))
        # The manual's programs, as they are printed.
        manual = (ROOT / "docs/integrate/libraries.md").read_text()
        manual = manual.replace("0xYOUR_ADDRESS", keys["hot"]["evm_address"])
        manual = manual.replace("http://127.0.0.1:8545", world["chain"])
        (FOLDER / "typescript/pay.mjs").write_text(re.findall(r"```js\n(.*?)```", manual, re.DOTALL)[0])
        python = re.findall(r"```python\n(.*?)```", manual, re.DOTALL)[0]
        for program in ([sys.executable, "-c", python], ["node", "typescript/pay.mjs"]):
            assert re.search("^sent 0x[0-9a-f]{64}$", said := run(*program, **more), re.MULTILINE), said
        assert not any("VALIDITY_TOO_LONG" in log.read_text() for log in CLUSTER.glob("*/tallyd.log"))
        print(run("node", "typescript/client.mjs", **more))


if __name__ == "__main__":
    os.environ.pop("TALLY_PROFILE", None)
    sources_pass_their_checks()
    the_debian_package_installs_and_its_unit_verifies()
    make_cluster()
    the_units_credentials_stand_for_the_files_and_a_wrong_pin_ends_restarts()
    clients_sign()
