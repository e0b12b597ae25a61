"""Calls about an earlier request: its state, its cancellation and its outcome."""

import re
import time
from dataclasses import replace
from typing import Any, Literal

from ._contract import decode, encode
from ._nodes import READ_SECONDS
from ._session import Session, about
from ._steps import Steps
from .errors import Refused, Unavailable, UsageError, WrongAnswer, lookup_error, silent_nodes
from .intent import CANCELLATION_TYPE, Action, id_bytes, sign_envelope
from .profile import Profile
from .results import Request, decode_request

Outcome = Literal["sent", "final", "failed"]

_OUTCOME_TYPE = "application/vnd.tally.outcome.v1+protobuf"
_PROGRESS = {"sent": 1, "final": 2, "failed": 3}
_STATE_ORDER = ("received", "waiting", "refused", "completed")
# The actions of this package that can be pending approval, other than those of the category `sign`.
_CANCELLED_ACTIONS = {
    "create_key": Action.CREATE_KEY,
    "create_hsm_key": Action.CREATE_HSM_KEY,
    "reveal": Action.REVEAL,
    "forward": Action.REVEAL,
}


def request(session: Session, /, request_id: str) -> Steps[Request]:
    """Returns a request's state. Asks each node, since one may have missed it. Does not verify the signature.

    Raises REQUEST_NOT_FOUND only if every node says so, and `Unavailable` if a silent node may have the request.
    """
    wanted = id_bytes(request_id)
    query = encode("GetRequestRequest", tenant=session.profile.tenant, request_id=wanted)
    statuses: list[Request] = []
    errors: dict[str, Refused] = {}
    with about(wanted.hex()):
        for endpoint in session.nodes.endpoints:
            try:
                response = yield from session.nodes.once(endpoint, "GetRequest", query, READ_SECONDS)
            except Refused as error:
                errors[endpoint] = error
                continue
            if response.request.request_id != wanted:
                raise WrongAnswer(f"{endpoint} returned another request than the one asked for")
            if (status := decode_request(response.request)).signed:
                return status
            statuses.append(status)
        if not statuses:
            raise lookup_error(errors)
    best = max(statuses, key=lambda status: (_STATE_ORDER.index(status.state), len(status.approved_by)))
    return replace(best, silent=silent_nodes(errors))


def cancel(session: Session, /, request_id: str) -> Steps[None]:
    """Cancels a request so that it can never be carried out. Fails with ALREADY_SIGNED if it is too late."""
    status = yield from request(session, request_id)
    action = _CANCELLED_ACTIONS.get(status.action, Action.SIGN)
    fields = _naming(session.profile, status.request_id, status.intent_digest)
    body = encode("CancellationBody", **fields, key=status.key, action=action)
    cancellation = yield from _signed(session.profile, CANCELLATION_TYPE, body)
    query = encode("CancelRequestRequest", cancellation=cancellation)
    with about(status.request_id):
        yield from session.nodes.call(status.key, "CancelRequest", query)


def report_outcome(
    session: Session, /, request_id: str, outcome: Outcome, reference: str = ""
) -> Steps[dict[str, Refused]]:
    """Tells every node what became of a signed payment. `reference` is its transaction ID or the bank's reference.

    Raises an error if no node accepts the report. Otherwise returns the errors of the endpoints that did not. The
    call is safe to repeat.
    """
    if outcome not in _PROGRESS:
        raise UsageError('the outcome must be "sent", "final" or "failed"')
    if not re.fullmatch("[A-Za-z0-9._:/-]{0,128}", reference):
        raise UsageError("the reference must be at most 128 letters, digits and `._:/-`")
    status = yield from request(session, request_id)
    now_ms = time.time_ns() // 1_000_000
    body = outcome_body(session.profile, status.request_id, status.intent_digest, outcome, reference, now_ms)
    signed = yield from _signed(session.profile, _OUTCOME_TYPE, body)
    query = encode("ReportOutcomeRequest", outcome=signed)
    errors = {}
    with about(status.request_id):
        for endpoint in session.nodes.endpoints:
            try:
                yield from session.nodes.once(endpoint, "ReportOutcome", query, READ_SECONDS)
            except Refused as error:
                errors[endpoint] = error
        if errors.keys() == set(session.nodes.endpoints):
            raise max(errors.values(), key=lambda error: isinstance(error, Unavailable))
    return errors


def outcome_body(profile: Profile, request_id: str, digest: bytes, outcome: str, reference: str, at_ms: int) -> bytes:
    fields = _naming(profile, request_id, digest)
    return encode("OutcomeBody", **fields, progress=_PROGRESS[outcome], transaction=reference, at_ms=at_ms)


def _naming(profile: Profile, request_id: str, intent_digest: bytes) -> dict[str, object]:
    signer = {"cluster": profile.cluster, "tenant": profile.tenant, "client": profile.client}
    return {**signer, "request_id": id_bytes(request_id), "intent_digest": intent_digest}


def _signed(profile: Profile, payload_type: str, body: bytes) -> Steps[Any]:
    return decode("Envelope", (yield from sign_envelope(profile, payload_type, body)))
