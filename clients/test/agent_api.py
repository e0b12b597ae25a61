"""The agent's JSON API: its calls, retries, approvals and errors."""

import base64
import functools
import hashlib
import json
import re
import socket
import subprocess
import time
import tomllib
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import cluster
import fixtures
import jwt
from agents import Agent, Reply
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils
from eth_account import Account
from eth_account.messages import encode_defunct, encode_typed_data
from eth_keys.datatypes import PublicKey
from solders.transaction import Transaction

RULES = """
@id("agent-messages") permit (principal, action == Action::"sign_message", resource)
when { [Key::"agent-notes", Key::"agent-personal", Key::"agent-limited"].contains(resource) };
@id("agent-digests") permit (principal, action == Action::"sign_raw", resource == Key::"agent-raw");
@id("agent-mail") permit (principal, action == Action::"sign_typed_data", resource == Key::"agent-mail");
@id("agent-jwts") permit (principal, action == Action::"sign_jwt", resource == Key::"agent-jwt")
when { context.jwt.aud == ["ledger"] };
@id("agent-treasury-jwts") @approvals("2 of treasury")
permit (principal, action == Action::"sign_jwt", resource == Key::"agent-jwt") when { context.jwt.aud == ["treasury"] };
"""
LIMITS = '[[limit]]\nid = "agent-count"\nkey = "agent-limited"\naction = "sign_message"\ncount = 1\nper = "1d"\n'
THRESHOLD_KEYS = {
    "hot": ("ecdsa-secp256k1", "transaction", "evm"),
    "sol": ("ed25519", "transaction", "solana"),
    "btc-regtest": ("schnorr-secp256k1-taproot", "transaction", "bitcoin-regtest"),
    "exchange": ("ecdsa-secp256k1", "transaction", "evm"),
    "tron": ("ecdsa-secp256k1", "transaction", "tron"),
    "agent-mail": ("ecdsa-secp256k1", "transaction", None),
    "agent-notes": ("ed25519", "message", None),
    "agent-limited": ("ed25519", "message", None),
}
HSM_KEYS = {
    "agent-raw": ("ecdsa-p256", "raw"),
    "agent-jwt": ("ecdsa-p256", "jwt"),
    "agent-personal": ("ecdsa-secp256k1", "message"),
}
PAY, NOTES, JWT = "keys/hot/sign/evm-transaction", "keys/agent-notes/sign/message", "keys/agent-jwt/sign/jwt"
CARD, CONTEXT = "4242424242424242", {"app": "demo"}
FORM = "https://pay.example.com/shops/books"


@functools.cache
def keys() -> dict[str, Any]:
    shared = cluster.shared()
    created = {name: fixtures.threshold_key(shared, name, *spec) for name, spec in THRESHOLD_KEYS.items()}
    for name, (scheme, purpose) in HSM_KEYS.items():
        created[name] = shared.tally(f"key create {name} --backing hsm --scheme {scheme} --purpose {purpose}")
    shared.tally("wrap create vault")
    shared.tally("domain create cards --home node-1 --reuse per-subject")
    return created


def new_agent(settings: str | None = None, profile: Path | None = None) -> Agent:
    """By default the agent serves everything. Three keys are pinned, each in another way."""
    pins = {
        "hot": f'address = "{keys()["hot"]["address"].lower()}"',
        "btc-regtest": f'public_key = "{cluster.shared().tally("key show btc-regtest")["xpub"]}"',
        "agent-raw": f'public_key = "{keys()["agent-raw"]["public_key"]}"',
    }
    everything = "".join(f"[keys.{name}]\n{pins.get(name, '')}\n" for name in (*keys(), "vault"))
    everything += "[domains.cards]\ntokenize = true\nreveal = true\nforward = true\n"
    everything += f'show = true\nlist = true\nupdate = true\ndelete = true\nticket_audiences = ["{FORM}"]\n'
    shared = cluster.shared()
    return Agent(shared.programs, profile or shared.profile, shared.folder, settings or everything)


def profile_with(endpoints: list[str]) -> Path:
    original = cluster.shared().profile
    path = original.with_name(f"{uuid.uuid4()}.toml")
    path.write_text(re.sub(r"endpoints = \[[^]]*]", f"endpoints = {json.dumps(endpoints)}", original.read_text()))
    return path


