"""Shows, lists, updates and deletes saved cards."""

from dataclasses import dataclass, fields
from itertools import chain
from typing import Any, Unpack

from ._contract import encode_numbered
from ._encoding import tagged_hash
from ._session import Draft, Seed, Session
from ._steps import Steps
from .cards import Card, intent_fields, refuse_card_numbers, to_wire, token_call
from .errors import UsageError
from .intent import KIND_EXACT, Action, Options, without_approval

# The largest page that nodes return.
_PAGE_MAX = 100


@dataclass(frozen=True, kw_only=True)
class TokenInfo:
    """A saved card (`TokenInfo` in token.proto). A deleted one has the state "shredded", and no details."""

    token: str
    state: str
    brand: str
    bin: str
    last4: str
    subject: str
    card_expiry: str
    revision: int
    has_transaction_id: bool | None = None
    """Nodes of 0.4.0 and earlier do not say."""


@dataclass(frozen=True, kw_only=True)
class TokenPage:
    tokens: tuple[TokenInfo, ...]
    next: str
    """The value of `after` for the next page. Empty on the last page."""


def show_token(session: Session, /, domain: str, token: str, **options: Unpack[Options]) -> Steps[TokenInfo]:
    """Describes a saved card, without its number or holder name."""
    return _info((yield from _call(session, "GetToken", Action.SHOW_TOKEN, domain, token, options)).token)


def list_tokens(
    session: Session, /, domain: str, subject: str, after: str = "", limit: int = _PAGE_MAX, **options: Unpack[Options]
) -> Steps[TokenPage]:
    """Returns one page of a customer's cards."""
    if not isinstance(after, str) or type(limit) is not int or not 1 <= limit <= _PAGE_MAX:
        raise UsageError(f"`after` must be a string, and `limit` from 1 to {_PAGE_MAX}")
    refuse_card_numbers(options, domain, after)

    def build(seed: Seed) -> Draft:
        body = encode_numbered(_commitment(subject, seed), after.encode(), limit)
        intent = intent_fields(Action.SHOW_TOKEN, domain, KIND_EXACT, encode_numbered(b"list_tokens", body))
        return Draft("ListTokens", intent, {"salt": seed.salt, "subject": subject})

    answer = yield from session.submit(build, without_approval(options))
    return TokenPage(tokens=tuple(map(_info, answer.response.tokens)), next=answer.response.next)


def update_card(
    session: Session,
    /,
    domain: str,
    token: str,
    subject: str = "",
    *,
    expiry: str | None = None,
    holder: str | None = None,
    transaction_id: str | None = None,
    transaction_link_id: str | None = None,
    cvv: str | None = None,
    revision: int | None = None,
    **options: Unpack[Options],
) -> Steps[int]:
    """Changes the given details, and returns the new revision. An empty string removes a detail.

    `subject` must be the card's. Without `revision`, the call reads the current one with `show_token`.
    """
    refuse_card_numbers(options, domain, _required("token", token))
    details = Card("", expiry, holder, transaction_id, cvv, transaction_link_id=transaction_link_id).details()
    if not details or not all(isinstance(text, str) for text in (subject, *details.values())):
        raise UsageError("an update needs at least one detail, and its subject and details must be strings")
    if revision is None:
        if "request_id" in options:
            raise UsageError("`request_id` needs `revision`, because a repeated call could read another one")
        revision = (yield from show_token(session, domain, token, **options)).revision
    elif type(revision) is not int or revision < 0:
        raise UsageError("`revision` must be a whole number, as `show_token` returns it")

    def build(seed: Seed) -> Draft:
        commitment = tagged_hash("tally/v1/card-update", seed.salt, subject, *chain(*details.items()))
        body = encode_numbered(token.encode(), revision, commitment)
        intent = intent_fields(Action.TOKENIZE, domain, KIND_EXACT, encode_numbered(b"update_card", body))
        return Draft("UpdateCard", intent, {"salt": seed.salt, "subject": subject, "details": to_wire(details)})

    return int((yield from session.submit(build, without_approval(options))).response.revision)


def delete_token(session: Session, /, domain: str, token: str, **options: Unpack[Options]) -> Steps[int]:
    """Destroys one card, whichever subject it belongs to. Returns 1, or 0 if it was already deleted."""
    return int((yield from _call(session, "DeleteToken", Action.DELETE_TOKEN, domain, token, options)).deleted)


def delete_subject(session: Session, /, domain: str, subject: str, **options: Unpack[Options]) -> Steps[int]:
    """Destroys all cards of a customer. Returns how many the last attempt destroyed."""
    refuse_card_numbers(options, domain)

    def build(seed: Seed) -> Draft:
        intent = token_call(Action.DELETE_TOKEN, domain, subject=_commitment(subject, seed))
        # Many cards can outlast one attempt. The next one continues the work.
        return Draft("DeleteToken", intent, {"salt": seed.salt, "subject": subject}, is_large=True)

    return int((yield from session.submit(build, without_approval(options))).response.deleted)


def _required(name: str, text: str) -> str:
    if not isinstance(text, str) or not text:
        raise UsageError(f"`{name}` must be a string that is not empty")
    return text


def _commitment(subject: str, seed: Seed) -> bytes:
    return tagged_hash("tally/v1/card", seed.salt, "", _required("subject", subject))


def _call(session: Session, method: str, action: Action, domain: str, token: str, options: Options) -> Steps[Any]:
    refuse_card_numbers(options, domain, _required("token", token))
    draft = Draft(method, token_call(action, domain, token=token))
    return (yield from session.submit(lambda _: draft, without_approval(options))).response


def _info(message: Any) -> TokenInfo:
    members = {field.name: getattr(message, field.name) for field in fields(TokenInfo)}
    if not message.HasField("has_transaction_id"):
        del members["has_transaction_id"]
    return TokenInfo(**members)
