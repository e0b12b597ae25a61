"""Which of a customer's cards count as saved, and what a payment changes about them."""

import re

import orders
import processors
from orders import Order
from services import CallFailed, Json, log, saved_cards, vault


def of_customer(customer: str) -> list[Json]:
    """The form stores a card before any bank has seen it, so each card gets the member `has_worked`."""
    paid = {order.token for order in orders.find("customer", customer) if order.state == "paid"}
    cards = saved_cards(customer)
    return [card | {"has_worked": card["token"] in paid or card["has_transaction_id"]} for card in cards]


def typed_expiry(customer: str, token: str, posted: str) -> str:
    """The posted date, if it is new. For a saved card the form posts the stored one, which must not undo a renewal."""
    is_date = re.fullmatch("[0-9]{4}-[0-9]{2}", posted)
    return posted if is_date and posted != stored(customer, token).get("card_expiry") else ""


def expiry_values(order: Order, token: str) -> dict[str, str]:
    """The typed date, or else the stored one. Without either, the node refuses the forward."""
    expiry = order.expiry or stored(order.customer, token).get("card_expiry") or ""
    year, _, month = expiry.partition("-")
    return {"expiry_month": month, "expiry_year": year}


def stored(customer: str, token: str) -> Json:
    return next((card for card in saved_cards(customer) if card["token"] == token), {})


def update(paid: Order) -> None:
    """Stores the date that the bank has accepted, and the IDs that a charge without the holder must name."""
    try:
        card = stored(paid.customer, paid.token)  # The customer may have removed it.
        if card and (details := accepted_details(paid)):
            vault("update", token=paid.token, subject=paid.customer, revision=card["revision"], **details)
    except CallFailed as error:
        log.warning("%s is paid, but its card is not updated yet: %s", paid.id, error)
        return

    paid.must_update_card = False
    orders.save(paid)


def accepted_details(paid: Order) -> dict[str, str]:
    details = {}
    # A late webhook must not bring back the old date of a card that has been renewed since.
    later = [order for order in orders.find("token", paid.token) if order.first_attempt_at > paid.first_attempt_at]
    if paid.expiry and not any(order.state == "paid" and order.expiry for order in later):
        details["expiry"] = paid.expiry

    must_ask = paid.processor == "stripe" and paid.payment_id and not paid.transaction_id  # Its webhooks have no IDs.
    payment = processors.ask_stripe(paid.payment_id) if must_ask else paid
    if payment.transaction_id:
        details |= {"transaction_id": payment.transaction_id, "transaction_link_id": payment.transaction_link_id}
    return details
