"""Calls the agent's transit API with hvac, and in the long run with cosign and sops."""

import base64
import hashlib
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache, partial
from pathlib import Path
from typing import Any

import agents
import cluster
import hvac
import jwt
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, utils

PAGE = "docs/integrate/transit.md"


def recipe(language: str, start: str = "") -> str:
    """A block of the manual's page, with this file's key names."""
    (block,) = (block for block in cluster.code_blocks(PAGE, language) if block.startswith(start))
    return block.replace("release-key", "transit-p256").replace("secrets-kek", "transit-kek")


RULES = (
    recipe("cedar")
    + """
@id("transit-digests")
permit (principal, action == Action::"sign_raw", resource)
when { [Key::"transit-pkcs1", Key::"transit-pss", Key::"transit-unlisted", Key::"transit-cosign"].contains(resource) };

@id("transit-versions")
permit (principal, action in [Action::"sign_raw", Action::"sign_jwt"], resource)
when { [Key::"transit-old", Key::"transit-p256-2", Key::"transit-jwt", Key::"transit-jwt-2",
        Key::"transit-home-1", Key::"transit-home-2", Key::"transit-home-3"].contains(resource) };

@id("transit-batches")
permit (principal, action == Action::"sign_message", resource == Key::"transit-ed25519")
when { context.message.bytes <= 16 };

@id("transit-short-messages")
permit (principal, action == Action::"sign_message", resource == Key::"transit-message")
when { context.message.bytes <= 16 };

@id("transit-approved") @approvals("2 of treasury")
permit (principal, action == Action::"sign_raw", resource == Key::"transit-approved");
"""
)
LIMITS = """
[[limit]]
id = "transit-count"
key = "transit-message"
action = "sign_message"
count = 1
per = "1d"

[[limit]]
id = "transit-batch-count"
key = "transit-ed25519"
action = "sign_message"
count = 2
per = "1d"
"""
KEYS = {
    "transit-pkcs1": "--backing hsm --scheme rsa-3072-pkcs1 --purpose raw",
    "transit-pss": "--backing hsm --scheme rsa-3072 --purpose raw",
    "transit-message": "--backing hsm --scheme ecdsa-p256 --purpose message",
    "transit-approved": "--backing hsm --scheme ecdsa-p256 --purpose raw",
    "transit-p256-2": "--backing hsm --scheme ecdsa-p256 --purpose raw",
    "transit-ed25519": "--backing hsm --scheme ed25519 --purpose message",
    "transit-ed25519-raw": "--backing hsm --scheme ed25519 --purpose raw",
    "transit-jwt": "--backing hsm --scheme ecdsa-p256 --purpose jwt",
    "transit-secp256k1": "--backing hsm --scheme ecdsa-secp256k1 --purpose raw",
    "transit-threshold": "--scheme ed25519 --threshold 2 --purpose message",
}
HASHES = {"sha2-256": hashes.SHA256(), "sha2-384": hashes.SHA384(), "sha2-512": hashes.SHA512()}
MESSAGE = b"release 1.0"
# The start of a DigestInfo (RFC 8017, 9.2).
SHA256_INFO = bytes.fromhex("3031300d060960864801650304020105000420")
# The names of the programs' packages on conda-forge, with their versions.
PACKAGES = {"cosign": "cosign=3.0.4", "sops": "go-sops=3.13.1"}


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def signature_of(response: Any) -> bytes:
    return base64.b64decode(response["data"]["signature"].removeprefix("vault:v1:"), validate=True)


@cache
def pin(key: str) -> str:
    return cluster.shared().tally(f"key show {key}")["public_key"]


def signing_versions(keys: dict[int, str]) -> str:
    return "".join(f'versions.{n} = {{ key = "{key}", public_key = "{pin(key)}" }}\n' for n, key in keys.items())


def reload(agent: agents.Agent, configuration: str) -> None:
    before = agent.log().count("configuration: reloaded")
    agent.config.write_text(configuration)
    agent.process.send_signal(signal.SIGHUP)
    cluster.wait_for("the reload", lambda: agent.log().count("configuration: reloaded") > before)


def outcomes(response: Any) -> list[str]:
    """The reason of each item of a batch, or "ok"."""
    return [item.get("error", "ok").partition(":")[0] for item in response["data"]["batch_results"]]


