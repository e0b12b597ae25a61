"""Makes the same calls to a real Vault and to the agent, and compares the answers."""

import base64
import hashlib
import re
import unittest
from collections.abc import Iterator
from typing import Any

import agents
import cluster
import vault_callers
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding
from transit import HASHES, MESSAGE, SHA256_INFO, b64, signing_versions
from vault_callers import Answer, Call, Caller, Server

# Every intended difference, apart from the texts of errors. For a call: Vault's status, and the agent's.
DIFFERENT_CALLS = {
    # The agent lacks the feature.
    "wrapped response": (200, 400),
    "help": (200, 400),
    "empty message": (200, 400),
    "SHA-1": (200, 400),
    "PSS with a salt of 20": (200, 400),
    "PSS with SHA-512": (200, 400),
    "other padding": (200, 400),
    "hash none without a DigestInfo": (200, 400),
    "key creation": (200, 405),
    "other API": (200, 404),
    # The agent has lower bounds.
    "4097 bytes": (200, 400),
    "257 ciphertexts": (200, 400),
    "65 signatures": (200, 400),
    "large body": (200, 413),
    # This Vault ignores them, so its caller does not get what it has asked for.
    "namespace": (200, 400),
    "second factor": (200, 400),
    "unknown parameter": (200, 400),
    "parameter in the query": (200, 400),
    "convergent encryption": (200, 400),
    "other context": (200, 400),
    "context of a signature": (200, 400),
    "associated data beside a batch": (200, 400),
    "associated data of a data key": (200, 400),
    "no input": (200, 400),
    "short digest": (200, 400),
    # The agent accepts more.
    "rewrap with associated data": (400, 200),
    "empty names of algorithms": (400, 200),
    "context in some items": (400, 200),
    "malformed signature is invalid": (400, 200),
    # Both refuse. Clients would repeat a call after 500.
    "signing with an unknown key": (400, 404),
    "signing with an unknown version": (500, 400),
    "item without a plaintext": (500, 400),
}
# For a key's description: the members that only one has, or that stand for features which the agent lacks.
DIFFERENT_MEMBERS = {
    "creation_time",
    "hybrid_public_key",
    "imported_key",
    "supports_derivation",
    "tally_padding",
    "tally_purpose",
}

RULES = """
@id("comparison")
permit (principal, action in [Action::"sign_raw", Action::"sign_message", Action::"generate_data_key", Action::"wrap",
                              Action::"unwrap", Action::"rewrap"], resource);
"""
SCHEMES = {"p256": "ecdsa-p256", "p384": "ecdsa-p384", "ed": "ed25519", "pss": "rsa-2048", "pkcs1": "rsa-2048-pkcs1"}
TEXT = b64(MESSAGE)
ROW = b64(b"row 7")

Answers = Iterator[tuple[str, Answer]]


def comparable(value: Any, name: str = "") -> Any:
    """Keeps only the form of values that are random."""
    match name, value:
        case _, dict():
            return {key: comparable(member, key) for key, member in value.items() if key not in DIFFERENT_MEMBERS}
        case _, list():
            return [comparable(item) for item in value]
        case "ciphertext" | "signature", str():
            return re.sub(r"[\w+/=-]+$", "", value)
        case "public_key", str():
            return len(value)
        case ("error", str()) | ("1" | "2", int()):
            return bool(value)
    return value


