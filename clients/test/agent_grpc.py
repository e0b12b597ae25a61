"""The agent's gRPC service: its results equal the JSON API's, and so do its guards, retries and errors."""

import base64
import http.client
import json
import queue
import random
import signal
import socket
import ssl
import subprocess
import time
import uuid
from collections.abc import Iterator
from typing import Any

import agent_api
import cluster
import fixtures
import grpc
from agent_api import CARD, CONTEXT, keys, new_agent
from agents import DEADLINE_SECONDS, Agent
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.rpc import error_details_pb2, status_pb2

SERVICE = "tally.agent.v1.AgentService"
HEALTH = "/grpc.health.v1.Health/Check"
SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
Code = grpc.StatusCode

POOL = descriptor_pool.DescriptorPool()
for file in descriptor_pb2.FileDescriptorSet.FromString(
    (cluster.ROOT / "tools/agent/src/grpc/generated/agent.bin").read_bytes()
).file:
    POOL.Add(file)


def message(name: str, /, **fields: Any) -> Any:
    return message_factory.GetMessageClass(POOL.FindMessageTypeByName(f"tally.agent.v1.{name}"))(**fields)


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def connect(agent: Agent, authority: str = "localhost") -> Any:
    options = [("grpc.default_authority", authority), ("grpc.use_local_subchannel_pool", 1)]
    return grpc.insecure_channel(agent.url.partition("//")[2], [*options, ("grpc.enable_http_proxy", 0)])


def error_info(error: Any) -> Any:
    status = status_pb2.Status.FromString(dict(error.trailing_metadata())["grpc-status-details-bin"])
    info = error_details_pb2.ErrorInfo()
    assert any(detail.Unpack(info) for detail in status.details)
    return info


class GrpcTest(agent_api.AgentTest):
    def setUp(self) -> None:
        self.use(self.agent)

    def use(self, agent: Agent) -> None:
        self.channel = self.enterContext(connect(agent))
        self.metadata = [("authorization", f"Bearer {agent.token}")]

    def send(self, method: str, data: bytes, **options: Any) -> bytes:
        path = method if method.startswith("/") else f"/{SERVICE}/{method}"
        return self.channel.unary_unary(path)(
            data, **{"metadata": self.metadata, "timeout": DEADLINE_SECONDS} | options
        )

    def call(self, method: str, /, **fields: Any) -> Any:
        response = message(f"{method}Response")
        response.ParseFromString(self.send(method, message(f"{method}Request", **fields).SerializeToString()))
        return response

    def fails(self, code: Any, reason: str, call: Any, /, *arguments: Any, **options: Any) -> Any:
        with self.assertRaises(grpc.RpcError) as raised:
            call(*arguments, **options)
        error = raised.exception
        self.assertEqual(error.code(), code, error.details())
        self.assertEqual(error_info(error).reason, reason, error.details())
        return error


