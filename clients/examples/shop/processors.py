"""What differs between Stripe and Adyen. The routes are those of policy/examples/cards."""

from dataclasses import dataclass, field
from hashlib import sha256
from typing import Any, Literal
from urllib.parse import quote

from orders import Order
from services import Json, call

Outcome = Literal["paid", "failed", "challenged", "unknown"]
STRIPE: dict[str, Outcome] = {"succeeded": "paid", "requires_action": "challenged"}
STRIPE |= dict.fromkeys(["requires_payment_method", "canceled"], "failed")
ADYEN: dict[str, Outcome] = {"Authorised": "paid", "RedirectShopper": "challenged"}
ADYEN |= dict.fromkeys(["Refused", "Cancelled", "Error"], "failed")
# A forward that met a rate limit (429) has used up the CVV, so it needs a new attempt like the others.
REFUSALS = (400, 401, 402, 403, 404, 422, 429)
ADYEN_REFUSALS = ("configuration", "security", "validation")  # These error types also come with the status 500.
ADYEN_DUPLICATE = "704"  # This error says nothing about the first request with the idempotency key.
CHALLENGE_FORM = {"redirect_md": "MD", "redirect_pa_req": "PaReq", "redirect_term_url": "TermUrl"}
BROWSER = "user_agent accept_header language color_depth screen_height screen_width time_zone_offset"


@dataclass
class Result:
    """What is known about the attempt with this reference. A processor may leave out any of the other members."""

    outcome: Outcome
    reference: str
    payment_id: str = ""
    amount: Json = field(default_factory=dict)  # `value` in cents, and `currency`.
    challenge_url: str = ""
    challenge_form: dict[str, str] = field(default_factory=dict)
    transaction_id: str = ""
    transaction_link_id: str = ""


def values_with_holder(order: Order, browser: dict[str, str]) -> dict[str, str]:
    if order.processor == "stripe":
        return {"future_usage": "off_session"}
    shopper = values_without_holder(order) | {"shopper_email": order.email}
    return shopper | {name: browser.get(name, "") for name in BROWSER.split()}


def values_without_holder(order: Order) -> dict[str, str]:
    return {} if order.processor == "stripe" else {"shopper": order.customer, "model": "UnscheduledCardOnFile"}


def read_forward(order: Order, response: Json) -> Result:
    if response["status"] != 200:
        return Result("failed" if is_refusal(order, response) else "unknown", order.reference)

    fields = response["fields"]
    outcome = STRIPE.get(fields.get("status")) if order.processor == "stripe" else ADYEN.get(fields.get("result"))
    is_withheld = any(name.startswith("redirect_") for name in response["withheld"])
    if outcome == "challenged" and (is_withheld or "redirect_url" not in fields):
        # Stripe can be asked for the challenge. Otherwise nobody can reach it, and so nobody can pass it.
        outcome = "unknown" if order.processor == "stripe" and "id" in fields else "failed"

    form = {name: fields[key] for key, name in CHALLENGE_FORM.items() if key in fields}
    return Result(
        outcome or "unknown",
        order.reference,
        payment_id=fields.get("id", ""),
        challenge_url=fields.get("redirect_url", ""),
        challenge_form=form if fields.get("redirect_method") == "POST" else {},
        transaction_id=fields.get("transaction_id", ""),
        transaction_link_id=fields.get("transaction_link_id", ""),
    )


def is_refusal(order: Order, response: Json) -> bool:
    """Whether an error proves that the card was not charged. Many errors have no code."""
    status, fields = response["status"], response["fields"]
    if order.processor == "stripe":
        return status in REFUSALS and fields.get("error_type") not in ("api_error", "idempotency_error")

    # The node withholds a code that equals the CVV.
    if fields.get("error") == ADYEN_DUPLICATE or (status == 422 and "error" in response["withheld"]):
        return False
    return status in REFUSALS or (status == 500 and fields.get("error_type") in ADYEN_REFUSALS)


def ask_stripe(payment_id: str) -> Result:
    path = f"/v1/payment_intents/{quote(payment_id, safe='')}?expand[]=latest_charge"
    return read_stripe(call("stripe", "GET", path, {}))


def read_stripe(intent: Json) -> Result:
    return Result(
        STRIPE.get(text(intent, "status"), "unknown"),
        text(intent, "metadata.reference"),
        payment_id=text(intent, "id"),
        amount={"value": intent.get("amount"), "currency": text(intent, "currency").upper()},
        challenge_url=text(intent, "next_action.redirect_to_url.url"),
        transaction_id=text(intent, "latest_charge.payment_method_details.card.network_transaction_id"),
        transaction_link_id=text(intent, "latest_charge.payment_method_details.card.transaction_link_id"),
    )


def ask_adyen(redirect_result: str) -> Result:
    key = sha256(redirect_result.encode()).hexdigest()  # A repeated return gets the first answer.
    payment = call("adyen", "POST", "/v72/payments/details", {"details": {"redirectResult": redirect_result}}, key)
    return read_adyen(ADYEN.get(text(payment, "resultCode"), "unknown"), payment)


def read_adyen(outcome: Outcome, payment: Json) -> Result:
    return Result(
        outcome,
        text(payment, "merchantReference"),
        payment_id=text(payment, "pspReference"),
        amount=payment.get("amount", {}),
        transaction_id=text(payment, "additionalData.networkTxReference"),
        transaction_link_id=text(payment, "additionalData.transactionLinkId"),
    )


def text(value: Any, path: str) -> str:
    """The member at a path such as "a.b", or "" if any part of the path is absent or null."""
    for name in path.split("."):
        value = value.get(name) if isinstance(value, dict) else None
    return "" if value is None else str(value)
