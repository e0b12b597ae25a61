"""Asks for signatures, waits for persons, and takes requests back."""

import os
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Self, Unpack

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from ._contract import encode, message
from ._nodes import Nodes
from .errors import NeedsApproval, Refused, TallyError, Unavailable, WrongAnswer, refusal
from .intent import (
    ACTION_SIGN,
    CANCELLATION_TYPE,
    USUAL_SECONDS,
    Intent,
    Kind,
    Options,
    Order,
    envelope,
    id_bytes,
    seal,
)
from .profile import Profile

# Seconds for all attempts at a signature, for one reading at one node, and between two looks at a request that waits.
_SIGN_SECONDS, _READ_SECONDS, _POLL_SECONDS = 45.0, 5.0, 1.0
# Intents that are kept after `Unavailable`, the oldest giving way: only the very same envelope takes a request up again.
_UNFINISHED_MAX = 1024
_STATES = {1: "received", 2: "refused", 3: "completed", 4: "waiting"}


@dataclass(frozen=True)
class Signed:
    """A result, as `SignResponse` of signing.proto has it. A signature may be a credential, so it is not printed."""

    request_id: str
    rule: str
    signature: bytes = field(repr=False)
    recovery_id: int = field(repr=False)
    signed_payload: bytes = field(repr=False)
    final_transaction: bytes = field(repr=False)


@dataclass(frozen=True)
class Request:
    """A request as the node has it that knows most. `state` is received, waiting, completed or refused."""

    request_id: str
    key: str
    intent_digest: bytes
    state: str
    reason: str
    approvers: tuple[str, ...]
    signed: Signed | None


Check = Callable[[Signed], bool]