def payment(whole_usdc: int, nonce: int, payee: str = fixtures.VENDOR) -> dict[str, Any]:
    return {"transaction": "0x" + fixtures.usdc(payee, whole_usdc, nonce)}


def public_key(name: str) -> Any:
    return serialization.load_der_public_key(bytes.fromhex(keys()[name]["public_key"]))


def intent_key() -> ed25519.Ed25519PublicKey:
    """The key of the agent's client in the roster."""
    name = tomllib.loads(cluster.shared().profile.read_text())["client"]
    roster = tomllib.loads((cluster.shared().directory / "policy/roster.toml").read_text())
    [key] = [client["intent_key"] for client in roster["client"] if client["id"] == name]
    return ed25519.Ed25519PublicKey.from_public_bytes(bytes.fromhex(key.removeprefix("ed25519:")))


def wait_for_next_second() -> None:
    """An intent that is built from now on differs from all earlier ones."""
    now = int(time.time())
    cluster.wait_for("the next second", lambda: int(time.time()) > now)


class AgentTest(unittest.TestCase):
    agent: Agent

    @classmethod
    def setUpClass(cls) -> None:
        cls.agent = cls.enterClassContext(new_agent())

    def post(self, path: str, body: Any, key: str | None = None, status: int = 200) -> Reply:
        reply = self.agent.call("POST", f"/v1/{path}", body, {"Idempotency-Key": key})
        self.assertEqual(reply.status, status, reply.body)
        return reply

    def get(self, path: str) -> Any:
        reply = self.agent.call("GET", path)
        self.assertEqual(reply.status, 200, reply.body)
        return reply.json

    def store(self, subject: str, **members: str) -> str:
        return self.post("domains/cards/tokenize", {"number": CARD, "subject": subject} | members).json["token"]

    def problem(self, path: str, body: Any, status: int, reason: str, key: str | None = None) -> Reply:
        reply = self.post(path, body, key, status)
        self.assertEqual(reply.headers["Content-Type"], "application/problem+json")
        self.assertEqual((reply.json["status"], reply.json["reason"]), (status, reason))
        self.assertIn(f"status={status} reason={reason} request={reply.json['request_id'] or 'none'}", self.agent.log())
        return reply


