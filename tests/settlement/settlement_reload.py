"""The agent, the collector, the sender and the reconciler take up new files and configurations while they run."""

import base64
import http.client
import json
import os
import re
import secrets
import shutil
import signal
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import cluster
import settlement
import settlement_send
from agents import Agent
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from settlement import Key, Reconciler

RULES = """
@id("reload-tools") permit (principal in Group::"payouts", action == Action::"sign_raw", resource == Key::"reload-tool");
@id("reload-cards") permit (principal in Group::"payouts", action == Action::"tokenize", resource == Domain::"reload-cards");
"""
TOOL_KEY = "[keys.reload-tool]\ntools = true\n"
TLS = '[tls]\ncert = "tls/cert.pem"\nkey = "tls/key.pem"\n'
# The four programs must start, and read their files once more, within this time.
SHORT_LIFE = timedelta(seconds=20)
DAY = timedelta(days=1)
PEM = serialization.Encoding.PEM


def setUpModule() -> None:
    cluster.shared().tally("key create reload-tool --backing hsm --scheme ecdsa-p256 --purpose raw")
    cluster.shared().tally("domain create reload-cards --home node-1 --reuse random")


def replace(file: Path, text: str) -> None:
    new = file.with_suffix(".new")
    new.touch(0o600)
    new.write_text(text)
    new.replace(file)


def issue(public_key: Any, names: Any, expiry: datetime) -> str:
    """A certificate from the cluster's CA."""
    directory = cluster.shared().directory
    authority = x509.load_pem_x509_certificate((directory / "ca.pem").read_bytes())
    key: Any = serialization.load_pem_private_key((directory / "ca.key").read_bytes(), None)
    subject = x509.Name.from_rfc4514_string("CN=reload")
    builder = x509.CertificateBuilder(
        authority.subject, subject, public_key, x509.random_serial_number(), expiry - 2 * DAY, expiry
    )
    builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return builder.sign(key, hashes.SHA256()).public_bytes(PEM).decode()


def renew(profile: Path, expiry: datetime) -> None:
    file = profile.with_name("client.pem")
    old = x509.load_pem_x509_certificate(file.read_bytes())
    names = old.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    replace(file, issue(old.public_key(), names, expiry))


def copy_profile(name: str) -> Path:
    folder = settlement.new_folder()
    shutil.copy(cluster.shared().directory / "ca.pem", folder)
    shutil.copytree(cluster.shared().directory / name, folder / name)
    return folder / name / "profile.toml"


def link_listener_files(folder: Path, life: timedelta = DAY, host: str = "localhost") -> str:
    """Points the link `tls` at a new key and certificate, as Kubernetes does. Returns the certificate."""
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = issue(key.public_key(), [x509.DNSName(host)], datetime.now(UTC) + life)
    target = settlement.new_folder()
    replace(target / "cert.pem", certificate)
    private = key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    replace(target / "key.pem", private.decode())
    (folder / "next").symlink_to(target)
    (folder / "next").replace(folder / "tls")
    return certificate


@dataclass
class Running:
    """One of the four programs."""

    process: subprocess.Popen[Any]
    config: Path
    log: Path

    def logged(self, pattern: str, earlier: int = 0) -> str:
        """Waits for a match in the log, after `earlier` ones."""

        def matches() -> list[str]:
            assert self.process.poll() is None, self.log.read_text()
            return re.findall(pattern, self.log.read_text())[earlier:]

        return cluster.wait_for(f"{pattern} in {self.log}", matches)[0]

    def reload(self, old: str = "", new: str = "") -> str:
        """Edits the configuration, sends SIGHUP, and returns the result. A refused edit is undone."""
        text = self.config.read_text()
        assert old in text, text
        replace(self.config, text.replace(old, new, 1))
        earlier = self.log.read_text().count(": configuration: ")
        self.process.send_signal(signal.SIGHUP)
        result = self.logged(": configuration: (.*)\n", earlier)
        if result != "reloaded":
            replace(self.config, text)
        return result


def running_agent(agent: Agent) -> Running:
    return Running(agent.process, agent.config, agent.folder / "agent.log")


