"""Fetches the proof that a request's signatures are in a node's audit log."""

import base64
import time
from dataclasses import dataclass, field
from typing import Any

from google.protobuf.message import DecodeError

from ._contract import decode, decode_numbered, encode
from ._nodes import POLL_SECONDS
from ._session import Session, about
from ._steps import Sleep, Steps
from .errors import Refused, Unavailable, UsageError, WrongAnswer, lookup_error
from .intent import id_bytes

# The timeout of one call, in which a node may read its archive.
_PROOF_SECONDS = 20.0
# A checkpoint has at most 100 signatures, including the node's own.
_COSIGNATURES_MAX = 99
_HEADER = "c2sp.org/tlog-proof@v1\nextra "
# The field numbers of `Entry.completed`, and of its tenant and request ID (entry.proto).
_COMPLETED, _TENANT, _REQUEST_ID = 16, 1, 2


@dataclass(frozen=True)
class Proof:
    """An unverified proof. Store `text` as FILE in UTF-8 and `intent` as FILE.intent for `tally audit proof FILE`.

    Only the requesting client and auditors receive `intent`. `repr` omits both, because they may be credentials.
    """

    text: str = field(repr=False)
    intent: bytes | None = field(repr=False)
    cosignatures: int


def fetch_proof(session: Session, /, request_id: str, *, cosignatures: int = 0, wait: float = 0) -> Steps[Proof]:
    """Returns the proof of a signed request, from the first node that has one with enough cosignatures.

    It keeps asking for `wait` seconds. An error concerns only the proof: never sign again because of it.
    """
    if not (isinstance(cosignatures, int) and 0 <= cosignatures <= _COSIGNATURES_MAX and wait >= 0):
        raise UsageError("`cosignatures` must be an integer from 0 to 99, and `wait` must not be negative")
    tenant, wanted, deadline = session.profile.tenant, id_bytes(request_id), time.monotonic() + wait
    query = encode("GetProofRequest", tenant=tenant, request_id=wanted, min_cosignatures=cosignatures)
    with about(wanted.hex()):
        while True:
            errors: dict[str, Refused] = {}
            for endpoint in session.nodes.endpoints:
                try:
                    response = yield from session.nodes.once(endpoint, "GetProof", query, _PROOF_SECONDS)
                except Refused as error:
                    errors[endpoint] = error
                    continue
                if not _is_about(response, tenant, wanted) or response.cosignatures < cosignatures:
                    raise WrongAnswer(f"{endpoint} did not return the proof that was asked for")
                return Proof(response.proof, response.intent or None, response.cosignatures)
            is_unknown = all(error.reason in ("REQUEST_NOT_FOUND", "UNREACHABLE") for error in errors.values())
            best = lookup_error(errors) if is_unknown else min(errors.values(), key=_rank)
            remaining = deadline - time.monotonic()
            if not isinstance(best, Unavailable) or remaining <= 0:
                raise best
            yield Sleep(min(POLL_SECONDS, remaining))


def _is_about(response: Any, tenant: str, request_id: bytes) -> bool:
    """Whether the proof's log entry and its intent name the request."""
    if response.intent and decode("IntentBody", decode("Envelope", response.intent).payload).request_id != request_id:
        return False
    try:
        entry = base64.b64decode(response.proof.removeprefix(_HEADER).partition("\n")[0], validate=True)
        completed = decode_numbered(decode_numbered(entry)[_COMPLETED])
    except (DecodeError, KeyError, TypeError, ValueError):
        return False
    names = (completed.get(_TENANT), completed.get(_REQUEST_ID))
    return response.proof.startswith(_HEADER) and names == (tenant.encode(), request_id)


def _rank(error: Refused) -> int:
    """Orders errors, the most useful first. A node that is unreachable or too old may have what the others lack."""
    ranks = {"NOT_COSIGNED": 0, "NO_PROOF": 3, "REQUEST_NOT_FOUND": 4}
    return ranks.get(error.metadata.get("exact_reason", error.reason), 1 if isinstance(error, Unavailable) else 2)
