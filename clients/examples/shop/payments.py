"""Ends each order as paid or not paid, with at most one charge. Whoever passes an order holds its lock."""

import json
import time
from contextlib import suppress
from urllib.parse import urlencode

import cards
import orders
import processors
from orders import Order
from processors import Result
from services import SETTINGS, CallFailed, call, log, logging_errors, vault

GIVE_UP_SECONDS = SETTINGS["give_up_seconds"]
CHECK_SECONDS = min(60, GIVE_UP_SECONDS / 10)  # Well within a forward's validity.
# The rest of ten minutes allows for differing clocks. After a restore, new forwards are in doubt for that long.
VALID_FOR_SECONDS = 570


def charge(order: Order, token: str, route: str, values: dict[str, str]) -> None:
    # The token came through the browser. With `subject`, the node refuses a card of another customer.
    card = {"token": token, "subject": order.customer}
    price = {"amount_minor": order.amount, "currency": orders.CURRENCY}
    order.forward = json.dumps({**card, **price, "route": route, "values": values | {"reference": order.reference}})
    order.first_attempt_at = time.time()
    order.token = token
    order.payment_id = ""
    order.state = "sent"
    orders.save(order)  # Before the call, so that a crash cannot lead to a second charge.
    send(order)


def repeat(paid: Order) -> None:
    """Orders the item again, and charges the card without its holder, as a billing job would."""
    if not orders.find("id", paid.repeat_id):
        orders.save(Order(paid.repeat_id, paid.customer, paid.item, paid.amount, paid.processor, paid.email))
    with orders.locked(paid.repeat_id) as order:
        if order.state == "open" and order.attempt == 0:
            charge(order, paid.token, f"{order.processor}-pay-saved", processors.values_without_holder(order))


def check(order: Order) -> None:
    """Tries to learn the outcome of the current attempt, or to finish the work after a payment."""
    if order.is_waiting and order.processor == "stripe" and order.payment_id:
        with suppress(CallFailed):  # The order keeps waiting.
            record(order, processors.ask_stripe(order.payment_id))
    elif order.state == "sent":
        send(order)
    elif order.must_update_card:
        cards.update(order)


def send(order: Order) -> None:
    # With the same idempotency key and time, the node sends the card at most once, even if it has been restored.
    first = {"first_attempt_at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(order.first_attempt_at))}
    forward = json.loads(order.forward) | first | {"valid_for_seconds": VALID_FOR_SECONDS}
    try:
        response = vault("forward", order.reference, **forward)
    except CallFailed as error:
        log.warning("%s: %s", order.reference, error)
        # An error does not prove that the card was never sent. A successful cancellation does.
        if request_id := error.problem.get("request_id"):
            with suppress(CallFailed):
                call("agent", "POST", f"/v1/requests/{request_id}/cancel", first)
                record(order, Result("failed", order.reference))
        return

    if response["status"] != 200:
        log.warning("%s: status %s %s", order.reference, response["status"], response["fields"].get("message", ""))
    record(order, processors.read_forward(order, response))


def settle(processor: str, result: Result) -> str:
    """Records a result with the order that it names. Returns that order's ID, or "" if there is none."""
    found = orders.find("id", result.reference.partition("-")[0])
    if not found or found[0].processor != processor:
        return ""
    with orders.locked(found[0].id) as order:
        record(order, result)
    return order.id


def record(order: Order, result: Result) -> None:
    """Results come late, twice and in any order. A payment always counts, and the rest only for a waiting attempt."""
    references = [f"{order.id}-{attempt}" for attempt in range(order.attempt + 1)]
    is_other_price = result.amount and result.amount != {"value": order.amount, "currency": orders.CURRENCY}
    if result.reference not in references or is_other_price:
        log.error("%s: the payment %s does not match the order", order.id, result.payment_id)
        if result.outcome == "paid":
            mark_for_refund(order, result)
    elif result.outcome == "paid":
        record_payment(order, result)
    elif order.is_waiting and result.reference == order.reference:
        record_progress(order, result)


def record_progress(order: Order, result: Result) -> None:
    order.payment_id = result.payment_id
    if result.outcome == "failed":
        order.state = "open"
        order.attempt += 1
    elif result.outcome == "challenged" and result.challenge_url:
        order.state = "challenged"
        order.challenge_url = result.challenge_url
        order.challenge_form = urlencode(result.challenge_form)
    orders.save(order)


def record_payment(order: Order, result: Result) -> None:
    if order.state == "paid":
        has_other_id = order.payment_id and result.payment_id and order.payment_id != result.payment_id
        if result.reference != order.paid_reference or has_other_id:
            return mark_for_refund(order, result)
        # A webhook may have come first, without the IDs that later charges need.
        if order.transaction_id or not result.transaction_id:
            return

    forward = json.loads(order.forward or "{}")
    if result.reference == processors.text(forward, "values.reference"):
        order.must_update_card = forward["route"].endswith("-3ds")
    else:
        order.token = ""  # An earlier attempt has paid, perhaps with another card.

    order.state = "paid"
    order.paid_reference = result.reference
    order.payment_id = result.payment_id
    order.transaction_id = result.transaction_id
    order.transaction_link_id = result.transaction_link_id
    orders.save(order)
    if order.must_update_card:
        cards.update(order)


def mark_for_refund(order: Order, result: Result) -> None:
    """A processor has charged another amount, or an attempt whose failure it had reported."""
    if result.reference not in order.to_refund.split():
        log.error("%s: refund the payment %s", order.id, result.payment_id)
        order.to_refund = f"{order.to_refund} {result.reference}".strip()
        orders.save(order)


def watch() -> None:
    """Finishes the orders whose customers do not return."""
    while True:
        time.sleep(CHECK_SECONDS)
        with logging_errors():
            for unfinished in orders.unfinished():
                with logging_errors(), orders.locked(unfinished.id) as order:
                    check(order)
                    close_if_overdue(order)


def close_if_overdue(order: Order) -> None:
    """No webhook comes for a request that the processor never got, and perhaps none for an abandoned challenge."""
    if order.is_waiting and time.time() > order.first_attempt_at + GIVE_UP_SECONDS:
        log.warning("%s: closed without a result; cancel any amount that the processor holds for it", order.reference)
        order.state = "closed"  # Silence proves no failure, so the order gets no further attempt.
        orders.save(order)