class Calls(GrpcTest):
    def assert_same(self, response: Any, result: dict[str, Any]) -> None:
        """Every member of the JSON result is in the response, and the response has no other."""
        members = {name: value for name, value in result.items() if value not in (None, "", [], {})}
        fields = {field.name: value for field, value in response.ListFields()}
        self.assertLessEqual(fields.keys(), members.keys())
        for name, member in members.items():
            value = getattr(response, name)
            if isinstance(value, bytes):
                self.assertIn(member, (value.hex(), f"0x{value.hex()}", b64(value)), name)
            else:
                self.assertEqual(type(member)(value), member, name)

    def test_each_call_is_the_same_request_as_in_the_json_api(self) -> None:
        payment = bytes.fromhex(fixtures.usdc(fixtures.VENDOR, 10, 1))
        transfer = {"chainId": 1, "nonce": 2, "gas": 21000, "maxFeePerGas": 2, "maxPriorityFeePerGas": 1}
        transfer |= {"to": f"0x{fixtures.VENDOR}", "value": 10**15}
        psbt = bytes.fromhex(fixtures.psbt(keys()["btc-regtest"], other_outputs=0))
        solana = bytes.fromhex(fixtures.solana_transfer(keys()["sol"]["address"]))
        cluster.shared().tally(f"dev samples tron --out {self.agent.folder}")
        sweep = {"path": "m/0/7", "receiving_paths": ["m"]}
        sample = {"transaction": json.loads((self.agent.folder / "usdt-sweep.json").read_text())}
        signed = self.post("keys/tron/sign/tron-transaction", sample | sweep).json["signed_transaction"]
        # `raw_data` is the first field of the signed transaction, and the signature is the second.
        tron = bytes.fromhex(signed)[3:-67]
        wrapped = self.post("keys/vault/wrap", {"plaintext": "c2VjcmV0", "context": CONTEXT}).json["wrapped"]
        token = self.store("grpc-ada", expiry="04/30", holder="Ada")
        charge = {"token": token, "subject": "grpc-ada", "route": "pay", "amount_minor": 1250, "currency": "EUR"}
        now = int(time.time())
        cases = [
            ("SignDigest", "keys/agent-raw/sign/digest", {"note": "é"}, {"digest": b"7" * 32}, {"digest": "37" * 32}),
            ("SignMessage", "keys/agent-notes/sign/message", {}, {"message": b"\0\xff"}, {"message_base64": "AP8="}),
            ("SignMessage", "keys/agent-notes/sign/message", {"path": "m/1"}, {"message": b"a"}, {"message": "a"}),
            (
                "SignPersonalMessage",
                "keys/agent-personal/sign/personal-message",
                {"valid_for_seconds": 60},
                {"message": b"hi"},
                {"message": "hi"},
            ),
            (
                "SignTypedData",
                "keys/agent-mail/sign/typed-data",
                {},
                {"typed_data_json": json.dumps(fixtures.TYPED_DATA)},
                {"typed_data": fixtures.TYPED_DATA},
            ),
            ("SignEvmTransaction", agent_api.PAY, {}, {"transaction": payment}, {"transaction": f"0x{payment.hex()}"}),
            (
                "SignEvmTransaction",
                agent_api.PAY,
                {},
                {"transaction_json": json.dumps(transfer)},
                {"transaction": transfer},
            ),
            ("SignPsbt", "keys/btc-regtest/sign/psbt", {}, {"psbt": psbt}, {"psbt": b64(psbt)}),
            (
                "SignSolanaTransaction",
                "keys/sol/sign/solana-transaction",
                {},
                {"transaction": solana},
                {"transaction": b64(solana)},
            ),
            (
                "SignTronTransaction",
                "keys/tron/sign/tron-transaction",
                sweep,
                {"transaction": tron},
                {"transaction": tron.hex()},
            ),
            (
                "SignJwt",
                agent_api.JWT,
                {"lifetime_seconds": 60, "kid": "k", "typ": "at+jwt"},
                {"claims_json": '{"aud": "ledger"}'},
                {"claims": {"aud": "ledger"}},
            ),
            ("GenerateDataKey", "keys/vault/data-key", {"context": CONTEXT, "bytes": 16}, {}, {}),
            ("GenerateDataKey", "keys/vault/data-key", {"context": CONTEXT, "with_plaintext": False}, {}, {}),
            ("Wrap", "keys/vault/wrap", {"context": CONTEXT}, {"plaintext": b"secret"}, {"plaintext": "c2VjcmV0"}),
            ("Unwrap", "keys/vault/unwrap", {"context": CONTEXT, "wrapped": wrapped}, {}, {}),
            ("Tokenize", "domains/cards/tokenize", {"number": CARD, "subject": "grpc-bob", "holder": "B"}, {}, {}),
            ("Reveal", "domains/cards/reveal", {"token": token, "purpose": "support"}, {}, {}),
            (
                "Reveal",
                "domains/cards/reveal",
                {"token": token, "purpose": "refund"},
                {"form": "CARD_FORM_FULL"},
                {"form": "full"},
            ),
            (
                "Forward",
                "domains/cards/forward",
                charge | {"values": {"reference": "grpc"}},
                {"first_attempt_at": {"seconds": now}},
                {"first_attempt_at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(now))},
            ),
        ]
        lookups = {"GetKey", "GetRequest", "CancelRequest"}
        self.assertEqual({case[0] for case in cases} | lookups, set(POOL.FindServiceByName(SERVICE).methods_by_name))
        for method, path, common, fields, members in cases:
            with self.subTest(method=method, fields=list(fields)):
                kind, name = path.split("/")[:2]
                key = str(uuid.uuid4())
                response = self.call(method, idempotency_key=key, **{kind[:-1]: name}, **common, **fields)
                self.assert_same(response, self.post(path, common | members, key).json)
        self.assertEqual([sent["reference"] for sent in cluster.shared().processor.charges].count("grpc"), 1)
        self.assert_same(self.call("GetKey", key="hot", path="m/0/7"), self.get("/v1/keys/hot?path=m/0/7"))
        self.assert_same(self.call("GetKey", key="vault"), self.get("/v1/keys/vault"))

    def test_a_pending_approval_is_an_error_until_it_is_approved_or_cancelled(self) -> None:
        def pay(nonce: int) -> Any:
            transaction = bytes.fromhex(fixtures.usdc(fixtures.VENDOR, 2_000, nonce))
            return self.call("SignEvmTransaction", key="hot", idempotency_key=f"large {nonce}", transaction=transaction)

        def state(response: Any) -> str:
            return POOL.FindEnumTypeByName("tally.agent.v1.RequestState").values_by_number[response.state].name

        approved, cancelled = (
            error_info(self.fails(Code.FAILED_PRECONDITION, "APPROVALS_REQUIRED", pay, nonce)).metadata["request_id"]
            for nonce in (6, 7)
        )
        pending = self.call("GetRequest", request_id=approved)
        self.assertEqual((state(pending), pending.HasField("result_json")), ("REQUEST_STATE_AWAITING_APPROVAL", False))
        self.assertIn("alice", pending.approvers)
        cluster.shared().approve(approved)
        result = cluster.wait_for("the signature", lambda: self.call("GetRequest", request_id=approved).result_json)
        self.assert_same(pay(6), json.loads(result))

        self.assertEqual(state(self.call("CancelRequest", request_id=cancelled)), "REQUEST_STATE_REFUSED")
        self.fails(Code.FAILED_PRECONDITION, "CANCELLED", pay, 7)

    def test_a_forward_in_doubt_is_unknown_and_is_sent_once(self) -> None:
        charge = {"domain": "cards", "token": self.store("grpc-hal"), "subject": "grpc-hal", "route": "pay"}
        charge |= {"amount_minor": 1, "currency": "EUR", "values": {"reference": "unreadable"}}
        before = len(cluster.shared().processor.charges)
        for _ in range(2):
            doubt = self.fails(Code.UNKNOWN, "IN_DOUBT", self.call, "Forward", idempotency_key="doubt", **charge)
            self.assertEqual(error_info(doubt).metadata["exact_reason"], "FORWARD_IN_DOUBT")
        self.assertEqual(len(cluster.shared().processor.charges), before + 1)

    def test_random_deadlines_duplicates_and_crashes_sign_each_operation_once(self) -> None:
        rng = random.Random(84)
        agent = self.enterContext(new_agent())
        self.use(agent)
        before = set(cluster.shared().signatures("agent-raw"))
        requests = [
            message("SignDigestRequest", key="agent-raw", idempotency_key=f"history {n}", digest=rng.randbytes(32))
            for n in range(24)
        ]
        answers: list[set[bytes]] = [set() for _ in requests]
        for _ in range(4):
            sign = self.channel.unary_unary(f"/{SERVICE}/SignDigest")
            running = [
                (n, sign.future(requests[n].SerializeToString(), rng.uniform(0.001, 0.2), self.metadata))
                for n in rng.choices(range(len(requests)), k=16)
            ]
            running[0][1].exception()
            agent.kill()
            for n, call in running:
                if call.exception() is None:
                    answers[n].add(call.result())
            agent.start()
            self.use(agent)
        for request, earlier in zip(requests, answers, strict=True):
            self.assertLessEqual(earlier, {self.send("SignDigest", request.SerializeToString())})
        self.assertEqual(len(set(cluster.shared().signatures("agent-raw")) - before), len(requests))

    def test_errors_have_standard_codes_and_name_the_field(self) -> None:
        digest = {"key": "agent-raw", "idempotency_key": "wrong", "digest": b"7" * 32}
        jwt = {"key": "agent-jwt", "idempotency_key": "wrong"}
        reveal = {"domain": "cards", "idempotency_key": "wrong", "token": "t", "purpose": "p"}
        for method, fields, cause in [
            ("SignDigest", digest | {"idempotency_key": ""}, "`idempotency_key` is missing"),
            ("SignDigest", digest | {"idempotency_key": "é"}, "`idempotency_key` of 1 to 255 ASCII"),
            ("SignDigest", digest | {"digest": b"7"}, "32, 48 or 64 bytes"),
            ("SignDigest", digest | {"valid_for_seconds": 0}, "`valid_for_seconds`"),
            ("SignMessage", {"key": "agent-notes", "idempotency_key": "wrong"}, "give `message`"),
            ("SignJwt", jwt, "`claims_json` is missing"),
            ("SignJwt", jwt | {"claims_json": '{}, "kid": "other"'}, "`claims_json`: the text is not JSON"),
            ("SignJwt", jwt | {"claims_json": '{"aud": 1, "aud": 2}'}, "duplicate"),
            ("SignJwt", jwt | {"claims_json": '{"n": 1e30}'}, "too large"),
            ("Reveal", reveal | {"form": 9}, "`form`"),
            ("Tokenize", {"domain": "cards", "idempotency_key": "wrong", "number": CARD[:-1] + "1"}, "`number`"),
            ("CancelRequest", {"request_id": "ab" * 16, "first_attempt_at": {"seconds": 2**62}}, "`first_attempt_at`"),
        ]:
            with self.subTest(cause):
                error = self.fails(Code.INVALID_ARGUMENT, "INVALID_REQUEST", self.call, method, **fields)
                self.assertIn(cause, error.details())
                self.assertNotIn(CARD[:12], error.details() + self.agent.log())

        self.call("SignDigest", **digest)
        other = digest | {"digest": b"8" * 32}
        self.fails(Code.ALREADY_EXISTS, "IDEMPOTENCY_KEY_REUSED", self.call, "SignDigest", **other)
        self.fails(Code.NOT_FOUND, "NOT_SERVED", self.call, "GetKey", key="other")
        denied = jwt | {"idempotency_key": "denied", "claims_json": '{"aud": "bank"}'}
        self.fails(Code.PERMISSION_DENIED, "POLICY_DENIED", self.call, "SignJwt", **denied)
        self.call("SignMessage", key="agent-limited", idempotency_key="limited 1", message=b"1")
        limited = {"key": "agent-limited", "idempotency_key": "limited 2", "message": b"2"}
        self.fails(Code.RESOURCE_EXHAUSTED, "VELOCITY_LIMIT", self.call, "SignMessage", **limited)


class Guards(GrpcTest):
    def test_strangers_get_only_the_health_check(self) -> None:
        get_key = message("GetKeyRequest", key="hot").SerializeToString()
        reflection = [f"/grpc.reflection.{v}.ServerReflection/ServerReflectionInfo" for v in ("v1", "v1alpha")]
        list_services = b"\x3a\x00"
        for path, data in [("GetKey", get_key), *((path, list_services) for path in reflection)]:
            for metadata in ([], [("authorization", "Bearer wrong")], [*self.metadata, ("x-vault-token", "wrong")]):
                self.fails(Code.UNAUTHENTICATED, "ACCESS_TOKEN", self.send, path, data, metadata=metadata)
            browser = [*self.metadata, ("origin", "https://example.com")]
            self.fails(Code.PERMISSION_DENIED, "BROWSER_ORIGIN", self.send, path, data, metadata=browser)
            self.assertTrue(self.send(path, data))
        self.assertEqual(self.send(HEALTH, b"", metadata=[]), SERVING)
        self.fails(Code.NOT_FOUND, "PATH_NOT_FOUND", self.send, HEALTH, b"\x0a\x01x", metadata=[])
        self.fails(Code.INVALID_ARGUMENT, "INVALID_REQUEST", self.send, HEALTH, b"\0" * 2_000, metadata=[])

        self.channel = self.enterContext(connect(self.agent, "rebound.example"))
        for path in ("GetKey", HEALTH):
            self.fails(Code.PERMISSION_DENIED, "WRONG_HOST", self.send, path, b"")
        self.channel = self.enterContext(
            grpc.insecure_channel(f"unix:{self.agent.socket}", [("grpc.default_authority", "localhost")])
        )
        self.assertTrue(self.send("GetKey", get_key, metadata=[]))

    def test_the_health_check_follows_readiness(self) -> None:
        self.use(self.enterContext(new_agent("[keys.missing]\n")))
        self.assertEqual(self.send(HEALTH, b""), NOT_SERVING)

    def test_malformed_and_large_messages_are_refused(self) -> None:
        def sign(size: int) -> bytes:
            fields = {"key": "other", "idempotency_key": "large", "message": bytes(size)}
            return message("SignMessageRequest", **fields).SerializeToString()

        self.fails(Code.NOT_FOUND, "NOT_SERVED", self.send, "SignMessage", sign(319 * 1024))
        self.fails(Code.INVALID_ARGUMENT, "BODY_TOO_LARGE", self.send, "SignMessage", sign(320 * 1024))
        compressed = {"compression": grpc.Compression.Gzip}
        self.fails(Code.UNIMPLEMENTED, "COMPRESSED", self.send, "SignMessage", sign(1_000), **compressed)
        self.fails(Code.UNIMPLEMENTED, "PATH_NOT_FOUND", self.send, "Sign", b"")
        for data, cause in [
            (sign(1) + b"\xf8\x01\x01", "no field 31"),
            (sign(1) + b"\x0a\x00" * 5_000, "more than 4096"),
            (sign(1)[:-1], "is not a SignMessageRequest"),
            (b"\x0a\x01\xff", "is not a SignMessageRequest"),
        ]:
            error = self.fails(Code.INVALID_ARGUMENT, "INVALID_REQUEST", self.send, "SignMessage", data)
            self.assertIn(cause, error.details())
        stream = self.channel.stream_unary(f"/{SERVICE}/SignMessage")
        for count in (0, 2):
            self.fails(Code.INVALID_ARGUMENT, "INVALID_REQUEST", stream, iter([sign(1)] * count), None, self.metadata)

    def test_mutated_messages_get_an_error_of_the_caller(self) -> None:
        rng = random.Random(84)
        fields = {"domain": "cards", "idempotency_key": "k", "values": {"a": "b"}, "first_attempt_at": {"seconds": 1}}
        valid = message("ForwardRequest", amount_minor=1, **fields).SerializeToString()
        for _ in range(500):
            data = bytearray(valid)
            for _ in range(rng.randint(1, 4)):
                at = rng.randrange(len(data))
                data[at : at + rng.randint(0, 1)] = rng.randbytes(rng.randint(0, 2))
            with self.assertRaises(grpc.RpcError) as raised:
                self.send("Forward", bytes(data))
            self.assertIn(raised.exception.code(), (Code.INVALID_ARGUMENT, Code.NOT_FOUND), data)

    def test_running_calls_are_bounded_across_connections(self) -> None:
        release: queue.Queue[None] = queue.Queue()

        def list_services() -> Iterator[bytes]:
            yield b"\x3a\x00"
            release.get()

        agent = self.enterContext(new_agent())
        self.use(agent)
        channels = [self.enterContext(connect(agent)) for _ in range(2)]
        path = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
        streams = [channels[n % 2].stream_stream(path)(list_services(), None, self.metadata) for n in range(128)]
        try:
            self.assertTrue(all(map(next, streams)))
            self.fails(Code.UNAVAILABLE, "AGENT_BUSY", self.call, "GetKey", key="hot")
            self.assertEqual(self.send(HEALTH, b""), SERVING)
        finally:
            for _ in streams:
                release.put(None)
        self.assertEqual([list(stream) for stream in streams], [[]] * 128)
        self.assertEqual(self.call("GetKey", key="hot").name, "hot")

    def test_a_silent_connection_does_not_hold_up_a_stop(self) -> None:
        with new_agent() as agent, socket.create_connection(("127.0.0.1", int(agent.url.rpartition(":")[2]))) as silent:
            silent.sendall(PREFACE)
            self.assertTrue(silent.recv(1))
            self.assertEqual(agent.stop(), 0)
            self.assertNotIn("have not finished", agent.log())

    def test_tls_serves_grpc_and_prefers_http1(self) -> None:
        agent = new_agent('[tls]\ncert = "agent.pem"\nkey = "agent.key"\n[keys.vault]\n')
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=agent"
        request += " -addext subjectAltName=IP:127.0.0.1 -keyout agent.key -out agent.pem"
        subprocess.run(request.split(), cwd=agent.folder, check=True, capture_output=True)
        self.use(self.enterContext(agent))
        address, certificate = (agent.url.removeprefix("https://"), agent.folder / "agent.pem")
        credentials = grpc.ssl_channel_credentials(certificate.read_bytes())
        self.channel = self.enterContext(grpc.secure_channel(address, credentials, [("grpc.enable_http_proxy", 0)]))
        self.assertEqual(self.call("GetKey", key="vault").name, "vault")

        context = ssl.create_default_context(cafile=certificate)
        context.set_alpn_protocols(["h2", "http/1.1"])
        connection = http.client.HTTPSConnection(address, context=context)
        connection.request("GET", "/healthz")
        self.assertEqual((connection.getresponse().status, connection.sock.selected_alpn_protocol()), (200, "http/1.1"))
        connection.close()

    def test_callers_change_their_token_without_downtime(self) -> None:
        def accepted() -> list[str]:
            def status(token: str) -> int:
                return agent.call("GET", "/v1/openapi.json", headers={"Authorization": f"Bearer {token}"}).status

            return [token for token in (old, new) if status(token) == 200]

        agent = self.enterContext(new_agent("[keys.vault]\n"))
        self.use(agent)
        old, new, settings = agent.token, "n" * 32, agent.config.read_text()
        (agent.folder / "new.token").touch(0o600)
        (agent.folder / "new.token").write_text(new)
        settings = settings.replace("agent.token", "new.token")
        agent.config.write_text(f'previous_token_file = "agent.token"\n{settings}')
        agent.process.send_signal(signal.SIGHUP)
        cluster.wait_for("both tokens", lambda: self.call("GetKey", key="vault") and accepted() == [old, new])

        agent.token_file.write_text(new)
        cluster.wait_for("the end of the old token", lambda: accepted() == [new])
        self.fails(Code.UNAUTHENTICATED, "ACCESS_TOKEN", self.call, "GetKey", key="vault")


if __name__ == "__main__":
    cluster.main(agent_api.RULES, agent_api.LIMITS)
