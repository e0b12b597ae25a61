"""Cards: tokenizing, revealing, forwarding to a payment processor, and tickets for the card form."""

import json
import re
import secrets
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import chain
from typing import Literal, TypedDict, Unpack

from . import _repeats
from ._card_numbers import PREFIX_ADVICE, digits_of, is_card_number, nodes_refuse
from ._contract import encode, encode_numbered
from ._encoding import base64url, tagged_hash
from ._session import Draft, Seed, Session, about
from ._steps import Sign, Steps
from .errors import UsageError, WrongAnswer
from .intent import (
    DEFAULT_VALIDITY_SECONDS,
    INTENT_TYPE,
    KIND_EXACT,
    Action,
    Options,
    Purpose,
    build_intent,
    id_bytes,
    pre_authentication,
    sign_envelope,
    without_approval,
)

TICKET_TYPE = "application/vnd.tally.ticket.v1+json"

# The longest life of a ticket that the collector accepts.
TICKET_SECONDS = 30 * 60

# The numbers of `IntentBody.kind` and `TokenCallBody.form` (types.proto and token.proto).
_KIND_TOKEN_CALL, _FORM_FULL, _FORM_MASKED = 42, 1, 2
_TOKEN = "[A-Za-z0-9_-]{1,64}"
_HTTP_STATUSES = range(100, 1000)

# The largest amount has 12 digits.
_AMOUNT_LIMIT = 10**12


class FormFields(TypedDict, total=False):
    """Which fields the card form asks for. With `token`, it asks only for the CVV of that saved card."""

    holder: Literal["required", "optional", "none"] | None
    cvv: Literal["required", "optional", "none"] | None
    token: str | None
    keep_details: bool | None
    """Gives a card that is already saved only its CVV, so that a typo cannot replace its other details."""


@dataclass(frozen=True)
class Card:
    """A card to store, or a revealed one. `expiry` is YYYY-MM. `repr` shows nothing."""

    number: str = field(repr=False)
    expiry: str | None = field(default=None, repr=False)
    holder: str | None = field(default=None, repr=False)
    transaction_id: str | None = field(default=None, repr=False)
    cvv: str | None = field(default=None, repr=False)
    transaction_link_id: str | None = field(default=None, repr=False, kw_only=True)

    def details(self) -> dict[str, str]:
        """The details that are present, in the order in which they are hashed."""
        names = ("expiry", "holder", "transaction_id", "transaction_link_id", "cvv")
        values = {name: getattr(self, name) for name in names}
        return {name: value for name, value in values.items() if value is not None}


@dataclass(frozen=True)
class Forward:
    """A request to insert a stored card into a route's request, and to send that to the route's processor."""

    domain: str
    token: str
    route: str
    amount: int | None = None
    """The amount in the currency's minor unit, such as cents."""
    currency: str = ""
    subject: str = ""
    """The customer. The node refuses a card that belongs to another."""
    values: Mapping[str, str] = field(default_factory=dict, repr=False)
    repeats: str = ""
    """The ID of an earlier request, whose idempotency key the processor receives instead of this request's.

    It must be a forward that the home node has sent, with the same token, route, amount and currency.
    """
    skip_repeats_check: bool = False
    """Accepts `repeats` without that check, for use after a restore. A wrong ID then charges the card again."""


@dataclass(frozen=True)
class SignedForward:
    """A signed forward. Store its fields until the outcome is known, because only these bytes can repeat it."""

    request_id: str
    domain: str
    request: bytes = field(repr=False)


@dataclass(frozen=True)
class Forwarded:
    """The processor's response (`ForwardResponse` in forward.proto). A status of 500 or above proves nothing."""

    request_id: str
    rule: str
    status: int
    fields: Mapping[str, str] = field(repr=False)
    withheld: tuple[str, ...]
    unreadable: str
    """If set, the card may have been charged, whatever the status. Edition 4 raises `ForwardInDoubt` instead."""
    idempotency_key: str
    cvv_sent: bool | None = None
    """Whether the request contained the CVV. Nodes of 0.4.0 and earlier do not say."""


def tokenize(session: Session, /, domain: str, card: Card, subject: str = "", **options: Unpack[Options]) -> Steps[str]:
    """Stores a card, and returns its card token. A card that already has a token keeps its details."""
    if not isinstance(card, Card) or not all(isinstance(text, str) for text in (card.number, *card.details().values())):
        raise UsageError('`card` must be a `Card` whose fields are strings, such as Card(number, expiry="2030-12")')
    refuse_card_numbers(options, domain)
    answer = yield from session.submit(
        lambda seed: tokenize_draft(domain, card, subject, seed.salt), without_approval(options)
    )
    token = str(answer.response.token)
    with about(answer.request_id):
        # A caller stores the token in the clear.
        if not re.fullmatch(_TOKEN, token) or is_card_number(token) or digits_of(card.number) in digits_of(token):
            raise WrongAnswer("the result is not a card token")
    return token


