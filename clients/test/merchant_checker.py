"""Compares the processor's books, the shop's orders, the agent's answers and the vault's tokens.

It reads only what was observed. It knows neither the drawn steps, nor any code of the shop or the nodes.
"""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Any, Literal

Json = dict[str, Any]

ENDED = ("paid", "open", "closed")
# A caller concludes from these that the card was not charged.
REFUSALS = ("NOT_SENT", "CANCELLED", "EXPIRED", "CVV_MISSING", "CARD_INCOMPLETE", "TOKEN_NOT_FOUND", "TOKEN_EXPIRED")
NOTHING_SENT = re.compile("nothing was sent|has sent nothing", re.IGNORECASE)


class Breach(Enum):
    DEAD_TOKEN = "a returned token does not exist"
    WRONG_CARD = "a token stands for another card"
    EARLIER_EXPIRY = "an import has not kept the later expiry"
    SPOILED_CARD = "a saved card lacks the expiry that worked"
    CHARGED_TWICE = "an order was charged twice"
    WRONG_STATE = "an order and the processor's books disagree"
    UNENDED = "an order has not ended"
    WITHOUT_CODE = "a checkout was sent without a security code"
    WRONG_CODE_REPORT = "`cvv_sent` is wrong"
    SENT_AGAIN = "a forward was sent again"
    FALSE_DENIAL = "the agent denied a forward that reached the processor"
    FALSE_DENIAL_BY_PEERS = "without the home node, a lookup denied a forward that reached the processor"


@dataclass(frozen=True)
class Violation:
    breach: Breach
    evidence: object


@dataclass(frozen=True)
class Issued:
    """A token that an import or the collector has returned."""

    token: str
    subject: str
    last4: str
    imported_expiry: str | None = None


@dataclass(frozen=True)
class Answer:
    """What the agent said about a forward, to the shop or to the billing job, and how the world stood just then."""

    call: Literal["forward", "cancel", "lookup"]
    reference: str
    names_first_attempt: bool
    status: int
    body: Json
    had_arrived: bool
    home_was_up: bool
    restores: int


def check_tokens(issued: list[Issued], vault: dict[str, Json]) -> Iterator[Violation]:
    imported = sorted((each for each in issued if each.imported_expiry), key=lambda each: each.imported_expiry)
    latest = {(each.subject, each.last4): each.imported_expiry for each in imported}
    for each in issued:
        card = vault.get(each.token)
        if not card or card["state"] != "active":
            yield Violation(Breach.DEAD_TOKEN, each)
        elif (card["subject"], card["last4"]) != (each.subject, each.last4):
            yield Violation(Breach.WRONG_CARD, (each, card))
        elif each.imported_expiry and card["card_expiry"] != latest[each.subject, each.last4]:
            yield Violation(Breach.EARLIER_EXPIRY, (each, card))


def attempts_of(order: Json, charges: list[Json]) -> list[Json]:
    return [charge for charge in charges if charge["reference"].startswith(order["id"] + "-")]


def check_orders(orders: list[Json], charges: list[Json]) -> Iterator[Violation]:
    for order in orders:
        attempts = attempts_of(order, charges)
        taken = [charge["amount"] for charge in attempts if charge["state"] == "paid"]
        if len(taken) > 1:
            yield Violation(Breach.CHARGED_TWICE, (order, attempts))
        elif order["state"] not in ENDED:
            yield Violation(Breach.UNENDED, (order, attempts))
        elif taken != ([order["amount"]] if order["state"] == "paid" else []):
            yield Violation(Breach.WRONG_STATE, (order, attempts))


def check_codes(orders: list[Json], charges: list[Json]) -> Iterator[Violation]:
    for order in orders:
        for charge in attempts_of(order, charges):
            if charge["holder_present"] and not charge["cvv_sent"]:
                yield Violation(Breach.WITHOUT_CODE, charge)


def check_saved_cards(orders: list[Json], charges: list[Json], vault: dict[str, Json]) -> Iterator[Violation]:
    """No card is renewed during a history, so only one of its expiry dates can work."""
    expiries = {(card["subject"], card["last4"]): card["card_expiry"] for card in vault.values()}
    for order in orders:
        for charge in attempts_of(order, charges):
            stored = expiries.get((order["customer"], charge["last4"]))
            if charge["state"] == "paid" and stored != charge["expiry"]:
                yield Violation(Breach.SPOILED_CARD, (stored, charge))


def is_denial(answer: Answer) -> bool:
    if answer.status != 200:
        is_refusal = answer.call == "forward" and answer.body.get("reason") in REFUSALS
        return is_refusal or bool(NOTHING_SENT.search(str(answer.body)))
    if answer.call == "lookup":
        return answer.body["state"] == "refused" and "IN_DOUBT" not in answer.body["reason"]
    return answer.call == "cancel"


def check_answers(answers: list[Answer], received: list[Json], charges: list[Json]) -> Iterator[Violation]:
    charged = Counter(charge["reference"] for charge in charges)
    for reference in dict.fromkeys(answer.reference for answer in answers):
        own = [answer for answer in answers if answer.reference == reference]
        arrivals = [request for request in received if request["reference"] == reference]
        # A caller that does not name its first attempt may be served anew after each restore, under the same key.
        renewals = {each.restores for each in own if each.call == "forward" and not each.names_first_attempt}
        if len(arrivals) > max(len(renewals), 1) or charged[reference] > 1:
            yield Violation(Breach.SENT_AGAIN, arrivals)

        for answer in own:
            is_final = answer.status == 200 and answer.restores >= max(renewals, default=0)
            if is_denial(answer) and (answer.had_arrived or (is_final and arrivals)):
                is_by_peers = answer.call == "lookup" and not answer.home_was_up and not answer.restores
                yield Violation(Breach.FALSE_DENIAL_BY_PEERS if is_by_peers else Breach.FALSE_DENIAL, answer)
            if "cvv_sent" in answer.body and answer.body["cvv_sent"] not in [each["cvv_sent"] for each in arrivals]:
                yield Violation(Breach.WRONG_CODE_REPORT, (answer, arrivals))
