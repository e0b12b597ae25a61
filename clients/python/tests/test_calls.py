"""Tests retries, resumption and event streams against scripted nodes. Run by ../../test/sdks.py."""

import asyncio
import dataclasses
import hashlib
import json
import shutil
import subprocess
import sys
import tempfile
import threading
import unittest
import uuid
from collections.abc import Iterator
from contextlib import closing
from itertools import islice
from pathlib import Path
from typing import Any

import grpc
import tigertally as tally
from support import (
    CLUSTER,
    FIXTURE,
    PROFILE,
    Scripted,
    answering,
    closed_port,
    load_tests,  # noqa: F401
    refuse,
    refusing,
    start_node,
)
from tigertally._contract import message
from tigertally.intent import seal, sign_intent

HELLO = tally.RequestParams("fast", tally.Kind.MESSAGE, b"hello")
FORWARD = tally.Forward("cards", "tok_1", "pay", 1250, "EUR")
CARD = tally.Card("4242424242424242")
ID = "07" * 16


def accept(_: tally.Signed) -> bool:
    return True


def stored(**fields: Any) -> Any:
    return answering(request={"request_id": bytes.fromhex(ID), **fields})


def not_found(_: Any, context: grpc.ServicerContext) -> None:
    refuse(context, "REQUEST_NOT_FOUND")