class Client:
    """Threads may share one. It connects when it first has to."""

    def __init__(self, profile: Profile) -> None:
        self.profile, self._nodes = profile, Nodes(profile)
        self._unfinished: dict[str, tuple[Order, Intent]] = {}

    @classmethod
    def from_profile(cls, path: str | os.PathLike[str] | None = None) -> Self:
        return cls(Profile.load(path))

    def close(self) -> None:
        self._nodes.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def sign(self, order: Order, check: Check, **options: Unpack[Options]) -> Signed:
        """Signs, or raises why not. `check` says whether a result is the key's signature of just this order: one bad
        node can answer anything, and a request id may have been used for something else."""
        intent = seal(self.profile, order, options)
        if (earlier := self._unfinished.pop(intent.request_id, None)) and earlier[0] == order:
            intent = earlier[1]
        elif options.get("valid_for", options.get("wait", 0)) > USUAL_SECONDS:
            short = seal(self.profile, order, options | {"request_id": intent.request_id, "valid_for": USUAL_SECONDS})
            intent = intent if self._may_ask_persons(order, short) else short
        try:
            return self._obtain(order, intent, check, options)
        except TallyError as error:
            error.request_id = intent.request_id
            raise

    def _may_ask_persons(self, order: Order, intent: Intent) -> bool:
        """Nodes take a long request only if it does, and to find out by trying would put a refusal into their logs."""
        request = encode("SimulateRequest", intent=message("Envelope").FromString(intent.envelope).payload)
        try:
            return bool(self._nodes.call(order.key, "Simulate", request, _READ_SECONDS).judgement.verdict != "permit")
        except Refused:
            return True

    def _obtain(self, order: Order, intent: Intent, check: Check, options: Options) -> Signed:
        request = encode("SignRequest", intent=message("Envelope").FromString(intent.envelope))
        wrong: TallyError = WrongAnswer(f"the result is not the signature of this order by the pinned key {order.key}")
        try:
            answer = self._nodes.call(order.key, "Sign", request, options.get("timeout", _SIGN_SECONDS))
            signed = _signed(intent.request_id, answer)
        except Unavailable:
            self._unfinished[intent.request_id] = (order, intent)
            for oldest in list(self._unfinished)[:-_UNFINISHED_MAX]:
                self._unfinished.pop(oldest, None)
            raise
        except Refused as error:
            if error.reason == "VALIDITY_TOO_LONG" and options.get("valid_for") != USUAL_SECONDS:
                # No rule asks persons after all. This refusal leaves the id free.
                options = options | {"request_id": intent.request_id, "valid_for": USUAL_SECONDS}
                return self._obtain(order, seal(self.profile, order, options), check, options)
            # A repeated id has other times than at first, so it is another intent to the nodes.
            if error.reason == "REQUEST_ID_CONFLICT":
                wrong = error
            elif not (isinstance(error, NeedsApproval) and options.get("wait")):
                raise
            signed = self._wait(intent.request_id, options.get("wait", 0))
        if not check(signed):
            raise wrong
        return signed

    def sign_message(self, key: str, public_key: bytes, content: bytes, **options: Unpack[Options]) -> Signed:
        """With an Ed25519 key for messages, whose public key is the one of your own configuration."""
        public = Ed25519PublicKey.from_public_bytes(public_key)

        def verifies(signed: Signed) -> bool:
            try:
                public.verify(signed.signature, content)
            except InvalidSignature:
                return False
            return True

        return self.sign(Order(key, Kind.MESSAGE, content), verifies, **options)

    def _wait(self, request_id: str, seconds: float) -> Signed:
        until = time.monotonic() + seconds
        while True:
            try:
                known = self.request(request_id)
                if known.signed:
                    return known.signed
                if known.state == "refused":
                    raise refusal(known.reason, "The request has ended without a signature.", {}, "")
                trouble = _not_yet(known)
            except Unavailable as error:
                trouble = error
            if time.monotonic() >= until:
                raise trouble
            time.sleep(max(0, min(_POLL_SECONDS, until - time.monotonic())))

    def request(self, request_id: str) -> Request:
        """Asks the nodes in turn: one that was away has not heard of it. The result in it is not checked."""
        asked = encode("GetRequestRequest", tenant=self.profile.tenant, request_id=id_bytes(request_id))
        told, troubles = [], []
        for endpoint in self._nodes.endpoints:
            try:
                known = _request(self._nodes.once(endpoint, "GetRequest", asked, _READ_SECONDS).request)
            except Refused as error:
                troubles.append(error)
                continue
            if known.signed:
                return known
            told.append(known)
        if told:
            return max(told, key=lambda known: (known.state == "refused", known.state == "waiting"))
        # A node that is away may know it.
        raise max(troubles, key=lambda error: isinstance(error, Unavailable))

    def cancel(self, request_id: str) -> None:
        """Afterwards its signature can never be made. ALREADY_SIGNED says that it is too late."""
        known, profile = self.request(request_id), self.profile
        body = encode(
            "CancellationBody",
            cluster=profile.cluster,
            tenant=profile.tenant,
            client=profile.client,
            request_id=id_bytes(request_id),
            intent_digest=known.intent_digest,
            key=known.key,
            action=ACTION_SIGN,
        )
        cancellation = message("Envelope").FromString(envelope(profile, CANCELLATION_TYPE, body))
        request = encode("CancelRequestRequest", cancellation=cancellation)
        self._nodes.call(known.key, "CancelRequest", request, _SIGN_SECONDS)


def _not_yet(known: Request) -> Refused:
    if known.state == "waiting":
        return refusal("APPROVALS_REQUIRED", "It waits for persons.", {"asked": ", ".join(known.approvers)}, "")
    return Unavailable("IN_DOUBT", "The nodes have this request and no result. Cancel it, and then take a new id.")


def _signed(request_id: str, answer: Any) -> Signed:
    signature, recovery_id = answer.signature.bytes, answer.signature.recovery_id
    return Signed(request_id, answer.rule, signature, recovery_id, answer.signed_payload, answer.final_transaction)


def _request(told: Any) -> Request:
    request_id, state, reason = told.request_id.hex(), _STATES.get(told.state, "received"), told.reason
    ended = {"rejected": "REJECTED", "cancelled": "CANCELLED", "expired": "EXPIRED"}.get(told.pending.state)
    if ended and state == "waiting":
        state, reason = "refused", ended
    signed = _signed(request_id, told.result) if told.HasField("result") else None
    approvers = tuple(approver.person for approver in told.pending.approvers)
    return Request(request_id, told.key, told.intent_digest, state, reason, approvers, signed)