class Calls(AgentTest):
    def test_chosen_jwt_header_is_signed_and_is_part_of_the_request(self) -> None:
        header = {"typ": "at+jwt", "kid": 'K"1', "x5t": "-" + "A" * 26}
        body = {"claims": {"aud": "ledger"}, **header}
        signed = self.post(JWT, body, "own header").json
        self.assertEqual(self.post(JWT, body, "own header").json, signed)
        self.assertIsNone(self.get(f"/v1/requests/{signed['request_id']}")["result"])
        for name in header:
            self.problem(JWT, body | {name: "A" * 27}, 422, "IDEMPOTENCY_KEY_REUSED", "own header")
            self.problem(JWT, body | {name: ""}, 400, "INVALID_REQUEST")
        claims = self.agent.folder / "claims.json"
        claims.write_text(json.dumps(body["claims"]))
        options = " ".join(f"--{name} '{value}'" for name, value in header.items())
        for result in (signed, cluster.shared().tally(f"sign agent-jwt --jwt {claims} {options}")):
            self.assertEqual(jwt.get_unverified_header(result["token"]), {"alg": "ES256", **header})
            jwt.decode(result["token"], public_key("agent-jwt"), ["ES256"], audience="ledger")

    def test_ecdsa_signature_is_also_given_in_der(self) -> None:
        for name, call, body in (
            ("agent-raw", "digest", {"digest": hashlib.sha256(b"der").hexdigest()}),
            ("agent-personal", "message", {"message": "der"}),
        ):
            der = self.post(f"keys/{name}/sign/{call}", body).json["signature_der"]
            public_key(name).verify(bytes.fromhex(der), b"der", ec.ECDSA(hashes.SHA256()))
        self.assertNotIn("signature_der", self.post(NOTES, {"message": "der"}).json)

    def test_evm_content_is_signed(self) -> None:
        child = self.get("/v1/keys/hot?path=m%2F0%2F7")["addresses"]["evm"]
        self.assertEqual(child, keys()["hot"]["child_address"])
        signed = self.post(PAY, payment(10, nonce=1) | {"path": "m/0/7"}).json
        self.assertEqual(Account.recover_transaction(signed["signed_transaction"]), child)
        self.assertEqual(signed["rule"], "payouts-small")
        signed = self.post("keys/agent-mail/sign/typed-data", {"typed_data": fixtures.TYPED_DATA}).json
        typed_data = encode_typed_data(full_message=fixtures.TYPED_DATA)
        signer = Account.recover_message(typed_data, signature=signed["ethereum_signature"])
        self.assertEqual(signer, keys()["agent-mail"]["address"])
        signed = self.post("keys/agent-personal/sign/personal-message", {"message": "Grüße"}).json
        signer = Account.recover_message(encode_defunct(text="Grüße"), signature=signed["ethereum_signature"])
        point = public_key("agent-personal").public_numbers()
        self.assertEqual(signer, PublicKey(point.x.to_bytes(32) + point.y.to_bytes(32)).to_checksum_address())

    def test_bitcoin_and_solana_transactions_are_signed(self) -> None:
        addresses = self.get("/v1/keys/btc-regtest?path=m/0/7")["addresses"]
        self.assertEqual(addresses, {"p2tr": keys()["btc-regtest"]["child_address"]})
        psbt = base64.b64encode(bytes.fromhex(fixtures.psbt(keys()["btc-regtest"], other_outputs=0))).decode()
        signed = self.post("keys/btc-regtest/sign/psbt", {"psbt": psbt}).json
        self.assertIn(fixtures.BITCOIN_VENDOR.hex(), signed["signed_transaction"])
        self.assertEqual(self.get("/v1/keys/sol")["addresses"], {"solana": keys()["sol"]["address"]})
        unsigned = base64.b64encode(bytes.fromhex(fixtures.solana_transfer(keys()["sol"]["address"]))).decode()
        signed = self.post("keys/sol/sign/solana-transaction", {"transaction": unsigned}).json
        transaction = Transaction.from_bytes(base64.b64decode(signed["signed_transaction"]))
        self.assertEqual(transaction.verify_with_results(), [True])
        self.assertEqual(str(transaction.signatures[0]), signed["transaction_id"])

    def test_messages_digests_and_jwts_are_signed(self) -> None:
        signed = self.post(NOTES, {"message_base64": "AP8=", "note": None}).json
        notes = ed25519.Ed25519PublicKey.from_public_bytes(bytes.fromhex(keys()["agent-notes"]["public_key"]))
        notes.verify(bytes.fromhex(signed["signature"]), b"\0\xff")
        signed = self.post("keys/agent-raw/sign/digest", {"digest": hashlib.sha256(b"app").hexdigest()}).json
        der = utils.encode_dss_signature(int(signed["signature"][:64], 16), int(signed["signature"][64:], 16))
        public_key("agent-raw").verify(der, b"app", ec.ECDSA(hashes.SHA256()))
        signed = self.post(JWT, {"claims": {"aud": "ledger", "sub": "billing"}, "lifetime_seconds": 900}).json
        claims = jwt.decode(signed["token"], public_key("agent-jwt"), ["ES256"], audience="ledger")
        self.assertEqual((claims["sub"], claims["exp"] - claims["iat"]), ("billing", 900))
        self.assertEqual(claims["exp"], signed["expires_at"])
        token = self.post(JWT, {"claims": {"aud": "ledger"}}).json["token"]
        claims = jwt.decode(token, public_key("agent-jwt"), ["ES256"], audience="ledger")
        self.assertEqual(claims["exp"] - claims["iat"], 300)

    def test_wrapped_data_needs_its_context(self) -> None:
        wrapped = self.post("keys/vault/wrap", {"plaintext": "c2VjcmV0", "context": CONTEXT}).json["wrapped"]
        unwrapped = self.post("keys/vault/unwrap", {"wrapped": wrapped, "context": CONTEXT}).json
        self.assertEqual(unwrapped["plaintext"], "c2VjcmV0")
        self.problem("keys/vault/unwrap", {"wrapped": wrapped, "context": CONTEXT | {"a": "b"}}, 400, "BLOB_TAMPERED")
        self.assertIsNone(
            self.post("keys/vault/data-key", {"context": CONTEXT, "with_plaintext": False}).json["plaintext"]
        )

    def test_cards_are_tokenized_and_revealed(self) -> None:
        card = {"number": "5555 5555 5555 4444", "expiry": "04/30", "holder": "A. Holder"}
        first, again = (self.post("domains/cards/tokenize", card, "card-1").json for _ in range(2))
        self.assertEqual((first, first["created"]), (again, True))
        masked = self.post("domains/cards/reveal", {"token": first["token"], "purpose": "support"}).json
        self.assertEqual((masked["number"], masked["holder"]), ("************4444", None))
        full = {"token": first["token"], "form": "full"}
        revealed = self.post("domains/cards/reveal", full | {"purpose": "refund"}).json
        self.assertEqual((revealed["number"], revealed["expiry"]), ("5555555555554444", "2030-04"))
        self.problem("domains/cards/reveal", full | {"purpose": "support"}, 403, "POLICY_DENIED")

    def test_a_ticket_has_the_given_members_and_the_signature_of_the_client(self) -> None:
        common = {"audience": FORM, "subject": "ada"}
        chosen = {"holder": "none", "cvv": "optional", "return_url": "https://a.example/", "keep_details": True}
        for members in ({}, chosen, {"token": "t"}):
            issued = self.post("domains/cards/ticket", common | members).json
            payload, signature = (base64.urlsafe_b64decode(part + "==") for part in issued["ticket"].split("."))
            media_type = b"application/vnd.tally.ticket.v1+json"
            intent_key().verify(signature, b"DSSEv1 %d %b %d %b" % (len(media_type), media_type, len(payload), payload))
            ticket = json.loads(payload)
            del ticket["id"]
            self.assertEqual(ticket, common | members | {"domain": "cards", "expires_at_ms": issued["expires_at_ms"]})
        self.problem("domains/cards/ticket", common | {"audience": FORM + "2"}, 404, "NOT_SERVED")
        self.problem("domains/other/ticket", common, 404, "NOT_SERVED")
        for wrong in ({"subject": None}, {"subject": CARD}, {"token": ""}, {"cvv": CARD}, {"expires_at_ms": 1}):
            refusal = self.problem("domains/cards/ticket", common | wrong, 400, "INVALID_REQUEST")
            self.assertNotIn(CARD, refusal.json["detail"])

    def test_a_card_is_shown_and_updated_once(self) -> None:
        card = {"token": self.store("agent-ada", expiry="04/30", holder="Ada", transaction_id="MCC1")}
        shown = self.post("domains/cards/show", card).json
        expected = {"subject": "agent-ada", "brand": "visa", "last4": "4242", "card_expiry": "2030-04", "revision": 0}
        self.assertEqual(shown, shown | expected | {"has_transaction_id": True})
        self.assertNotIn(CARD, json.dumps(shown))
        changes = {"expiry": "2031-05", "holder": "", "transaction_link_id": "-7R9d3L2-Q9vS6pP1_WzEh"}
        update = card | changes | {"subject": "agent-ada", "revision": 0}
        self.problem("domains/cards/update", update | {"subject": "agent-bob"}, 404, "TOKEN_NOT_FOUND")
        first, again = (self.post("domains/cards/update", update, "update-1").json for _ in range(2))
        self.assertEqual((again, first["revision"]), (first, 1))
        self.problem("domains/cards/update", update | {"holder": "Eve"}, 422, "IDEMPOTENCY_KEY_REUSED", "update-1")
        stale = self.problem("domains/cards/update", update, 409, "STALE_EPOCH")
        self.assertEqual(stale.json["metadata"]["exact_reason"], "CARD_CHANGED")
        revealed = self.post("domains/cards/reveal", card | {"form": "full", "purpose": "refund"}).json
        self.assertEqual(revealed, revealed | changes | {"holder": None, "transaction_id": "MCC1"})

    def test_cards_are_listed_in_pages_and_only_the_named_ones_are_deleted(self) -> None:
        owner = {"subject": "agent-cy"}
        everything = {"all_of_subject": "agent-cy"}
        tokens = sorted(self.store("agent-cy", number=n) for n in (CARD, "4111111111111111", "5555555555554444"))
        other = self.store("agent-di")
        for wrong in (
            {},
            {"token": ""},
            {"all_of_subject": ""},
            owner | {"token": None},
            owner | {"token": other},
            everything | {"token": ""},
            everything | {"token": tokens[0]},
        ):
            self.problem("domains/cards/delete", wrong, 400, "INVALID_REQUEST")
        for wrong in ({}, {"subject": ""}, owner | {"limit": 0}, owner | {"limit": 101}):
            self.problem("domains/cards/list", wrong, 400, "INVALID_REQUEST")
        first = self.post("domains/cards/list", owner | {"limit": 2}).json
        last = self.post("domains/cards/list", owner | {"after": first["next"]}).json
        self.assertEqual([card["token"] for card in first["tokens"] + last["tokens"]], tokens)
        self.assertIsNone(last["next"])
        self.assertEqual(self.post("domains/cards/delete", {"token": tokens[0]}).json["deleted"], 1)
        deleted = self.post("domains/cards/delete", everything, "forget-cy").json
        self.assertEqual(deleted["deleted"], 2)
        later = self.store("agent-cy")
        self.assertEqual(self.post("domains/cards/delete", everything, "forget-cy").json, deleted)
        self.assertEqual([card["token"] for card in self.post("domains/cards/list", owner).json["tokens"]], [later])
        self.assertEqual(self.post("domains/cards/show", {"token": other}).json["state"], "active")