class Retries(Scripted):
    def test_an_unfinished_request_is_resumed_with_its_envelope(self) -> None:
        seen, once = [], {"request_id": str(uuid.uuid4())}
        client = self.client(Sign=refusing(["VOTERS"] * 2, seen))
        self.assertRaises(tally.Unavailable, client.sign, HELLO, accept, **once)
        client.sign(HELLO, accept, **once)
        self.assertEqual(seen, seen[:1] * 3)

    def test_a_subclass_of_profile_can_sign_without_a_key_file(self) -> None:
        class Remote(tally.Profile):
            def sign(self, message: bytes) -> tuple[str, bytes]:
                return PROFILE.sign(message)

        remote = Remote(PROFILE.tenant, PROFILE.client, PROFILE.cluster, PROFILE.endpoints, b"", b"", b"", b"")
        self.assertIn(PROFILE.key_id.encode(), sign_intent(remote, HELLO, {}).envelope)

    def test_a_call_with_a_salt_is_resumed_and_repeated_with_the_same_bytes(self) -> None:
        seen, reasons = [], ["VOTERS", "VOTERS", "REQUEST_ID_CONFLICT"]
        client = self.client(Tokenize=refusing(reasons, seen, answering(token="tok_1")))
        self.assertRaises(tally.Unavailable, client.tokenize, "cards", CARD, request_id=ID)
        self.assertRaisesRegex(tally.Refused, "CONFLICT", client.tokenize, "cards", CARD, "other", request_id=ID)
        self.assertEqual([client.tokenize("cards", CARD, request_id=ID) for _ in range(2)], ["tok_1"] * 2)
        self.assertEqual([request == seen[0] for request in seen], [True, True, False, True, True])

    def test_waiting_repeats_a_call_that_nodes_do_not_complete(self) -> None:
        seen, reasons = [], ["VALIDITY_TOO_LONG", "APPROVALS_REQUIRED"]
        client = self.client(Reveal=refusing(reasons, seen, answering(value=CARD.number.encode())))
        self.assertEqual(client.reveal("cards", "tok_1", "refund", full=True, wait=600), CARD)
        self.assertEqual([request == seen[-1] for request in seen], [False, True, True])

    def test_forward_repeats_the_same_bytes_and_stops_at_an_exact_outcome(self) -> None:
        for reasons, error in (
            (["HOME_NODE", "CONTENTION", "CONTENTION/NOT_SENT"], tally.NotSent),
            (["DEADLINE", "IN_DOUBT/FORWARD_IN_DOUBT"], tally.ForwardInDoubt),
        ):
            seen = []
            client = self.client(Forward=refusing(reasons, seen))
            signed = client.sign_forward(FORWARD)
            with self.assertRaises(error) as raised:
                client.forward(signed, wait=600)
            self.assertEqual(raised.exception.exact_reason, reasons[-1].partition("/")[2])
            self.assertEqual((raised.exception.request_id, seen), (signed.request_id, [signed.request] * len(reasons)))

    def test_deleting_a_subject_continues_after_the_nodes_deadline(self) -> None:
        seen: list[bytes] = []
        home = self.node(DeleteToken=refusing(["DEADLINE"] * 4, seen, answering(deleted=7)))
        self.assertEqual(self.client(home, closed_port()).delete_subject("cards", "c-17"), 7)
        self.assertEqual(seen, seen[:1] * 5)

    def test_an_unfinished_update_keeps_no_cvv(self) -> None:
        client = self.client(UpdateCard=refusing(["DEADLINE"] * 6, []))
        with self.assertRaises(tally.Unavailable) as caught:
            client.update_card("cards", "tok_1", cvv="the-code", revision=0, request_id=ID)
        kept = vars(client).get("_client", client)._session._unfinished[ID]
        self.assertNotIn("the-code", f"{caught.exception!r} {dataclasses.astuple(kept)}")

    def test_a_redirection_leads_to_the_home_node_and_is_remembered(self) -> None:
        home, skipped, redirected = self.node(Tokenize=answering(token="tok_1")), [], []

        def redirect(request: Any, context: grpc.ServicerContext) -> None:
            redirected.append(request)
            refuse(context, "HOME_NODE", address=home.removeprefix("https://"))

        client = self.client(self.node(Tokenize=redirect), self.node(Tokenize=refusing([], skipped)), home)
        self.assertEqual([client.tokenize("cards", CARD) for _ in range(2)], ["tok_1"] * 2)
        self.assertEqual((len(redirected), skipped), (1, []))

    def test_large_content_is_uploaded_to_each_node_that_is_asked(self) -> None:
        content, received = bytes(range(256)) * 5000, [bytearray(), bytearray()]

        def node(upload: bytearray, reasons: list[str]) -> str:
            def put(request: Any, _: object) -> Any:
                upload.extend(request.piece if request.offset == len(upload) else b"")
                return {"received": len(upload)}

            def sign(request: Any, _: object) -> Any:
                body = message("IntentBody").FromString(request.intent.payload)
                return {"rule": "uploaded" if body.content_sha256 == hashlib.sha256(upload).digest() else ""}

            return self.node(PutContent=put, Sign=refusing(reasons, [], sign))

        client = self.client(node(received[0], ["SIGNERS"]), node(received[1], []))
        self.assertEqual(client.sign(tally.RequestParams("btc", tally.Kind.PSBT, content), accept).rule, "uploaded")
        self.assertTrue(received == [content] * 2)
        self.assertRaises(tally.UsageError, client.sign, dataclasses.replace(HELLO, content=content), accept)

    def test_a_large_transaction_is_detached_and_repeated_at_the_node_that_works_on_it(self) -> None:
        seen, skipped, size = [], [], 100_000
        working = self.node(PutContent=answering(received=size), Sign=refusing(["DEADLINE"] * 2, seen))
        client = self.client(working, self.node(PutContent=refusing([], skipped)))
        client.sign(tally.RequestParams("hot", tally.Kind.EVM_TRANSACTION, bytes(size)), accept)
        body = message("IntentBody").FromString(message("SignRequest").FromString(seen[0]).intent.payload)
        self.assertEqual((body.content_size, seen, skipped), (size, [seen[0]] * 3, []))

    def test_wrong_receiving_paths_are_not_sent(self) -> None:
        for kind, paths, advice in [
            (tally.Kind.PSBT, [0, 7], "list of paths"),
            (tally.Kind.PSBT, ["m/0/7"], "list of paths"),
            (tally.Kind.PSBT, [[2**31]], "below 2"),
            (tally.Kind.PSBT, [[0, index] for index in range(501)], "at most 500"),
            (tally.Kind.MESSAGE, [[]], "only a transaction"),
        ]:
            params = tally.RequestParams("hot", kind, b"content", receiving_paths=paths)
            self.assertRaisesRegex(tally.UsageError, advice, self.client().sign, params, accept)

    def test_a_hint_is_in_the_message(self) -> None:
        client = self.client(Sign=lambda _, context: refuse(context, "POLICY_DENIED", hint="add the xpubs"))
        self.assertRaisesRegex(tally.Denied, "hint: add the xpubs", client.sign, HELLO, accept)

    def test_an_archived_signature_is_not_reported_as_refused(self) -> None:
        states = [stored(state=2, reason="EXPIRED"), stored(state=3)]
        client = self.client(*(self.node(Sign=refusing(["REQUEST_ID_CONFLICT"], []), GetRequest=s) for s in states))
        self.assertRaisesRegex(tally.Refused, "ALREADY_SIGNED", client.sign, HELLO, accept, request_id=ID)

    def test_a_request_is_not_found_only_if_every_node_says_so(self) -> None:
        empty = self.node(GetRequest=not_found, GetProof=not_found)
        self.assertRaisesRegex(tally.Refused, "^REQUEST_NOT_FOUND", self.client(empty).request, ID)
        for silent in (closed_port(), self.node(GetRequest=lambda _, context: refuse(context, "TAMPERED"))):
            client = self.client(empty, silent)
            for call in (client.request, client.cancel):
                self.assertRaisesRegex(tally.Unavailable, f"REQUEST_UNKNOWN\n  silent: {silent}\n", call, ID)
        self.assertRaisesRegex(tally.Unavailable, "REQUEST_UNKNOWN", self.client(empty, closed_port()).proof, ID)
        self.assertRaises(tally.Unreachable, self.client(closed_port()).request, ID)

    def test_a_refusal_names_the_silent_nodes_that_may_have_signed(self) -> None:
        node = self.node(Sign=refusing(["REQUEST_ID_CONFLICT"], []), GetRequest=stored(state=2, reason="FROZEN"))
        with self.assertRaisesRegex(tally.Denied, f"may_be_signed: .*{closed_port()}"):
            self.client(node, closed_port()).sign(HELLO, accept, request_id=ID)

    def test_a_signature_that_the_denying_node_has_missed_is_returned(self) -> None:
        missed = self.node(Sign=lambda _, context: refuse(context, "FROZEN", may_be_signed="yes"), GetRequest=not_found)
        client = self.client(missed, self.node(GetRequest=stored(state=3, result={"rule": "small"})))
        self.assertEqual(client.sign(HELLO, accept, request_id=ID).rule, "small")
        self.assertRaises(tally.Denied, client.sign, HELLO, lambda _: False, request_id=ID)
        self.assertRaises(tally.Denied, self.client(missed).sign, HELLO, accept, request_id=ID)

    def test_repeats_must_name_a_sent_forward(self) -> None:
        own, known, seen = "08" * 16, {}, []

        def look_up(query: Any, context: grpc.ServicerContext) -> Any:
            fields = known.get(query.request_id.hex()) or not_found(query, context)
            return {"request": {"request_id": query.request_id, **fields}}

        client = self.client(GetRequest=look_up, Forward=refusing([], seen, answering(status=200)))
        again = dataclasses.replace(FORWARD, repeats=ID)
        signed = client.sign_forward(again, request_id=own)
        sent = {"state": 3, "action": "forward", "key": "cards"}
        for wrong in (None, sent | {"state": 2}, sent | {"action": "reveal"}, sent | {"key": "other"}):
            known = {ID: wrong}
            self.assertRaisesRegex(tally.UsageError, "`repeats`", client.forward, signed)
            self.assertRaisesRegex(tally.UsageError, "`repeats`", client.forward, again, request_id=own)
        client.forward(client.sign_forward(dataclasses.replace(again, skip_repeats_check=True)))
        for request_id in (ID, own):
            known = {request_id: sent}
            client.forward(signed)
        self.assertEqual([message("ForwardRequest").FromString(one).repeats_check for one in seen], [2, 1, 1])

    def test_a_request_names_the_approvals_that_count(self) -> None:
        alice, bob = ({"person": name, "verdict": "approved"} for name in ("alice", "bob"))
        eligible = [{"person": name} for name in ("alice", "bob", "carol")]
        views = [stored(state=4, said=[alice, bob], pending={"approvers": eligible, "said": s}) for s in ([], [bob])]
        status = self.client(*(self.node(GetRequest=view) for view in views)).request(ID)
        self.assertEqual((status.approvers, status.approved_by), (("alice", "bob", "carol"), ("bob",)))

    def test_a_cancellation_names_the_action_of_its_request(self) -> None:
        for action, number in (("sign_jwt", 1), ("create_hsm_key", 3), ("forward", 43)):
            seen = []
            self.client(GetRequest=stored(state=4, action=action), CancelRequest=refusing([], seen)).cancel(ID)
            body = message("CancelRequestRequest").FromString(seen[0]).cancellation.payload
            self.assertEqual(message("CancellationBody").FromString(body).action, number)

    def test_an_outcome_goes_to_every_node(self) -> None:
        seen, away = [], closed_port()
        nodes = [self.node(GetRequest=stored(state=3), ReportOutcome=refusing([], seen)) for _ in range(2)]
        self.assertEqual(list(self.client(nodes[0], away, nodes[1]).report_outcome(ID, "sent")), [away])
        self.assertEqual(len(seen), 2)
        client = self.client(GetRequest=stored(state=3), ReportOutcome=refusing(["NOT_WAITING"], []))
        self.assertRaisesRegex(tally.Refused, "NOT_WAITING", client.report_outcome, ID, "sent")


