"""Checks the files in deploy/ that no test can run: the Kubernetes example, the image and the package's scripts."""

import copy
import json
import os
import re
import runpy
import subprocess
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path

import kubernetes_validate
import yaml

ROOT = Path(__file__).resolve().parents[3]
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
OBJECTS = {item["kind"]: item for item in yaml.safe_load_all((ROOT / "deploy/container/kubernetes.yaml").read_text())}
STATEFUL_SET = OBJECTS["StatefulSet"]
POD = STATEFUL_SET["spec"]["template"]["spec"]
KUBERNETES_VERSIONS = ("1.32", "1.37")


def shell(script: str, stubs: dict[str, str], *arguments: str) -> list[str]:
    """Runs a script in an empty directory, with some programs replaced. Returns the lines that it prints."""
    with tempfile.TemporaryDirectory() as folder:
        for name, body in stubs.items():
            Path(folder, name).write_text(f"#!/bin/sh\n{body}\n")
            Path(folder, name).chmod(0o755)
        environment = {"PATH": f"{folder}:{os.environ['PATH']}", "DPKG_ROOT": ""}
        command = ["sh", "-c", script, "script", *arguments]
        return subprocess.check_output(command, cwd=folder, env=environment, text=True).splitlines()


class Kubernetes(unittest.TestCase):
    def test_objects_match_the_api_schema(self) -> None:
        self.assertEqual(set(OBJECTS), {"Service", "StatefulSet"})
        for version in KUBERNETES_VERSIONS:
            for kind in ("Service", "StatefulSet"):
                self.assertEqual(kubernetes_validate.validate(OBJECTS[kind], version, strict=True), version)

    def test_sidecar_matches_the_api_schema_and_its_own_configuration(self) -> None:
        config, deployment = yaml.safe_load_all((ROOT / "deploy/container/kubernetes-agent.yaml").read_text())
        for version in KUBERNETES_VERSIONS:
            for item in (config, deployment):
                self.assertEqual(kubernetes_validate.validate(item, version, strict=True), version)
        (agent,) = deployment["spec"]["template"]["spec"]["initContainers"]
        self.assertEqual(agent["image"].partition(":")[2], VERSION)
        settings = tomllib.loads(config["data"]["agent.toml"])
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            self.assertEqual(settings["monitor_listen"], f"0.0.0.0:{agent[probe]['httpGet']['port']}")
        folders = {str(Path(file).parent) for file in (agent["command"][-1], settings["profile"], settings["socket"])}
        self.assertEqual(folders, {mount["mountPath"] for mount in agent["volumeMounts"]})

    def test_the_schema_rejects_a_misspelt_field(self) -> None:
        wrong = copy.deepcopy(STATEFUL_SET)
        wrong["spec"]["template"]["spec"]["securityContext"]["fsGruop"] = 1
        with self.assertRaises(kubernetes_validate.ValidationError):
            kubernetes_validate.validate(wrong, KUBERNETES_VERSIONS[-1], strict=True)

    def test_pod_meets_the_restricted_security_standard(self) -> None:
        for volume in POD["volumes"]:
            self.assertLessEqual(set(volume), {"name", "configMap", "secret", "emptyDir", "persistentVolumeClaim"})
        self.assertTrue(POD["securityContext"]["runAsNonRoot"])
        self.assertEqual(POD["securityContext"]["seccompProfile"], {"type": "RuntimeDefault"})
        for container in POD["containers"]:
            self.assertIs(container["securityContext"]["allowPrivilegeEscalation"], False)
            self.assertEqual(container["securityContext"]["capabilities"], {"drop": ["ALL"]})

    def test_every_mount_has_a_volume_and_every_image_has_this_version(self) -> None:
        volumes = [*POD["volumes"], *(claim["metadata"] for claim in STATEFUL_SET["spec"]["volumeClaimTemplates"])]
        mounts = {mount["name"] for container in POD["containers"] for mount in container["volumeMounts"]}
        self.assertEqual(mounts, {volume["name"] for volume in volumes})
        self.assertEqual({container["image"].partition(":")[2] for container in POD["containers"]}, {VERSION})
        self.assertIn(f"ARG VERSION={VERSION}\n", (ROOT / "deploy/container/Containerfile").read_text())

    def test_signal_goes_to_the_command_of_the_image(self) -> None:
        image = (ROOT / "deploy/container/Containerfile").read_text()
        program, arguments = map(json.loads, re.findall("^(?:ENTRYPOINT|CMD) (.*)", image, re.MULTILINE))
        command = " ".join(program + arguments)
        self.assertIn(f"node='{command}'", POD["containers"][1]["command"][-1])

    def test_node_is_signalled_once_for_each_certificate(self) -> None:
        # The certificate changes in minute 3, when the node is not running.
        stubs = {
            "sleep": "echo >> minutes; n=$(wc -l < minutes); echo $((n / 3)) > tls.crt; : > ca.crt; [ $n -lt 6 ]",
            "pkill": "n=$(wc -l < minutes); [ $n != 3 ] && echo $n $1",
        }
        script = POD["containers"][1]["command"][-1].replace("/run/tls/", "")
        self.assertEqual(shell(script, stubs), ["1 -HUP", "4 -HUP"])


