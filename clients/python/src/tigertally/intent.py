"""A request and its signed envelope (docs/integrate/clients.md, "An intent, step by step")."""

import re
import secrets
import time
from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import TypedDict

from ._contract import encode
from .errors import UsageError
from .profile import Profile

INTENT_TYPE = "application/vnd.tally.intent.v1+protobuf"
CANCELLATION_TYPE = "application/vnd.tally.cancellation.v1+protobuf"
ACTION_SIGN = 1

# How long a request is valid unless more is asked for.
USUAL_SECONDS = 300

# The bounds of nodes: an envelope, a note, and the time of a request without persons and with them.
_ENVELOPE_MAX_BYTES = 64 * 1024
_NOTE_MAX_BYTES = 256
_SHORT_MAX_MS, _LONG_MAX_MS = 10 * 60_000, 24 * 60 * 60_000

# An intent begins in the past, so that a clock that is ahead does no harm.
_EARLIER_MIN_MS, _EARLIER_MAX_MS = 2_000, 299_000


class Kind(IntEnum):
    """What the content is: `IntentBody.kind` of types.proto."""

    EVM_TRANSACTION = 1
    MESSAGE = 2
    RAW_DIGEST = 4
    BANK_PAYMENTS = 5
    TYPED_DATA = 50
    PERSONAL_MESSAGE = 51
    PSBT = 60
    BITCOIN_MESSAGE = 61


_PURPOSES = {Kind.MESSAGE: 2, Kind.PERSONAL_MESSAGE: 2, Kind.RAW_DIGEST: 3}
_PURPOSE_TRANSACTION = 1


@dataclass(frozen=True)
class Order:
    """What is to be signed, and with which key. `chain` is CAIP-2, such as "eip155:1"."""

    key: str
    kind: Kind
    content: bytes
    chain: str = ""
    path: Sequence[int] = ()


class Options(TypedDict, total=False):
    """Of each call that signs. Times are in seconds."""

    request_id: str
    """32 hex digits, or a UUID. Store it before the call: one id is signed once, however often it is asked."""
    note: str
    """For approvers and the log."""
    valid_for: float
    """How long persons may take; without it `wait`, and five minutes at least. At most a day."""
    wait: float
    """How long to wait for persons before `NeedsApproval` is raised."""
    timeout: float
    """For all attempts at the nodes together; 45 without it."""


@dataclass(frozen=True)
class Intent:
    """A signed order."""

    request_id: str
    envelope: bytes


def id_bytes(request_id: str) -> bytes:
    if not re.fullmatch("[0-9a-fA-F]{32}", digits := str(request_id).replace("-", "")):
        raise UsageError("a request id is 32 hex digits, or a UUID")
    return bytes.fromhex(digits)


def envelope(profile: Profile, payload_type: str, payload: bytes) -> bytes:
    """A DSSE envelope around a body."""
    signed = b"DSSEv1 %d %s %d %s" % (len(payload_type), payload_type.encode(), len(payload), payload)
    key_id, signature = profile.sign(signed)
    signatures = [{"key_id": key_id, "signature": signature}]
    return encode("Envelope", payload=payload, payload_type=payload_type, signatures=signatures)


def seal(profile: Profile, order: Order, options: Options, now_ms: int | None = None) -> Intent:
    """Draws a request id unless there is one, sets the times, and signs."""
    if unknown := sorted(options.keys() - Options.__optional_keys__):
        raise UsageError(f"unknown option `{unknown[0]}`")
    request_id, note = id_bytes(options.get("request_id", secrets.token_hex(16))), options.get("note", "")
    if len(note.encode()) > _NOTE_MAX_BYTES or re.search("[\x00-\x1f\x7f-\x9f]", note):
        raise UsageError("a note has at most 256 bytes, and no control characters")
    valid_ms = round(1000 * options.get("valid_for", max(options.get("wait", 0), USUAL_SECONDS)))
    if not 0 < valid_ms <= _LONG_MAX_MS:
        raise UsageError("`valid_for` and `wait` are seconds, and at most a day")
    valid_ms = min(valid_ms, _LONG_MAX_MS - _EARLIER_MIN_MS)
    longest = _SHORT_MAX_MS if valid_ms <= _SHORT_MAX_MS - _EARLIER_MIN_MS else _LONG_MAX_MS
    now_ms = time.time_ns() // 1_000_000 if now_ms is None else now_ms
    body = encode(
        "IntentBody",
        request_id=request_id,
        tenant=profile.tenant,
        client=profile.client,
        action=ACTION_SIGN,
        key=order.key,
        path=order.path,
        kind=order.kind,
        chain=order.chain,
        content=order.content,
        purpose=_PURPOSES.get(order.kind, _PURPOSE_TRANSACTION),
        not_before_ms=now_ms - min(longest - valid_ms, _EARLIER_MAX_MS),
        expires_at_ms=now_ms + valid_ms,
        note=note,
        cluster=profile.cluster,
    )
    sealed = envelope(profile, INTENT_TYPE, body)
    if len(sealed) > _ENVELOPE_MAX_BYTES:
        raise UsageError("a request has at most 64 KiB; `tally sign` takes larger files")
    return Intent(request_id.hex(), sealed)