def reveal(
    session: Session, /, domain: str, token: str, purpose: str, *, full: bool = False, **options: Unpack[Options]
) -> Steps[Card]:
    """Returns a card whose number is masked up to its last four digits, or with `full=True` the whole card.

    `purpose` is the reason for the call, as the policy names it.
    """
    refuse_card_numbers(options, domain, token, purpose)
    answer = yield from session.submit(lambda _: reveal_draft(domain, token, purpose, full), options)
    number, details = answer.response.value.decode(errors="replace"), answer.response.details
    is_valid = number.isdigit() and is_card_number(number) if full else re.fullmatch(r"\*{8,15}[0-9]{4}", number)
    with about(answer.request_id):
        if not is_valid:
            raise WrongAnswer(f"the result is not a {'whole' if full else 'masked'} card number")
    stored = ("expiry", "holder", "transaction_id", "transaction_link_id")
    return Card(number, **{name: getattr(details, name) or None for name in stored})


def forward(session: Session, /, signed: Forward | SignedForward, **options: Unpack[Options]) -> Steps[Forwarded]:
    """Has the home node send the request at most once, and returns the processor's response, even a decline.

    Repeating the call returns the same response. A `Forward` therefore needs a `request_id`, and only the same client
    can repeat it. Any process can repeat a stored `SignedForward`.

    After `NotSent`, nothing was charged so far. After `ForwardInDoubt`, only the processor knows. After any other
    `Unavailable`, the card may have been charged: repeat the call to find out.
    """
    if isinstance(signed, Forward):
        if "request_id" not in options:
            raise UsageError("a forward needs a `request_id`, because repeating it under a new ID would charge again")
        refuse_card_numbers(options, signed.domain, signed.token, signed.route)
        if signed.repeats and not signed.skip_repeats_check:
            yield from _repeats.check(session, signed.domain, signed.repeats, options["request_id"])
        answer = yield from session.submit(lambda seed: forward_draft(signed, seed.salt), options)
        request_id, response = answer.request_id, answer.response
    elif options.keys() - {"wait", "timeout"}:
        raise UsageError("a signed forward takes only `wait` and `timeout`; pass other options to `sign_forward`")
    else:
        request_id, wait, timeout = signed.request_id, options.get("wait", 0), options.get("timeout")
        if earlier_id := _repeats.id_to_check(signed.request):
            yield from _repeats.check(session, signed.domain, earlier_id, request_id)
        with about(request_id):
            response = yield from session.send(signed.domain, "Forward", signed.request, wait, timeout)
    with about(request_id):
        if response.status not in _HTTP_STATUSES:
            raise WrongAnswer("the result has no HTTP status; look up the payment at the processor")
    fields, withheld = {item.name: item.value for item in response.fields}, tuple(response.withheld)
    key = response.idempotency_key
    cvv_sent = response.cvv_sent if response.HasField("cvv_sent") else None
    return Forwarded(request_id, response.rule, response.status, fields, withheld, response.unreadable, key, cvv_sent)


def sign_forward(
    session: Session,
    /,
    forward: Forward,
    *,
    request_id: str = "",
    note: str = "",
    valid_for: float = DEFAULT_VALIDITY_SECONDS,
) -> Steps[SignedForward]:
    """Signs a forward, and sends nothing."""
    options: Options = {"note": note, "valid_for": valid_for}
    if request_id:
        options["request_id"] = request_id
    refuse_card_numbers(options, forward.domain, forward.token, forward.route)
    draft = forward_draft(forward, Seed().salt)
    intent = build_intent(session.profile, draft.intent, options)
    envelope = yield from sign_envelope(session.profile, INTENT_TYPE, intent.payload)
    return SignedForward(intent.request_id, forward.domain, draft.encode(envelope))


def tokenize_draft(domain: str, card: Card, subject: str, salt: bytes) -> Draft:
    """The intent has only a salted hash of the card (`TokenizeRequest.salt` in token.proto)."""
    tag = "tally/v1/card-details" if card.details() else "tally/v1/card"
    commitment = tagged_hash(tag, salt, card.number, subject, *chain(*card.details().items()))
    beside = {"salt": salt, "card": card.number.encode(), "subject": subject, "details": to_wire(card.details())}
    return Draft("Tokenize", token_call(Action.TOKENIZE, domain, card=commitment), beside)