def install(program: str) -> Path:
    """Downloads cosign or sops into the build cache, unless it is there. Returns the program's folder."""
    cache_folder = cluster.ROOT / (os.environ.get("TALLY_CACHE") or Path.home() / ".cache/tigertally")
    prefix = cache_folder / "tools" / PACKAGES[program].replace("=", "-")
    if not (prefix / "bin" / program).is_file():
        if not shutil.which("micromamba"):
            raise RuntimeError(f"install micromamba, or put the program of {PACKAGES[program]} into {prefix}/bin")
        source = ["--override-channels", "--channel", "conda-forge", PACKAGES[program]]
        subprocess.run(["micromamba", "create", "--quiet", "--yes", "--prefix", prefix, *source], check=True)
    return prefix / "bin"


@cache
def create_keys() -> None:
    for command in recipe("sh", "tally").splitlines():
        cluster.shared().tally(command.removeprefix("tally "))
    for name, options in KEYS.items():
        cluster.shared().tally(f"key create {name} {options}")
    cluster.shared().tally(f"key create transit-unlisted {KEYS['transit-approved']}")


class TransitCase(unittest.TestCase):
    """Has an agent that lists all keys but one for tools, and holds calls for as long as it can."""

    cluster: cluster.Cluster
    agent: agents.Agent
    transit: Any

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = cluster.shared()
        create_keys()
        listed = "".join(f"[keys.{name}]\ntools = true\n" for name in [*KEYS, "transit-cosign"])
        settings = f'tool_wait = "10m"\n{recipe("toml", "[keys")}{listed}[keys.transit-unlisted]\n'
        cls.agent = cls.enterClassContext(cls.new_agent(settings))
        cls.transit = cls.client(cls.agent).secrets.transit

    @classmethod
    def new_agent(cls, settings: str) -> agents.Agent:
        return agents.Agent(cls.cluster.programs, cls.cluster.profile, cls.cluster.folder, settings)

    @staticmethod
    def client(agent: agents.Agent, **options: Any) -> Any:
        client = hvac.Client(agent.url, **{"token": agent.token, "timeout": cluster.DEADLINE_SECONDS, **options})
        client.session.trust_env = False
        return client

    def environment(self) -> dict[str, str]:
        """Only what the manual sets, so that no proxy, token or configuration of the user applies."""
        return {"VAULT_ADDR": self.agent.url, "VAULT_TOKEN": self.agent.token, "HOME": str(self.agent.folder)}

    def fails(self, status: int, text: str, call: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        """Checks that a call fails with this status and text. Returns the request ID that the text names, if any."""
        with self.assertRaises(type(hvac.exceptions.VaultError.from_status(status))) as raised:
            call(*arguments, **options)
        (error,) = raised.exception.errors
        self.assertIn(text, error)
        named = re.search(r"Request ID: (\w{32})$", error)
        return named and named[1]

    def public_key(self, name: str) -> Any:
        pem = self.transit.read_key(name)["data"]["keys"]["1"]["public_key"]
        self.assertEqual(pem.strip(), self.cluster.run(f"key export {name} --format pem").strip())
        return serialization.load_pem_public_key(pem.encode())


class Hvac(TransitCase):
    def test_recipe(self) -> None:
        output = subprocess.check_output([sys.executable, "-c", recipe("python")], env=self.environment())
        self.assertEqual(output, b"b'hello'\n")

    def test_development_policy_has_the_rules_of_the_page(self) -> None:
        self.assertIn(
            cluster.code_blocks(PAGE, "cedar")[0], (self.cluster.directory / "policy/policy.cedar").read_text()
        )

    def test_access_token_is_checked(self) -> None:
        self.assertTrue(self.client(self.agent).is_authenticated())
        stranger = self.client(self.agent, token="0" * 64)
        self.assertFalse(stranger.is_authenticated())
        self.assertIsNone(self.fails(403, "token", stranger.secrets.transit.sign_data, "transit-p256", b64(MESSAGE)))

    def test_only_listed_keys_that_cannot_hold_funds_are_served(self) -> None:
        listed = sorted([*KEYS, "transit-p256", "transit-kek", "transit-cosign"])
        for strict_http in (False, True):
            transit = self.client(self.agent, strict_http=strict_http).secrets.transit
            self.assertEqual(transit.list_keys()["data"]["keys"], listed)
        refused = {"transit-unlisted": 404, "transit-threshold": 400, "transit-secp256k1": 400, "transit-jwt": 400}
        refused["transit-ed25519-raw"] = 400
        for name, status in refused.items():
            self.fails(status, "KEY_NOT_SERVED", self.transit.read_key, name)
            self.assertIsNone(self.fails(status, "KEY_NOT_SERVED", self.transit.sign_data, name, b64(MESSAGE)))
        self.fails(404, "Never list a key that holds funds", self.transit.read_key, "hot")
        self.fails(400, "cannot sign", self.transit.sign_data, "transit-kek", b64(MESSAGE))
        self.fails(400, "cannot encrypt", self.transit.encrypt_data, "transit-p256", b64(MESSAGE))
        self.fails(405, "tally key", self.transit.rotate_key, "transit-kek")

    def test_certificate_of_another_key_is_not_served(self) -> None:
        certificate = self.cluster.directory / "ca.pem"
        agent = self.enterContext(self.new_agent(f'[keys.transit-p256]\ntools = true\ncertificate = "{certificate}"\n'))
        self.fails(500, "CERTIFICATE_MISMATCH", self.client(agent).secrets.transit.read_key, "transit-p256")

    def test_every_hash_signs_and_each_signature_is_one_request(self) -> None:
        for name in ("transit-p256", "transit-pkcs1"):
            key, before, request_ids = self.public_key(name), self.cluster.requests(name), []
            for hash_name, algorithm in HASHES.items():
                digest = hashlib.new(algorithm.name, MESSAGE).digest()
                scheme = [ec.ECDSA(algorithm)] if name == "transit-p256" else [padding.PKCS1v15(), algorithm]
                for data in (MESSAGE, digest):
                    options = {"hash_algorithm": hash_name, "prehashed": data is digest}
                    signed = self.transit.sign_data(name, b64(data), signature_algorithm="pkcs1v15", **options)
                    key.verify(signature_of(signed), MESSAGE, *scheme)
                    request_ids.append(signed["request_id"])
                    verify = partial(self.transit.verify_signed_data, name, signature=signed["data"]["signature"])
                    self.assertTrue(verify(b64(data), **options)["data"]["valid"])
                    self.assertFalse(verify(b64(data[::-1]), **options)["data"]["valid"])
            self.assertCountEqual(self.cluster.requests(name), before + request_ids)
            self.assertLessEqual(set(request_ids), set(self.cluster.signatures(name)))

    def test_jws_encoding_and_both_values_of_s(self) -> None:
        options = {"name": "transit-p256", "hash_input": b64(MESSAGE), "marshaling_algorithm": "jws"}
        text = self.transit.sign_data(**options)["data"]["signature"]
        self.assertRegex(text, r"^vault:v1:[\w-]{86}$")
        self.assertTrue(self.transit.verify_signed_data(signature=text, **options)["data"]["valid"])
        raw = base64.urlsafe_b64decode(text.removeprefix("vault:v1:") + "==")
        other = utils.encode_dss_signature(
            int.from_bytes(raw[:32]), ec.SECP256R1().group_order - int.from_bytes(raw[32:])
        )
        self.public_key("transit-p256").verify(other, MESSAGE, ec.ECDSA(hashes.SHA256()))
        verified = self.transit.verify_signed_data("transit-p256", b64(MESSAGE), f"vault:v1:{b64(other)}")
        self.assertTrue(verified["data"]["valid"])

    def test_rsa_key_signs_only_with_the_requested_padding(self) -> None:
        sign, before = partial(self.transit.sign_data, hash_input=b64(MESSAGE)), self.cluster.requests("transit-pss")
        self.fails(400, "only with the padding pss", sign, "transit-pss", signature_algorithm="pkcs1v15")
        self.fails(400, "only with the padding pkcs1v15", sign, "transit-pkcs1", signature_algorithm="pss")
        self.fails(400, "only with the padding pkcs1v15", sign, "transit-pkcs1")
        self.fails(400, "sha2-256", sign, "transit-pss", hash_algorithm="sha2-512")
        self.fails(400, "`salt_length`", sign, "transit-pss", salt_length="20")
        signed, pss = sign("transit-pss"), padding.PSS(padding.MGF1(hashes.SHA256()), 32)
        self.public_key("transit-pss").verify(signature_of(signed), MESSAGE, pss, hashes.SHA256())
        self.assertCountEqual(self.cluster.requests("transit-pss"), [*before, signed["request_id"]])

    def test_rules_limits_and_freezes_apply(self) -> None:
        sign = partial(self.transit.sign_data, "transit-message")
        self.fails(400, "purpose raw", sign, b64(bytes(32)), prehashed=True)
        denied = self.fails(403, "context.message.bytes <= 16", sign, b64(MESSAGE * 2))
        self.assertIn("transit-short-messages", self.cluster.run(f"policy explain {denied}"))
        self.assertIn(f"reason=POLICY_DENIED request={denied}", self.agent.log())
        with self.cluster.frozen("transit-message"):
            self.fails(403, "FROZEN", sign, b64(MESSAGE))
        signed = sign(b64(MESSAGE))
        self.public_key("transit-message").verify(signature_of(signed), MESSAGE, ec.ECDSA(hashes.SHA256()))
        self.fails(403, "VELOCITY_LIMIT", sign, b64(MESSAGE))
        self.assertEqual(self.cluster.signatures("transit-message"), [signed["request_id"]])

    def test_held_call_returns_when_it_is_approved(self) -> None:
        with ThreadPoolExecutor() as pool:
            call = pool.submit(self.transit.sign_data, "transit-approved", b64(MESSAGE))
            pending = cluster.wait_for("the request", lambda: re.findall(r"request (\w+) .* pending", self.agent.log()))
            self.cluster.approve(pending[0])
            self.assertEqual([call.result()["request_id"]], pending)

    def test_identical_call_attaches_to_the_pending_request(self) -> None:
        settings = 'tool_wait = "0s"\n[keys.transit-approved]\ntools = true\ntool_valid_for = "8h"\n'
        agent = self.enterContext(self.new_agent(settings))
        transit = self.client(agent).secrets.transit
        sign = partial(transit.sign_data, "transit-approved", b64(MESSAGE))
        pending = partial(self.fails, 409, "APPROVALS_REQUIRED")
        before = self.cluster.signatures("transit-approved")
        first = pending(sign)
        self.assertNotEqual(pending(transit.sign_data, "transit-approved", b64(b"other")), first)
        self.assertEqual(pending(sign), first)
        self.cluster.approve(first)
        cluster.wait_for("the signature", lambda: first in self.cluster.signatures("transit-approved"))
        signed = sign()
        self.assertEqual(signed["request_id"], first)
        self.public_key("transit-approved").verify(signature_of(signed), MESSAGE, ec.ECDSA(hashes.SHA256()))

        # One approval gives one signature. A rejection is reported once, and a cancelled request is replaced.
        second = pending(sign)
        self.cluster.decide("reject", second, "alice")
        # The rejection may reach another node before the home node.
        put = partial(agent.call, "PUT", "/v1/transit/sign/transit-approved", {"input": b64(MESSAGE)})
        reply = cluster.wait_for("the rejection", lambda: (reply := put()).status != 409 and reply)
        self.assertEqual(
            (reply.status, reply.json["tally_reason"], reply.json["request_id"]), (403, "REJECTED", second)
        )
        third = pending(sign)
        self.cluster.tally(f"request cancel {third}")
        self.assertEqual(len({first, second, third, pending(sign)}), 4)
        self.assertCountEqual(self.cluster.signatures("transit-approved"), [*before, first])

    def test_encryption_across_a_rotation(self) -> None:
        secret, context = os.urandom(4096), b"customer 4242424242424242"
        kek = {"name": "transit-kek", "context": b64(context)}
        encrypted = self.transit.encrypt_data(plaintext=b64(secret), **kek)
        logged = self.cluster.run(f"policy explain {encrypted['request_id']}")
        self.assertIn(f"wrap for transit_context_sha256={hashlib.sha256(context).hexdigest()}\n", logged)
        old = encrypted["data"]["ciphertext"]
        self.cluster.tally("wrap rotate transit-kek")
        described = self.transit.read_key("transit-kek")["data"]
        self.assertEqual((described["latest_version"], list(described["keys"])), (2, ["1", "2"]))
        new = self.transit.rewrap_data(ciphertext=old, **kek)["data"]["ciphertext"]
        chosen = self.transit.encrypt_data(plaintext=b64(secret), key_version=1, **kek)["data"]["ciphertext"]
        for ciphertext, version in ((old, 1), (new, 2), (chosen, 1)):
            self.assertRegex(ciphertext, f"^vault:v{version}:")
            self.assertEqual(self.transit.decrypt_data(ciphertext=ciphertext, **kek)["data"]["plaintext"], b64(secret))
        self.fails(400, "BLOB_TAMPERED", self.transit.decrypt_data, "transit-kek", new)
        with self.cluster.frozen("transit-kek"):
            self.fails(403, "FROZEN", self.transit.decrypt_data, ciphertext=new, **kek)

    def test_context_and_associated_data_cannot_be_exchanged(self) -> None:
        pairs = [(b"", b""), (b"ab", b""), (b"", b"ab"), (b"a", b"b"), (b"b", b"a")]
        bindings = [{"context": b64(context), "associated_data": b64(data)} for context, data in pairs]
        for own in bindings:
            sealed = self.transit.encrypt_data("transit-kek", b64(MESSAGE), **own)["data"]
            # As in 0.3.0, the ciphertext is the wrapped data and nothing else.
            self.assertEqual(base64.b64decode(sealed["ciphertext"].split(":")[2])[:4], b"tlyw")
            body = {"batch_input": [sealed | binding for binding in bindings]}
            reply = self.agent.call("PUT", "/v1/transit/decrypt/transit-kek", body)
            self.assertEqual(outcomes(reply.json), ["ok" if other == own else "BLOB_TAMPERED" for other in bindings])

    def test_mark_of_an_empty_plaintext_cannot_be_added_or_removed(self) -> None:
        for plaintext in (b"", b"\0"):
            ciphertext = self.transit.encrypt_data("transit-kek", b64(plaintext))["data"]["ciphertext"]
            self.assertEqual(self.transit.decrypt_data("transit-kek", ciphertext)["data"]["plaintext"], b64(plaintext))
            version, _, encoded = ciphertext.rpartition(":")
            content = base64.b64decode(encoded)
            changed = b"empty:" + content if plaintext else content.removeprefix(b"empty:")
            self.fails(400, "BLOB_TAMPERED", self.transit.decrypt_data, "transit-kek", f"{version}:{b64(changed)}")

    def test_rules_and_limits_apply_to_each_item_of_a_batch(self) -> None:
        items = [{"input": b64(message)} for message in (MESSAGE, MESSAGE * 2, MESSAGE, MESSAGE)]
        signed = self.transit.sign_data("transit-ed25519", batch_input=items)
        self.assertEqual(outcomes(signed)[:2], ["ok", "POLICY_DENIED"])
        self.assertCountEqual(outcomes(signed)[2:], ["ok", "VELOCITY_LIMIT"])
        self.assertEqual(len(self.cluster.signatures("transit-ed25519")), 2)

    def test_results_of_concurrent_batches_keep_their_order(self) -> None:
        def round_trip(number: int) -> None:
            transit = self.client(self.agent).secrets.transit
            items = [{"plaintext": b64(b"%d %d" % (number, n)), "reference": str(n)} for n in range(64)]
            sealed = transit.encrypt_data("transit-kek", batch_input=items)["data"]["batch_results"]
            self.assertEqual([item["reference"] for item in sealed], [item["reference"] for item in items])
            for n in range(0, len(items), 7):
                opened = transit.decrypt_data("transit-kek", sealed[n]["ciphertext"])
                self.assertEqual(opened["data"]["plaintext"], items[n]["plaintext"])

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(round_trip, range(4)))

    def test_repeated_batch_continues_its_pending_requests_even_after_a_reload(self) -> None:
        agent = self.enterContext(self.new_agent('tool_wait = "10m"\n[keys.transit-approved]\ntools = true\n'))
        items = [{"input": b64(b"a")}, {"input": b64(b"b")}]
        sign = partial(self.client(agent).secrets.transit.sign_data, "transit-approved", batch_input=items)
        pending = sign()
        self.assertEqual(outcomes(pending), ["APPROVALS_REQUIRED"] * 2)
        first, second = (item["error"].split()[-1] for item in pending["data"]["batch_results"])
        self.cluster.approve(first)
        cluster.wait_for("the signature", lambda: first in self.cluster.signatures("transit-approved"))
        reload(agent, agent.config.read_text())
        repeated = sign()
        self.assertEqual(outcomes(repeated), ["ok", "APPROVALS_REQUIRED"])
        self.assertIn(second, repeated["data"]["batch_results"][1]["error"])

    def test_data_keys(self) -> None:
        for form, bits in (("plaintext", 512), ("wrapped", None)):
            key = self.transit.generate_data_key("transit-kek", form, bits=bits)["data"]
            plaintext = self.transit.decrypt_data("transit-kek", key["ciphertext"])["data"]["plaintext"]
            self.assertEqual(len(base64.b64decode(plaintext)) * 8, bits or 256)
            self.assertEqual(key.get("plaintext"), plaintext if form == "plaintext" else None)

    def test_unsupported_input_is_refused_by_name_before_any_request(self) -> None:
        text = b64(b"a secret")
        info = SHA256_INFO + bytes(32)
        unhashed = {"prehashed": True, "signature_algorithm": "pkcs1v15"}
        for path, body, named in [
            ("encrypt/transit-kek", {"batch_input": [{"plaintext": text}, text]}, "`batch_input`"),
            ("encrypt/transit-kek", {"plaintext": text, "convergent_encryption": True}, "`convergent_encryption`"),
            ("encrypt/transit-kek", {"plaintext": text, "nonce": text}, "`nonce`"),
            ("encrypt/transit-kek", {"batch_input": [{"plaintext": text}], "context": text}, "`context`"),
            ("encrypt/transit-kek", {"plaintext": text, "key_version": -1}, "`key_version`"),
            ("encrypt/transit-kek", {"plaintext": text + "!"}, "`plaintext` must be Base64"),
            ("encrypt/transit-kek", {"plaintext": b64(bytes(4097))}, "at most 4096 bytes"),
            ("encrypt/transit-kek", text, "JSON object"),
            ("decrypt/transit-kek", {"ciphertext": f"vault:v1:{b64(bytes(40))}"}, "Only Vault can decrypt"),
            ("datakey/plaintext/transit-kek", {"bits": 100}, "`bits`"),
            ("sign/transit-p256", None, "`input` is missing"),
            ("sign/transit-p256", {"input": text, "context": text}, "`context`"),
            ("sign/transit-p256", {"input": text, "prehashed": "true"}, "32 bytes"),
            ("sign/transit-p256", {"input": text, "key_version": "2"}, "`key_version`"),
            ("sign/transit-p256/sha1", {"input": text}, "`hash_algorithm`"),
            ("sign/transit-p256/none", unhashed | {"input": b64(info)}, "`hash_algorithm`"),
            ("sign/transit-pkcs1/none", unhashed | {"input": b64(info + bytes(16))}, "DigestInfo"),
            ("sign/transit-pkcs1/none", unhashed | {"input": b64(b"0" + info)}, "DigestInfo"),
            ("verify/transit-p256", {"input": text, "signature": text}, "`signature`"),
        ]:
            with self.subTest(path=path, named=named):
                reply = self.agent.call("PUT", f"/v1/transit/{path}", body)
                self.assertEqual((reply.status, reply.json.get("request_id")), (400, None))
                self.assertIn(named, reply.json["errors"][0])
                self.assertNotIn(text.encode(), reply.body)


