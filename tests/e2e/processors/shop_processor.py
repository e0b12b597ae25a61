"""Stripe's and Adyen's SDKs read the answers and webhooks of the example shop's test processor."""

import json
import os
import secrets
import socket
import subprocess
import sys
import tempfile
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import Queue
from threading import Thread
from typing import Any

import Adyen
import requests
import stripe
from Adyen.util import is_valid_hmac_notification

EXAMPLE = Path(__file__).parents[3] / "clients/examples/shop"
SECRET = secrets.token_hex(32)
VISA = "4242424242424242"
CHALLENGED = "4000000000003220"
RETURN_URL = "https://shop.example/return"
PATIENCE_SECONDS = 60

# The end of a card's number: what Stripe's SDK reads, what Adyen's reads, and the books.
LASTING = {
    "00002": ("CardError 402 card_declined", "Refused 2", "declined"),
    "03220": ("requires_action", "RedirectShopper", "challenged"),
    "90011": ("succeeded", "Authorised", "paid"),
    "90029": ("requires_action", "RedirectShopper", "challenged"),
    "90052": ("canceled", "Cancelled", "cancelled"),
    "90060": ("requires_payment_method", "Error 4", "declined"),
    "90078": ("requires_capture", "PartiallyAuthorised", "held"),
    "90086": ("requires_confirmation", "AuthenticationFinished", "incomplete"),
    "90094": ("InvalidRequestError 400", "UnprocessableEntity 187", ""),
    "90102": ("AuthenticationError 401", "AuthenticationError 000", ""),
    "90110": ("CardError 402", "CommunicationError 905", ""),
    "90128": ("PermissionError 403", "InvalidPermission 901", ""),
    "90136": ("InvalidRequestError 404 resource_missing", "ValidationError 702", ""),
    "05126": ("APIError 500", "CommunicationError 701", "paid"),
    "90185": ("APIError 424", "CommunicationError 701", "declined"),
    "90193": ("APIError 500", "CommunicationError 701", ""),
    "00119": ("APIError 200", "", "paid"),
}
TRANSIENT = {
    "90144": ("RateLimitError 429 rate_limit", "ResponseError 705", ""),
    "90151": ("RateLimitError 429 lock_timeout", "ResponseError 703", ""),
    "90169": ("APIError 409 idempotency_key_in_use", "ResponseError 704", "paid"),
    "90177": ("IdempotencyError 400", "UnprocessableEntity 704", "paid"),
    "90201": ("APIError 502", "ResponseError", ""),
    "90219": ("APIError 504", "ResponseError", "paid"),
    "90227": ("APIConnectionError", "dropped", ""),
    "90235": ("APIConnectionError", "dropped", "paid"),
}
webhooks: dict[str, Queue[str]] = {}  # By reference.
refuse_once: set[str] = set()
payments = Adyen.Adyen(xapikey=SECRET, platform="test", http_force="requests").checkout.payments_api
pages = ""


