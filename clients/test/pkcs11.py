"""Runs the recipes of the PKCS#11 module's page with the real tools, through an agent."""

import os
import re
import subprocess
import sys
import unittest
import zipfile
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import agents
import cluster
import pkcs11_host
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature

PAGE = "docs/integrate/pkcs11.md"
CREATE, PKCS11_TOOL, OPENSSL, SSH, JARSIGNER, OSSLSIGNCODE = cluster.code_blocks(PAGE, "sh")
EC, RSA, PSS = "p11-ec", "p11-rsa", "p11-pss"
DENIED, LIMITED, APPROVED, HIDDEN, MESSAGES = "p11-denied", "p11-limited", "p11-approved", "p11-hidden", "p11-messages"
EDWARDS = "p11-edwards"
LISTED = (EC, RSA, PSS, EDWARDS, DENIED, LIMITED, APPROVED, MESSAGES)
CONFIGURATION = cluster.code_blocks(PAGE, "toml")[0]
RULE = cluster.code_blocks(PAGE, "cedar")[0]
RULES = "".join(RULE.replace('"ca', f'"{key}') for key in (EC, RSA, PSS, LIMITED, HIDDEN))
RULES += '@approvals("2 of treasury")' + RULE.replace('"ca', f'"{APPROVED}')
RULES += RULE.replace('"ca', f'"{EDWARDS}').replace("sign_raw", "sign_message")
LIMITS = f'[[limit]]\nid = "p11-count"\nkey = "{LIMITED}"\naction = "sign_raw"\ncount = 1\nper = "1d"\n'
PSS_OPTIONS = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:32"
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
SIGN = PKCS11_TOOL.split("\n", 1)[1]
# Holds the agent once it has started.
AGENT: list[agents.Agent] = []


def folder() -> Path:
    return cluster.shared().folder / "pkcs11"


def module() -> Path:
    return cluster.shared().programs / "libtally_pkcs11.so"


def shell(script: str, key: str = "", succeeds: bool = True) -> str:
    """Runs commands as a reader of the page would, and returns all of their output."""
    shared = cluster.shared()
    variables = {"KEY": key, "MODULE": str(module()), "PATH": f"{shared.programs}:{os.environ['PATH']}"}
    # The variable is always set, so that no test reaches an agent that the machine itself runs.
    variables["TALLY_AGENT_SOCKET"] = str(AGENT[0].socket if AGENT else folder() / "absent.sock")
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script],
        cwd=folder(),
        env=shared.environment | variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    # Larger codes mean that a signal has killed a program.
    expected = range(1) if succeeds else (*range(1, 128), 255)
    assert done.returncode in expected, f"{script}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def setUpModule() -> None:
    shared = cluster.shared()
    folder().mkdir(exist_ok=True)
    # Larger than the buffer of pkcs11-tool, which therefore signs it in parts.
    (folder() / "release.tar").write_bytes(bytes(range(250)) * 40)
    shell(f"openssl req -x509 {NEW_KEY} -keyout root.key -subj /CN=Root -out root.pem")
    changes = {RSA: ("ecdsa-p256", "rsa-3072-pkcs1"), PSS: ("ecdsa-p256", "rsa-3072"), MESSAGES: ("raw", "message")}
    changes[EDWARDS] = ("ecdsa-p256 --purpose raw", "ed25519 --purpose message")
    settings = 'tool_wait = "10m"\n'
    for key in (*LISTED, HIDDEN):
        shell(CREATE.replace("KEY=ca", "").replace(*changes.get(key, ("", ""))), key)
    for key in LISTED:
        settings += CONFIGURATION.split("\n\n")[1].replace("keys.ca", f"keys.{key}")
        if key in (EC, RSA):
            settings += f'certificate = "{folder() / key}.chain"\n'
    for key in (EC, RSA, PSS):
        (folder() / f"{key}.pem").write_text(shared.run(f"key export {key} --format pem"))
        issue = "openssl x509 -new -force_pubkey $KEY.pem -subj /CN=$KEY -CA root.pem -CAkey root.key"
        shell(f"{issue} | cat - root.pem > $KEY.chain", key)
    # The JSON API may use this key, but tools may not.
    settings += f"[keys.{HIDDEN}]\n"
    AGENT.append(
        unittest.enterModuleContext(agents.Agent(shared.programs, shared.profile, folder() / "agent", settings))
    )


