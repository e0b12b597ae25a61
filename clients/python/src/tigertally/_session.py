"""The state of a client, and the life of an intent: signing it, sending it, and sending it again."""

import copy
import hashlib
import secrets
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from ._contract import decode, encode
from ._nodes import POLL_SECONDS, READ_SECONDS, Nodes
from ._steps import Sleep, Steps
from ._transport import Transport
from .errors import Denied, NeedsApproval, NotSent, Refused, TallyError, Unavailable
from .intent import (
    DEFAULT_VALIDITY_SECONDS,
    DEFAULT_WINDOW_SECONDS,
    INTENT_TYPE,
    Options,
    UnsignedIntent,
    build_intent,
    id_bytes,
    sign_envelope,
)
from .profile import Profile

# The number of intents that a client keeps, of unfinished and of finished requests each. Only the identical envelope
# can resume or repeat a request.
_KEPT_MAX = 1024
_SALT_BYTES = 32


@dataclass(frozen=True)
class Seed:
    """What makes two requests with the same arguments differ. With the same seed, a call builds the same bytes."""

    salt: bytes = field(default_factory=lambda: secrets.token_bytes(_SALT_BYTES), repr=False)
    now_ms: int = field(default_factory=lambda: time.time_ns() // 1_000_000)


@dataclass(frozen=True)
class Draft:
    """A request before it is signed."""

    method: str
    intent: Mapping[str, object] = field(repr=False)
    """The fields of `IntentBody` that describe the action."""
    beside: Mapping[str, Any] = field(default_factory=dict, repr=False)
    """The fields of the method's request other than `intent`. They may be secret."""
    identity: bytes = b""
    """What a later call must match to resume this one, if that is not `intent`."""
    is_large: bool = False
    """Whether the nodes may take minutes."""

    def fingerprint(self) -> bytes:
        return hashlib.sha256(self.identity or encode("IntentBody", **self.intent)).digest()

    def encode(self, envelope: bytes) -> bytes:
        return encode(f"{self.method}Request", intent=decode("Envelope", envelope), **self.beside)


@dataclass(frozen=True)
class Answer:
    request_id: str
    draft: Draft
    response: Any = field(repr=False)


@dataclass(frozen=True)
class _Kept:
    """Enough to rebuild a request from the arguments of a later call. Holds no card number and no plaintext."""

    fingerprint: bytes
    seed: Seed
    envelope: bytes = field(repr=False)
    is_detached: bool


@dataclass(frozen=True)
class Unsigned:
    """A signing call that got no signature. Nodes return neither a request's content nor a denial's details later."""

    fingerprint: bytes
    error: Refused


class Session:
    def __init__(self, profile: Profile, transport: Transport) -> None:
        self.profile, self.nodes = profile, Nodes(profile.endpoints, transport)
        # Separate, so that finished requests never evict one that is waiting for approvers.
        self._unfinished: dict[str, _Kept] = {}
        self._finished: dict[str, _Kept] = {}
        self.unsigned: dict[str, Unsigned] = {}
        self._lock = threading.Lock()

    def submit(self, build: Callable[[Seed], Draft], options: Options, *, resend: bool = True) -> Steps[Answer]:
        """Signs and sends a request, or resumes the earlier one that has the same ID and arguments.

        With `resend`, the call repeats a request that is pending approval, for `wait` seconds. Without it, the nodes
        complete the request by themselves, and the caller polls for the result.
        """
        has_own_id, options = "request_id" in options, with_id(options)
        request_id, seed = options["request_id"], Seed()
        # Building first validates the options, even if the call then resumes.
        draft = build(seed)
        intent = build_intent(self.profile, draft.intent, options)
        if not (kept := self._resumable(request_id, build)):
            envelope = yield from self._sign(draft, intent, options)
            # A concurrent call with the same arguments may have been signed first.
            kept = self._resumable(request_id, build) or _Kept(
                draft.fingerprint(), seed, envelope, bool(intent.detached)
            )
        if kept.seed is not seed:
            draft = build(kept.seed)
        detached = intent.detached if kept.is_detached else b""
        earlier = self._earlier(request_id)
        # A call with other arguments displaces the kept envelope only once a node has accepted its own.
        keeps, is_finished = earlier is None or earlier.fingerprint == kept.fingerprint, False
        if keeps:
            self._keep(request_id, kept, self._unfinished)
        try:
            with about(request_id):
                wait, key = options.get("wait", 0) if resend else 0, str(draft.intent["key"])
                request, timeout = draft.encode(kept.envelope), options.get("timeout")
                response = yield from self.send(key, draft.method, request, wait, timeout, detached, draft.is_large)
            keeps = is_finished = True
            return Answer(request_id, draft, response)
        except Refused as error:
            is_finished = not isinstance(error, Unavailable) and not (resend and isinstance(error, NeedsApproval))
            keeps |= isinstance(error, NeedsApproval)
            if error.reason != "VALIDITY_TOO_LONG":
                raise
            # This error does not consume the request ID.
            if keeps:
                self._keep(request_id, kept, None)
            keeps = False
            # Beyond a day, the rule's approval window may be the cause, and five minutes are too short for approvers.
            if not DEFAULT_VALIDITY_SECONDS < _validity(options) <= DEFAULT_WINDOW_SECONDS:
                raise
        finally:
            if keeps:
                finished = self._finished if resend and has_own_id else None
                self._keep(request_id, kept, finished if is_finished else self._unfinished)
        # No rule requires approval after all.
        return (yield from self.submit(build, options | {"valid_for": DEFAULT_VALIDITY_SECONDS}, resend=resend))

    def send(
        self,
        key: str,
        method: str,
        request: bytes,
        wait: float,
        timeout: float | None,
        detached: bytes = b"",
        is_large: bool = False,
    ) -> Steps[Any]:
        """Sends a request, and repeats it while it is pending approval, for at most `wait` seconds."""
        deadline, was_pending = time.monotonic() + wait, False
        while True:
            try:
                return (yield from self.nodes.call(key, method, request, timeout, detached, is_large))
            except (NeedsApproval, Unavailable) as error:
                was_pending |= isinstance(error, NeedsApproval)
                if not was_pending or isinstance(error, NotSent) or time.monotonic() >= deadline:
                    raise
            yield Sleep(max(0, min(POLL_SECONDS, deadline - time.monotonic())))

    def _earlier(self, request_id: str) -> _Kept | None:
        return self._unfinished.get(request_id) or self._finished.get(request_id)

    def _resumable(self, request_id: str, build: Callable[[Seed], Draft]) -> _Kept | None:
        earlier = self._earlier(request_id)
        return earlier if earlier and build(earlier.seed).fingerprint() == earlier.fingerprint else None

    def _sign(self, draft: Draft, intent: UnsignedIntent, options: Options) -> Steps[bytes]:
        if draft.method == "Sign" and _validity(options) > DEFAULT_VALIDITY_SECONDS and not intent.detached:
            short = build_intent(self.profile, draft.intent, options | {"valid_for": DEFAULT_VALIDITY_SECONDS})
            intent = intent if (yield from self._may_need_approval(draft, short)) else short
        with about(intent.request_id):
            return (yield from sign_envelope(self.profile, INTENT_TYPE, intent.payload))

    def _may_need_approval(self, draft: Draft, intent: UnsignedIntent) -> Steps[bool]:
        """Nodes allow a long validity only if approval is required. Simulating first avoids logging an error."""
        request = encode("SimulateRequest", intent=intent.payload)
        try:
            response = yield from self.nodes.call(str(draft.intent["key"]), "Simulate", request, READ_SECONDS)
        except Refused:
            return True
        return bool(response.judgement.verdict != "permit")

    def remember(self, request_id: str, fingerprint: bytes, error: Refused) -> None:
        """Only a pending approval proves that the ID is this call's, so nothing else displaces other content."""
        with self._lock:
            is_first = request_id not in self.unsigned or self.unsigned[request_id].fingerprint == fingerprint
            if isinstance(error, NeedsApproval) or (is_first and isinstance(error, Denied | Unavailable)):
                # The copy has no traceback, which would keep the content in memory.
                self.unsigned[request_id] = Unsigned(fingerprint, copy.copy(error))
                if len(self.unsigned) > _KEPT_MAX:
                    del self.unsigned[next(iter(self.unsigned))]

    def _keep(self, request_id: str, kept: _Kept, place: dict[str, _Kept] | None) -> None:
        with self._lock:
            self._unfinished.pop(request_id, None)
            self._finished.pop(request_id, None)
            if place is not None:
                place[request_id] = kept
                if len(place) > _KEPT_MAX:
                    del place[next(iter(place))]


def with_id(options: Options) -> Options:
    """Returns the options with a request ID of 32 hex digits, which is generated if they have none."""
    return options | {"request_id": id_bytes(options.get("request_id", secrets.token_hex(16))).hex()}


@contextmanager
def about(request_id: str) -> Iterator[None]:
    """Adds the request ID to the errors of a block."""
    try:
        yield
    except TallyError as error:
        error.request_id = request_id
        raise


def _validity(options: Options) -> float:
    return options.get("valid_for", options.get("wait", 0))
