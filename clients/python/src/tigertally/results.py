"""The results of signing, and the state of a request."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

_STATES = {1: "received", 2: "refused", 3: "completed", 4: "waiting"}
_ENDINGS = {"rejected": "REJECTED", "cancelled": "CANCELLED", "expired": "EXPIRED"}


@dataclass(frozen=True)
class Signed:
    """A signing result (`SignResponse` in signing.proto). `repr` omits signatures, which may be credentials."""

    request_id: str
    rule: str
    signature: bytes = field(repr=False)
    recovery_id: int = field(repr=False)
    signed_payload: bytes = field(repr=False)
    final_transaction: bytes = field(repr=False)
    paths: tuple[tuple[int, ...], ...] = field(default=(), repr=False)
    """The derivation path of each signature of a Bitcoin or Solana transaction, as the node states it."""


@dataclass(frozen=True)
class SignedTronTransaction:
    request_id: str
    rule: str
    transaction_id: str
    """The `txID`, in hex."""
    signature: bytes = field(repr=False)
    """r, s and v, which is 27 or 28."""
    signed_payload: bytes = field(repr=False)
    """The signed transaction in protobuf encoding. Its hex is ready for `/wallet/broadcasthex`."""


@dataclass(frozen=True)
class Request:
    """The most advanced status that any node reports. `state` is received, waiting, completed or refused."""

    request_id: str
    key: str
    intent_digest: bytes
    state: str
    reason: str
    approvers: tuple[str, ...]
    """The approvers who may approve the request while it is pending."""
    signed: Signed | None
    approved_by: tuple[str, ...] = ()
    """The approvers who have approved it."""
    action: str = ""
    """The name of the action, such as "sign" or "reveal"."""
    metadata: Mapping[str, str] = field(default_factory=dict, compare=False)
    """While the request is pending, its `rule` and the approvals that it lacks, as in `NeedsApproval`."""
    silent: tuple[str, ...] = field(default=(), compare=False)
    """If no node returned a signature, the endpoints that did not answer. They may know a later state."""


def decode_signed(request_id: str, response: Any) -> Signed:
    return Signed(
        request_id,
        response.rule,
        response.signature.bytes,
        response.signature.recovery_id,
        response.signed_payload,
        response.final_transaction,
        tuple(tuple(listed.path) for listed in response.signatures),
    )


def decode_request(proto: Any) -> Request:
    request_id, state, reason = proto.request_id.hex(), _STATES.get(proto.state, "received"), proto.reason
    if state == "waiting" and proto.pending.state in _ENDINGS:
        state, reason = "refused", _ENDINGS[proto.pending.state]
    signed = decode_signed(request_id, proto.result) if proto.HasField("result") else None
    approvers = tuple(approver.person for approver in proto.pending.approvers)
    # `pending` leaves out the approvals that a new bundle has voided.
    decisions = proto.pending.said if state == "waiting" else proto.said
    approved_by = tuple(dict.fromkeys(said.person for said in decisions if said.verdict == "approved"))
    paths = [need.paths[0] for need in proto.pending.needs if need.paths and state == "waiting"]
    metadata = {"rule": paths[0].rule} if paths else {}
    for number, path in enumerate(paths, 1):
        missing = ", ".join(f"{quorum.persons} of {quorum.group}" for quorum in path.missing)
        metadata[f"missing_{number}"] = f"{path.rule}: {missing}"
    digest = proto.intent_digest
    return Request(request_id, proto.key, digest, state, reason, approvers, signed, approved_by, proto.action, metadata)
