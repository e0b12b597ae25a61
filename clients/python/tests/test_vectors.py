"""Tests the installed package against the shared vectors. Run by ../../test/sdks.py."""

import contextlib
import dataclasses
import functools
import unittest
from typing import Any
from unittest import mock

import driver
import tigertally as tally
from support import FIXTURE, PROFILE, Scripted, answering, closed_port, load_tests, refusing  # noqa: F401
from tigertally import _public_keys, _requests, cards, jwt, wrapping
from tigertally._chains import solana_content
from tigertally._contract import message
from tigertally.intent import sign_intent


class Encodings(unittest.TestCase):
    def test_intents(self) -> None:
        profile = dataclasses.replace(PROFILE, intent_key=b"ed25519:" + b"07" * 32)
        for vector in FIXTURE["intents"]:
            kind, content = tally.Kind(vector["kind"]), bytes.fromhex(vector["content"])
            params = tally.RequestParams(vector["key"], kind, content, vector["chain"], vector["path"])
            options = {name: vector[name] for name in ("request_id", "note", "ask_approval") if name in vector}
            options["valid_for"] = vector["valid_for_ms"] / 1000
            self.assertEqual(sign_intent(profile, params, options, vector["now_ms"]).envelope.hex(), vector["envelope"])
            # A week, including the backdated start, fits a 7d approval window exactly.
            week = 7 * 86_400
            envelope = message("Envelope").FromString(sign_intent(profile, params, {"valid_for": week}).envelope)
            body = message("IntentBody").FromString(envelope.payload)
            self.assertEqual(body.expires_at_ms - body.not_before_ms, 1000 * week)
            self.assertRaises(tally.UsageError, sign_intent, profile, params, {"valid_for": week + 1})

    def test_card_requests(self) -> None:
        vectors = [vector for vector in FIXTURE["commitments"] if vector["call"] in ("tokenize", "forward")]
        self.assertEqual({vector["call"] for vector in vectors}, {"tokenize", "forward"})
        for vector in vectors:
            salt = bytes.fromhex(vector["salt"])
            if vector["call"] == "tokenize":
                card = tally.Card(vector["card"], **vector.get("details", {}))
                draft = cards.tokenize_draft("cards", card, vector["subject"], salt)
            else:
                fields = {name: vector[name] for name in ("token", "route", "currency", "subject", "values")}
                draft = cards.forward_draft(tally.Forward("cards", amount=vector["amount"] or None, **fields), salt)
            self.assertEqual(draft.intent["content"].hex(), vector["content"])

    def test_outcomes(self) -> None:
        for vector in FIXTURE["outcomes"]:
            digest, rest = bytes.fromhex(vector["intent_digest"]), map(vector.get, ("outcome", "reference", "at_ms"))
            self.assertEqual(_requests.outcome_body(PROFILE, vector["request_id"], digest, *rest).hex(), vector["body"])

    def test_thumbprints(self) -> None:
        for vector in FIXTURE["thumbprints"]:
            key = _public_keys.load(bytes.fromhex(vector["public_key"]))
            self.assertEqual(_public_keys.thumbprint(key), vector["thumbprint"])