class Refusals(AgentTest):
    def test_a_denial_names_its_rule_and_condition(self) -> None:
        denial = self.problem(PAY, payment(10, nonce=2, payee="11" * 20), 403, "POLICY_DENIED", "stranger").json
        self.assertEqual(denial["metadata"]["rule"], "payouts-small")
        self.assertIn('context.tx.to in List::"vendors"', denial["detail"])
        request = self.get(f"/v1/requests/{uuid.UUID(denial['request_id'])}")
        self.assertEqual((request["state"], request["reason"], request["result"]), ("refused", "POLICY_DENIED", None))

    def test_a_freeze_stops_a_request_until_it_is_lifted(self) -> None:
        with cluster.shared().frozen("agent-raw"):
            frozen = self.problem("keys/agent-raw/sign/digest", {"digest": "ab" * 32}, 403, "FROZEN", "frozen").json
            self.assertEqual(self.get("/v1/keys/agent-raw")["state"], "frozen")
        signed = self.post("keys/agent-raw/sign/digest", {"digest": "ab" * 32}, "frozen").json
        self.assertEqual(signed["request_id"], frozen["request_id"])

    def test_a_limit_refuses_a_new_request_but_not_a_retry_at_another_node(self) -> None:
        path, body = "keys/agent-limited/sign/message", {"message": "once a day"}
        first = self.post(path, body, "limited").json
        self.assertGreater(int(self.problem(path, body, 429, "VELOCITY_LIMIT").headers["Retry-After"]), 0)
        wait_for_next_second()
        endpoints = re.findall(r'"(https://[^"]+)"', cluster.shared().profile.read_text())
        with new_agent(profile=profile_with(endpoints[::-1])) as other:
            self.assertEqual(other.call("POST", f"/v1/{path}", body, {"Idempotency-Key": "limited"}).json, first)

    def test_invalid_input_is_explained_without_repeating_a_card_number(self) -> None:
        sender = {
            "from": "0x" + "11" * 20,
            "to": "0x" + "11" * 20,
            "chainId": 1,
            "nonce": 0,
            "gas": 21_000,
            "gasPrice": 1,
        }
        for path, body, cause in [
            (NOTES, b"{'message': 1}", "double quotes"),
            (NOTES, b'{"message": "a", "message": "b"}', "duplicate member"),
            (NOTES, {"message": "a", "paht": "m/1"}, 'no member "paht"'),
            (NOTES, {"message": "a", "note": f"card {CARD}"}, "card number"),
            (f"{NOTES}?path=m/1", {"message": "a"}, "no query string"),
            (PAY, {"transaction": sender}, keys()["hot"]["address"]),
            (JWT, {"claims": {"n": 10**30}, "lifetime_seconds": 1}, "as a string"),
            (JWT, {"claims": {"exp": 1}, "lifetime_seconds": 1}, "lifetime instead"),
            ("keys/vault/wrap", {"plaintext": "A" * 8_000}, "4096 bytes"),
            ("domains/cards/tokenize", {"number": int(CARD)}, "`number` must be a string"),
            ("domains/cards/tokenize", {"number": CARD, CARD: 1}, "no member"),
            ("domains/cards/forward", {"token": "t", "route": f"{CARD}!"}, "`route`"),
            ("domains/cards/forward", {"token": "t", "route": "pay"}, "needs an Idempotency-Key"),
        ]:
            with self.subTest(cause):
                detail = self.problem(path, body, 400, "INVALID_REQUEST").json["detail"]
                self.assertIn(cause, detail)
                self.assertNotIn(CARD, detail + self.agent.log())

    def test_only_listed_keys_enabled_calls_and_pinned_values_are_served(self) -> None:
        request = self.post(NOTES, {"message": "of another agent"}).json["request_id"]
        with new_agent(f'[keys.hot]\naddress = "0x{fixtures.VENDOR}"\n[domains.cards]\nforward = true\n') as self.agent:
            self.problem(NOTES, {"message": "a"}, 404, "NOT_SERVED")
            self.problem("domains/cards/tokenize", {"number": CARD}, 404, "NOT_SERVED")
            for call in ("reveal", "show", "list", "update", "delete"):
                self.problem(f"domains/cards/{call}", {}, 404, "NOT_SERVED")
            self.problem("domains/cards/ticket", {"audience": FORM, "subject": "ada"}, 404, "NOT_SERVED")
            self.problem(f"requests/{request}/cancel", None, 404, "REQUEST_NOT_FOUND")
            self.problem(PAY, payment(10, nonce=3), 502, "PIN_MISMATCH")
            check = subprocess.run([*self.agent.command, "--check"], capture_output=True, text=True, check=False)
        self.assertEqual(check.returncode, 1)
        self.assertIn("[keys.hot]: PIN_MISMATCH", check.stderr)

    def test_one_node_cannot_vouch_for_an_unpinned_key(self) -> None:
        node = re.findall(r'"(https://[^"]+)"', cluster.shared().profile.read_text())[0]
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            with new_agent(profile=profile_with([node, f"https://127.0.0.1:{closed.getsockname()[1]}"])) as self.agent:
                unavailable = self.problem(NOTES, {"message": "a"}, 503, "NODES_UNAVAILABLE")
                self.assertGreater(int(unavailable.headers["Retry-After"]), 0)
                self.assertIn("with the same Idempotency-Key", unavailable.json["detail"])
                statuses = [self.agent.call("GET", f"/v1/keys/{key}?path=m/0").status for key in ("hot", "btc-regtest")]
                self.assertEqual(statuses, [503, 200], "only an xpub pins the child keys")
                self.post(PAY, payment(10, nonce=4))