class Collector:
    def __init__(self, profile: Path, settings: str = "") -> None:
        self.folder = settlement.new_folder()
        self.shop_key = ed25519.Ed25519PrivateKey.generate()
        self.config = self.folder / "collect.toml"
        self.config.write_text(
            f'profile = "{profile}"\nlisten = "127.0.0.1:0"\nurl = "https://pay.example.com"\n'
            f'attempts_per_ip = 60000\n{settings}[[shop]]\nname = "tea"\ndomains = ["reload-cards"]\norigins = []\n'
            f'keys = ["ed25519:{self.shop_key.public_key().public_bytes_raw().hex()}"]\n'
        )
        self.command = [str(cluster.shared().programs / "tally-collect"), "serve", "--config", str(self.config)]

    @contextmanager
    def run(self) -> Iterator[Running]:
        with start(self.command, self.config) as running:
            self.port = int(running.logged(r"listening on 127.0.0.1:(\d+)\n"))
            yield running

    def submit(self) -> int:
        """Posts a card with a new ticket, and returns the status."""
        claims = {"id": secrets.token_hex(16), "audience": "https://pay.example.com/shops/tea", "subject": "ada"}
        payload = json.dumps({**claims, "domain": "reload-cards", "expires_at_ms": int(time.time() + 600) * 1000})
        kind = "application/vnd.tally.ticket.v1+json"
        signature = self.shop_key.sign(f"DSSEv1 {len(kind)} {kind} {len(payload)} {payload}".encode())
        ticket = ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in (payload.encode(), signature))
        card = {"number": "4242424242424242", "expiry": "2090-04", "cvv": "739", "holder": "Ada"}
        body = json.dumps(card | {"ticket": ticket, "nonce": secrets.token_hex(16)})
        with closing(http.client.HTTPConnection("127.0.0.1", self.port)) as connection:
            connection.request("POST", "/shops/tea/cards", body, {"Content-Type": "application/json"})
            with connection.getresponse() as response:
                return response.status


@contextmanager
def start(command: list[str], config: Path) -> Iterator[Running]:
    log = config.with_suffix(".log")
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield Running(process, config, log)
        finally:
            process.kill()


@contextmanager
def under_load(*calls: Callable[[], None]) -> Iterator[None]:
    """Repeats each call in a thread during the block, and once more after it."""
    is_over = threading.Event()

    def repeat(call: Callable[[], None]) -> None:
        while not is_over.is_set():
            call()
        call()

    with ThreadPoolExecutor(len(calls)) as pool:
        results = pool.map(repeat, calls)
        try:
            yield
        finally:
            is_over.set()
        list(results)


