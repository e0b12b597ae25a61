"""keys.py PROGRAMS EMPTY_FOLDER: tests RSA paddings, certificate requests and JWK Sets, with OpenSSL as the verifier."""

import base64
import hashlib
import json
import os
import subprocess
import unittest

import cluster

PAGE = "docs/concepts/keys.md"
RULES = "".join(cluster.code_blocks(PAGE, "cedar"))
RULES += """
@id("keys-digests")
permit (principal in Group::"payouts", action == Action::"sign_raw", resource)
when { resource == Key::"keys-p256" || resource == Key::"keys-p384" || resource == Key::"keys-boot" };

@id("keys-tokens")
permit (principal in Group::"payouts", action == Action::"sign_jwt", resource == Key::"keys-es384");

@id("keys-messages")
permit (principal in Group::"payouts", action == Action::"sign_message", resource)
when { resource == Key::"keys-pss" || resource == Key::"keys-rs256" || resource == Key::"keys-issuer" };

@id("keys-text")
permit (principal in Group::"payouts", action == Action::"sign_message", resource == Key::"keys-text")
when { context.message.text };
"""

KEYS = {
    "keys-p256": ("ecdsa-p256", "raw"),
    "keys-p384": ("ecdsa-p384", "raw"),
    "keys-es384": ("ecdsa-p384", "jwt"),
    "keys-boot": ("rsa-2048-pkcs1", "raw"),
    "keys-text": ("ecdsa-p256", "message"),
    "keys-issuer": ("ecdsa-p256", "jwt"),
    "keys-next": ("rsa-3072-pkcs1", "jwt"),
    "keys-pss": ("rsa-3072", "message"),
    "keys-rs256": ("rsa-3072-pkcs1", "message"),
}
ANY_FAILURE = range(1, 7)