class Case(unittest.TestCase):
    @contextmanager
    def makes_requests(self, counts: dict[str, int]) -> Iterator[None]:
        """Checks how many requests for each key the block adds to the audit logs. Other keys must get none."""

        def requests() -> set[tuple[str, str]]:
            events = cluster.shared().events("request.asked")
            return {(event["key"], event["request"]) for event in events if event.get("key") in (*LISTED, HIDDEN)}

        before = requests()
        yield
        self.assertEqual(Counter(key for key, _ in requests() - before), counts)

    def verify(self, key: str, options: str = "-sha256") -> None:
        verify = f"openssl dgst {options} -verify $KEY.pem -signature release.sig release.tar"
        self.assertIn("Verified OK", shell(f"{verify} && rm release.sig", key))


class Tools(Case):
    def test_only_the_keys_for_tools_are_visible(self) -> None:
        listing = shell(PKCS11_TOOL, EC)
        self.verify(EC)
        keys = re.findall(r"Private Key Object.*\n +label: +(.*)", listing)
        self.assertEqual(sorted(keys), sorted(LISTED))
        self.assertEqual(listing.count("Certificate Object"), 3)
        self.assertNotIn("tally-pkcs11:", listing)
        with self.makes_requests({}):
            self.assertIn("Private key not found", shell(SIGN, HIDDEN, succeeds=False))
            output = shell(OPENSSL, HIDDEN, succeeds=False)
        self.assertIn("object not found", output)
        self.assertNotIn("tally-pkcs11:", output)

    def test_the_setup_needs_no_new_rule_on_a_development_cluster(self) -> None:
        shared = cluster.shared()
        self.assertIn(RULE, (shared.directory / "policy/policy.cedar").read_text())
        shell(CREATE)
        (folder() / "page.toml").write_text(CONFIGURATION.replace("my-cluster", str(shared.directory)))
        self.assertIn("is valid", shell("tally agent --config page.toml --check"))

    def test_pkcs11_tool_signs_with_each_hash_and_padding(self) -> None:
        cases = {
            EC: {"ECDSA-SHA384": "-sha384", "ECDSA-SHA512": "-sha512"},
            RSA: {f"SHA{bits}-RSA-PKCS": f"-sha{bits}" for bits in (256, 384, 512)},
            PSS: {"SHA256-RSA-PKCS-PSS": f"-sha256 {PSS_OPTIONS}"},
        }
        with self.makes_requests({key: len(mechanisms) for key, mechanisms in cases.items()}):
            for key, mechanisms in cases.items():
                for mechanism, options in mechanisms.items():
                    shell(SIGN.replace("ECDSA-SHA256", mechanism), key)
                    self.verify(key, options)

    def test_pkcs11_tool_signs_a_message_with_ed25519(self) -> None:
        with self.makes_requests({EDWARDS: 1}):
            shell(SIGN.replace("ECDSA-SHA256", "EDDSA"), EDWARDS)
        shell("tally key export $KEY --format pem > $KEY.pem", EDWARDS)
        shell("openssl pkeyutl -verify -rawin -pubin -inkey $KEY.pem -in release.tar -sigfile release.sig", EDWARDS)
        point = cluster.shared().tally(f"key show {EDWARDS}")["public_key"][-64:]
        self.assertIn(point, shell(PKCS11_TOOL.splitlines()[0]))

    def test_the_newest_version_of_a_key_signs(self) -> None:
        shared = cluster.shared()
        settings = "[keys.rotated]\ntools = true\n"
        for version, key in enumerate((HIDDEN, EC), 1):
            pin = shared.tally(f"key show {key}")["public_key"]
            settings += f'versions.{version} = {{ key = "{key}", public_key = "{pin}" }}\n'
        with agents.Agent(shared.programs, shared.profile, folder() / "agent", settings) as agent:
            shell(f"TALLY_AGENT_SOCKET={agent.socket}\n{SIGN}", "rotated")
        self.verify(EC)

    def test_openssl_runs_a_certificate_authority(self) -> None:
        with self.makes_requests({EC: 2, RSA: 2, PSS: 2}):
            for key, options in ((EC, ""), (RSA, ""), (PSS, PSS_OPTIONS)):
                shell(OPENSSL.replace("-days", f"{options} -days"), key)
                as_a_client = "-purpose sslserver -verify_hostname server.example.com"
                shell(f"openssl verify -check_ss_sig {as_a_client} -CAfile ca.pem server.pem")
                shell("openssl x509 -in ca.pem -noout -pubkey | cmp - $KEY.pem", key)

    def test_ssh_keygen_issues_a_certificate(self) -> None:
        shell("ssh-keygen -q -t ed25519 -N '' -f alice")
        with self.makes_requests({EC: 1, RSA: 1}):
            for key in (EC, RSA):
                shell(SSH, key)
                # ssh-keygen verifies a certificate when it reads it.
                fingerprint = shell("ssh-keygen -l -f ca.pub").split()[1]
                self.assertRegex(shell("ssh-keygen -L -f alice-cert.pub"), f"Signing CA: .* {re.escape(fingerprint)}")

    def test_the_packaged_example_configuration_is_valid(self) -> None:
        example = (cluster.ROOT / "deploy/systemd/agent.toml").read_text()
        changes = {"profile.toml": cluster.shared().profile, "keys.ca": f"keys.{EC}", "/run/tally-agent/USER/": ""}
        changes |= {"# certificate": "certificate", "ca-chain.pem": f"{EC}.chain"}
        for old, new in changes.items():
            self.assertIn(old, example)
            example = example.replace(old, str(new))
        (folder() / "example.toml").write_text(example)
        shell("tally agent --config example.toml --check")

    def test_length_queries_forks_threads_and_mistakes_of_a_host(self) -> None:
        with self.makes_requests({EC: 4}):
            output = shell(f'"{sys.executable}" -B "{pkcs11_host.__file__}" "$MODULE" $KEY', EC)
        *signatures, explanation = output.splitlines()
        self.assertIn("must set CKF_OS_LOCKING_OK", explanation)
        self.assertEqual(len(signatures), 4)
        (folder() / "message").write_bytes(pkcs11_host.MESSAGE)
        for signature in signatures:
            (folder() / "host.sig").write_bytes(encode_dss_signature(int(signature[:64], 16), int(signature[64:], 16)))
            shell("openssl dgst -sha256 -verify $KEY.pem -signature host.sig message", EC)