def page(*numbers: int) -> dict[str, Any]:
    events = [json.dumps({"type": "t", "cursor": f"node-2/{number}", "data": {"n": number}}) for number in numbers]
    return {"events": events, "cursor": f"node-2/{numbers[-1]}"}


class Events(Scripted):
    def test_a_broken_stream_resumes_at_the_same_node_without_gaps_or_repeats(self) -> None:
        asked, asked_elsewhere = [], []

        def stream(request: Any, context: grpc.ServicerContext) -> Iterator[Any]:
            asked.append(request.since)
            last = int(request.since.partition("/")[2])
            yield {"cursor": request.since}
            yield page(last + 1, last + 2)
            # The second stream ends without an error, as behind a proxy.
            if len(asked) == 1:
                context.abort(grpc.StatusCode.UNAVAILABLE, "the node is shutting down")

        other = self.node(ReadEvents=refusing(["PARAMETER_RANGE"], asked_elsewhere))
        with closing(self.client(other, self.node(ReadEvents=stream)).events(since="node-2/0")) as events:
            self.assertEqual([event.data["n"] for event in islice(events, 6)], [1, 2, 3, 4, 5, 6])
        self.assertEqual((asked, len(asked_elsewhere)), (["node-2/0", "node-2/2", "node-2/4"], 1))

    def test_a_cursor_of_another_history_is_reported_as_such(self) -> None:
        asked = []

        def owner(request: Any, context: grpc.ServicerContext) -> None:
            asked.append((request.since, request.since_hash, request.hashed_cursors))
            refuse(context, "PARAMETER_RANGE", detail="another history")

        other = self.node(ReadEvents=lambda _, call: refuse(call, "PARAMETER_RANGE", detail="the cursor belongs to b"))
        events = self.client(other, self.node(ReadEvents=owner)).events(since="b/3.1@ab")
        self.assertRaisesRegex(tally.Refused, "another history", list, events)
        self.assertEqual(asked, [("b/3.1", "ab", True)])

    def test_a_stream_ends_with_the_log_or_with_an_error(self) -> None:
        client = self.client(ReadEvents=lambda *_: iter([page(1), page(2)]))
        self.assertEqual([event.cursor for event in client.events(follow=False)], ["node-2/1", "node-2/2"])
        self.assertRaises(tally.Unavailable, list, client.events(timeout=0))
        refused = self.client(closed_port(), self.node(ReadEvents=refusing(["ACL"], [])))
        self.assertRaises(tally.Denied, list, refused.events())
        for wrong in ({"events": ["[]"], "cursor": "node-2/1"}, page(1) | {"cursor": ""}):
            client = self.client(ReadEvents=lambda *_, wrong=wrong: iter([wrong]))
            self.assertRaises(tally.WrongAnswer, list, client.events())