class Versions(TransitCase):
    def test_callers_keep_the_name_and_old_signatures_verify(self) -> None:
        self.cluster.tally(f"key create transit-old {KEYS['transit-p256-2']}")
        agent = self.enterContext(self.new_agent("[keys.transit-old]\ntools = true\n"))
        start = agent.config.read_text()
        transit = self.client(agent).secrets.transit
        sign = partial(transit.sign_data, "transit-old", b64(MESSAGE))
        verify = partial(transit.verify_signed_data, "transit-old", b64(MESSAGE))
        old = sign()["data"]["signature"]
        rotated = start + signing_versions({1: "transit-old", 2: "transit-p256-2"})
        reload(agent, rotated)
        self.cluster.tally("key retire transit-old --yes")
        subprocess.check_output([*agent.command, "--check"])
        new = sign()["data"]["signature"]
        self.assertRegex(new, "^vault:v2:")
        self.assertEqual([verify(signature)["data"]["valid"] for signature in (old, new)], [True, True])
        signed = agent.call("POST", "/v1/keys/transit-old/sign/digest", {"digest": "07" * 32}).json
        self.assertEqual(signed["public_key"], pin("transit-p256-2"))
        self.assertEqual(agent.call("GET", f"/v1/requests/{signed['request_id']}").json["key"], "transit-p256-2")

        # A changed pin applies to a cached key too.
        agent.config.write_text(rotated.replace(pin("transit-old"), pin("transit-p256")))
        agent.process.send_signal(signal.SIGHUP)
        cluster.wait_for("the refusal", lambda: "the old one stays in use" in agent.log())

        # A start asks no node. After a success, a batch has no status that makes clients repeat it.
        wrong = self.enterContext(self.new_agent("".join(agent.config.read_text().partition("[keys")[1:])))
        items = [{"input": b64(MESSAGE), "signature": signature} for signature in (new, old, *[new] * 16)]
        put = partial(wrong.call, "PUT", "/v1/transit/verify/transit-old")
        reply = put({"batch_input": items})
        first, second, *beside_second, last = outcomes(reply.json)
        self.assertEqual((reply.status, first, second, last), (200, "ok", "PIN_MISMATCH", "NODES_UNAVAILABLE"))
        self.assertLessEqual(set(beside_second), {"ok", "NODES_UNAVAILABLE"})
        self.assertEqual(put({"batch_input": items[1:]}).status, 502)

        reload(agent, start + signing_versions({2: "transit-p256-2"}))
        self.assertTrue(verify(new)["data"]["valid"])
        self.fails(400, "does not list", verify, old)

    def test_reload_refuses_a_version_that_no_rule_permits(self) -> None:
        self.cluster.tally(f"key create transit-early {KEYS['transit-p256-2']}")
        agent = self.enterContext(self.new_agent("[keys.early]\n" + signing_versions({1: "transit-p256-2"})))
        agent.config.write_text(agent.config.read_text() + signing_versions({2: "transit-early"}))
        agent.process.send_signal(signal.SIGHUP)
        cluster.wait_for("the refusal", lambda: "use key transit-early" in agent.log())
        signed = agent.call("POST", "/v1/keys/early/sign/digest", {"digest": "07" * 32}).json
        self.assertEqual(signed["public_key"], pin("transit-p256-2"))

    def test_retry_across_a_rotation_signs_nothing_whichever_node_is_the_new_home(self) -> None:
        settings = "[keys.moving]\n"
        for version, home in enumerate(("node-1", "node-1", "node-2"), 1):
            key = f"transit-home-{version}"
            self.cluster.tally(f"key create {key} {KEYS['transit-p256-2']} --home {home}")
            settings += signing_versions({version: key})
            # A new agent does not remember the first call.
            with self.new_agent(settings) as agent:
                sign = partial(agent.call, "POST", "/v1/keys/moving/sign/digest", {"digest": "07" * 32})
                signed = sign({"Idempotency-Key": key}).json
                self.assertEqual(sign({"Idempotency-Key": key}).json, signed)
                if version > 1:
                    retry = sign({"Idempotency-Key": "transit-home-1"})
                    self.assertEqual(retry.status, 422, retry.body)
                    first = agent.call("GET", f"/v1/requests/{retry.json['request_id']}").json
                    self.assertEqual(first["result"]["public_key"], pin("transit-home-1"))
            self.assertEqual(self.cluster.signatures(key), [signed["request_id"]])

    def test_key_set_has_every_version_once(self) -> None:
        self.cluster.tally(f"key create transit-jwt-2 {KEYS['transit-jwt']}")
        versions = signing_versions({9: "transit-jwt", 10: "transit-jwt-2"}).replace('-2",', '-2", kid = "new",')
        settings = f'[jwks.all]\nkeys = ["tokens", "transit-jwt-2"]\n[keys.tokens]\n{versions}'
        agent = self.enterContext(self.new_agent(settings))
        _, new = agent.call("GET", "/jwks/all").json["keys"]
        claims = {"iss": "a", "sub": "b", "aud": "c"}
        token = agent.call("POST", "/v1/keys/tokens/sign/jwt", {"claims": claims}).json["token"]
        self.assertEqual(jwt.PyJWS().decode_complete(token, jwt.PyJWK(new))["header"]["kid"], "new")
        self.assertEqual(new["kid"], "new")

    def test_check_reports_wrong_versions(self) -> None:
        newest = signing_versions({2: "transit-p256"})
        for settings, cause in [
            ('versions.1 = { key = "transit-p256-2" }\n', "public_key"),
            (f'public_key = "{pin("transit-p256")}"\n', "replace its own"),
            (signing_versions({0: "transit-p256-2"}), "numbered"),
            (signing_versions({1: "transit-p256"}), "two versions"),
            (signing_versions({1: "transit-pss"}), "one scheme"),
            (signing_versions({1: "transit-threshold"}), "cannot hold funds"),
            (signing_versions({1: "transit-secp256k1"}), "cannot hold funds"),
            (signing_versions({1: "transit-ed25519-raw"}), "cannot hold funds"),
            (signing_versions({1: "transit-p256"}).replace("p256", "p256-2"), "PIN_MISMATCH"),
        ]:
            with self.subTest(cause):
                config = self.agent.folder / "versions.toml"
                start = f'profile = "{self.cluster.profile}"\nsocket = "{self.agent.socket}2"\n[keys.a]\ntools = true\n'
                config.write_text(start + newest + settings)
                command = [*self.agent.command[:-1], config, "--check"]
                checked = subprocess.run(command, capture_output=True, text=True, check=False)
                self.assertNotEqual(checked.returncode, 0)
                self.assertIn(cause, checked.stderr)


