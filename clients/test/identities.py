"""Tests an SDK's driver with intent keys in SoftHSM, and with certificates that are renewed. Run by sdks.py.

A driver signs with the script INTENT_SIGNER, if that is set. The script reads a SHA-256 digest, or the message if its
name ends in "ed25519". After the call `watch_certificates`, a driver prints "reloaded" or the error to standard error.
"""

import base64
import hashlib
import json
import os
import re
import subprocess
import tempfile
import tomllib
import uuid
from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from cluster import Cluster, wait_for
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

# A busy machine must reload twice in this time. The scenarios run meanwhile, so the wait costs little.
SHORT_LIFE = timedelta(seconds=30)
DAY = timedelta(days=1)
# SoftHSM gives half of its signatures a high s.
SIGNATURES_PER_FORMAT = 8


def p256_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def spki(key: Any) -> bytes:
    return key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def pem(key: Any) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


INTENT_KEYS = {"p256": p256_key(), "ed25519": ed25519.Ed25519PrivateKey.generate()}
TLS_KEYS = {scheme: (p256_key(), p256_key()) for scheme in INTENT_KEYS}
POINTS = {
    "p256": INTENT_KEYS["p256"].public_key().public_bytes(Encoding.X962, PublicFormat.CompressedPoint),
    "ed25519": INTENT_KEYS["ed25519"].public_key().public_bytes_raw(),
}
ROSTER = "".join(
    f'[[client]]\nid = "kms-{scheme}"\ntenant = "acme"\ngroups = ["auditors"]\nintent_key = "{scheme}:{point.hex()}"\n'
    f"tls_spki_sha256 = {[hashlib.sha256(spki(key)).hexdigest() for key in TLS_KEYS[scheme]]}\n"
    for scheme, point in POINTS.items()
)
RULES = """
@id("kms") permit (principal, action in [Action::"sign_message", Action::"wrap", Action::"tokenize"], resource)
when { [Client::"kms-p256", Client::"kms-ed25519"].contains(principal) };
"""


def create_keys(cluster: Cluster) -> dict[str, str]:
    """Creates keys that no scenario freezes or counts, and returns a call that signs."""
    cluster.tally("wrap create kms-data")
    cluster.tally("domain create kms-cards --home node-1 --reuse random")
    key = cluster.tally("key create kms-notes --backing hsm --scheme ecdsa-p256 --purpose message --home node-1")
    return {"call": "sign_message", "key": "kms-notes", "public_key": key["public_key"], "message": "68656c6c6f"}


class Driver(subprocess.Popen[str]):
    def send(self, call: Any) -> None:
        print(json.dumps(call), file=self.stdin, flush=True)

    def receive(self, outcome: str = "ok") -> Any:
        reply = json.loads(self.stdout.readline())
        assert outcome in reply, reply
        return reply[outcome]

    def call(self, call: Any, outcome: str = "ok") -> Any:
        self.send(call)
        return self.receive(outcome)


