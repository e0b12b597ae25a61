"""Signs JWTs with the `tally` command, verifies them with PyJWT, and checks that no node keeps a token."""

import base64
import json
import secrets
import unittest
from contextlib import suppress
from typing import Any

import cluster
import jwt

PAGE = "docs/integrate/jwt.md"
RULES = (
    cluster.code_blocks(PAGE, "cedar")[0].replace("service-tokens", "jwt-es256")
    + """
@id("jwt-any")
permit (principal, action == Action::"sign_jwt", resource)
when { [Key::"jwt-limited", Key::"jwt-rs256", Key::"jwt-ps256"].contains(resource) };

@id("jwt-admins") @approvals("2 of treasury")
permit (principal, action == Action::"sign_jwt", resource == Key::"jwt-es256")
when { context.jwt.sub == "admin" };
"""
)
LIMITS = """
[[limit]]
id = "jwt-count"
key = "jwt-limited"
action = "sign_jwt"
count = 1
per = "1d"
"""
CLAIMS = json.loads(cluster.code_blocks(PAGE, "json")[0])
DENIED, NEEDS_APPROVAL = 3, 4


class JwtCase(unittest.TestCase):
    @property
    def cluster(self) -> cluster.Cluster:
        return cluster.shared()

    def sign(self, arguments: str, code: int = 0, command: str = "sign", **claims: object) -> Any:
        (self.cluster.directory / "claims.json").write_text(json.dumps(CLAIMS | claims))
        return self.cluster.tally(f"{command} {arguments} --jwt claims.json", codes=[code])

    def verify(self, token: str, key: str, algorithm: str) -> Any:
        keys = jwt.PyJWKSet.from_json(self.cluster.run(f"key export {key} --format jwks"))
        public_key = keys[jwt.get_unverified_header(token)["kid"]]
        return jwt.decode(token, public_key, algorithms=[algorithm], audience=CLAIMS["aud"], issuer=CLAIMS["iss"])

    def check_new_key(self, key: str, scheme: str, algorithm: str) -> None:
        """Checks that a token verifies, has a proof, and is signed once although it is requested twice."""
        create_key(key, scheme)
        request_id = secrets.token_hex(16)
        arguments = f"{key} --lifetime 15m --request-id {request_id}"
        token = self.sign(f"{arguments} --proof {key}.proof")["token"]
        claims = self.verify(token, key, algorithm)
        self.assertEqual((claims["exp"] - claims["iat"], claims["scope"]), (900, CLAIMS["scope"]))
        self.assertEqual(self.sign(arguments)["token"], token)
        self.assertEqual(self.cluster.signatures(key), [request_id])
        self.assertIn("subject svc-billing", self.cluster.run(f"audit proof {key}.proof --bundle policy.bundle"))


def create_key(key: str, scheme: str) -> None:
    cluster.shared().tally(f"key create {key} --backing hsm --scheme {scheme} --purpose jwt")


@cluster.long_run
class RsaJwts(JwtCase):
    def test_both_paddings(self) -> None:
        self.check_new_key("jwt-rs256", "rsa-3072-pkcs1", "RS256")
        self.check_new_key("jwt-ps256", "rsa-3072", "PS256")


class Jwts(JwtCase):
    @classmethod
    def setUpClass(cls) -> None:
        create_key("jwt-es256", "ecdsa-p256")

    def test_limit_counts_a_token_once(self) -> None:
        self.check_new_key("jwt-limited", "ecdsa-p256", "ES256")
        self.assertEqual(self.sign("jwt-limited", DENIED)["reason"], "VELOCITY_LIMIT")
        requests = [event for event in self.cluster.events("request.asked") if event["action"] == "sign"]
        self.assertEqual({event["content"] for event in requests if event["key"] == "jwt-limited"}, {"jwt"})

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
        claims = self.verify(token, "jwt-es256", "ES256")
        self.assertEqual(claims["sub"], "admin")

        self.cluster.run("audit export --out jwt-logs")
        self.cluster.run("audit verify jwt-logs --bundle policy.bundle")
        _, payload, signature = token.split(".")
        # These are the files of the nodes, the exported logs and the client's stored intents.
        contents = {}
        for path in self.cluster.directory.rglob("*"):
            # A running node may remove a temporary file at any time.
            with suppress(FileNotFoundError):
                if path.is_file() and path.name != "claims.json":
                    contents[path] = path.read_bytes()
        logged = base64.urlsafe_b64decode(signature + "==")
        self.assertTrue(any(logged in content for content in contents.values()), "the search does not find the log")
        for text in (claims["jti"], payload, secret):
            self.assertEqual([path for path, content in contents.items() if text.encode() in content], [])


if __name__ == "__main__":
    cluster.main(RULES, LIMITS)