class Calls(Scripted):
    def test_actions(self) -> None:
        for vector in FIXTURE["actions"]:
            intent = self.intent_of(vector)
            self.assertEqual(
                [intent["action"], intent["kind"], intent["purpose"], intent["content"].hex()],
                [vector[name] for name in ("action", "kind", "purpose", "content")],
                vector,
            )

    def test_saved_cards(self) -> None:
        methods = {"update_card": "UpdateCard", "list_tokens": "ListTokens", "delete_subject": "DeleteToken"}
        vectors = [vector for vector in FIXTURE["commitments"] if vector["call"] in methods]
        self.assertEqual({vector["call"] for vector in vectors}, methods.keys())
        for vector in vectors:
            call = vector | {"domain": "cards", "options": {"request_id": "07" * 16}}
            with mock.patch("secrets.token_bytes", return_value=bytes.fromhex(vector["salt"])):
                intent = self.sent(methods[call["call"]], functools.partial(driver.perform, call=call))
            self.assertEqual(intent["content"].hex(), vector["content"])

    def test_only_what_nodes_refuse_counts_as_a_card_number(self) -> None:
        client = self.client(closed_port())
        for vector in FIXTURE["texts"]:
            text, refused_by = vector["text"], vector["refused_by"]
            advised = self.assertRaisesRegex(tally.UsageError, "as in c1234", msg=vector["name"])
            with advised if refused_by == "sdks" else contextlib.nullcontext():
                client.sign_forward(tally.Forward("cards", "tok_1", "pay"), note=text)
            if " " not in text:
                with advised if refused_by in ("sdks", "tickets") else contextlib.nullcontext():
                    client.ticket("https://pay.example.com/shops/tea", "cards", text)

    def intent_of(self, vector: Any) -> Any:
        """Builds the calls that have random content directly, and sends the others to a node."""
        key = vector["key"]
        match vector["call"]:
            case "wrap":
                plaintext, salt = bytes.fromhex(vector["plaintext"]), bytes.fromhex(vector["salt"])
                return wrapping.wrap_draft(key, vector["context"], plaintext, salt).intent
            case "sign_jwt":
                return jwt.jwt_draft(key, vector["header"], vector["payload"], vector["signing_input"].encode()).intent
            case "sign_solana_transaction":
                hints = map(vector.get, ("signers", "payees", "mints"))
                content = solana_content(bytes.fromhex(vector["transaction"]), *hints)
                params = tally.RequestParams(key, tally.Kind.SOLANA_TRANSACTION, content, vector["chain"])
                return self.sent("Sign", lambda client: client.sign(params, lambda _: True))
            case "sign_transaction":
                kind, content = tally.Kind[vector["format"].upper().replace("-", "_")], vector["transaction"]
                params = tally.RequestParams(key, kind, bytes.fromhex(content), "", (), vector["receiving_paths"])
                return self.sent("Sign", lambda client: client.sign(params, lambda _: True))
            case "generate_data_key":
                context, size = vector["context"], vector["size"]
                return self.sent("GenerateDataKey", lambda client: client.generate_data_key(key, context, size=size))
            case "unwrap" | "rewrap" as name:
                arguments = (key, vector["wrapped"], vector["context"])
                return self.sent(name.title(), lambda client: getattr(client, name)(*arguments))
            case "reveal":
                arguments, full = (key, vector["token"], vector["reveal_purpose"]), vector["full"]
                return self.sent("Reveal", lambda client: client.reveal(*arguments, full=full))
        arguments = (key, vector["scheme"], vector["key_purpose"])
        place = {"hsm": True} if "home" in vector else {"threshold": vector["threshold"]}
        peers = [{"role": "witness"}] + [{"role": "signer"}] * (vector.get("signers", 1) - 1)
        status = answering(node=vector.get("home", "node-1"), role="signer", peers=peers)
        return self.sent("CreateKey", lambda client: client.create_key(*arguments, **place), GetStatus=status)

    def sent(self, method: str, call: Any, **scripts: Any) -> dict[str, Any]:
        seen = []
        self.assertRaises(tally.Denied, call, self.client(**scripts, **{method: refusing(["FROZEN"], seen)}))
        body = message("IntentBody").FromString(message(f"{method}Request").FromString(seen[0]).intent.payload)
        return {field.name: value for field, value in body.ListFields()}

    def test_retries(self) -> None:
        kinds = {"needs_approval": "approval", "refused": "other"}
        for vector in FIXTURE["calls"]:
            seen, delay = [[] for _ in vector["nodes"]], vector.get("retry_after_ms", 0)
            endpoints = [
                closed_port() if reasons is None else self.node(Sign=refusing(reasons, requests, retry_after_ms=delay))
                for reasons, requests in zip(vector["nodes"], seen, strict=True)
            ]
            try:
                self.client(*endpoints).sign(tally.RequestParams("fast", tally.Kind.MESSAGE, b"hello"), lambda _: True)
                outcome = "signed"
            except tally.Refused as error:
                kind = driver.describe(error)["class"]
                outcome = f"{kinds.get(kind, kind)} {error.reason}"
            self.assertEqual((outcome, list(map(len, seen))), (vector["ends"], vector["sends"]), vector)
            self.assertLessEqual(len({one for requests in seen for one in requests}), 1, "always the same envelope")


unittest.main()