def shell(script: str) -> str:
    """Runs commands in the cluster's directory, and returns everything that they print."""
    shared = cluster.shared()
    environment = shared.environment | {"PATH": f"{shared.programs}{os.pathsep}{os.environ['PATH']}"}
    command = ["sh", "-ec", script]
    done = subprocess.run(command, cwd=shared.directory, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


class Keys(unittest.TestCase):
    recipe_output: str

    @classmethod
    def setUpClass(cls) -> None:
        # The manual's recipe creates the key `api`.
        (recipe,) = cluster.code_blocks(PAGE, "sh")
        cls.recipe_output = shell(recipe)
        for name, (scheme, purpose) in KEYS.items():
            options = f"--backing hsm --home node-1 --scheme {scheme} --purpose {purpose}"
            created = cluster.shared().tally(f"key create {name} {options}")
            assert (created["scheme"], created["purpose"]) == (scheme, purpose), created
        (cluster.shared().directory / "keys.txt").write_bytes(b"hello")

    def assert_openssl_verifies(self, key: str, hash_name: str, signature: str, file: str = "keys.txt") -> None:
        (cluster.shared().directory / "keys.sig").write_bytes(bytes.fromhex(signature))
        if key.endswith("384"):
            layout = f"asn1=SEQUENCE:rs\n[rs]\nr=INTEGER:0x{signature[:96]}\ns=INTEGER:0x{signature[96:]}\n"
            (cluster.shared().directory / "keys.asn1").write_text(layout)
            shell("openssl asn1parse -genconf keys.asn1 -out keys.sig")
        shell(f"tally key export {key} --format pem > keys.pem")
        self.assertIn("Verified OK", shell(f"openssl dgst -{hash_name} -verify keys.pem -signature keys.sig {file}"))

    def test_lists_show_the_exact_scheme_and_purpose(self) -> None:
        listed = {key["name"]: (key["scheme"], key["purpose"]) for key in cluster.shared().tally("key list")["keys"]}
        self.assertEqual({name: listed[name] for name in KEYS}, KEYS)
        self.assertRegex(cluster.shared().run("key show api"), r"scheme +rsa-3072-pkcs1")

    def test_the_manuals_certificate_request_verifies(self) -> None:
        for phrase in ("verify OK", "sha256WithRSAEncryption", "DNS:api.example.com, IP Address:192.0.2.1"):
            self.assertIn(phrase, self.recipe_output)

    def test_each_scheme_signs_a_certificate_request_with_its_algorithm(self) -> None:
        algorithms = {"keys-p256": "ecdsa-with-SHA256", "keys-pss": "rsassaPss", "keys-rs256": "sha256WithRSA"}
        algorithms |= {"keys-p384": "ecdsa-with-SHA384", "keys-boot": "(2048 bit)"}
        for key, algorithm in algorithms.items():
            names = "--san email:ops@example.com --san URI:spiffe://example.com/a"
            text = shell(f"tally key csr {key} --subject CN=a {names} | openssl req -verify -noout -text")
            for phrase in ("verify OK", algorithm, "email:ops@example.com, URI:spiffe://example.com/a"):
                self.assertIn(phrase, text)

    def test_a_denied_certificate_request_names_the_keys_own_rule(self) -> None:
        denial = cluster.shared().tally("key csr keys-text --subject CN=a", ANY_FAILURE)
        self.assertEqual(denial["metadata"]["rule"], "keys-text")
        self.assertIn("a certificate request is binary", denial["metadata"]["detail"])
        self.assertNotIn("proofs-of-address", json.dumps(denial))

    def test_signatures_verify_and_so_do_their_proofs_and_logs(self) -> None:
        tally = cluster.shared().tally
        signatures = [("keys-rs256", "sha256", tally("sign keys-rs256 --message keys.txt"))]
        for name in ("sha256", "sha384", "sha512"):
            signatures.append(("api", name, tally(f"sign api --raw-digest {hashlib.new(name, b'hello').hexdigest()}")))
        for key, name in [("keys-boot", "sha512"), ("keys-p384", "sha256"), ("keys-p384", "sha384")]:
            signatures.append((key, name, tally(f"sign {key} --raw-digest {hashlib.new(name, b'hello').hexdigest()}")))
        for key, hash_name, signed in signatures:
            self.assert_openssl_verifies(key, hash_name, signed["signature"])
        tally(f"request proof {signatures[-1][2]['request_id']} --out keys.proof --proof-wait 5m")
        tally("audit proof keys.proof --bundle policy.bundle")
        tally("audit export --out keys-logs")
        tally("audit verify keys-logs --bundle policy.bundle --end-tolerance 1h")

    def test_a_key_signs_only_what_its_scheme_and_purpose_allow(self) -> None:
        for command, reason in [
            (f"sign keys-p256 --raw-digest {'ab' * 48}", "PARAMETER_RANGE"),
            ("sign keys-issuer --message keys.txt", "KEY_PURPOSE"),
            (f"sign keys-issuer --raw-digest {'ab' * 32}", "KEY_PURPOSE"),
        ]:
            self.assertEqual(cluster.shared().tally(command, ANY_FAILURE)["reason"], reason, command)

    def test_the_backup_of_each_kind_of_key_signs(self) -> None:
        for key in ("keys-rs256", "keys-boot", "keys-p384"):
            self.assert_backup_signs(key)

    def assert_backup_signs(self, key: str) -> None:
        shared = cluster.shared()
        files = cluster.wait_for("the backup", lambda: list(shared.directory.glob(f"backups/node-1/*.{key}.*")))
        shares = " ".join(f"--recovery-share custodians/node-1/part-{number}.txt" for number in (1, 2))
        self.assertIn("signs for the recorded public key", shared.run(f"backup verify {files[0]} {shares}"))

    def test_an_es384_token_verifies(self) -> None:
        shared = cluster.shared()
        (shared.directory / "keys.json").write_text('{"sub": "billing"}')
        signing_input, signature = shared.tally("sign keys-es384 --jwt keys.json")["token"].rsplit(".", 1)
        (shared.directory / "keys.input").write_text(signing_input)
        self.assert_openssl_verifies("keys-es384", "sha384", base64.urlsafe_b64decode(signature).hex(), "keys.input")
        jwk = shared.tally("key export keys-es384 --format jwk")
        self.assertEqual((jwk["alg"], jwk["crv"], len(jwk["x"])), ("ES384", "P-384", 64))

    def test_a_jwk_set_names_each_key_by_its_thumbprint(self) -> None:
        keys = cluster.shared().tally("key export keys-issuer keys-next --format jwks")["keys"]
        self.assertEqual([key["alg"] for key in keys], ["ES256", "RS256"])
        for key in keys:
            required = {name: key[name] for name in key.keys() - {"alg", "kid", "use"}}
            digest = hashlib.sha256(json.dumps(required, sort_keys=True, separators=(",", ":")).encode()).digest()
            self.assertEqual(key["kid"], base64.urlsafe_b64encode(digest).decode().rstrip("="))
        self.assertEqual(cluster.shared().tally("key export keys-issuer --format jwk"), keys[0])
        self.assertEqual(cluster.shared().tally("key export keys-rs256 --format jwk")["alg"], "RS256")
        refusal = cluster.shared().run("--json key export keys-issuer keys-rs256 --format jwks", ANY_FAILURE)
        self.assertIn("only keys with the purpose `jwt`", refusal)


if __name__ == "__main__":
    cluster.main(RULES)