class Package(unittest.TestCase):
    def test_scripts_obey_the_site_policy_and_keep_the_unit_enabled(self) -> None:
        stubs = {name: f"echo {name} $1" for name in ("systemctl", "deb-systemd-invoke", "rm")}
        stubs |= {"systemd-sysusers": "", "systemd-tmpfiles": ""}
        for name, action, expected in (
            ("postinst", "configure", ["systemctl daemon-reload", "deb-systemd-invoke try-restart"]),
            ("prerm", "upgrade", []),
            ("prerm", "remove", ["deb-systemd-invoke stop"]),
            ("postrm", "remove", ["systemctl daemon-reload"]),
            ("postrm", "purge", ["rm -f"]),
        ):
            script = (ROOT / "deploy/deb" / name).read_text().replace("/run/systemd/system", ".")
            self.assertEqual(shell(script, stubs, action), expected)

    def test_unit_has_no_start_limit(self) -> None:
        unit = (ROOT / "deploy/systemd/tallyd.service").read_text()
        self.assertEqual(re.findall("^StartLimit.*", unit, re.MULTILINE), ["StartLimitIntervalSec=0"])

    def test_admin_command_prefers_a_sealed_secret_and_stops_if_it_stays_sealed(self) -> None:
        script = (ROOT / "deploy/systemd/tallyd-admin").read_text().replace("/etc/tigertally/", "").replace("/run/", "")
        script = f"echo plain | tee pin > node.key; touch pin.cred\n{script}"
        stubs = {"id": "echo 0", "find": "", "chown": "", "rm": "", "setpriv": "cat $CREDENTIALS_DIRECTORY/*"}
        lines = shell(script, stubs | {"systemd-creds": "echo $1 $2 $3 > $4"})
        self.assertEqual(lines, ["decrypt --name=tally.pin pin.cred", "plain"])
        with self.assertRaises(subprocess.CalledProcessError):
            shell(script, stubs | {"systemd-creds": "exit 1"})


class Reproducibility(unittest.TestCase):
    def test_base_image_is_pinned(self) -> None:
        self.assertRegex((ROOT / "deploy/container/Containerfile").read_text(), r"\nARG BASE=\S+@sha256:[0-9a-f]{64}\n")

    def test_only_the_recorded_compilers_build(self) -> None:
        package = str(ROOT / "deploy/package.py")
        recorded = runpy.run_path(package)
        rustc = f"echo rustc {recorded['RUSTC_VERSION']}"
        stubs = {"rustc": rustc, "cc": f"echo cc {recorded['GCC_VERSION']}", "git": "", "cargo": "echo builds; exit 1"}
        for other, expected in (
            ({}, "builds"),
            ({"rustc": f"{rustc}-nightly"}, "packages are built with rustc"),
            ({"cc": "echo cc 4.9.2"}, "packages are built with cc"),
        ):
            self.assertIn(expected, shell('"$@" 2>&1 || true', stubs | other, sys.executable, package)[0])

    def test_comparison_finds_empty_builds_a_missing_file_and_a_changed_byte(self) -> None:
        compare = runpy.run_path(str(ROOT / "deploy/reproduce.py"))["compare"]
        for first, second, expected in (
            ({}, {}, "no files"),
            ({"a": "1"}, {"a": "1", "b": "2"}, "differ in b$"),
            ({"a": "1", "b": "2"}, {"a": "1", "b": "3"}, "differ in b$"),
            ({"a": "1"}, {"a": "1"}, None),
        ):
            with tempfile.TemporaryDirectory() as one, tempfile.TemporaryDirectory() as two:
                for folder, files in ((one, first), (two, second)):
                    for name, text in files.items():
                        Path(folder, name).write_text(text)
                        os.utime(Path(folder, name), (0, 0))
                if expected:
                    self.assertRaisesRegex(SystemExit, expected, compare, Path(one), Path(two))
                else:
                    compare(Path(one), Path(two))


if __name__ == "__main__":
    unittest.main()