class Shop(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/webhooks/stripe":
            event = stripe.Webhook.construct_event(body, self.headers["Stripe-Signature"], SECRET)
            reference, kind = event.data.object["metadata"]["reference"], str(event.type)
        else:
            assert is_valid_hmac_notification(json.loads(body), SECRET)
            item = json.loads(body)["notificationItems"][0]["NotificationRequestItem"]
            reference, kind = item["merchantReference"], words(item["eventCode"], item["success"])
        self.send_response(503 if reference in refuse_once else 202)
        refuse_once.discard(reference)
        inbox(reference).put(kind)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


def inbox(reference: str) -> Queue[str]:
    return webhooks.setdefault(reference, Queue())


def webhook(reference: str) -> str:
    return inbox(reference).get(timeout=PATIENCE_SECONDS)


def words(*parts: object) -> str:
    return " ".join(str(part) for part in parts if part)


def stripe_request(key: str, number: str, address: object = None, cvc: str | None = "737", year: int = 2090) -> Any:
    card = {"number": number, "exp_month": 4, "exp_year": year, "cvc": cvc}
    method = {"type": "card", "card": card, "billing_details": {"address": address}}
    request = {"confirm": True, "payment_method_data": method, "return_url": RETURN_URL}
    return request | {"metadata": {"reference": key}, "idempotency_key": key}


def adyen_request(key: str, number: str, address: object = None, cvc: str | None = "737", year: int = 2090) -> Any:
    card = {"type": "scheme", "number": number, "expiryMonth": "04", "expiryYear": str(year), "cvc": cvc}
    request = {"merchantAccount": "Tea", "reference": key, "amount": {"value": 450, "currency": "EUR"}}
    return request | {"paymentMethod": card, "returnUrl": RETURN_URL, "browserInfo": {}, "billingAddress": address}


def at_stripe(key: str, number: str = VISA, **more: Any) -> str:
    try:
        return str(
            stripe.PaymentIntent.create(amount=450, currency="eur", **stripe_request(key, number, **more)).status
        )
    except stripe.StripeError as error:
        return words(type(error).__name__, error.http_status, error.error and error.error.code)


def at_adyen(key: str, number: str = VISA, **more: Any) -> str:
    try:
        payment = payments.payments(adyen_request(key, number, **more), key).message
    except Adyen.AdyenError as error:
        return words(type(error).__name__.removeprefix("AdyenAPI"), error.error_code)
    except requests.ConnectionError:
        return "dropped"
    return words(payment.get("resultCode"), payment.get("refusalReasonCode"))


def booked(reference: str, member: str = "state") -> str:
    return words(*(row[member] for row in requests.get(f"{pages}/charges").json() if row["reference"] == reference))


class Answers(unittest.TestCase):
    def setUp(self) -> None:
        requests.post(f"{pages}/controls", {"webhooks": "early"})

    def test_each_card_and_its_repeat(self) -> None:
        for end, (*answers, state) in (LASTING | TRANSIENT).items():
            for pay, answer, success in zip((at_stripe, at_adyen), answers, ("succeeded", "Authorised"), strict=True):
                key, number = pay.__name__ + end, "40000000000" + end
                with self.subTest(key):
                    self.assertEqual((pay(key, number), booked(key)), (answer, state))
                    repeated = (success, "paid") if end in TRANSIENT else (answer, state)
                    self.assertEqual((pay(key, number), booked(key)), repeated)

    def test_wrong_details(self) -> None:
        self.assertEqual(at_stripe("code", cvc="999"), "CardError 402 incorrect_cvc")
        self.assertEqual(at_adyen("code", cvc="999"), "Refused 24")
        self.assertEqual(at_stripe("year", year=2053), "CardError 402 expired_card")
        self.assertEqual(at_adyen("year", year=2020), "Refused 6")

    def test_a_key_with_other_parameters(self) -> None:
        self.assertEqual([at_stripe("key"), at_stripe("key", cvc=None)], ["succeeded", "IdempotencyError 400"])
        self.assertEqual([at_adyen("key"), at_adyen("key", cvc="999")], ["Authorised"] * 2)
        self.assertEqual(booked("key", "received"), "2 2")

    def test_the_refusal_of_an_address_is_not_stored(self) -> None:
        self.assertEqual(at_stripe("address", address={"country": "USA"}), "InvalidRequestError 400")
        self.assertEqual(at_stripe("address", address={"postal_code": "10001"}), "succeeded")
        address = {"street": "Main", "houseNumberOrName": "1", "city": "Troy", "postalCode": "12180", "country": "US"}
        for wrong in ({}, address):
            self.assertEqual(at_adyen("address", address=wrong), "UnprocessableEntity 187")
        self.assertEqual(at_adyen("address", address=address | {"stateOrProvince": "NY"}), "Authorised")

    def test_webhooks_end_pending_payments(self) -> None:
        cases = [
            (at_stripe, "4000000000090037", "processing", "payment_intent.succeeded"),
            (at_stripe, "4000000000090045", "processing", "payment_intent.payment_failed"),
            (at_adyen, "4000000000090037", "Received", "AUTHORISATION true"),
            (at_adyen, "4000000000090045", "Pending", "AUTHORISATION false"),
        ]
        for pay, number, answer, event in cases:
            self.assertEqual(pay(event, number), answer)
        for *_, event in cases:
            self.assertEqual(webhook(event), event)

    def test_a_webhook_is_retried_and_repeated(self) -> None:
        requests.post(f"{pages}/controls", {"webhooks": "twice", "next": "4000000000090235"})
        refuse_once.add("retry")
        self.assertEqual(at_adyen("retry"), "dropped")
        self.assertEqual([webhook("retry") for _ in range(3)], ["AUTHORISATION true"] * 3)

    def test_a_setup_intent(self) -> None:
        setup: Any = stripe.SetupIntent.create(**stripe_request("setup", CHALLENGED))
        back = requests.post(setup.next_action.redirect_to_url.url, {"result": "pass"}, allow_redirects=False)
        self.assertEqual(back.headers["Location"], f"{RETURN_URL}?setup_intent={setup.id}")
        self.assertEqual(stripe.SetupIntent.retrieve(setup.id).status, "succeeded")
        self.assertEqual(webhook("setup"), "setup_intent.succeeded")
        self.assertRaises(stripe.InvalidRequestError, setup.cancel)

    def test_a_cancelled_challenge_cannot_be_passed(self) -> None:
        at_stripe("cancel", CHALLENGED)
        charge = booked("cancel", "id")
        self.assertEqual(stripe.PaymentIntent.cancel(f"pi_{charge}").status, "canceled")
        requests.post(f"{pages}/challenge/{charge}", {"result": "pass"}, allow_redirects=False)
        self.assertEqual((booked("cancel"), webhook("cancel")), ("cancelled", "payment_intent.canceled"))

    def test_a_redirect_by_post_needs_its_data(self) -> None:
        for number, method in ((CHALLENGED, "GET"), ("4000000000090029", "POST")):
            request = adyen_request(method, number) | {"redirectToIssuerMethod": "GET"}
            action = payments.payments(request).message["action"]
            self.assertEqual(action["method"], method)
            self.assertTrue(requests.request(method, action["url"], data=action.get("data")).ok)
            self.assertEqual(requests.get(action["url"]).ok, method == "GET")


def reserve_port() -> socket.socket:
    """While the socket is open, only a server that asks for its port by number gets it."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation


with tempfile.TemporaryDirectory() as folder, reserve_port() as first, reserve_port() as second:
    port, pages_port = first.getsockname()[1], second.getsockname()[1]
    Path(folder, "secret").write_text(SECRET)
    certify = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert"
    certify += " -subj /CN=processor -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(certify.split(), cwd=folder, check=True, capture_output=True)
    shop = ThreadingHTTPServer(("127.0.0.1", 0), Shop)
    Thread(target=shop.serve_forever, daemon=True).start()

    pages = f"http://127.0.0.1:{pages_port}"
    stripe.api_key = SECRET
    stripe.api_base = f"https://127.0.0.1:{port}"
    stripe.max_network_retries = 0
    stripe.enable_telemetry = False
    stripe.ca_bundle_path = os.environ["REQUESTS_CA_BUNDLE"] = f"{folder}/cert"
    payments.baseUrl = f"https://127.0.0.1:{port}/v72"

    options = f"--port {port} --pages-port {pages_port} --cert cert --key key --secret-file secret"
    options += f" --webhook-url http://127.0.0.1:{shop.server_port}/webhooks --webhook-secret-file secret"
    command = [sys.executable, "-B", str(EXAMPLE / "test_processor.py"), *options.split()]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE) as processor:
        try:
            assert processor.stdout and processor.stdout.readline()
            unittest.main()
        finally:
            processor.kill()