class Cancellation(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.arrived, self.ended, self.seen = threading.Event(), threading.Event(), []

    def hang_once(self, request: Any, context: grpc.ServicerContext) -> Any:
        self.seen.append(request)
        if len(self.seen) == 1:
            context.add_callback(self.ended.set)
            self.arrived.set()
            self.ended.wait()
        return {}

    def client(self, **scripts: Any) -> tally.AsyncClient:
        return tally.AsyncClient(dataclasses.replace(PROFILE, endpoints=[start_node(self, **scripts)]))

    async def cancel_when_arrived(self, task: asyncio.Future[Any]) -> None:
        await asyncio.to_thread(self.arrived.wait)
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task
        self.assertTrue(await asyncio.to_thread(self.ended.wait, 300))

    async def test_a_cancelled_call_stops_at_the_node_and_can_be_resumed(self) -> None:
        async with self.client(Sign=self.hang_once) as client:
            await self.cancel_when_arrived(asyncio.create_task(client.sign(HELLO, accept, request_id=ID)))
            await client.sign(HELLO, accept, request_id=ID)
        self.assertEqual(self.seen, self.seen[:1] * 2)

    async def test_a_cancelled_reader_closes_its_stream(self) -> None:
        async with self.client(ReadEvents=lambda *call: iter([self.hang_once(*call)])) as client:
            await self.cancel_when_arrived(asyncio.ensure_future(anext(client.events())))

    async def test_closing_the_client_does_not_look_like_a_cancelled_task(self) -> None:
        async with self.client(Sign=self.hang_once) as client:
            task = asyncio.create_task(client.sign(HELLO, accept))
            await asyncio.to_thread(self.arrived.wait)
        with self.assertRaisesRegex(tally.UsageError, "closed"):
            await task


class Arguments(Scripted):
    def test_what_an_older_node_leaves_out_is_not_false(self) -> None:
        for said in (True, False, None):
            client = self.client(
                Forward=answering(status=200, cvv_sent=said), GetToken=answering(token={"has_transaction_id": said})
            )
            self.assertIs(client.forward(client.sign_forward(FORWARD)).cvv_sent, said)
            self.assertIs(client.show_token("cards", "tok_1").has_transaction_id, said)

    def test_mistakes_are_not_sent(self) -> None:
        client, number = self.client(closed_port()), "4242 4242 4242 4242"
        p256, rsa = (bytes.fromhex(vector["public_key"]) for vector in FIXTURE["thumbprints"])
        wrapped = next(vector["wrapped"] for vector in FIXTURE["actions"] if vector["call"] == "unwrap")
        forwards = [{"token": number}, {"amount": 12.5}, {"amount": -1}, {"currency": ""}, {"values": {"n": 1}}]
        mistakes = [
            *(lambda fields=fields: client.sign_forward(dataclasses.replace(FORWARD, **fields)) for fields in forwards),
            lambda: client.ticket("https://pay.example.com/shops/tea", "cards", "a@b.c"),
            lambda: client.reveal("cards", number, "refund"),
            lambda: client.tokenize("cards", number),
            lambda: client.tokenize("cards", CARD, note=number),
            lambda: client.wrap("vault", bytes(4097)),
            lambda: client.wrap("vault", b"secret", {"row": 7}),
            lambda: client.unwrap("other", wrapped),
            lambda: client.unwrap("vault", wrapped[:40]),
            lambda: client.generate_data_key("vault", size=8),
            lambda: client.generate_data_key("vault", requestId=ID),
            lambda: client.sign_digest("raw", p256, bytes(20)),
            lambda: client.sign_message("fast", b"not a key", b"hello"),
            lambda: client.sign_message("fast", p256, b"hello", path=[2**31]),
            lambda: client.sign_jwt("issuer", rsa, {}, algorithm="ES256", lifetime=60),
            lambda: client.sign_jwt("issuer", p256, {"exp": 1}, algorithm="ES256", lifetime=60),
            lambda: client.sign_jwt("issuer", p256, {"n": float("nan")}, algorithm="ES256", lifetime=60),
            lambda: client.sign_jwt("issuer", p256, {"aud": [1]}, algorithm="ES256", lifetime=60),
            lambda: client.create_key("new", "ed25519", "message"),
            lambda: client.create_key("new", "ecdsa-p256", "message", threshold=2),
            lambda: client.derive_address("hot", "evm", [0], xpub="xpub-cut-short"),
            lambda: client.report_outcome(ID, "mined"),
            lambda: next(client.events(types="freeze")),
        ]
        for index, mistake in enumerate(mistakes):
            with self.subTest(index), self.assertRaises(tally.UsageError) as raised:
                mistake()
            self.assertNotIn("4242", str(raised.exception))


class Package(unittest.TestCase):
    def test_deprecated_names_still_work(self) -> None:
        self.assertIs(tally.Order, tally.RequestParams)
        self.assertIs(tally.Intent, tally.SignedIntent)
        expected = sign_intent(PROFILE, HELLO, {"request_id": ID}, 10**12)
        self.assertEqual(seal(PROFILE, order=HELLO, options={"request_id": ID}, now_ms=10**12), expected)
        error = tally.Refused("FROZEN", sentence="text")
        self.assertEqual((error.sentence, error.description), ("text", "text"))
        with tally.Client(dataclasses.replace(PROFILE, endpoints=[start_node(self, Sign=answering())])) as client:
            client.sign(order=HELLO, check=accept)

    def test_both_clients_have_the_same_calls(self) -> None:
        blocking, awaitable = ({n for n in dir(cls) if n[0] != "_"} for cls in (tally.Client, tally.AsyncClient))
        # `ticket` and `sign_forward` block in both clients, so they cannot await an intent signer.
        self.assertEqual(blocking | {"ticket_async", "sign_forward_async"}, awaitable)

    def test_a_missing_extra_is_named(self) -> None:
        program = """
import sys
sys.modules.update(dict.fromkeys(["rlp", "eth_account", "web3", "btclib", "btclib_wallet", "solders"]))
import tigertally
tigertally.Client.from_profile().sign_psbt("btc", "xpub", b"", chain="")
"""
        done = subprocess.run([sys.executable, "-B", "-c", program], capture_output=True, text=True, check=False)
        self.assertRegex(done.stderr, r"UsageError: .* install tigertally\[bitcoin\]\n$")

    def test_repr_hides_secrets(self) -> None:
        for value in (
            tally.Card("SECRET", "SECRET", "SECRET", "SECRET", "SECRET"),
            tally.DataKey(ID, b"SECRET", "wrapped"),
            tally.Jwt(ID, "rule", "SECRET"),
            tally.Signed(ID, "rule", b"SECRET", 0, b"SECRET", b"SECRET"),
            tally.SignedForward(ID, "cards", b"SECRET"),
            dataclasses.replace(FORWARD, values={"name": "SECRET"}),
            dataclasses.replace(PROFILE, key=b"SECRET"),
        ):
            self.assertNotIn("SECRET", f"{value} {value!r}")

    def test_profile_reports_errors(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy(CLUSTER / "ca.pem", folder)
            copy = Path(shutil.copytree(CLUSTER / "client", f"{folder}/client"))
            (copy / "intent.key").chmod(0o644)
            self.assertRaisesRegex(tally.UsageError, "chmod 0400", tally.Profile.load, copy / "profile.toml")
            self.assertRaisesRegex(tally.UsageError, "cannot read", tally.Profile.load, copy / "none.toml")


unittest.main()