def main_calls(server: Server, send: Caller) -> Answers:
    def write(path: str, **body: Any) -> Answer:
        return send(Call("write", f"transit/{path}", body))

    yield "status", send(Call("status"))
    assert send(Call("login")).data == {"id": server.token}
    yield "list", send(Call("list", "transit/keys"))
    for key in ("kek", "p256"):
        yield f"read {key}", send(Call("read", f"transit/keys/{key}"))
    yield "encrypt", (sealed := write("encrypt/kek", plaintext=TEXT, associated_data=ROW, key_version=1))
    yield "decrypt", write("decrypt/kek", ciphertext=sealed.data["ciphertext"], associated_data=ROW)
    yield "other row", write("decrypt/kek", ciphertext=sealed.data["ciphertext"], associated_data=TEXT)
    items = [{"plaintext": TEXT, "reference": "a"}, {"plaintext": "", "key_version": 1}]
    for operation in ("encrypt", "rewrap", "decrypt"):
        yield f"{operation} batch", (batch := write(f"{operation}/kek", batch_input=items))
        items = batch.data["batch_results"]
    yield "partial failure", write("encrypt/kek", batch_input=[{"plaintext": TEXT}, {"plaintext": "!"}])
    yield "data key", write("datakey/wrapped/kek", bits=128)
    yield "wrapped response", send(Call("write", "transit/datakey/plaintext/kek", {"bits": 256}, wrap_ttl="60s"))
    for key, version in (("p256", 0), ("p256", 1), ("ed", 0)):
        signed = write(f"sign/{key}", input=TEXT, key_version=version, prehashed=False)
        yield f"sign {key} {version}", signed
        yield f"verify {key} {version}", write(f"verify/{key}", input=TEXT, signature=signed.data["signature"])
    yield "sign batch", write("sign/ed", batch_input=[{"input": TEXT, "reference": "a"}, {"input": "!"}, {}])


def protocol_calls(server: Server) -> Answers:
    for name, headers in {
        "wrong token": {"X-Vault-Token": "wrong"},
        "empty headers": {"X-Vault-Namespace": "", "X-Vault-Wrap-TTL": ""},
        "default headers": {"X-Vault-Namespace": "root", "X-Vault-Wrap-TTL": "0", "X-Vault-Policy-Override": "false"},
        "wrapped response": {"X-Vault-Wrap-TTL": "60"},
        "namespace": {"X-Vault-Namespace": "team"},
        "second factor": {"X-Vault-MFA": "totp:1"},
    }.items():
        yield name, server.http("transit/datakey/wrapped/kek", {}, headers)
    for path in ("transit/keys", "transit/keys/?list=True", "transit/keys/none", "transit/encrypt/kek", "other/keys/a"):
        yield path, server.http(path)
    for path in ("sys/health?activecode=299", "sys/seal-status", "sys/leader", "sys/mounts", "auth/token/lookup-self"):
        yield f"{path} without a token", server.http(path, headers={"X-Vault-Token": ""})
    for key in ("ed", "p384"):
        yield f"read {key}", server.http(f"transit/keys/{key}")
    yield "help", server.http("transit/keys/kek?help=1")
    yield "other API", server.http("sys/mounts")
    yield "key creation", server.http("transit/keys/kek", {})
    yield "parameter in the query", server.http("transit/encrypt/kek?key_version=1", {"plaintext": TEXT})


def encryption_calls(server: Server) -> Answers:
    def post(operation: str, **body: Any) -> Answer:
        return server.http(f"transit/{operation}/kek", body)

    good = {"plaintext": TEXT}
    bad = {"plaintext": "!", "reference": "b"}
    for name, body in {
        "defaults": {"type": "aes256-gcm96", "key_version": 0, "convergent_encryption": "0", "batch_input": None},
        "empty values": {"context": "", "nonce": "", "associated_data": None, "iv": "", "key_version": "", "new": []},
        "null plaintext": {"plaintext": None},
        "nonce": {"nonce": b64(bytes(12))},
        "unknown KEK version": {"key_version": 3},
        "unknown parameter": {"asociated_data": ROW},
        "convergent encryption": {"convergent_encryption": True},
        "4097 bytes": {"plaintext": b64(bytes(4097))},
        "large body": {"plaintext": b64(bytes(250_000))},
        "empty batch": {"batch_input": []},
        "257 ciphertexts": {"batch_input": [good] * 257},
        "one item fails": {"batch_input": [bad, good]},
        "chosen status": {"batch_input": [good, bad], "partial_failure_response_code": 207},
        "all items fail": {"batch_input": [bad], "partial_failure_response_code": 207},
        "item without a plaintext": {"batch_input": [{}]},
        "context in some items": {"batch_input": [good, good | {"context": ROW}]},
        "associated data beside a batch": {"batch_input": [good], "associated_data": ROW},
    }.items():
        yield name, post("encrypt", **good | body)
    yield "no plaintext", post("encrypt")
    empty = post("encrypt", plaintext="").data
    bound = post("encrypt", plaintext="", associated_data=ROW).data
    yield "empty plaintext", post("decrypt", **empty)
    yield "other context", post("decrypt", **empty, context=ROW)
    for operation in ("decrypt", "rewrap"):
        yield f"{operation} with associated data", post(operation, **bound, associated_data=ROW)
        yield f"{operation} fails for one item", post(operation, batch_input=[empty, bound])
    yield "associated data of a data key", post("datakey/wrapped", associated_data=ROW)
    key = post("datakey/plaintext").data
    assert post("decrypt", ciphertext=key["ciphertext"]).data == {"plaintext": key["plaintext"]}


