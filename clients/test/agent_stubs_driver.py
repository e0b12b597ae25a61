"""agent_stubs_driver.py ADDRESS TOKEN_FILE: makes the calls of scenarios.py at an agent, with stock gRPC stubs.

The stubs must be on PYTHONPATH. A scenario's request ID serves as the idempotency key, and replies report it in place
of the ID that the agent derives.
"""

import json
import sys
import uuid
from pathlib import Path
from typing import Any

import grpc
from agents import DEADLINE_SECONDS
from cluster import wait_for
from google.rpc import error_details_pb2, status_pb2
from tally.agent.v1 import agent_pb2, agent_pb2_grpc

ERROR_CLASSES = {
    grpc.StatusCode.PERMISSION_DENIED: "denied",
    grpc.StatusCode.RESOURCE_EXHAUSTED: "denied",
    grpc.StatusCode.UNAVAILABLE: "unavailable",
}
BYTES_FIELDS = ("transaction", "psbt", "message", "digest", "plaintext")
SIGNING_METHODS = {
    "sign_digest": "SignDigest",
    "sign_message": "SignMessage",
    "sign_evm_transaction": "SignEvmTransaction",
    "sign_solana_transaction": "SignSolanaTransaction",
    "sign_tron_transaction": "SignTronTransaction",
}


class Failed(Exception):
    """A call's status, with its `ErrorInfo`."""

    def __init__(self, error: Any) -> None:
        status = status_pb2.Status.FromString(dict(error.trailing_metadata())["grpc-status-details-bin"])
        assert status.code == error.code().value[0], error
        (detail,) = (one for one in status.details if one.Is(error_details_pb2.ErrorInfo.DESCRIPTOR))
        info = error_details_pb2.ErrorInfo.FromString(detail.value)
        self.code, self.message = error.code(), error.details()
        self.reason, self.metadata = info.reason, dict(info.metadata)

    def is_pending(self) -> bool:
        return self.code == grpc.StatusCode.FAILED_PRECONDITION and self.reason == "APPROVALS_REQUIRED"

    def describe(self) -> dict[str, Any]:
        return {
            "class": "needs_approval" if self.is_pending() else ERROR_CLASSES.get(self.code, "refused"),
            "code": self.code.name,
            "reason": self.reason,
            "exact_reason": self.metadata.get("exact_reason", self.reason),
            "message": self.message,
            "metadata": self.metadata,
            "request_id": self.metadata.get("request_id", ""),
        }


def path_text(path: list[int]) -> str:
    return "/".join(["m", *map(str, path)])


def common_fields(call: Any) -> dict[str, Any]:
    """The arguments that have the same names in the scenarios and in the agent's messages."""
    fields = {name: bytes.fromhex(call[name]) for name in BYTES_FIELDS if name in call}
    same = ("key", "domain", "context", "wrapped", "number", "subject", "token", "purpose", "route", "currency")
    fields |= {name: call[name] for name in same if name in call}
    if "kek" in call:
        fields["key"] = call["kek"]
    if "path" in call:
        fields["path"] = path_text(call["path"])
    if "receiving_paths" in call:
        fields["receiving_paths"] = list(map(path_text, call["receiving_paths"]))
    return fields


