"""Signs JWTs with the `tally` command, verifies them with PyJWT, and checks that no node keeps a token."""

import base64
import json
import unittest
from typing import Any

import cluster
import jwt

PAGE = "docs/integrate/jwt.md"
RULES = (
    cluster.code_blocks(PAGE, "cedar")[0].replace("service-tokens", "jwt-es256")
    + """
@id("jwt-rsa")
permit (principal, action == Action::"sign_jwt", resource)
when { resource == Key::"jwt-rs256" || resource == Key::"jwt-ps256" };

@id("jwt-admins") @approvals("2 of treasury")
permit (principal, action == Action::"sign_jwt", resource == Key::"jwt-es256")
when { context.jwt.sub == "admin" };
"""
)
LIMITS = """
[[limit]]
id = "jwt-count"
key = "jwt-ps256"
action = "sign_jwt"
count = 1
per = "1d"
"""
CLAIMS = json.loads(cluster.code_blocks(PAGE, "json")[0])
SCHEMES = {"ES256": "ecdsa-p256", "RS256": "rsa-3072-pkcs1", "PS256": "rsa-3072"}
DENIED, NEEDS_APPROVAL = 3, 4


class Jwts(unittest.TestCase):
    cluster: cluster.Cluster

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = cluster.shared()
        for algorithm, scheme in SCHEMES.items():
            cls.cluster.tally(f"key create jwt-{algorithm.lower()} --backing hsm --scheme {scheme} --purpose jwt")

    def sign(self, arguments: str, code: int = 0, command: str = "sign", **claims: object) -> Any:
        (self.cluster.directory / "claims.json").write_text(json.dumps(CLAIMS | claims))
        return self.cluster.tally(f"{command} {arguments} --jwt claims.json", codes=[code])

    def verify(self, token: str, algorithm: str = "ES256") -> Any:
        keys = jwt.PyJWKSet.from_json(self.cluster.run(f"key export jwt-{algorithm.lower()} --format jwks"))
        key = keys[jwt.get_unverified_header(token)["kid"]]
        return jwt.decode(token, key, algorithms=[algorithm], audience=CLAIMS["aud"], issuer=CLAIMS["iss"])

    def test_every_algorithm_verifies_and_a_retry_is_not_counted(self) -> None:
        for number, algorithm in enumerate(SCHEMES):
            request_id = f"{number:02x}" + "7a" * 15
            arguments = f"jwt-{algorithm.lower()} --lifetime 15m --request-id {request_id}"
            token = self.sign(f"{arguments} --proof jwt-{algorithm}.proof")["token"]
            claims = self.verify(token, algorithm)
            self.assertEqual((claims["exp"] - claims["iat"], claims["scope"]), (900, CLAIMS["scope"]))
            self.assertEqual(self.sign(arguments)["token"], token)
        self.assertEqual(self.cluster.signatures("jwt-ps256"), [request_id])
        self.assertEqual(self.sign("jwt-ps256", DENIED)["reason"], "VELOCITY_LIMIT")

    def test_rules_freezes_and_the_purpose_apply(self) -> None:
        self.assertEqual(self.sign("jwt-es256", command="policy simulate")["verdict"], "permit")
        self.assertEqual(self.sign("jwt-es256 --lifetime 16m", DENIED)["reason"], "POLICY_DENIED")
        denied = self.sign("jwt-es256", DENIED, admin=True)
        self.assertIn("context.jwt.claims", self.cluster.run(f"policy explain {denied['request_id']}"))
        with self.cluster.frozen("jwt-es256"):
            self.assertEqual(self.sign("jwt-es256", DENIED)["reason"], "FROZEN")
        message = self.cluster.tally("sign jwt-es256 --message claims.json", codes=[1])
        self.assertEqual(message["reason"], "KEY_PURPOSE")

    def test_approved_token_goes_only_to_its_client(self) -> None:
        secret = "a-value-that-only-the-client-knows"
        options = "jwt-es256 --lifetime 1h"
        request_id = self.sign(options, NEEDS_APPROVAL, sub="admin", scope=secret)["request_id"]
        self.cluster.approve(request_id)
        self.assertNotIn(request_id, self.cluster.signatures("jwt-es256"))
        token = self.sign(f"{options} --request-id {request_id}", sub="admin", scope=secret)["token"]
        claims = self.verify(token)
        self.assertEqual(claims["sub"], "admin")

        self.cluster.run("audit export jwt-logs")
        self.cluster.run("audit verify jwt-logs")
        _, payload, signature = token.split(".")
        # These are the stores and output of the nodes, the exported logs and the client's stored intents.
        files = [path for path in self.cluster.directory.rglob("*") if path.is_file() and path.name != "claims.json"]
        contents = {path: path.read_bytes() for path in files}
        logged = base64.urlsafe_b64decode(signature + "==")
        self.assertTrue(any(logged in content for content in contents.values()), "the search does not find the log")
        for text in (claims["jti"], payload, secret):
            self.assertEqual([path for path, content in contents.items() if text.encode() in content], [])


if __name__ == "__main__":
    cluster.main(RULES, LIMITS)
