"""A machine for each person, made of Linux namespaces. The scripts in `install_stand_ins` play apt and systemd."""

import fcntl
import os
import socket
import struct
import subprocess
import sys
from pathlib import Path

from install_pages import NODES, PEOPLE

HERE = Path(__file__).resolve().parent
# Mounts and processes end with the first process of the namespace.
UNSHARE = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/mnt/home"}
# Debian gives these IDs to nobody.
USER_IDS = dict.fromkeys(NODES, 0) | {who: 65000 + index for index, who in enumerate(PEOPLE)}
# Only ends a command that hangs. A debug build can need minutes for an ECDSA key.
COMMAND_SECONDS = 600
ISOLATED = "TALLY_TEST_ISOLATED"
SIOCSIFFLAGS = 0x8914
IFF_UP = 1


def isolate() -> None:
    """Starts this script again with its own mounts, processes and network."""
    if ISOLATED not in os.environ:
        unshare = [*UNSHARE, "--net"]
        if os.geteuid() != 0 or subprocess.run([*unshare, "true"], check=False).returncode != 0:
            sys.exit("this test needs root and the right to create namespaces, because each person gets a Unix user")
        if Path("/proc/swaps").read_text().splitlines()[1:]:
            sys.exit("this test needs a machine without swap, because it runs the programs in production mode")
        os.execvpe("unshare", [*unshare, sys.executable, "-B", *sys.argv], os.environ | {ISOLATED: "1"})

    assert os.getpid() == 1, f"unset {ISOLATED}"
    os.umask(0o022)
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


class Namespaces:
    """Implements `Machines`. Call `isolate` first."""

    def __init__(self, programs: Path, folder: Path) -> None:
        self.programs = programs
        self.folder = folder
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        for who in USER_IDS:
            (folder / who).mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=0755", "backups", folder / who], check=True)
            self.boot(who)

    def boot(self, who: str) -> None:
        paths = [HERE / "install_stand_ins/boot", self.programs, HERE.parents[1] / "deploy", self.folder / who]
        command = [*UNSHARE, *map(str, paths), str(USER_IDS[who])]
        machine = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=ENVIRONMENT)
        assert machine.stdout is not None
        assert machine.stdout.readline() == b"ready\n", f"the machine of {who} did not start"
        self.running[who] = machine

    def run(self, who: str, command: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        namespaces = f"/proc/{self.running[who].pid}/ns"
        enter = ["nsenter", f"--mount={namespaces}/mnt", f"--pid={namespaces}/pid_for_children"]
        become = ["setpriv", f"--reuid={USER_IDS[who]}", f"--regid={USER_IDS[who]}", "--clear-groups"]
        shell = ["env", f"--chdir={ENVIRONMENT['HOME']}", "setsid", "--wait", "bash", "-c", command]
        line = [*enter, *become, *shell]
        return subprocess.run(
            line, input=stdin, capture_output=True, env=ENVIRONMENT, timeout=COMMAND_SECONDS, check=False
        )

    def address(self, node: str) -> str:
        return f"{node}.example:{7101 + NODES.index(node)}"

    def lose(self, node: str) -> None:
        self.running[node].communicate()
        # The user `tally` may have another ID on the new machine.
        subprocess.run(["chown", "-R", "0:0", self.folder / node], check=True)
        self.boot(node)

    def print_journals(self) -> None:
        for node in NODES:
            print(f"--- {node}\n{self.run(node, 'tail -n 40 /run/machine/journal').stdout.decode()}")