class Service:
    """The files of a client whose profile has no `intent_key`."""

    def __init__(self, cluster: Cluster, scheme: str, command: Sequence[str]) -> None:
        self.cluster = cluster
        self.scheme = scheme
        self.command = command
        self.folder = Path(tempfile.mkdtemp(dir=cluster.folder))
        self.log = self.folder / "log"
        self.environment = cluster.environment | {
            "TALLY_PROFILE": str(self.folder / "profile.toml"),
            "SOFTHSM2_CONF": str(self.folder / "softhsm2.conf"),
            "INTENT_SIGNER": str(self.folder / scheme),
            "INTENT_PUBLIC_KEY": spki(INTENT_KEYS[scheme]).hex(),
        }
        profile = re.sub("(?m)^intent_key.*", "", cluster.profile.read_text().replace("payouts-1", f"kms-{scheme}"))
        (self.folder / "profile.toml").write_text(re.sub("(?m)^(ca|cert|key) =.*", r'\1 = "tls/\1"', profile))
        self.install()
        self._import_intent_key()
        self.sign_in_hsm("rs")

    def _import_intent_key(self) -> None:
        (self.folder / "tokens").mkdir()
        (self.folder / "softhsm2.conf").write_text(f"directories.tokendir = {self.folder}/tokens\n")
        (self.folder / "import.pem").write_bytes(pem(INTENT_KEYS[self.scheme]))
        for arguments in ("--init-token --free --so-pin 1234", "--import import.pem --token kms --id 01"):
            command = ["softhsm2-util", "--label", "kms", "--pin", "1234", *arguments.split()]
            subprocess.check_output(command, cwd=self.folder, env=self.environment)
        (self.folder / "import.pem").unlink()

    def sign_with(self, script: str) -> None:
        (self.folder / self.scheme).write_text(script)

    def sign_in_hsm(self, encoding: str) -> None:
        module = tomllib.loads((self.cluster.directory / "node-1/node.toml").read_text())["hsm"]["module"]
        mechanism = f"ECDSA --signature-format {encoding}" if self.scheme == "p256" else "EDDSA"
        self.sign_with(f"exec pkcs11-tool --module {module} --pin 1234 --id 01 --sign --mechanism {mechanism}")

    def certificate(self, life: timedelta = DAY, client: str = "", key: Any = None, ca_key: Any = None) -> bytes:
        ca = x509.load_pem_x509_certificate((self.cluster.directory / "ca.pem").read_bytes())
        ca_key = ca_key or serialization.load_pem_private_key((self.cluster.directory / "ca.key").read_bytes(), None)
        client = client or f"kms-{self.scheme}"
        names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(f"spiffe://dev/client/{client}")])
        builder = x509.CertificateBuilder().issuer_name(ca.subject).serial_number(x509.random_serial_number())
        builder = builder.subject_name(x509.Name.from_rfc4514_string(f"CN={client}")).add_extension(names, False)
        builder = builder.not_valid_before(datetime.now(UTC) - 2 * DAY).not_valid_after(datetime.now(UTC) + life)
        builder = builder.public_key((key or TLS_KEYS[self.scheme][0]).public_key())
        return builder.sign(ca_key, hashes.SHA256()).public_bytes(Encoding.PEM)

    def install(self, **changed: bytes) -> None:
        """Replaces `ca`, `cert` and `key` through a symbolic link, as Kubernetes does."""
        files = {"ca": (self.cluster.directory / "ca.pem").read_bytes(), "cert": self.certificate()}
        version = Path(tempfile.mkdtemp(dir=self.folder))
        for name, content in (files | {"key": pem(TLS_KEYS[self.scheme][0])} | changed).items():
            (version / name).touch(0o600)
            (version / name).write_bytes(content)
        (self.folder / "next").symlink_to(version)
        os.replace(self.folder / "next", self.folder / "tls")

    @contextmanager
    def started(self) -> Iterator[Driver]:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        with self.log.open("a") as log, Driver(self.command, stderr=log, env=self.environment, **pipes) as driver:
            try:
                yield driver
            except BaseException as error:
                driver.kill()
                error.add_note(self.log.read_text()[-2000:])
                raise

    def renew(self, report: str, meanwhile: Any, **changed: bytes) -> None:
        """Installs files, and calls `meanwhile` until the driver has reported on them."""
        before = self.log.read_text().count(report)
        self.install(**changed)
        wait_for(report, lambda: meanwhile() and self.log.read_text().count(report) > before)


def with_new_id(call: Any) -> Any:
    return call | {"options": {"request_id": uuid.uuid4().hex}}


