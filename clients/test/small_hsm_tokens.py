"""PKCS#11 tokens for the tests of the HSM level `shares`. Other people's tools create their keys."""

import os
import shlex
import sqlite3
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster import wait_for

LABEL = "tally"
IDENTITY_KEY = "tally-identity"
SEALING_KEY = "tally-sealing-1"
# It protects only a test's token, so it may appear in arguments.
PIN = "test-user-pin"


@dataclass
class Token:
    """A token whose files are in `folder`. Its module reads the environment `variables`."""

    folder: Path
    module: Path
    variables: dict[str, str]

    def __post_init__(self) -> None:
        (self.folder / "pin").write_text(PIN)
        (self.folder / "pin").chmod(0o600)

    @property
    def options(self) -> str:
        """The options that select this token in `tally hsm doctor` and `tally node init`."""
        return shlex.join(["--module", str(self.module), "--hsm-label", LABEL, "--pin-file", str(self.folder / "pin")])

    def attempt(self, command: str) -> subprocess.CompletedProcess[str]:
        """Runs a tool with the module's environment."""
        environment = os.environ | self.variables
        return subprocess.run(shlex.split(command), env=environment, capture_output=True, text=True, check=False)

    def run(self, command: str) -> None:
        """Runs a tool that must succeed."""
        done = self.attempt(command)
        assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"


def _library(name: str) -> Path:
    found = [*Path("/usr").glob(f"lib*/{name}"), *Path("/usr/lib").glob(f"*/{name}")]
    assert found, f"{name} is missing: run `make setup`"
    return found[0]


def empty_softhsm(folder: Path) -> Token:
    """A SoftHSM token without keys, for the full level."""
    (folder / "tokens").mkdir(parents=True)
    config = folder / "softhsm2.conf"
    config.write_text(f"directories.tokendir = {folder}/tokens\nlog.level = ERROR\n")
    token = Token(folder, _library("softhsm/libsofthsm2.so"), {"SOFTHSM2_CONF": str(config)})
    token.run(f"softhsm2-util --init-token --free --label {LABEL} --so-pin test-so-pin --pin {PIN}")
    return token


def add_key_pairs(token: Token, identity_key: str = IDENTITY_KEY, sealing_key: str = SEALING_KEY) -> None:
    """Creates the two key pairs of the level `shares` with OpenSC's tool."""
    generate = f"pkcs11-tool --module {token.module} --token-label {LABEL} --login --pin {PIN} --keypairgen"
    token.run(f"{generate} --key-type EC:prime256v1 --usage-sign --id 01 --label {identity_key}")
    token.run(f"{generate} --key-type rsa:2048 --usage-decrypt --id 02 --label {sealing_key}")


@contextmanager
def tpm(provision: Callable[[Token], None]) -> Iterator[Token]:
    """A token of tpm2-pkcs11, on a software TPM that listens only on private Unix sockets."""
    with ExitStack() as stack:
        # The path of a socket must be short.
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))
        variables = {
            "DBUS_SESSION_BUS_ADDRESS": f"unix:path={folder}/bus",
            "TPM2TOOLS_TCTI": "tabrmd:bus_type=session",
            "TPM2_PKCS11_TCTI": "tabrmd:bus_type=session",
            "TPM2_PKCS11_STORE": str(folder),
            "TPM2_PKCS11_BACKEND": "esysdb",
            # The module's other backend would otherwise look for the machine's own TPM.
            "TSS2_FAPICONF": f"{folder}/no-fapi.json",
            "TSS2_LOG": "fapi+none",
        }
        token = Token(folder, _library("pkcs11/libtpm2_pkcs11.so"), variables)
        _start_tpm(token, stack)
        provision(token)
        yield token


def with_tpm2_ptool(token: Token) -> None:
    """Creates a TPM's token and the two key pairs with the module's own tool."""
    token.run("tpm2_ptool init")
    token.run(f"tpm2_ptool addtoken --pid 1 --label {LABEL} --sopin test-so-pin --userpin {PIN}")
    for algorithm, label in (("ecc256", IDENTITY_KEY), ("rsa2048", SEALING_KEY)):
        token.run(f"tpm2_ptool addkey --label {LABEL} --userpin {PIN} --algorithm {algorithm} --key-label {label}")


def with_pkcs11_tool(token: Token) -> None:
    """Creates them with OpenSC's tool, which an operator can use without a PIN in its arguments."""
    tool = f"pkcs11-tool --module {token.module} --so-pin test-so-pin"
    token.run(f"{tool} --slot-index 0 --init-token --label {LABEL}")
    token.run(f"{tool} --token-label {LABEL} --login --login-type so --init-pin --new-pin {PIN}")
    add_key_pairs(token)


def _start_tpm(token: Token, stack: ExitStack) -> None:
    folder = token.folder
    # Debian installs the resource manager outside an ordinary user's PATH.
    environment = os.environ | token.variables | {"PATH": os.environ["PATH"] + ":/usr/sbin"}

    def start(command: str) -> None:
        server = stack.enter_context(subprocess.Popen(command.split(), env=environment))
        stack.callback(server.kill)

    sockets = f"--server type=unixio,path={folder}/tpm --ctrl type=unixio,path={folder}/tpm.ctrl"
    log = f"--log file={folder}/swtpm.log"
    start(f"swtpm socket --tpm2 --tpmstate dir={folder} --flags not-need-init,startup-clear {sockets} {log}")
    start(f"dbus-daemon --session --nofork --address=unix:path={folder}/bus")
    wait_for("the sockets", lambda: all((folder / name).exists() for name in ("tpm", "tpm.ctrl", "bus")))

    # A TPM holds only three loaded objects, so it needs a resource manager. For a real TPM, the kernel is one.
    start(f"tpm2-abrmd --session --allow-root --tcti=swtpm:path={folder}/tpm")
    wait_for("the resource manager", lambda: token.attempt("tpm2_getrandom --hex 4").returncode == 0)


def tpm_objects(token: Token) -> list[Any]:
    """Every object of a token of `tpm`, with all its attributes."""
    with closing(sqlite3.connect(token.folder / "tpm2_pkcs11.sqlite3")) as store:
        return store.execute("SELECT * FROM tobjects ORDER BY id").fetchall()