class Refusals(Case):
    def rejected(self, key: str, reason: str) -> str:
        """Returns the module's explanation."""
        output = shell(SIGN, key, succeeds=False)
        self.assertIn("(0x200)", output)
        (line,) = re.findall(f"^tally-pkcs11: cannot sign with {key}: .*", output, re.MULTILINE)
        self.assertIn(reason, line)
        return line

    def test_a_denial_is_explained_by_the_module_and_the_agent(self) -> None:
        line = self.rejected(DENIED, "POLICY_DENIED")
        (request,) = re.findall("[0-9a-f]{32}", line)
        cluster.wait_for("the denial in the audit log", lambda: request in cluster.shared().requests(DENIED))
        self.assertIn(request, AGENT[0].log())
        self.assertEqual(cluster.shared().signatures(DENIED), [])

    def test_a_limit_counts_a_signature_once(self) -> None:
        shell(SIGN, LIMITED)
        self.rejected(LIMITED, "VELOCITY_LIMIT")
        self.assertEqual(len(cluster.shared().signatures(LIMITED)), 1)

    def test_a_freeze_stops_signing_until_it_is_lifted(self) -> None:
        with cluster.shared().frozen(EC):
            self.rejected(EC, "FROZEN")
        shell(SIGN, EC)
        self.verify(EC)

    def test_a_call_blocks_until_it_is_approved(self) -> None:
        shared = cluster.shared()

        def waiting() -> list[str]:
            assert not tool.done(), tool.result()
            return [event["request"] for event in shared.events("request.waiting") if event["key"] == APPROVED]

        with ThreadPoolExecutor(1) as threads:
            tool = threads.submit(shell, SIGN, APPROVED)
            request = cluster.wait_for("the request", waiting)[0]
            shared.approve(request)
            tool.result()
        self.assertEqual(shared.signatures(APPROVED), [request])

    def test_another_padding_hash_or_purpose_makes_no_request(self) -> None:
        cases = (
            (PSS, OPENSSL, "its scheme is rsa-3072, but the mechanism needs rsa-3072-pkcs1"),
            (RSA, OPENSSL.replace("-days", f"{PSS_OPTIONS} -days"), "but the mechanism needs rsa-3072\n"),
            (RSA, OPENSSL.replace("-days", "-sha1 -days"), "must be a DigestInfo of SHA-256"),
            (EC, SIGN.replace("ECDSA-SHA256", "ECDSA"), "must be a digest of 32, 48 or 64 bytes"),
            (MESSAGES, SIGN, "needs a key with the purpose raw"),
        )
        with self.makes_requests({}):
            for key, script, cause in cases:
                self.assertIn(cause, shell(script, key, succeeds=False))

    def test_an_absent_agent_is_named(self) -> None:
        for script in (SIGN, OPENSSL, 'ssh-keygen -D "$MODULE"'):
            output = shell(f"TALLY_AGENT_SOCKET=absent.sock\n{script}", EC, succeeds=False)
            self.assertIn("tally-pkcs11: cannot connect to the agent at absent.sock: No such file", output)
            self.assertIn("with `socket` in its configuration", output)


