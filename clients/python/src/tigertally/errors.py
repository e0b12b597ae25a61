"""What can go wrong, by who has to act."""

import json
from collections.abc import Mapping
from importlib.resources import files

import grpc
from google.rpc import error_details_pb2, status_pb2

_REASONS: dict[str, tuple[str, bool]] = json.loads((files("tigertally") / "reasons.json").read_text())
_RETRIED = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.ABORTED}


class TallyError(Exception):
    """Any error of this package."""

    request_id: str | None = None
    """Of the request that it is about, in hex."""


class UsageError(TallyError):
    """The profile or an argument is wrong. Nothing was sent."""


class WrongAnswer(TallyError):
    """A node has answered with something else than was asked for. Do not use it, and tell the operators."""


class Refused(TallyError):
    """A node refused the call. `reason` is a code from docs/reference/errors.md, and `metadata` has the details."""

    def __init__(
        self, reason: str, sentence: str = "", metadata: Mapping[str, str] | None = None, endpoint: str = ""
    ) -> None:
        super().__init__(reason, sentence, metadata, endpoint)
        self.reason, self.sentence, self.metadata, self.endpoint = reason, sentence, dict(metadata or {}), endpoint
        self.is_retried = False
        self.retry_after: float | None = None

    def __str__(self) -> str:
        facts = "".join(f"\n  {name}: {value}" for name, value in sorted(self.metadata.items()))
        request = f"\n  request: {self.request_id}" if self.request_id else ""
        return f"{self.reason}: {self.sentence}{facts}{request}"


class Denied(Refused):
    """Rules, a limit, a freeze or a person forbid it. Asking again does not help."""


class NeedsApproval(Refused):
    """Persons are asked. This is no failure: the nodes sign once they have approved."""


class Unavailable(Refused):
    """Something is away. The request may still be signed: repeat it with the same `request_id`."""


class Unreachable(Unavailable):
    """No node has answered in time."""


_CLASSES = {"denied": Denied, "approval": NeedsApproval, "unavailable": Unavailable}


def refusal(reason: str, sentence: str, metadata: Mapping[str, str], endpoint: str) -> Refused:
    """The error of a reason."""
    kind, is_retried = _REASONS.get(reason, ("other", False))
    error = _CLASSES.get(kind, Refused)(reason, sentence, metadata, endpoint)
    error.is_retried = is_retried
    return error


def unreachable(what: str, endpoint: str) -> Refused:
    advice = "check that nodes run and that the profile's certificates are the cluster's"
    error = Unreachable("UNREACHABLE", f"{endpoint}: {what}; {advice}", {}, endpoint)
    error.is_retried = True
    return error


def of_call(call: grpc.Call, endpoint: str) -> Refused:
    """The error of a call that has failed. A known reason decides; the code beside it may be a proxy's."""
    code, sentence = call.code(), call.details() or ""
    info, retry = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo()
    for name, value in call.trailing_metadata() or ():
        if name == "grpc-status-details-bin" and isinstance(value, bytes):
            for detail in status_pb2.Status.FromString(value).details:
                _ = detail.Unpack(info) or detail.Unpack(retry)
    reason = info.reason if info.domain == "tally" else ""
    if reason in _REASONS:
        error = refusal(reason, sentence, info.metadata, endpoint)
        error.retry_after = retry.retry_delay.ToMilliseconds() / 1000 if retry.HasField("retry_delay") else None
        return error
    if not reason and code in _RETRIED:
        return unreachable(sentence, endpoint)
    is_denied = code in (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAUTHENTICATED)
    is_away = code in _RETRIED or code == grpc.StatusCode.RESOURCE_EXHAUSTED
    kind = Denied if is_denied else Unavailable if is_away else Refused
    error = kind(reason or code.name, sentence, info.metadata, endpoint)
    error.is_retried = code in _RETRIED
    return error