def check_signature(server: Server, name: str, signed: Any, algorithm: hashes.HashAlgorithm) -> None:
    """Verifies a signature of MESSAGE with another library, and with the public key that the server shows."""
    text = server.http(f"transit/keys/{name}").data["keys"][str(signed["key_version"])]["public_key"]
    signature = base64.b64decode(signed["signature"].split(":")[2])
    if name == "ed":
        ed25519.Ed25519PublicKey.from_public_bytes(base64.b64decode(text)).verify(signature, MESSAGE)
        return
    paddings = {"pkcs1": padding.PKCS1v15(), "pss": padding.PSS(padding.MGF1(algorithm), padding.PSS.AUTO)}
    scheme = [paddings[name], algorithm] if name in paddings else [ec.ECDSA(algorithm)]
    serialization.load_pem_public_key(text.encode()).verify(signature, MESSAGE, *scheme)


def signing_calls(server: Server) -> Answers:
    def post(path: str, **body: Any) -> Answer:
        return server.http(f"transit/{path}", {"input": TEXT} | body)

    pkcs1 = {"signature_algorithm": "pkcs1v15"}
    unhashed = pkcs1 | {"hash_algorithm": "none", "prehashed": True}
    for key, options in [
        *((key, pkcs1 | {"hash_algorithm": name}) for key in ("p256", "p384", "pkcs1") for name in HASHES),
        ("ed", pkcs1 | {"hash_algorithm": "sha2-256"}),
        *(("p256", {"salt_length": salt}) for salt in (-1, "0", 1)),
        *(("pss", {"salt_length": salt}) for salt in (-1, 0, 32, "Auto", "hash")),
        ("pkcs1", unhashed | {"input": b64(SHA256_INFO + hashlib.sha256(MESSAGE).digest())}),
        ("p256", {"algorithm": "sha2-256", "context": "", "signature_context": "", "prehashed": "f", "key_version": 1}),
    ]:
        yield f"sign {key} {options}", (signed := post(f"sign/{key}", **options))
        check_signature(server, key, signed.data, HASHES.get(options.get("hash_algorithm"), hashes.SHA256()))
        yield f"verify {key} {options}", post(f"verify/{key}", **options | signed.data)
    check_signature(server, "p256", post("sign/p256/sha2-512", hash_algorithm="sha2-256").data, hashes.SHA512())
    for name, (key, body) in {
        "empty input": ("p256", {"input": ""}),
        "empty message": ("ed", {"input": ""}),
        "empty names of algorithms": ("p256", {"marshaling_algorithm": "", "salt_length": ""}),
        "negative salt": ("p256", {"salt_length": -2}),
        "SHA-1": ("p256/sha1", {}),
        "PSS with a salt of 20": ("pss", {"salt_length": 20}),
        "PSS with SHA-512": ("pss/sha2-512", {}),
        "other padding": ("pss", pkcs1),
        "hash none without a DigestInfo": ("pkcs1", unhashed),
        "hash none for a message": ("pkcs1/none", pkcs1),
        "short digest": ("p256", {"prehashed": True}),
        "Ed25519ph": ("ed/sha2-512", {}),
        "Ed25519 for a digest": ("ed", {"prehashed": True, "input": b64(bytes(32))}),
        "Ed25519ctx": ("ed", {"signature_context": ROW}),
        "context of a signature": ("ed", {"context": ROW}),
        "65 signatures": ("ed", {"batch_input": [{"input": TEXT}] * 65}),
        "batch for a KEK": ("kek", {"batch_input": [{"input": TEXT}]}),
        "signing with an unknown key": ("none", {}),
        "signing with an unknown version": ("p256", {"key_version": 3}),
    }.items():
        yield name, post(f"sign/{key}", **body)
    yield "no input", server.http("transit/sign/p256", {})
    signature = post("sign/p256").data["signature"]
    items = [{"input": TEXT, "signature": signature.replace(":v2:", f":v{version}:")} for version in range(4)]
    yield "verify batch", post("verify/p256", batch_input=items)
    yield "malformed signature is invalid", (malformed := post("verify/p256", signature=f"vault:v1:{TEXT}"))
    assert malformed.data in (None, {"valid": False})