@cluster.long_run
class AnotherKey(unittest.TestCase):
    def test_its_rule_is_added_with_a_short_time_lock(self) -> None:
        # The nodes read `delay_max` when they start, so this needs its own cluster.
        own = cluster.Cluster(cluster.shared().programs, folder() / "own")
        (own.folder / "my-cluster").symlink_to(own.directory)
        (own.folder / "rule.cedar").write_text(RULE.replace('"ca', '"other'))
        enter = f'cd own; export TALLY_PROFILE="{own.profile}" TMPDIR="$PWD"\n'
        shorten, add = cluster.code_blocks("docs/concepts/policy.md", "sh")
        shell(enter + shorten)
        with own:
            shell(enter + add)
            cluster.wait_for(
                "the new bundle",
                lambda: {node["bundle_version"] for node in own.tally("node status", range(7))["nodes"]} == {2},
            )
            shell(enter + CREATE.replace("KEY=ca", ""), "other")
            self.assertEqual(own.tally(f"sign other --raw-digest {'ab' * 32}")["rule"], "other-signs")


@cluster.long_run
class Java(Case):
    def test_jarsigner_signs_with_the_whole_chain(self) -> None:
        for key in (EC, RSA):
            with zipfile.ZipFile(folder() / "app.jar", "w") as jar:
                jar.writestr("hello.txt", "hello")
            with self.subTest(key), self.makes_requests({key: 1}):
                shell(JARSIGNER, key)
                report = shell("jarsigner -J-Duser.language=en -verify -verbose -certs app.jar")
                for text in ("jar verified.", f"X.509, CN={key}", "X.509, CN=Root"):
                    self.assertIn(text, report)

    def test_a_program_signs_through_sun_pkcs11(self) -> None:
        shell(JARSIGNER.splitlines()[0])
        for key, algorithm in ((EC, "SHA256withECDSA"), (RSA, "SHA256withRSA")):
            program = cluster.code_blocks(PAGE, "java")[0].replace("SHA256withECDSA", algorithm)
            (folder() / "Sign.java").write_text(program)
            with self.subTest(key), self.makes_requests({key: 1}):
                shell('java Sign.java "$KEY" release.tar release.sig', key)
                self.verify(key)


if __name__ == "__main__":
    cluster.main(RULES, LIMITS)