class Retries(AgentTest):
    def restart(self) -> None:
        self.agent.kill()
        wait_for_next_second()
        self.agent.start()

    def test_concurrent_duplicates_are_one_request(self) -> None:
        before = cluster.shared().signatures("agent-notes")
        with ThreadPoolExecutor(8) as pool:
            first, *others = pool.map(lambda _: self.post(NOTES, {"message": "once"}, "once").json, range(8))
        self.assertEqual(others, [first] * 7)
        self.assertEqual(self.post(NOTES, {"message": "once"}, '"once"').json, first)
        self.problem(NOTES, {"message": "twice"}, 422, "IDEMPOTENCY_KEY_REUSED", "once")
        self.assertCountEqual(cluster.shared().signatures("agent-notes"), [*before, first["request_id"]])

    def test_a_call_without_a_key_can_be_repeated_with_the_generated_one(self) -> None:
        first, second = (self.post(NOTES, {"message": "no key"}) for _ in range(2))
        self.assertNotEqual(first.json["request_id"], second.json["request_id"])
        self.assertEqual(self.post(NOTES, {"message": "no key"}, first.headers["Idempotency-Key"]).json, first.json)

    def test_an_overlong_validity_can_be_corrected_under_the_same_key(self) -> None:
        refusal = self.problem(NOTES, {"message": "long", "valid_for_seconds": 599}, 400, "VALIDITY_TOO_LONG", "long")
        self.assertIn("`valid_for_seconds`. Without approvals, the maximum is 598.", refusal.json["detail"])
        self.post(NOTES, {"message": "long", "valid_for_seconds": 598}, "long")

    def test_every_call_returns_its_first_result_after_a_crash(self) -> None:
        token = self.post("domains/cards/tokenize", {"number": CARD}, "card-2").json["token"]
        charge = {"token": token, "route": "pay", "amount_minor": 1250, "currency": "EUR"}
        calls = {
            PAY: payment(10, nonce=5),
            JWT: {"claims": {"aud": "ledger"}, "lifetime_seconds": 900},
            "keys/vault/data-key": {"context": CONTEXT},
            "domains/cards/reveal": {"token": token, "purpose": "support"},
            "domains/cards/forward": charge | {"values": {"reference": "agent-order"}},
            "domains/cards/delete": {"token": self.store("agent-ed")},
        }
        salted = {
            "domains/cards/update": {
                "token": self.store("agent-flo"),
                "subject": "agent-flo",
                "revision": 0,
                "holder": "Flo",
            },
            "domains/cards/delete": {"all_of_subject": "agent-gus"},
        }
        for path, body in salted.items():
            self.post(path, body, f"salted {path}")
        before = cluster.shared().signatures("hot")
        results = {path: self.post(path, body, path).json for path, body in calls.items()}
        secret = {"plaintext": "c2VjcmV0", "context": CONTEXT}
        wrapped = self.post("keys/vault/wrap", secret, "secret").json
        self.assertEqual(self.post("keys/vault/wrap", secret, "secret").json, wrapped)
        self.problem("keys/vault/wrap", secret | {"plaintext": "b3RoZXI="}, 422, "IDEMPOTENCY_KEY_REUSED", "secret")
        self.restart()
        self.problem(PAY, payment(11, nonce=5), 422, "IDEMPOTENCY_KEY_REUSED", PAY)
        self.assertEqual({path: self.post(path, body, path).json for path, body in calls.items()}, results)
        self.problem("domains/cards/tokenize", {"number": CARD}, 422, "IDEMPOTENCY_KEY_REUSED", "card-2")
        for path, body in salted.items():
            self.problem(path, body, 422, "IDEMPOTENCY_KEY_REUSED", f"salted {path}")
        self.assertNotEqual(self.post("keys/vault/wrap", secret, "secret").json["request_id"], wrapped["request_id"])
        self.assertCountEqual(cluster.shared().signatures("hot"), [*before, results[PAY]["request_id"]])
        charges = [sent for sent in cluster.shared().processor.charges if sent["reference"] == "agent-order"]
        self.assertEqual([(sent["amount"], sent["card"]) for sent in charges], [(1250, CARD)])
        self.assertEqual(results["domains/cards/forward"]["status"], 200)

    def test_an_unreadable_response_is_in_doubt_and_a_retry_sends_nothing(self) -> None:
        charge = {"token": self.store("agent-hal"), "subject": "agent-hal", "route": "pay"}
        charge |= {"amount_minor": 1, "currency": "EUR", "values": {"reference": "unreadable"}}
        before = len(cluster.shared().processor.charges)
        for _ in range(2):
            doubt = self.problem("domains/cards/forward", charge, 502, "IN_DOUBT", "unreadable")
            self.assertEqual(doubt.json["metadata"]["exact_reason"], "FORWARD_IN_DOUBT")
            self.assertIn("may have been charged", doubt.json["detail"])
            self.assertNotIn("Retry-After", doubt.headers)
        self.assertEqual(len(cluster.shared().processor.charges), before + 1)

    def test_the_first_attempt_dates_a_forward_and_an_expired_one_can_be_cancelled(self) -> None:
        path = "domains/cards/forward"
        charge = {"token": self.store("agent-ivo"), "subject": "agent-ivo", "route": "pay"}
        charge |= {"amount_minor": 1, "currency": "EUR", "values": {"reference": "dated"}}
        for text in ("2024-05-01", "2024-05-01T08:00:00", "2024-05-01T08:00:00+25:00"):
            self.problem(path, charge | {"first_attempt_at": text}, 400, "INVALID_REQUEST", "dated")

        # All of these are one time, and so give one intent.
        for text in ("2024-05-01T08:00:00Z", "2024-05-01T10:00:00.250+02:00", "2024-05-01T04:30:00-03:30"):
            first = {"first_attempt_at": text}
            late = self.agent.call("POST", f"/v1/{path}", charge | first, {"Idempotency-Key": "dated"}).json
            self.assertEqual(late["reason"], "EXPIRED")
        self.assertEqual(self.post(f"requests/{late['request_id']}/cancel", first).json["reason"], "CANCELLED")

        charge["first_attempt_at"] = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        self.problem(path, charge, 422, "IDEMPOTENCY_KEY_REUSED", "dated")
        self.assertEqual(self.post(path, charge, "dated anew").json["status"], 200)

    def test_repeats_must_name_a_sent_forward(self) -> None:
        token = self.post("domains/cards/tokenize", {"number": CARD}).json["token"]
        charge = {"token": token, "route": "pay", "amount_minor": 1, "currency": "EUR", "values": {"reference": "lost"}}
        charge["repeats"] = "ab" * 16
        self.assertIn("`repeats`", self.post("domains/cards/forward", charge, "lost", 400).json["detail"])
        sent = self.post("domains/cards/forward", charge | {"skip_repeats_check": True}, "lost").json
        self.assertEqual(sent["idempotency_key"].replace("-", ""), charge["repeats"])

    def test_a_pending_payment_survives_a_crash_and_is_signed_when_approved(self) -> None:
        body = payment(2_000, nonce=6) | {"valid_for_seconds": 3_600}
        pending = self.post(PAY, body, "large", 202)
        self.assertEqual(pending.json["metadata"]["missing_1"], "payouts-large: 2 of treasury")
        self.restart()
        location = self.post(PAY, body, "large", 202).headers["Location"]
        self.assertEqual(location, pending.headers["Location"])
        self.assertEqual(self.get(location)["state"], "awaiting_approval")
        self.assertIn("alice", self.get(location)["approvers"])
        cluster.shared().approve(pending.json["request_id"])
        signed = cluster.wait_for("the signature", lambda: self.get(location)["result"])
        self.assertEqual(Account.recover_transaction(signed["signed_transaction"]), keys()["hot"]["address"])
        self.assertEqual(self.post(PAY, body, "large").json, signed)
        self.problem(f"requests/{signed['request_id']}/cancel", None, 409, "ALREADY_SIGNED")

    def test_an_approved_jwt_is_signed_when_its_call_is_repeated(self) -> None:
        body = {"claims": {"aud": "treasury"}, "lifetime_seconds": 900}
        pending = self.post(JWT, body, "treasury", 202)
        cluster.shared().approve(pending.json["request_id"])

        def token() -> Any:
            return self.agent.call("POST", f"/v1/{JWT}", body, {"Idempotency-Key": "treasury"}).json.get("token")

        claims = jwt.decode(cluster.wait_for("the JWT", token), public_key("agent-jwt"), ["ES256"], audience="treasury")
        self.assertEqual(claims["aud"], "treasury")
        self.assertIsNone(self.get(pending.headers["Location"])["result"])

    def test_a_cancelled_request_is_never_signed(self) -> None:
        pending = self.post(PAY, payment(2_000, nonce=7), "cancelled", 202).json
        cancelled = self.post(f"requests/{pending['request_id']}/cancel", None).json
        self.assertEqual((cancelled["state"], cancelled["reason"]), ("refused", "CANCELLED"))
        self.problem(PAY, payment(2_000, nonce=7), 409, "CANCELLED", "cancelled")


if __name__ == "__main__":
    cluster.main(RULES, LIMITS)