class Driver:
    def __init__(self, channel: grpc.Channel, token: str) -> None:
        self.stub = agent_pb2_grpc.AgentServiceStub(channel)
        self.metadata = [("authorization", f"Bearer {token}")]
        self.request_ids: dict[str, str] = {}
        """The agent's request ID for each idempotency key."""

    def invoke(self, method: str, **fields: Any) -> dict[str, Any]:
        request = getattr(agent_pb2, f"{method}Request")(**fields)
        try:
            response = getattr(self.stub, method)(request, metadata=self.metadata, timeout=DEADLINE_SECONDS)
        except grpc.RpcError as error:
            raise Failed(error) from error
        fields_present = (f for f in response.DESCRIPTOR.fields if not f.has_presence or response.HasField(f.name))
        return {field.name: getattr(response, field.name) for field in fields_present}

    def agent_request_id(self, call: Any) -> str:
        return self.request_ids[uuid.UUID(call["request_id"]).hex]

    def perform(self, call: Any, idempotency_key: str) -> dict[str, Any]:
        def send(method: str, **more: Any) -> dict[str, Any]:
            return self.invoke(method, **common_fields(call) | {"idempotency_key": idempotency_key} | more)

        match call["call"]:
            case name if name in SIGNING_METHODS:
                return send(SIGNING_METHODS[name])
            case "sign_personal_message":
                signed = send("SignPersonalMessage")
                return signed | {"signature": signed["ethereum_signature"]}
            case "sign_typed_data":
                signed = send("SignTypedData", typed_data_json=json.dumps(call["typed_data"]))
                return signed | {"signature": signed["ethereum_signature"]}
            case "sign_psbt":
                signed = send("SignPsbt")
                return {"rule": signed["rule"], "final_transaction": signed["signed_transaction"]}
            case "sign_jwt":
                return send("SignJwt", claims_json=json.dumps(call["claims"]), lifetime_seconds=call["lifetime"])
            case "derive_address":
                addresses = self.invoke("GetKey", **common_fields(call))["addresses"]
                if call["chain"] == "bitcoin":
                    return {"address": addresses.get("p2wpkh") or addresses["p2tr"]}
                return {"address": addresses[call["chain"]]}
            case "generate_data_key":
                return send("GenerateDataKey")
            case "wrap":
                return send("Wrap")
            case "unwrap":
                return send("Unwrap")
            case "rewrap":
                # The service has no such call, so its users make two.
                plaintext = send("Unwrap", idempotency_key=f"{idempotency_key} unwrap")["plaintext"]
                target = {"key": call["kek"], "context": call["context"]}
                return self.invoke("Wrap", idempotency_key=idempotency_key, plaintext=plaintext, **target)
            case "tokenize":
                return send(
                    "Tokenize", expiry="{year}-{month:02}".format(**call["expiry"]) if "expiry" in call else None
                )
            case "reveal":
                return send("Reveal", form="CARD_FORM_FULL" if call["full"] else "CARD_FORM_MASKED")
            case "forward":
                sent = send("Forward", amount_minor=call["amount"], values=call["parameters"])
                return sent | {"fields": dict(sent["fields"]), "withheld": list(sent["withheld"])}
            case "request":
                request = self.invoke("GetRequest", request_id=self.agent_request_id(call))
                is_waiting = request["state"] == agent_pb2.REQUEST_STATE_AWAITING_APPROVAL
                state = "waiting" if is_waiting else agent_pb2.RequestState.Name(request["state"])
                return {"state": state, "approved_by": list(request["approved_by"])}
            case "cancel":
                self.invoke("CancelRequest", request_id=self.agent_request_id(call))
                return {}
            case "agent_request_id":
                return {"id": self.agent_request_id(call)}
            case unknown:
                raise ValueError(f"unknown call {unknown}")

    def answer(self, call: Any) -> dict[str, Any]:
        options = call.get("options", {})
        idempotency_key = (uuid.UUID(options["request_id"]) if "request_id" in options else uuid.uuid4()).hex

        def attempt() -> dict[str, Any] | None:
            try:
                return {"ok": self.perform(call, idempotency_key)}
            except Failed as failed:
                return None if failed.is_pending() and "wait" in options else {"error": failed.describe()}

        reply = wait_for("the approvals", attempt)
        (content,) = reply.values()
        if request_id := content.get("request_id"):
            first = self.request_ids.setdefault(idempotency_key, request_id)
            assert request_id == first, "one idempotency key has two request IDs"
            content["request_id"] = idempotency_key
        return reply


def main() -> None:
    with grpc.insecure_channel(sys.argv[1]) as channel:
        driver = Driver(channel, Path(sys.argv[2]).read_text().strip())
        for line in sys.stdin:
            print(json.dumps(driver.answer(json.loads(line)), default=bytes.hex), flush=True)


if __name__ == "__main__":
    main()
