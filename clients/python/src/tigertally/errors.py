"""Error classes, grouped by how the caller should respond."""

import json
from collections.abc import Mapping
from importlib.resources import files

import grpc
from google.rpc import error_details_pb2, status_pb2

_REASONS: dict[str, tuple[str, bool]] = json.loads((files("tigertally") / "reasons.json").read_text())
_RETRIED = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.ABORTED}

# Replaces the node's advice to generate a new ID, which could pay twice.
_CONFLICT = (
    "This request ID belongs to an earlier request, which may have been carried out or may still be. "
    "Look it up. Use a new ID for the same operation only after its cancellation has succeeded."
)
_UNKNOWN = (
    "It is unknown whether the request exists, because some nodes did not answer. "
    "It may have been carried out. Ask again when those nodes are back."
)


class TallyError(Exception):
    """Base class of this package's errors."""

    request_id: str | None = None
    """The ID of the affected request, in hex."""


class UsageError(TallyError):
    """The profile or an argument is wrong. Nothing was sent."""


class IntentSignerError(TallyError):
    """An `IntentSigner` gave no valid signature. An earlier call may have sent the request, so keep its ID."""


class WrongAnswer(TallyError):
    """A node's response does not match the request. Do not use it, and notify the operators."""


class Refused(TallyError):
    """A node refused the call. `reason` is a code from docs/reference/errors.md, and `metadata` has the details."""

    def __init__(
        self, reason: str, sentence: str = "", metadata: Mapping[str, str] | None = None, endpoint: str = ""
    ) -> None:
        super().__init__(reason, sentence, metadata, endpoint)
        self.reason, self.description, self.metadata, self.endpoint = reason, sentence, dict(metadata or {}), endpoint
        self.sentence = sentence
        """Deprecated: use `description`."""
        self.is_retried = False
        self.retry_after: float | None = None

    @property
    def exact_reason(self) -> str:
        """The most specific error code, such as `CVV_MISSING`. `reason` is its category."""
        return self.metadata.get("exact_reason", self.reason)

    def __str__(self) -> str:
        details = "".join(f"\n  {name}: {value}" for name, value in sorted(self.metadata.items()))
        request = f"\n  request: {self.request_id}" if self.request_id else ""
        return f"{self.reason}: {self.description}{details}{request}"


class Denied(Refused):
    """A rule, limit, freeze or approver denied the request. Retrying does not help."""


class NeedsApproval(Refused):
    """The request is pending approval. The nodes sign it once it is approved."""


class Unavailable(Refused):
    """A node or HSM is unavailable. The request may still be signed: retry with the same `request_id`."""


class Unreachable(Unavailable):
    """No node responded in time."""


class NotSent(Unavailable):
    """The node could not connect to the processor, and sent nothing. The same `SignedForward` may be sent again."""


class ForwardInDoubt(Refused):
    """The processor may have received the request, and the node will never send it again. Look up the payment there."""


_CLASSES = {"denied": Denied, "approval": NeedsApproval, "unavailable": Unavailable}

# These are never retried. After a further attempt that got no response, `NotSent` would no longer be true.
_EXACT_CLASSES = {"NOT_SENT": NotSent, "FORWARD_IN_DOUBT": ForwardInDoubt}


def refusal(reason: str, description: str, metadata: Mapping[str, str], endpoint: str) -> Refused:
    """Builds the exception for an error code."""
    if exact := _EXACT_CLASSES.get(metadata.get("exact_reason", "")):
        return exact(reason, description, metadata, endpoint)
    description = _CONFLICT if reason == "REQUEST_ID_CONFLICT" else description
    kind, is_retried = _REASONS.get(reason, ("other", False))
    error = _CLASSES.get(kind, Refused)(reason, description, metadata, endpoint)
    error.is_retried = is_retried
    return error


def wrong_signature(subject: str, key: str) -> WrongAnswer:
    advice = f"the nodes may have signed it, so compare the pin with `tally key show {key}` before you try again"
    return WrongAnswer(f"the result is not a signature over this {subject} by the pinned key {key}; {advice}")


def unreachable(cause: str, endpoint: str) -> Refused:
    advice = "check that the nodes are running and that the profile's TLS certificates belong to this cluster"
    error = Unreachable("UNREACHABLE", f"{endpoint}: {cause}; {advice}", {}, endpoint)
    error.is_retried = True
    return error


def silent_nodes(errors: Mapping[str, Refused]) -> tuple[str, ...]:
    """The endpoints whose error leaves open whether they have the request."""
    return tuple(endpoint for endpoint, error in errors.items() if error.reason != "REQUEST_NOT_FOUND")


def lookup_error(errors: Mapping[str, Refused]) -> Refused:
    """Combines the errors of all endpoints. A request is not found only if each of them says so."""
    silent = silent_nodes(errors)
    if not silent:
        return next(iter(errors.values()))
    denials = [error for error in errors.values() if not isinstance(error, Unavailable)]
    if denials and len(silent) == len(errors):
        return denials[0]
    metadata = {"exact_reason": "REQUEST_UNKNOWN", "silent": ", ".join(silent), "detail": errors[silent[0]].description}
    if all(isinstance(error, Unreachable) for error in errors.values()):
        return Unreachable("UNREACHABLE", _UNKNOWN, metadata)
    return refusal("PARTICIPANTS", _UNKNOWN, metadata, "")


def from_rpc_error(call: grpc.Call, endpoint: str) -> Refused:
    """Converts a failed call. A known reason overrides the gRPC status, which a proxy may have set."""
    code, description = call.code(), call.details() or ""
    info, retry = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo()
    for name, value in call.trailing_metadata() or ():
        if name == "grpc-status-details-bin" and isinstance(value, bytes):
            for detail in status_pb2.Status.FromString(value).details:
                _ = detail.Unpack(info) or detail.Unpack(retry)
    reason = info.reason if info.domain == "tally" else ""
    if reason in _REASONS:
        error = refusal(reason, description, info.metadata, endpoint)
        error.retry_after = retry.retry_delay.ToMilliseconds() / 1000 if retry.HasField("retry_delay") else None
        return error
    if not reason and code in _RETRIED:
        return unreachable(description, endpoint)
    is_denied = code in (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAUTHENTICATED)
    is_unavailable = code in _RETRIED or code == grpc.StatusCode.RESOURCE_EXHAUSTED
    kind = Denied if is_denied else Unavailable if is_unavailable else Refused
    error = kind(reason or code.name, description, info.metadata, endpoint)
    error.is_retried = code in _RETRIED
    return error