def check_intent_signer(service: Service, sign: Any) -> None:
    wrap = {"call": "wrap", "kek": "kms-data", "context": {}, "plaintext": "00ff"}
    tokenize = {"call": "tokenize", "domain": "kms-cards", "number": "4242424242424242", "subject": "customer-1"}
    calls = [with_new_id(call) for call in (sign, wrap, tokenize)]
    with service.started() as driver:
        for script, cause in (("exit 1", "failed"), ("true", "not verify"), ("printf %064d 1", "not verify")):
            service.sign_with(f"cat > /dev/null; {script}")
            error = driver.call(calls[0], "error")
            assert error["class"] == "intent_signer" and cause in error["message"], error
        assert driver.call({"call": "request", **calls[0]["options"]}, "error")["reason"] == "REQUEST_NOT_FOUND"
        results = []
        for encoding in ("rs", "sequence"):
            service.sign_in_hsm(encoding)
            results.append([driver.call(call) for call in calls])
            for _ in range(SIGNATURES_PER_FORMAT if service.scheme == "p256" else 0):
                driver.call(wrap)
        assert results[0] == results[1], results
        ticket = driver.call(tokenize | {"call": "ticket", "address": "https://pay.example.com/shops/tea"})["ticket"]
        assert len(base64.urlsafe_b64decode(ticket.split(".")[1] + "==")) == 64
    with service.started() as restarted:
        assert restarted.call(calls[0])["signature"] == results[0][0]["signature"]


def check_bad_files(service: Service) -> None:
    unpinned = p256_key()
    cases = [
        ("too few nodes accept", {"cert": service.certificate(ca_key=p256_key())}),
        ("does not match", {"key": pem(unpinned)}),
        ("too few nodes accept", {"cert": service.certificate(key=unpinned), "key": pem(unpinned)}),
        ("has expired", {"cert": service.certificate(-DAY)}),
        ("too few nodes accept", {"ca": service.certificate()}),
        ("needs a restart", {"cert": service.certificate(client="payouts-1")}),
        ("saved as ASCII or UTF-8", {"cert": service.certificate()[:200]}),
    ]
    read = {"call": "get_key", "key": "kms-notes"}
    with service.started() as driver:
        assert driver.call({"call": "reload_certificates"}) == {"reloaded": False}
        for cause, files in cases:
            service.install(**files)
            error = driver.call({"call": "reload_certificates"}, "error")
            assert error["class"] == "usage" and cause in error["message"], (cause, error)
            driver.call(read)
        driver.call({"call": "watch_certificates"})
        wait_for("the report", lambda: driver.call(read) and cause in service.log.read_text())
        from_windows = b"\xef\xbb\xbf" + service.certificate().replace(b"\n", b"\r\n")
        service.renew("reloaded", lambda: driver.call(read), cert=from_windows)


def check_expiry(service: Service, sign: Any) -> None:
    """An event stream that began with a certificate outlasts it, and so does the client."""
    last = with_new_id(sign)
    new_key = TLS_KEYS[service.scheme][1]
    with service.started() as driver:
        driver.call({"call": "watch_certificates"})
        service.renew("reloaded", lambda: driver.call(sign), cert=service.certificate(SHORT_LIFE))
        end = datetime.now(UTC) + SHORT_LIFE
        driver.send({"call": "events", **last["options"]})
        service.renew("reloaded", lambda: True, cert=service.certificate(key=new_key), key=pem(new_key))
        wait_for("the expiry", lambda: datetime.now(UTC) > end)
        with service.started() as other:
            other.call(last)
        assert driver.receive()["event"]["data"]["request"] == last["options"]["request_id"]
        driver.call(sign)


@contextmanager
def checked(cluster: Cluster, commands: Collection[Sequence[str]]) -> Iterator[None]:
    """Runs all checks. The block runs while they wait for the expiry."""
    sign = create_keys(cluster)
    with ThreadPoolExecutor() as pool:
        expiries = [pool.submit(check_expiry, Service(cluster, "p256", command), sign) for command in commands]
        for command in commands:
            for scheme in INTENT_KEYS:
                check_intent_signer(Service(cluster, scheme, command), sign)
            check_bad_files(Service(cluster, "p256", command))
        yield
        for expiry in expiries:
            expiry.result()