class Comparison(unittest.TestCase):
    maxDiff = None
    vault: Server
    agent: Server

    @classmethod
    def setUpClass(cls) -> None:
        nodes = cluster.shared()
        cls.vault = cls.enterClassContext(vault_callers.real_vault(nodes.folder / "vault"))
        for name, scheme in SCHEMES.items():
            purpose = "message" if scheme == "ed25519" else "raw"
            nodes.tally(f"key create {name} --backing hsm --scheme {scheme} --purpose {purpose}")
            cls.vault.http(f"transit/keys/{name}", {"type": scheme.removesuffix("-pkcs1")})
        nodes.tally("wrap create kek")
        nodes.tally("wrap rotate kek")
        nodes.tally("key create p256-2 --backing hsm --scheme ecdsa-p256 --purpose raw")
        for path in ("kek", "kek/rotate", "p256/rotate"):
            cls.vault.http(f"transit/keys/{path}", {})
        settings = "".join(f"[keys.{name}]\ntools = true\n" for name in ["kek", *SCHEMES] if name != "p256")
        settings += "[keys.p256]\ntools = true\n" + signing_versions({1: "p256", 2: "p256-2"})
        agent = cls.enterClassContext(agents.Agent(nodes.programs, nodes.profile, nodes.folder, settings))
        cls.agent = Server(agent.url, agent.token, agent.folder)

    def compare(self, of_vault: Answers, of_agent: Answers) -> set[str]:
        """Returns the names of the calls."""
        names = set()
        for (name, expected), (_, answer) in zip(of_vault, of_agent, strict=True):
            names.add(name)
            with self.subTest(name):
                if name in DIFFERENT_CALLS:
                    self.assertEqual((expected.status, answer.status), DIFFERENT_CALLS[name])
                else:
                    self.assertEqual(comparable(vars(expected)), comparable(vars(answer)))
        return names

    def test_each_client_gets_the_same_answers(self) -> None:
        for client in (vault_callers.command_line, vault_callers.python, vault_callers.node, vault_callers.go):
            with self.subTest(client=client.__name__), client(self.vault) as to_vault, client(self.agent) as to_agent:
                self.compare(main_calls(self.vault, to_vault), main_calls(self.agent, to_agent))

    def test_unusual_calls_differ_only_as_listed(self) -> None:
        names = set()
        for calls in (protocol_calls, encryption_calls, signing_calls):
            names |= self.compare(calls(self.vault), calls(self.agent))
        self.assertEqual(DIFFERENT_CALLS.keys() - names, set())

    def test_agent_that_cannot_use_a_key_is_sealed(self) -> None:
        nodes = cluster.shared()
        agent = self.enterContext(agents.Agent(nodes.programs, nodes.profile, nodes.folder, "[keys.missing]\n"))
        self.assertEqual(vault_callers.run_vault(Server(agent.url, "", agent.folder), "status").returncode, 2)
        for query, status in (("", 503), ("?sealedcode=299", 299)):
            reply = agent.call("GET", f"/v1/sys/health{query}", headers={"Authorization": None})
            self.assertEqual((reply.status, reply.json["sealed"]), (status, True))


if __name__ == "__main__":
    cluster.main(RULES)
