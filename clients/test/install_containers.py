"""Debian 12 machines in systemd-nspawn, each with systemd as its first process.

`Containers` needs root and private mount, network and PID namespaces. The machines share that network, which has only
a loopback interface.
"""

import hashlib
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from install_pages import NODES, PEOPLE

RELEASE = "bookworm"
# The machines reach no mirror, so they already have what the manual installs beside our package.
PACKAGES = "systemd,dbus,ca-certificates,procps,softhsm2,swtpm,tpm2-tools,libtss2-tcti-swtpm0"
# The machine on which each of PEOPLE is a Unix user.
OFFICE = "office"
# Where the machines look for a TPM, in place of a device.
TPM = "swtpm:host=127.0.0.1,port=2321"
# An ordinary machine has these system calls, but a container gets them only on request.
SYSTEM_CALLS = "@memlock landlock_create_ruleset landlock_add_rule landlock_restrict_self"
CGROUPS = Path("/sys/fs/cgroup")
# This only ends a run that hangs. Debug programs on a busy machine need minutes to create a key.
PATIENCE_SECONDS = 600


def execute(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def wait_for(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"gave up waiting for {what}"
        time.sleep(0.2)


def base_system(cache: Path) -> Path:
    """Returns the files of an empty machine, which the first call downloads."""
    base = cache / f"{RELEASE}-{hashlib.sha256(PACKAGES.encode()).hexdigest()[:16]}"
    if base.exists():
        return base

    # Other users must not reach its setuid programs, which get no updates.
    cache.mkdir(mode=0o700, parents=True, exist_ok=True)
    # Without a mirror, debootstrap uses Debian's own.
    mirrors = execute("apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian").split()
    with tempfile.TemporaryDirectory(dir=cache) as folder:
        partial = Path(folder, "system")
        debootstrap = ["debootstrap", "--variant=minbase", f"--include={PACKAGES}", RELEASE, str(partial), *mirrors[:1]]
        # Its mounts end with the namespace, so the folder is safe to delete after a failure.
        subprocess.run(["unshare", "--mount", *debootstrap], check=True)
        partial.rename(base)
    return base


class Container:
    """One machine. Its disk is an overlay on the base system."""

    def __init__(self, name: str, base: Path, scratch: Path) -> None:
        self.name = name
        self.folder = Path(tempfile.mkdtemp(prefix=f"tigertally-{name}-", dir=scratch))
        self.root = self.folder / "root"
        self.nspawn: subprocess.Popen[bytes] | None = None
        own_cgroup = Path("/proc/self/cgroup").read_text().partition("0::/")[2].strip()
        self.cgroup = CGROUPS / own_cgroup / self.folder.name

        for part in ("root", "upper", "work"):
            (self.folder / part).mkdir()
        layers = f"lowerdir={base},upperdir={self.folder}/upper,workdir={self.folder}/work"
        execute("mount", "--types=overlay", f"--options={layers}", "overlay", self.root)

        hosts = " ".join(f"{node}.example" for node in NODES)
        (self.root / "etc/hosts").write_text(f"127.0.0.1 localhost {hosts}\n")
        (self.root / "etc/hostname").write_text(f"{name}\n")
        (self.root / "etc/machine-id").write_text(f"{os.urandom(16).hex()}\n")
        (self.root / "etc/apt/sources.list").write_text("")

    def boot(self, backups: Path | None) -> None:
        command = [
            "systemd-nspawn",
            "--boot",
            f"--directory={self.root}",
            f"--machine={self.name}",
            "--console=read-only",
            f"--system-call-filter={SYSTEM_CALLS}",
            f"--setenv=SYSTEMD_TPM2_DEVICE={TPM}",
            # The host needs no systemd, and one that runs is left alone.
            "--register=no",
            "--keep-unit",
            "--link-journal=no",
            "--resolv-conf=off",
        ]
        if backups:
            command.append(f"--bind={backups}:/mnt/backups")

        # Each systemd manages everything below the control group in which it starts.
        self.cgroup.mkdir()
        in_cgroup = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', str(self.cgroup)]
        with (self.folder / "console").open("wb") as log:
            self.nspawn = subprocess.Popen(in_cgroup + command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_for(f"{self.name} to boot", self.has_booted)

    def has_booted(self) -> bool:
        assert self.nspawn and self.nspawn.poll() is None, (self.folder / "console").read_text()
        return self.systemd() is not None and self.run("root", "systemctl is-active multi-user.target").returncode == 0

    def systemd(self) -> int | None:
        """Returns the ID of the machine's first process, while it runs."""
        if self.nspawn is None:
            return None
        search = ["pgrep", "--parent", str(self.nspawn.pid), "--exact", "systemd"]
        found = subprocess.run(search, check=False, stdout=subprocess.PIPE).stdout
        return int(found) if found else None

    def run(self, user: str, command: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        home = "/root" if user == "root" else f"/home/{user}"
        environment = {
            "HOME": home,
            "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
            "SYSTEMD_TPM2_DEVICE": TPM,
            "TPM2TOOLS_TCTI": TPM,
        }
        enter = ["nsenter", f"--target={self.systemd()}", "--all", "--root"]
        log_in = ["setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups", "env", f"--chdir={home}"]
        return subprocess.run(
            [*enter, *log_in, "bash", "-c", command],
            check=False,
            input=stdin,
            capture_output=True,
            env=environment,
            start_new_session=True,
            timeout=PATIENCE_SECONDS,
        )

    def must(self, command: str) -> str:
        result = self.run("root", command)
        assert result.returncode == 0, f"{self.name}: {command}\n{result.stdout.decode()}{result.stderr.decode()}"
        return result.stdout.decode()

    def shut_down(self) -> None:
        # systemd takes this signal as a request to power off.
        self.stop(signal.SIGRTMIN + 4)

    def stop(self, how: int = signal.SIGKILL) -> None:
        if self.nspawn is None:
            return
        if systemd := self.systemd():
            os.kill(systemd, how)
        else:
            self.nspawn.terminate()
        self.nspawn.wait(PATIENCE_SECONDS)
        self.nspawn = None

        for cgroup, _, _ in os.walk(self.cgroup, topdown=False):
            Path(cgroup).rmdir()


class Containers:
    """The `Machines` of install_pages: one for each node, and one for all other people."""

    def __init__(self, base: Path, package: Path, scratch: Path) -> None:
        self.base = base
        self.package = package
        self.scratch = scratch
        self.machines: dict[str, Container] = {}

    def start(self) -> None:
        assert os.getpid() == 1, "these mounts belong in private namespaces"
        execute("ip", "link", "set", "lo", "up")
        # systemd-nspawn keeps its locks here.
        execute("mount", "--types=tmpfs", "tmpfs", "/run")
        # Debian 12 has only the unified hierarchy, and a container gets the layout that systemd-nspawn sees.
        if not (CGROUPS / "cgroup.controllers").exists():
            execute("mount", "--bind", CGROUPS / "unified", CGROUPS)

        office = self.add(OFFICE, None)
        office.must(f"apt-get install -y ./{self.package.name}")
        for person in PEOPLE:
            office.must(f"useradd --create-home --user-group --key HOME_MODE=0700 {person}")

        for node in NODES:
            self.backups(node).mkdir()
            execute("mount", "--types=tmpfs", "--options=mode=0755", "tmpfs", self.backups(node))
            self.add(node, self.backups(node))

    def add(self, name: str, backups: Path | None) -> Container:
        machine = self.machines[name] = Container(name, self.base, self.scratch)
        shutil.copy(self.package, machine.root / "root")
        machine.boot(backups)
        return machine

    def backups(self, node: str) -> Path:
        return self.scratch / f"{node}-backups"

    def run(self, who: str, command: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        if who in NODES:
            return self.machines[who].run("root", command, stdin)
        return self.machines[OFFICE].run(who, command, stdin)

    def address(self, node: str) -> str:
        return f"{node}.example:{7101 + NODES.index(node)}"

    def lose(self, node: str) -> None:
        self.machines[node].stop()
        machine = self.add(node, self.backups(node))
        # This takes the next user ID, so that the new user `tally` does not own the old backups by chance.
        machine.must("useradd --system --user-group earlier-service")

    def print_journals(self) -> None:
        for name, machine in self.machines.items():
            if name in NODES and machine.systemd():
                journal = machine.run("root", "journalctl --unit tallyd --lines 40 --output cat")
                print(f"--- {name}\n{journal.stdout.decode()}")

    def stop(self) -> None:
        for machine in self.machines.values():
            machine.stop()
