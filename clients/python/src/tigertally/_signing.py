"""Signs any content, messages and digests."""

import time
from collections.abc import Callable, Sequence
from typing import Unpack

from . import _public_keys, _requests
from ._nodes import POLL_SECONDS
from ._session import Draft, Session, about, with_id
from ._steps import Sleep, Steps
from .errors import NeedsApproval, Refused, TallyError, Unavailable, UsageError, WrongAnswer, refusal
from .intent import Kind, Options, RequestParams, signing_fields
from .results import Request, Signed, decode_signed

Check = Callable[[Signed], bool]

_COMPLETED = "A request with this ID was completed, but no node returns its signature. See `tally request proof`."


def sign(session: Session, /, order: RequestParams, check: Check, **options: Unpack[Options]) -> Steps[Signed]:
    """Requests a signature over any content, and raises `TallyError` on failure.

    `check` must verify that the result is the key's signature over exactly this content. A malicious node can
    return anything, and the request ID may already have been used for other content.
    """
    # `order` keeps its released name for callers that pass it by keyword.
    draft, options = Draft("Sign", signing_fields(order)), with_id(options)
    request_id = options["request_id"]
    mismatch: TallyError = WrongAnswer(f"the result is not a signature over this request by the pinned key {order.key}")
    with about(request_id):
        try:
            answer = yield from session.submit(lambda _: draft, options, resend=False)
            signed = decode_signed(request_id, answer.response)
        except Refused as error:
            # A retry has new timestamps, so the nodes see a different intent with the same ID.
            if error.reason == "REQUEST_ID_CONFLICT":
                mismatch = error
            elif not (isinstance(error, NeedsApproval) and options.get("wait")):
                raise
            signed = yield from _wait(session, request_id, options.get("wait", 0))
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
    """Signs a message with an Ed25519 key, or its SHA-256 with an ECDSA or RSA key in an HSM.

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
    pinned, params = _public_keys.load(public_key), RequestParams(key, Kind.RAW_DIGEST, digest)
    if len(digest) not in _public_keys.digest_sizes(pinned):
        raise UsageError("a digest has 32 bytes, or also 48 or 64 for a key of the scheme rsa-3072-pkcs1")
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


def _wait(session: Session, request_id: str, seconds: float) -> Steps[Signed]:
    deadline = time.monotonic() + seconds
    while True:
        try:
            status = yield from _requests.request(session, request_id)
            if status.signed:
                return status.signed
            if status.state == "completed":
                raise refusal("ALREADY_SIGNED", _COMPLETED, {}, "")
            if status.state == "refused":
                raise refusal(status.reason, "The request has ended without a signature.", {}, "")
            last_error = _pending_error(status)
        except Unavailable as error:
            last_error = error
        if time.monotonic() >= deadline:
            raise last_error
        yield Sleep(max(0, min(POLL_SECONDS, deadline - time.monotonic())))


def _pending_error(status: Request) -> Refused:
    if status.state == "waiting":
        return refusal(
            "APPROVALS_REQUIRED", "The request is pending approval.", {"asked": ", ".join(status.approvers)}, ""
        )
    return Unavailable("IN_DOUBT", "The request was received but has no result. Cancel it, then use a new request ID.")
