"""Checks a forward's `repeats` as far as a lookup allows, because nodes of 0.3.0 ignore `repeats_check`."""

from google.protobuf.message import DecodeError

from . import _requests
from ._contract import decode_numbered, message
from ._session import Session, about
from ._steps import Steps
from .errors import Refused, UsageError
from .intent import id_bytes
from .results import Request

# The numbers of `RepeatsCheck` (forward.proto).
CHECK_REQUIRED = 1
CHECK_SKIPPED = 2

# The field numbers of `ExactContent.content` and `ForwardBody.repeats` (content.proto).
_CONTENT = 2
_REPEATS = 6

_NOT_SENT = (
    "`repeats` must name a forward that was sent in this token domain, and is not archived. "
    "Compare the ID with your records, and set `skip_repeats_check` only if a restore has lost that forward"
)


def id_to_check(encoded: bytes) -> str:
    """The `repeats` of an encoded `ForwardRequest`. Empty if there is none, or if the check is skipped."""
    try:
        request = message("ForwardRequest").FromString(encoded)
        content = message("IntentBody").FromString(request.intent.payload).content
        repeats: bytes = decode_numbered(decode_numbered(content)[_CONTENT]).get(_REPEATS, b"")
    except (DecodeError, KeyError, TypeError):
        raise UsageError("`request` is not a signed forward") from None
    return "" if request.repeats_check == CHECK_SKIPPED else repeats.hex()


def check(session: Session, domain: str, earlier_id: str, own_id: str) -> Steps[None]:
    with about(id_bytes(own_id).hex()):
        earlier = yield from _completed(session, earlier_id)
        if earlier and earlier.action == "forward" and earlier.key == domain:
            return
        # Once this forward is sent, the call only fetches its outcome, which an error here would hide.
        if not (yield from _completed(session, own_id)):
            raise UsageError(_NOT_SENT)


def _completed(session: Session, request_id: str) -> Steps[Request | None]:
    try:
        status = yield from _requests.request(session, request_id)
    except Refused as error:
        if error.reason != "REQUEST_NOT_FOUND":
            raise
        return None
    return status if status.state == "completed" else None
