"""python3 shop.py shop.json: a shop that charges cards without seeing them. `tally dev shop` sets it up and runs it.

Each browser is one customer. A real shop adds accounts and a production web server.
"""

import re
import secrets
from collections.abc import Callable
from dataclasses import dataclass
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.parse import parse_qsl, urlsplit

import cards
import orders
import pages
import payments
import processors
import webhooks
from orders import PRICES, Order
from services import SETTINGS, CallFailed, log, saved_cards, vault

BODY_MAX_BYTES = 4096  # Several times the checkout's fields.
WEBHOOK_MAX_BYTES = 256 * 1024  # An event contains the whole payment, so this is a node's limit for a response.
WEBHOOKS = {"/webhooks/stripe": "stripe", "/webhooks/adyen": "adyen"}
FILES = {"/shop.css": "text/css", "/checkout.js": "text/javascript"}
POLICY = f"default-src 'self'; script-src 'self' {pages.EMBED}; frame-src {SETTINGS['form']}/; frame-ancestors 'none'"
COOKIE_FLAGS = "Path=/; HttpOnly; SameSite=Lax" + ("; Secure" if SETTINGS["url"].startswith("https:") else "")
Fields = dict[str, str]


@dataclass
class Response:
    status: int
    body: str = ""
    location: str = ""
    media_type: str = "text/html"


NOT_FOUND = Response(404, "<p>Not found. To see an order, use the browser in which you placed it.")


def get(customer: str, path: str, query: Fields) -> Response:
    """Never sends a card, because any site can cause a GET."""
    if path in FILES:
        return Response(200, Path(__file__).with_name(path[1:]).read_text(), media_type=FILES[path])
    if path == "/":
        return Response(200, pages.home(cards.of_customer(customer), orders.find("customer", customer)))
    if path == "/return":
        return after_challenge(query)
    for own in orders.find("customer", customer):
        if path == f"/orders/{own.id}":
            with orders.locked(own.id) as order:
                return show_order(order, query.get("card", ""))
    return NOT_FOUND


def show_order(order: Order, token: str) -> Response:
    if order.state == "challenged":  # The customer may have passed it, and then closed the bank's page.
        payments.check(order)
    if order.state != "open":
        return Response(200, pages.status(order))

    offered = [card for card in cards.of_customer(order.customer) if card["has_worked"] and card["state"] == "active"]
    saved = {"token": token} if any(card["token"] == token for card in offered) else {}
    # With `keep_details`, a mistyped date does not replace that of a saved card.
    ticket = vault("ticket", audience=SETTINGS["form"], subject=order.customer, keep_details=True, **saved)["ticket"]
    return Response(200, pages.checkout(order, offered, saved.get("token", ""), ticket))


def after_challenge(query: Fields) -> Response:
    """Anyone can write this query, so it only says which payment to ask the processor about."""
    order_id = ""
    if "redirectResult" in query:
        order_id = payments.settle("adyen", processors.ask_adyen(query["redirectResult"]))
    elif "payment_intent" in query:
        order_id = payments.settle("stripe", processors.ask_stripe(query["payment_intent"]))
    return Response(303, location=f"/orders/{order_id}" if order_id else "/")


def post(customer: str, path: str, form: Fields) -> Response:
    if path == "/orders" and form.get("item") in PRICES and form.get("processor") in ("stripe", "adyen"):
        order = Order(orders.new_id(), customer, form["item"], PRICES[form["item"]], form["processor"])
        orders.save(order)
        return Response(303, location=f"/orders/{order.id}")
    for own in orders.find("customer", customer):
        if path.removesuffix("/repeat") == f"/orders/{own.id}":
            with orders.locked(own.id) as order:
                return Response(303, location=change_order(order, path, form))
    for card in saved_cards(customer):  # The node would delete any customer's card.
        if path == f"/cards/{card['token']}/remove":
            vault("delete", token=card["token"])
            return Response(303, location="/")
    return NOT_FOUND


def change_order(order: Order, path: str, form: Fields) -> str:
    """Returns the address to which the customer goes next."""
    payments.check(order)
    if path.endswith("/repeat") and order.state == "paid" and order.token:
        payments.repeat(order)
        return f"/orders/{order.repeat_id}"

    # A form is good for one attempt, so that a double click does not try a declined card twice.
    if order.state == "open" and form.get("attempt") == str(order.attempt) and "token" in form:
        order.email = form.get("email", "")
        order.expiry = cards.typed_expiry(order.customer, form["token"], form.get("expiry", ""))
        values = processors.values_with_holder(order, form) | cards.expiry_values(order, form["token"])
        payments.charge(order, form["token"], f"{order.processor}-pay-3ds", values)

    can_redirect = order.state == "challenged" and not order.challenge_form
    return order.challenge_url if can_redirect else f"/orders/{order.id}"


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.serve(get, dict(parse_qsl(urlsplit(self.path).query)))

    def do_POST(self) -> None:
        processor = WEBHOOKS.get(self.path)
        length = self.headers.get("Content-Length", "0")
        if not length.isdecimal() or int(length) > (WEBHOOK_MAX_BYTES if processor else BODY_MAX_BYTES):
            return self.send_error(413)
        body = self.rfile.read(int(length))
        if processor:
            return self.serve_webhook(processor, body)

        form = dict(parse_qsl(body.decode(errors="replace")))
        if self.headers["Origin"] != SETTINGS["url"]:
            return self.send_error(403, f"Open the shop at {SETTINGS['url']}")
        browser = {"user_agent": self.headers.get("User-Agent", ""), "accept_header": self.headers.get("Accept", "")}
        self.serve(post, form | browser)

    def serve_webhook(self, processor: str, body: bytes) -> None:
        signature = self.headers.get("Stripe-Signature", "")
        try:
            results = webhooks.from_stripe(body, signature) if processor == "stripe" else webhooks.from_adyen(body)
        except ValueError as error:
            log.warning("refused a webhook for %s: %s", processor, error)
            return self.send_error(400)

        for result in results:
            payments.settle(processor, result)
        self.send_response_only(200)  # Only now, so that the processor repeats a webhook that a crash has lost.
        self.end_headers()

    def serve(self, handler: Callable[[str, str, Fields], Response], fields: Fields) -> None:
        cookie = re.search(r"\btea_session=([0-9a-f]{64})", self.headers.get("Cookie", ""))
        session = cookie[1] if cookie else secrets.token_hex(32)
        customer = "c" + sha256(session.encode()).hexdigest()[:32]
        try:
            response = handler(customer, urlsplit(self.path).path, fields)
        except CallFailed as error:
            log.warning("%s", error)
            response = Response(502, "<p>We could not complete this step. Please reload this page. Do not pay again.")
        self.send_response_only(response.status)  # Logs nothing: the return address has a secret in its query.
        self.send_header("Content-Type", f"{response.media_type}; charset=utf-8")
        self.send_header("Content-Security-Policy", POLICY)
        self.send_header("Cache-Control", "no-store")
        self.send_header("Set-Cookie", f"tea_session={session}; {COOKIE_FLAGS}")
        if response.location:
            self.send_header("Location", response.location)
        self.end_headers()
        body = pages.document(response.body) if response.media_type == "text/html" else response.body
        self.wfile.write(body.encode())


if __name__ == "__main__":
    server = ThreadingHTTPServer(("127.0.0.1", SETTINGS["port"]), Shop)
    Thread(target=payments.watch, daemon=True).start()
    print(f"The shop listens at http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()
