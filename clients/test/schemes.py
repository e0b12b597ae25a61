"""Signs with P-384, RSA-2048 and RSA-4096 keys through the command line, both APIs of the agent and the PKCS#11 module.

OpenSSL and PyJWT verify the results. clients/scenarios.json does the same for the SDKs.
"""

import base64
import hashlib
import secrets
import struct
import unittest
from typing import Any

import agents
import cluster
import jwt
import pkcs11
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature

# Each scheme's hash function and PKCS#11 mechanism. There is one RSA-4096 key, because it takes seconds to generate.
RAW = {
    "ecdsa-p384": ("sha384", "ECDSA-SHA384"),
    "rsa-2048": ("sha256", "SHA256-RSA-PKCS-PSS"),
    "rsa-2048-pkcs1": ("sha256", "SHA256-RSA-PKCS"),
    "rsa-4096-pkcs1": ("sha512", "SHA512-RSA-PKCS"),
}
JWTS = {"ecdsa-p384": "ES384", "rsa-2048-pkcs1": "RS256"}
KEYS = [*(("raw", scheme) for scheme in RAW), *(("jwt", scheme) for scheme in JWTS), ("message", "ecdsa-p384")]
RULES = "".join(
    pkcs11.RULE.replace('"ca', f'"{purpose}-{scheme}').replace("sign_raw", f"sign_{purpose}")
    for purpose, scheme in KEYS
)
CONTENT = b"release"


class Schemes(unittest.TestCase):
    agent: agents.Agent

    @classmethod
    def setUpClass(cls) -> None:
        shared = cluster.shared()
        pkcs11.folder().mkdir(exist_ok=True)
        (pkcs11.folder() / "release.tar").write_bytes(CONTENT)
        settings = f"[jwks.all]\nkeys = {[f'jwt-{scheme}' for scheme in JWTS]}\n"
        for purpose, scheme in KEYS:
            key = f"{purpose}-{scheme}"
            shared.tally(f"key create {key} --backing hsm --scheme {scheme} --purpose {purpose}")
            (pkcs11.folder() / f"{key}.pem").write_text(shared.run(f"key export {key} --format pem"))
            settings += f"[keys.{key}]\n" + ("tools = true\n" if purpose == "raw" else "")
        cls.agent = cls.enterClassContext(agents.Agent(shared.programs, shared.profile, pkcs11.folder(), settings))

    def shell(self, script: str, key: str) -> str:
        return pkcs11.shell(f"TALLY_AGENT_SOCKET={self.agent.socket}\n{script}", key)

    def post(self, path: str, body: Any) -> Any:
        reply = self.agent.call("POST", path, body, {"Idempotency-Key": secrets.token_hex(16)})
        self.assertEqual(reply.status, 200, reply.body)
        return reply.json

    def verify(self, key: str, hash_name: str, signature: bytes) -> None:
        (pkcs11.folder() / "scheme.sig").write_bytes(signature)
        padding = pkcs11.PSS_OPTIONS if key.endswith("2048") else ""
        self.shell(f"openssl dgst -{hash_name} {padding} -verify $KEY.pem -signature scheme.sig release.tar", key)

    def sign_with_module(self, key: str, mechanism: str) -> bytes:
        self.shell(pkcs11.SIGN.replace("ECDSA-SHA256", mechanism), key)
        return (pkcs11.folder() / "release.sig").read_bytes()

    def test_each_entry_point_signs_a_digest(self) -> None:
        for scheme, (hash_name, mechanism) in RAW.items():
            with self.subTest(scheme):
                key = f"raw-{scheme}"
                self.assertEqual(self.agent.call("GET", f"/v1/keys/{key}").json["scheme"], scheme)
                digest = hashlib.new(hash_name, CONTENT).hexdigest()
                self.verify(key, hash_name, for_openssl(cluster.shared().tally(f"sign {key} --raw-digest {digest}")))
                self.verify(key, hash_name, for_openssl(self.post(f"/v1/keys/{key}/sign/digest", {"digest": digest})))
                self.verify(key, hash_name, self.sign_with_module(key, mechanism))
                body = {
                    "input": base64.b64encode(CONTENT).decode(),
                    "hash_algorithm": hash_name.replace("sha", "sha2-"),
                    "signature_algorithm": "pkcs1v15" if scheme.endswith("pkcs1") else "pss",
                }
                signature = self.post(f"/v1/transit/sign/{key}", body)["data"]["signature"]
                self.verify(key, hash_name, base64.b64decode(signature.removeprefix("vault:v1:")))

    def test_p384_signs_messages_and_digests_of_other_sizes(self) -> None:
        result = self.post("/v1/keys/message-ecdsa-p384/sign/message", {"message": CONTENT.decode()})
        self.verify("message-ecdsa-p384", "sha384", for_openssl(result))
        for bits in (256, 512):
            self.verify("raw-ecdsa-p384", f"sha{bits}", self.sign_with_module("raw-ecdsa-p384", f"ECDSA-SHA{bits}"))

    def test_the_key_set_verifies_the_tokens(self) -> None:
        keys = jwt.PyJWKSet.from_dict(self.agent.call("GET", "/jwks/all").json)
        for scheme, algorithm in JWTS.items():
            token = self.post(f"/v1/keys/jwt-{scheme}/sign/jwt", {"claims": {"sub": "billing"}})["token"]
            key = keys[jwt.get_unverified_header(token)["kid"]]
            self.assertEqual(jwt.decode(token, key, [algorithm])["sub"], "billing")

    def test_osslsigncode_signs_with_a_certificate_from_openssl(self) -> None:
        (pkcs11.folder() / "app.exe").write_bytes(empty_program())
        for key in ("raw-rsa-2048-pkcs1", "raw-ecdsa-p384"):
            self.shell(f"{pkcs11.OPENSSL}\ncp ca.pem chain.pem", key)
            self.shell(pkcs11.OSSLSIGNCODE, key)
            self.shell("osslsigncode verify -CAfile chain.pem -in signed.exe && rm signed.exe", key)


def empty_program() -> bytes:
    """The headers of a 64-bit Windows program: DOS, COFF, and the optional header with 16 empty directories."""
    headers = struct.pack("<60sI", b"MZ", 128).ljust(128, b"\0") + struct.pack("<4sH14xHH", b"PE", 0x8664, 240, 2)
    return (headers + struct.pack("<H106xI", 0x20B, 16)).ljust(1024, b"\0")


def for_openssl(result: Any) -> bytes:
    """Encodes the r and s of P-384 as DER."""
    signature = bytes.fromhex(result["signature"].removeprefix("0x"))
    if len(signature) != 96:
        return signature
    return encode_dss_signature(int.from_bytes(signature[:48]), int.from_bytes(signature[48:]))


if __name__ == "__main__":
    cluster.main(RULES)
