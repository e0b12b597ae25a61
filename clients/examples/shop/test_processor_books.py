"""What the test processor has received and charged. It keeps neither card numbers nor security codes."""

from __future__ import annotations

import re
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, Literal

import test_processor_cards as cards
from test_processor_cards import Behaviour, Decline, Reply, State

Json = dict[str, Any]


@dataclass
class Charge:
    processor: Literal["stripe", "adyen"]
    idempotency_key: str
    reference: str
    amount: int
    currency: str  # Empty for a SetupIntent.
    expiry: str
    holder_present: bool
    return_url: str
    transaction_id: str  # Issued if the holder is present, and received otherwise. So is the next.
    transaction_link_id: str = ""
    merchant_account: str = ""
    redirect_method: str = "GET"
    last4: str = ""
    cvv_sent: bool = False
    received: int = 1
    state: State | None = None
    decline: Decline | None = None
    behaviour: Behaviour = field(default_factory=Behaviour)
    id: str = field(default_factory=lambda: "P" + secrets.token_hex(8))


charges: dict[str, Charge] = {}
received: list[Charge] = []  # Also refused and repeated requests.
changes: list[Charge] = []  # Copies that await their webhook.
replies: dict[tuple[str, str], Reply] = {}  # By processor and idempotency key.
controls = {"webhooks": "mixed"}
pages_url = ""


class InvalidMember(Exception):
    """Names a member of a request, but not its value."""


def require(members: Json, names: str, pattern: str = ".+") -> None:
    for name in names.split():
        if not re.fullmatch(pattern, str(members[name])):
            raise InvalidMember(name)


def pay(charge: Charge, number: str, cvv: str, answer: Callable[[Charge], Reply]) -> Reply:
    charge.last4 = number[-4:]
    charge.cvv_sent = bool(cvv)
    received.append(charge)
    key = (charge.processor, charge.idempotency_key)
    attempts = [other for other in received if (other.processor, other.idempotency_key) == key]
    for attempt in attempts:
        attempt.received = len(attempts)

    forced = controls.pop("next", "")
    behaviour = cards.CARDS.get(forced or number, Behaviour())
    charge.behaviour = Behaviour() if behaviour.once and len(attempts) > 1 and not forced else behaviour
    fault = charge.behaviour.stripe if charge.processor == "stripe" else charge.behaviour.adyen
    # Credentials and rate limits are checked before the idempotency key [S2].
    if fault and fault.status in (401, 429):
        return fault
    if key in replies:
        return replies[key]

    if charge.behaviour.state:
        authorise(charge, number, cvv, charge.behaviour.state)
    reply = fault or answer(charge)
    # An answer is stored only if the execution began, but then even an internal error is [S2].
    if charge.state or reply.status == 500:
        replies[key] = answer(charge) if charge.behaviour.once else reply
    return reply


def authorise(charge: Charge, number: str, cvv: str, state: State) -> None:
    charges[charge.id] = charge
    if charge.holder_present:
        charge.transaction_id = "N" + secrets.token_hex(4)
        charge.transaction_link_id = "L" + secrets.token_hex(11)[1:] if number.startswith(("2", "5")) else ""

    if cvv == cards.WRONG_CVV:
        move(charge, "declined", cards.CVV_DECLINED)
    elif charge.expiry.startswith(cards.WRONG_YEAR) or charge.expiry < time.strftime("%Y-%m"):
        move(charge, "declined", cards.EXPIRED)
    elif state == "challenged" and not charge.holder_present and not charge.behaviour.always_challenges:
        move(charge, "paid")
    elif state == "challenged" and not (charge.holder_present and charge.return_url):
        move(charge, "declined", cards.NOT_AUTHENTICATED)
    else:
        move(charge, state, cards.ACQUIRER_ERROR if charge.behaviour.quirk == "acquirer_error" else cards.REFUSED)


def move(charge: Charge, state: State, decline: Decline = cards.REFUSED) -> None:
    charge.state = state
    charge.decline = decline if state == "declined" else None
    changes.append(replace(charge))
