"""Stripe's PaymentIntents, SetupIntents and events. See test_processor_cards.py for the sources."""

from __future__ import annotations

import re
import secrets
from urllib.parse import parse_qsl

import test_processor_books as books
from test_processor_books import Charge, Json, require
from test_processor_cards import ACQUIRER_ERROR, STRIPE_KEY_REUSED, Reply, State, stripe_error

CARD = "payment_method_data[card]"
COUNTRY = "payment_method_data[billing_details][address][country]"
STATUSES: dict[State | None, str] = {  # [S3]
    "paid": "succeeded",
    "declined": "requires_payment_method",
    "challenged": "requires_action",
    "pending": "processing",
    "cancelled": "canceled",
    "held": "requires_capture",
    "incomplete": "requires_confirmation",
}
parameter_hashes: dict[str, int] = {}  # By idempotency key.


def call(request: str, body: str, key: str) -> Reply:
    if request in ("POST /v1/payment_intents", "POST /v1/setup_intents"):
        return create(dict(parse_qsl(body)), key, is_payment="payment" in request)
    if request == "POST /v1/payment_methods":
        require(dict(parse_qsl(body)), "type card[number] card[exp_month] card[exp_year]")
        return Reply(200, {"object": "payment_method", "id": f"pm_P{secrets.token_hex(8)}"})

    match = re.match(r"\w+ /v1/(?:payment_intents/pi|setup_intents/seti)_(\w+)", request)
    charge = books.charges.get(match[1]) if match else None
    if charge and request.startswith("GET "):
        return Reply(200, intent(charge, "=latest_charge" in request))
    if not charge or not request.endswith("/cancel"):
        return stripe_error(404, "resource_missing")
    if charge.state in ("paid", "pending", "cancelled"):  # [S3]
        return stripe_error(400, intent(charge)["object"] + "_unexpected_state")
    books.move(charge, "cancelled")
    return Reply(200, intent(charge))


def create(form: Json, key: str, is_payment: bool) -> Reply:
    require(form, "confirm payment_method_data[type]")
    if COUNTRY in form:
        require(form, COUNTRY, "[A-Za-z]{2}")

    charge = Charge(
        "stripe",
        key,
        reference=form.get("metadata[reference]", ""),
        amount=int(form["amount"]) if is_payment else 0,
        currency=form["currency"].upper() if is_payment else "",
        expiry=form[f"{CARD}[exp_year]"] + "-" + form[f"{CARD}[exp_month]"].zfill(2),
        holder_present=form.get("off_session") != "true",
        return_url=form.get("return_url", ""),
        transaction_id=form.get("payment_method_options[card][mit_exemption][network_transaction_id]", ""),
    )
    expand = "latest_charge" in form.values()
    reply = books.pay(charge, form[f"{CARD}[number]"], form.get(f"{CARD}[cvc]", ""), lambda new: answer(new, expand))

    parameters = hash(frozenset(form.items()))
    if ("stripe", key) in books.replies and parameter_hashes.setdefault(key, parameters) != parameters:
        return STRIPE_KEY_REUSED
    return reply


def answer(charge: Charge, expand: bool) -> Reply:
    result = intent(charge, expand)
    if charge.decline and charge.decline != ACQUIRER_ERROR:  # [S1]
        return stripe_error(402, charge.decline.stripe_code, "card_error", **{result["object"]: result})
    return Reply(200, result)


def intent(charge: Charge, expand: bool = False) -> Json:
    kind, prefix = ("payment", "pi") if charge.currency else ("setup", "seti")
    result: Json = {"object": f"{kind}_intent", "id": f"{prefix}_{charge.id}", "status": STATUSES[charge.state]}
    result.update(metadata={"reference": charge.reference}, next_action=None)
    if charge.decline:
        result[f"last_{kind}_error"] = {"type": "card_error", "code": charge.decline.stripe_code}
    if charge.state == "challenged":
        url = f"{books.pages_url}/challenge/{charge.id}"
        result["next_action"] = {"type": "redirect_to_url", "redirect_to_url": {"url": url}}
    if kind == "setup":
        return result | {"payment_method": None if charge.decline else f"pm_{charge.id}"}

    result.update(amount=charge.amount, currency=charge.currency.lower(), latest_charge=None)
    if charge.state == "paid":
        ids = {"network_transaction_id": charge.transaction_id, "transaction_link_id": charge.transaction_link_id}
        card = {name: value or None for name, value in ids.items()}
        details = None if charge.behaviour.quirk == "sparse" else {"card": card}
        result["latest_charge"] = {"payment_method_details": details} if expand else f"ch_{charge.id}"
    return result


def event(charge: Charge) -> Json:
    result = intent(charge)
    change = result["object"].replace("intent", "failed") if charge.decline else result["status"]
    kind = f"{result['object']}.{change}"
    return {"object": "event", "id": f"evt_{charge.id}{charge.state}", "type": kind, "data": {"object": result}}