def to_wire(details: Mapping[str, str]) -> dict[str, object] | None:
    return {name: value.encode() if name == "cvv" else value for name, value in details.items()} or None


def reveal_draft(domain: str, token: str, purpose: str, full: bool) -> Draft:
    form = _FORM_FULL if full else _FORM_MASKED
    return Draft("Reveal", token_call(Action.REVEAL, domain, purpose=purpose, token=token, form=form))


def forward_draft(forward: Forward, salt: bytes) -> Draft:
    """The intent has only a salted hash of the subject and the values (`ForwardRequest.salt` in forward.proto)."""
    amount = forward.amount
    if (amount is None) != (forward.currency == ""):
        raise UsageError("`amount` and `currency` must be given together")
    if amount is not None and (type(amount) is not int or not 0 <= amount < _AMOUNT_LIMIT):
        raise UsageError("`amount` must be a whole number of the currency's minor unit, such as 1250 for 12.50 EUR")
    if not all(isinstance(value, str) for value in forward.values.values()):
        raise UsageError("every entry of `values` must be a string")
    if not isinstance(forward.skip_repeats_check, bool) or (forward.skip_repeats_check and not forward.repeats):
        raise UsageError("`skip_repeats_check` must be a boolean, and needs `repeats`")
    values = sorted(forward.values.items())
    body = encode_numbered(
        forward.token.encode(),
        forward.route.encode(),
        amount or 0,
        forward.currency.encode(),
        tagged_hash("tally/v1/forward-values", salt, forward.subject, *chain(*values)),
        id_bytes(forward.repeats) if forward.repeats else b"",
    )
    named = [{"name": name, "value": value} for name, value in values]
    intent = intent_fields(Action.REVEAL, forward.domain, KIND_EXACT, encode_numbered(b"forward", body))
    beside: dict[str, object] = {"salt": salt, "subject": forward.subject, "values": named}
    if forward.repeats:
        beside["repeats_check"] = _repeats.CHECK_SKIPPED if forward.skip_repeats_check else _repeats.CHECK_REQUIRED
    return Draft("Forward", intent, beside)


def token_call(action: Action, domain: str, **body: object) -> dict[str, object]:
    return intent_fields(action, domain, _KIND_TOKEN_CALL, encode("TokenCallBody", action=action, **body))


def intent_fields(action: Action, domain: str, kind: int, content: bytes) -> dict[str, object]:
    return {"action": action, "key": domain, "kind": kind, "content": content, "purpose": Purpose.TOKENIZE}


def refuse_card_numbers(options: Options, *public: str) -> None:
    # The intent stays in the audit log, so a card number that is passed by mistake must not get into it.
    if any(nodes_refuse(text) for text in (*public, options.get("note", ""))):
        raise UsageError(f"the domain, token, route, purpose or note looks like a card number. {PREFIX_ADVICE}")


def sign_ticket(
    session: Session, /, form: str, domain: str, subject: str, return_url: str | None = None, **ask: Unpack[FormFields]
) -> Steps[str]:
    """Signs a ticket for the card form."""
    for name in (domain, subject):
        if not re.fullmatch("[A-Za-z0-9._-]{1,64}", name):
            raise UsageError("a domain or subject has 1 to 64 letters, digits and `._-`")
        # No node sees a ticket, so only the customer would learn that a prefix such as "c-" does not help.
        if any(nodes_refuse(part) for part in (name, *re.split("[._-]", name))):
            raise UsageError(f"the domain or subject looks like a card number. {PREFIX_ADVICE}")
    if unknown := sorted(ask.keys() - FormFields.__optional_keys__):
        raise UsageError(f"unknown option `{unknown[0]}`")
    optional = {"return_url": return_url or None, **ask, "keep_details": ask.get("keep_details") or None}
    ticket = {
        "id": secrets.token_hex(16),
        "audience": form,
        "domain": domain,
        "subject": subject,
        "expires_at_ms": time.time_ns() // 1_000_000 + 1000 * TICKET_SECONDS,
    }
    payload = json.dumps(ticket | {name: value for name, value in optional.items() if value is not None}).encode()
    _, signature = yield Sign(session.profile, pre_authentication(TICKET_TYPE, payload))
    return f"{base64url(payload)}.{base64url(signature)}"
