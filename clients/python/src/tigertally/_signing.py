"""Signs any content, messages and digests."""

import time
from collections.abc import Callable, Sequence
from typing import Unpack

from . import _public_keys, _requests
from ._nodes import POLL_SECONDS
from ._session import Draft, Session, about, with_id
from ._steps import Sleep, Steps
from .errors import NeedsApproval, Refused, TallyError, Unavailable, refusal, wrong_signature
from .intent import Kind, Options, RequestParams, is_large, signing_fields
from .results import Request, Signed, decode_signed

Check = Callable[[Signed], bool]

_COMPLETED = "A request with this ID was completed, but no node returns its signature. See `tally request proof`."
_ENDED = "The request with this ID was refused. See `tally policy explain ID`."
_MAY_BE_SIGNED = "The request may have been signed, because these nodes did not answer: {}."
_NO_RESULT = "The request has no result yet. Use a new request ID only after its cancellation has succeeded."
_PENDING = "The request is pending approval."
_PENDING_UNKNOWN = (
    "An earlier request with this ID is pending approval. This client did not send it, and cannot compare the content. "
    "If you have changed the content, cancel the request."
)


def sign(session: Session, /, order: RequestParams, check: Check, **options: Unpack[Options]) -> Steps[Signed]:
    """Requests a signature over any content, and raises `TallyError` on failure.

    `check` must verify that the result is the key's signature over exactly this content. A malicious node can
    return anything, and the request ID may already have been used for other content.
    """
    # `order` keeps its released name for callers that pass it by keyword.
    draft, options = Draft("Sign", signing_fields(order), is_large=is_large(order)), with_id(options)
    request_id = options["request_id"]
    mismatch: TallyError = wrong_signature("request", order.key)
    with about(request_id):
        try:
            answer = yield from session.submit(lambda _: draft, options, resend=False)
            signed = decode_signed(request_id, answer.response)
        except Refused as error:
            session.remember(request_id, draft.fingerprint(), error)
            # A retry has new timestamps, so the nodes see a different intent with the same ID.
            if error.reason == "REQUEST_ID_CONFLICT":
                mismatch = error
            elif not (isinstance(error, NeedsApproval) and options.get("wait")):
                return (yield from _signed_despite(session, request_id, error, check))
            signed = yield from _wait(session, request_id, draft, options.get("wait", 0), mismatch)
        if not check(signed):
            raise mismatch
        return signed


def sign_message(
    session: Session,
    /,
    key: str,
    public_key: bytes | str,
    content: bytes,
    *,
    path: Sequence[int] = (),
    **options: Unpack[Options],
) -> Steps[Signed]:
    """Signs a message with an Ed25519 key, or its SHA-256 (SHA-384 for P-384) with an ECDSA or RSA key in an HSM.

    Take `public_key` from your own configuration, not from a node.
    """
    pinned, params = _public_keys.load(public_key), RequestParams(key, Kind.MESSAGE, content, "", path)
    return sign(
        session, params, lambda signed: _public_keys.verifies_message(pinned, content, signed.signature), **options
    )


def sign_digest(
    session: Session, /, key: str, public_key: bytes | str, digest: bytes, **options: Unpack[Options]
) -> Steps[Signed]:
    """Signs a digest with an HSM key whose purpose is `raw`. An ECDSA signature is r and s, not DER."""
    pinned = _public_keys.load(public_key)
    digest = _public_keys.digest_to_sign(pinned, digest)
    params = RequestParams(key, Kind.RAW_DIGEST, digest)
    return sign(
        session, params, lambda signed: _public_keys.verifies_digest(pinned, digest, signed.signature), **options
    )


def false_on_error(check: Check) -> Check:
    """For checks that parse the response with a chain's libraries."""

    def checked(signed: Signed) -> bool:
        try:
            return check(signed)
        except Exception:  # noqa: BLE001 - a malformed response can make these libraries raise any error
            return False

    return checked


def _signed_despite(session: Session, request_id: str, denial: Refused, check: Check) -> Steps[Signed]:
    """Returns the signature of an earlier call that the denying node has missed, or raises the denial."""
    if "may_be_signed" not in denial.metadata:
        raise denial
    try:
        status = yield from _requests.request(session, request_id)
    except Refused as error:
        raise denial from error
    if not (status.signed and check(status.signed)):
        raise denial
    return status.signed


def _wait(session: Session, request_id: str, draft: Draft, seconds: float, mismatch: TallyError) -> Steps[Signed]:
    deadline, earlier = time.monotonic() + seconds, session.unsigned.get(request_id)
    is_other_content = earlier is not None and earlier.fingerprint != draft.fingerprint()
    while True:
        try:
            status = yield from _requests.request(session, request_id)
            if status.signed:
                return status.signed
            if status.state == "completed":
                raise refusal("ALREADY_SIGNED", _COMPLETED, {}, "")
            if is_other_content or status.key not in ("", draft.intent["key"]):
                raise mismatch
            if status.state == "refused":
                doubt = {"may_be_signed": _MAY_BE_SIGNED.format(", ".join(status.silent))} if status.silent else {}
                if earlier and (first := earlier.error).reason == status.reason:
                    raise refusal(first.reason, first.description, first.metadata | doubt, first.endpoint)
                raise refusal(status.reason, _ENDED, doubt, "")
            last_error = _pending_error(status, _PENDING if earlier else _PENDING_UNKNOWN)
        except Unavailable as error:
            last_error = error
        if time.monotonic() >= deadline:
            raise last_error
        yield Sleep(max(0, min(POLL_SECONDS, deadline - time.monotonic())))


def _pending_error(status: Request, description: str) -> Refused:
    if status.state == "waiting":
        return refusal("APPROVALS_REQUIRED", description, {**status.metadata, "asked": ", ".join(status.approvers)}, "")
    return Unavailable("IN_DOUBT", _NO_RESULT)