class Reloads(settlement_send.SendTest):
    def agent(self, settings: str, profile: Path | None = None) -> Agent:
        shared = cluster.shared()
        return Agent(shared.programs, profile or shared.profile, shared.folder, settings)

    def pay_through(self, program: settlement.Program) -> Any:
        payment = settlement_send.new_id()
        self.sender.add(payment)
        return self.sender.wait_for(program, payment, state="paid")

    def test_all_programs_work_through_an_expiry_and_through_sighup(self) -> None:
        self.use_key("reload")
        profile = copy_profile("client")
        auditor = copy_profile("reconciler")
        self.sender.configure(profile=str(profile))
        reconciler = Reconciler(self.chain, self.key, auditor=str(auditor), profiles=[str(auditor)])
        # With the logs already read, the first report does not depend on the other tests.
        reconciler.run()
        collector = Collector(profile)
        expiry = datetime.now(UTC) + SHORT_LIFE
        for file in (profile, auditor):
            renew(file, expiry)
        following = self.enterContext(reconciler.follow())
        sending = self.enterContext(self.sender.start())
        agent = self.enterContext(self.agent(TOOL_KEY, profile))
        programs = {
            "agent": running_agent(agent),
            "collector": self.enterContext(collector.run()),
            "sender": Running(sending.process, self.sender.file, sending.errors),
            "reconciler": Running(following.process, reconciler.file, following.errors),
        }
        sending.wait_for("the outbox", (self.sender.folder / "send.db").exists)
        reconciler.wait_for_report("a report", bool)

        def sign() -> None:
            reply = agent.call("POST", "/v1/transit/sign/reload-tool", {"input": "aGk="})
            self.assertEqual(reply.status, 200, reply.body)

        def store_card() -> None:
            self.assertEqual(collector.submit(), 200, programs["collector"].log.read_text())

        with under_load(sign, store_card, lambda: self.pay_through(sending)):
            for file in (profile, auditor):
                renew(file, expiry + DAY)
            for program in programs.values():
                program.logged("certificates of .*: reloaded")
            cluster.wait_for("the expiry", lambda: datetime.now(UTC) > expiry)
        request = self.pay_through(sending)["request_id"]
        report = reconciler.wait_for_report("the payment", lambda report: request in json.dumps(report["requests"]))
        self.assertEqual(report["findings"], [])
        for file in (following.output, *(program.log for program in programs.values())):
            self.assertNotRegex(file.read_text(), "UNKNOWN_CLIENT|expired|stay in use")

        policy = shutil.copytree(cluster.shared().directory / "policy", settlement.new_folder() / "policy")
        replace(policy / "policy.cedar", (policy / "policy.cedar").read_text() + "// Another bundle.\n")
        for name, old, new in (
            ("agent", "127.0.0.1:0", "127.0.0.2:0"),
            ("agent", "agent.sock", "other.sock"),
            ("agent", str(profile), str(auditor)),
            ("agent", TOOL_KEY, f'[send]\nconfig = "{self.sender.file}"\n'),
            ("collector", "127.0.0.1:0", "127.0.0.2:0"),
            ("collector", str(profile), str(auditor)),
            ("sender", "send.db", "other.db"),
            ("sender", 'key = "reload"', 'key = "send"'),
            ("sender", "eip155:1", "eip155:10"),
            ("sender", str(profile), str(auditor)),
            ("reconciler", "reconcile.db", "other.db"),
            ("reconciler", str(cluster.shared().bundle), str(policy)),
            ("reconciler", str(auditor), str(profile)),
        ):
            self.assertIn("needs a restart", programs[name].reload(old, new), (name, new))
        with under_load(sign, store_card):
            for program in programs.values():
                self.assertIn("the old one stays in use", program.reload(" = ", " "))
                self.assertEqual(program.reload(), "reloaded")
        # The earlier submissions still count.
        self.assertEqual(programs["collector"].reload("ip = 60000", "ip = 2"), "reloaded")
        self.assertEqual(collector.submit(), 429)

    def test_endpoints_follow_their_files_and_an_added_key_is_guarded(self) -> None:
        url_file = self.sender.folder / "url"
        rpc = [{"name": "anvil", "url_file": str(url_file)}]
        proxy = self.proxy()
        replace(url_file, self.chain.url)
        self.sender.configure(rpc=rpc)
        sending = self.enterContext(self.sender.start())
        self.pay_through(sending)
        sender = Running(sending.process, self.sender.file, sending.errors)

        proxy.chain_id = 10
        replace(url_file, proxy.url)
        sender.logged("stay in use: endpoint anvil serves eip155:10")
        self.pay_through(sending)
        self.assertEqual(self.sent, [])
        proxy.chain_id = None
        sender.logged("`rpc`: reloaded")
        self.assertEqual(self.pay_through(sending)["transaction"], self.sent[0]["hash"])
        self.assertEqual(sending.errors.read_text().count("stay in use"), 1)
        self.assertEqual(sender.reload('max_fee = "0.01"', 'max_fee = "0.000000001"'), "reloaded")
        payment = settlement_send.new_id()
        self.sender.add(payment)
        self.sender.wait_for(sending, payment, reason="FEE_CAP")
        sending.kill()

        added = Key()
        self.chain.fund(added.address())
        reconciler = Reconciler(self.chain, self.key, added)
        reconciler.config["chain"][0]["rpc"] = rpc
        added_section = reconciler.config["key"].pop()
        added.pay(self.chain)
        proxy.chain_id = 10
        following = self.enterContext(reconciler.follow())
        reconciler.wait_for_report("the wrong chain", lambda report: "eip155:10" in json.dumps(report["doubts"]))
        replace(url_file, self.chain.url)
        reconciler.wait_for_report("the right chain", lambda report: report["chains"][0]["endpoints"])
        reconciler.config["key"].append(added_section)
        reconciler.arguments()
        self.assertEqual(Running(following.process, reconciler.file, following.errors).reload(), "reloaded")
        theft = self.chain.spend(added.steal(), to=settlement.VENDOR, value=1)
        following.wait_for("the freeze", added.is_frozen_everywhere)
        report = reconciler.wait_for_report("the finding", lambda report: report["findings"])
        self.assertEqual([theft in json.dumps(finding) for finding in report["findings"]], [True])
        added.unfreeze()

    def test_a_token_is_replaced_on_open_connections_although_other_files_are_broken(self) -> None:
        profile = copy_profile("client")
        agent = self.enterContext(self.agent(f'[send]\nconfig = "{self.sender.file}"\n', profile))
        running = running_agent(agent)
        connection = self.enterContext(closing(agent.connect()))

        def read_key(token: str) -> int:
            connection.request("GET", "/v1/keys/reload-tool", headers={"Authorization": f"Bearer {token}"})
            with connection.getresponse() as response:
                response.read()
                return response.status

        self.assertEqual(read_key(agent.token), 404)
        self.assertEqual(running.reload("[send]", TOOL_KEY + "[send]"), "reloaded")
        self.assertEqual(read_key(agent.token), 200)
        # The key is in the cache by now, and a new pin still applies to it.
        pin = f'public_key = "{"00" * 32}"\n'
        self.assertIn("PIN_MISMATCH", running.reload(TOOL_KEY, TOOL_KEY + pin))
        self.assertIn("KEY_NOT_FOUND", running.reload("reload-tool", "mistyped"))
        certificate = f'certificate = "{profile.with_name("client.pem")}"\n'
        self.assertIn("CERTIFICATE_MISMATCH", running.reload(TOOL_KEY, TOOL_KEY + certificate))
        self.sender.configure(state="other.db")
        self.assertIn("[send]: a change of `state` needs a restart", running.reload(TOOL_KEY, ""))

        replace(agent.token_file, "short")
        renew(profile, datetime.now(UTC) - DAY)
        self.assertIn("the old one stays in use", running.reload())
        running.logged("certificates of the agent: the old files stay in use: .* valid only from")
        running.logged("`token_file`: the old files stay in use: .* must hold one access token")
        replace(agent.config, "half edited")
        self.assertEqual(read_key(agent.token), 200)
        token = secrets.token_hex(32)
        replace(agent.token_file, token)
        running.logged("`token_file`: reloaded")
        self.assertEqual([read_key(token), read_key(agent.token)], [200, 401])

    def test_listeners_take_up_only_usable_certificates(self) -> None:
        agent = self.agent(TLS)
        collector = Collector(cluster.shared().profile, TLS)
        for folder in (agent.folder, collector.folder):
            link_listener_files(folder)
        for running, port in (
            (running_agent(self.enterContext(agent)), int(agent.url.rpartition(":")[2])),
            (self.enterContext(collector.run()), collector.port),
        ):
            folder = running.config.parent
            renewed = link_listener_files(folder)
            running.logged(r"\[tls\]: reloaded")
            link_listener_files(folder, life=-DAY)
            self.assertIn("valid only from", running.reload())
            link_listener_files(folder, host="other.example.com")
            self.assertIn("needs a restart", running.reload())
            self.assertIn("needs a restart", running.reload(TLS, ""))
            self.assertEqual(ssl.get_server_certificate(("127.0.0.1", port)), renewed)

    def test_sighup_during_startup_reloads_afterwards(self) -> None:
        tally = str(cluster.shared().programs / "tally")
        with self.agent("") as agent:
            agent.stop()
            collector = Collector(cluster.shared().profile)
            reconciler = Reconciler(None, self.key)
            for command, config in (
                (agent.command, agent.config),
                (collector.command, collector.config),
                ([tally, "send", "run", "--config", str(self.sender.file)], self.sender.file),
                ([tally, *reconciler.arguments("--follow").split()], reconciler.file),
            ):
                # A pipe holds the program at its first read of the configuration.
                text = config.read_text()
                config.unlink()
                os.mkfifo(config)
                with start(command, config) as running:
                    with config.open("w") as pipe:
                        running.process.send_signal(signal.SIGHUP)
                        replace(config, text)
                        pipe.write(text)
                    running.logged("configuration: reloaded")


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