@cluster.long_run
class Programs(TransitCase):
    def shell(self, program: str, script: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        """Runs a script, and checks that the program has tried to reach nothing but the agent."""
        # Go programs send everything to this proxy, except calls to loopback addresses.
        with socket.create_server(("127.0.0.1", 0)) as trap:
            proxy = f"http://127.0.0.1:{trap.getsockname()[1]}"
            path = f"{install(program)}:{os.defpath}"
            environment = self.environment() | {"PATH": path, "HTTP_PROXY": proxy, "HTTPS_PROXY": proxy}
            done = subprocess.run(
                ["sh", "-ec", script],
                cwd=self.agent.folder,
                env=environment,
                capture_output=True,
                text=True,
                check=False,
            )
            trap.setblocking(False)
            self.assertRaises(BlockingIOError, trap.accept)
        self.assertEqual(done.returncode, code, done.stderr)
        return done

    def forbid(self, key: str) -> None:
        """Runs the page's commands that add a rule, and waits until every node has it."""

        def versions() -> set[int]:
            return {node["bundle_version"] for node in self.cluster.tally("node status", range(7))["nodes"]}

        expected = {max(versions()) + 1}
        script = recipe("sh", "draft").replace("transit-p256", key).replace("my-cluster", "cluster")
        variables = {"PATH": f"{self.cluster.programs}:{os.defpath}", "TMPDIR": str(self.agent.folder)}
        subprocess.check_output(
            ["sh", "-ec", script], cwd=self.cluster.folder, env=self.cluster.environment | variables
        )
        cluster.wait_for("the new bundle", lambda: versions() == expected)

    def test_cosign_signs_a_file_until_a_rule_denies_it(self) -> None:
        # The other tests still need their keys, so the rule forbids a new one.
        self.cluster.tally(f"key create transit-cosign {KEYS['transit-approved']}")
        file = self.agent.folder / "app.tar"
        for name in ("transit-pkcs1", "transit-cosign"):
            sign, export, verify = recipe("sh", "cosign").replace("transit-p256", name).splitlines()
            before = self.cluster.signatures(name)
            file.write_bytes(MESSAGE)
            self.assertIn("Verified OK", self.shell("cosign", f"{sign}\n{export}\n{verify}").stderr)
            verify_in_agent = verify.replace("release.pub", f"hashivault://{name}")
            self.assertIn("Verified OK", self.shell("cosign", verify_in_agent).stderr)
            self.assertEqual(len(self.cluster.signatures(name)), len(before) + 1)
            file.write_bytes(MESSAGE + b"!")
            self.shell("cosign", verify, 1)
        with self.cluster.frozen(name):
            self.assertIn("FROZEN", self.shell("cosign", sign, 1).stderr)
        self.forbid(name)
        self.assertRegex(self.shell("cosign", sign, 1).stderr, r"POLICY_DENIED.*no-releases.*Request ID: \w{32}")
        self.assertEqual(len(self.cluster.signatures(name)), 1)

    def test_cosign_verifies_both_versions_after_a_rotation(self) -> None:
        (self.agent.folder / "app.tar").write_bytes(MESSAGE)
        script = recipe("sh", "cosign")
        self.shell("cosign", script.replace("app.bundle", "old.bundle"))
        table = recipe("toml", "# agent.toml")
        for key in ("transit-p256", "transit-p256-2"):
            table = table.replace("3059...", pin(key), 1)
        reload(self.agent, self.agent.config.read_text().replace("[keys.transit-p256]\ntools = true\n", table))
        self.shell("cosign", script)
        verify = recipe("sh", "VAULT_KEY_PREFIX")
        self.shell("cosign", verify)
        self.shell("cosign", verify.replace(":v2:", ":v1:").replace("app.bundle", "old.bundle"))

    def test_sops_decrypts_a_file_unless_the_kek_is_frozen(self) -> None:
        text, script = "password: correct-horse\n", recipe("sh", "sops")
        (self.agent.folder / "app.yaml").write_text(text)
        self.assertEqual(self.shell("sops", script).stdout, text)
        self.assertNotIn("correct-horse", (self.agent.folder / "app.enc.yaml").read_text())
        with self.cluster.frozen("transit-kek"):
            self.assertIn("FROZEN", self.shell("sops", script.splitlines()[1], 128).stderr)


if __name__ == "__main__":
    cluster.main(RULES, LIMITS)
