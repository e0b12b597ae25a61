"""The long run `systemd`: follows the manual with the Debian package, under a real systemd. It needs root."""

import argparse
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from runpy import run_path

from install_containers import OFFICE, Container, Containers, base_system, wait_for
from install_pages import INSTALL, NODES, OPS, Site, is_synced, steps

ROOT = Path(__file__).resolve().parents[2]
# /tmp is often in memory. The project's cache is no place for the base system, because only root can read that.
SCRATCH = Path("/var/tmp")
CACHE = Path("/var/cache/tigertally-tests")
CHECK = "tally cluster check"
# The kernel does this for a real TPM, which has room for only a few objects.
FREE_TPM = "tpm2_flushcontext --transient-object && tpm2_flushcontext --loaded-session"
# The exit status by which systemd reports that it could not load a unit's credentials.
EXIT_CREDENTIALS = "243"


def pack(programs: Path, scratch: Path) -> None:
    """Writes the package into `scratch`, without compression and with an empty bill of materials."""
    os.environ["DPKG_DEB_COMPRESSOR_TYPE"] = "none"
    with tempfile.TemporaryDirectory(dir=scratch) as folder:
        run_path(str(ROOT / "deploy/package.py"))["debian"](programs, b"{}", Path(folder), scratch)


def documented(word: str) -> list[str]:
    """Returns the commands of the first block in packages.md that contains `word`."""
    blocks: list[str] = re.findall(r"(?m)(?:^    .*\n)+", (ROOT / "docs/operate/packages.md").read_text())
    return next(block for block in blocks if word in block).replace("\\\n", "").splitlines()


def unit_property(machine: Container, name: str) -> str:
    return machine.must(f"systemctl show tallyd --value --property {name}").strip()


def units_run_from_their_first_start(containers: Containers) -> None:
    for node in NODES:
        machine = containers.machines[node]
        machine.must("systemctl is-enabled tallyd && systemctl is-active tallyd")
        assert unit_property(machine, "NRestarts") == "0", f"systemd had to restart {node}"


def node_signs_without_its_backup_path(site: Site, containers: Containers) -> None:
    machine = containers.machines["node-2"]
    machine.shut_down()
    (machine.root / "mnt/backups").rmdir()
    machine.boot(None)
    machine.must("systemctl is-active tallyd && test ! -e /mnt/backups")

    site.until("ops", f"{OPS} --json node status", lambda status: is_synced(status, len(NODES)))
    # The page's payment is under a limit, so it needs the vote of every node.
    site.sign()
    site.refused(machine.name, f"{CHECK} --wait 0", f"the backups of {machine.name}")

    machine.shut_down()
    machine.boot(containers.backups(machine.name))
    site.until(machine.name, CHECK)


def node_starts_with_a_sealed_pin(site: Site, containers: Containers) -> None:
    # The TPM runs elsewhere, so that it is there when the node's machine boots.
    containers.machines[OFFICE].must(
        "systemd-run --property Type=forking swtpm socket --daemon --tpm2 --tpmstate dir=/root"
        " --server type=tcp,port=2321 --ctrl type=tcp,port=2322 --flags not-need-init,startup-clear"
    )
    machine = containers.machines["node-1"]
    measure = f"tpm2_pcrextend 7:sha256={'07' * 32}"
    machine.must(measure)

    commands = documented("examples/tpm.conf") + documented("systemd-creds encrypt")
    machine.must(f"\n{FREE_TPM}\n".join(["set -e", *commands]))
    machine.must("test ! -e /etc/tigertally/pin && test ! -e /etc/tigertally/node.key")
    machine.must(f"tallyd-admin --check-config && {FREE_TPM}")

    # A playbook must not take the sealed secrets for missing ones.
    site.repeat(next(step for step in steps(INSTALL) if step.who == machine.name and step.action == "node init"))

    machine.shut_down()
    machine.boot(containers.backups(machine.name))
    site.until(machine.name, CHECK)
    site.sign()

    # After another measurement, the TPM must keep the secrets.
    machine.must(f"{FREE_TPM} && {measure}")
    machine.run("root", "systemctl restart tallyd")
    wait_for("the start to fail", lambda: unit_property(machine, "ExecMainStatus") == EXIT_CREDENTIALS)


def follow_manual(containers: Containers) -> None:
    site = Site(containers)
    site.install()
    site.check_rights()
    units_run_from_their_first_start(containers)

    site.replace()
    units_run_from_their_first_start(containers)

    for scenario in (node_signs_without_its_backup_path, node_starts_with_a_sealed_pin):
        print(scenario.__name__)
        scenario(site, containers)


def in_namespaces(scratch: Path) -> None:
    containers = Containers(base_system(CACHE), next(scratch.glob("*.deb")), scratch)
    try:
        containers.start()
        follow_manual(containers)
    except Exception:
        containers.print_journals()
        raise
    finally:
        containers.stop()
    print("all steps passed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder with the six programs and libtally_pkcs11.so")
    parser.add_argument("--in-namespaces", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.in_namespaces:
        in_namespaces(arguments.in_namespaces)
        return
    if os.geteuid() != 0:
        sys.exit("debootstrap and systemd-nspawn need root")

    os.umask(0o022)
    os.environ["PATH"] += ":/usr/sbin"
    subprocess.run([ROOT / "xtask/scripts/setup", "containers"], check=True)
    # The namespaces have no network to download it.
    base_system(CACHE)

    with tempfile.TemporaryDirectory(prefix="tigertally-systemd.", dir=SCRATCH) as scratch:
        pack(arguments.programs.resolve(), Path(scratch))
        # Every mount and every process ends with these namespaces, so the folder is then safe to delete.
        unshare = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        script = [sys.executable, "-Bu", *sys.argv, "--in-namespaces", scratch]
        sys.exit(subprocess.run(unshare + script, check=False).returncode)


if __name__ == "__main__":
    main()
