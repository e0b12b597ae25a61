"""Checks that a node's requests equal those that the vendors' Python SDKs send for the same payments.

Usage: compare.py FILE

FILE is a JSON object with the request that each example route produced. The SDKs call a server on loopback.
"""

import json
import sys
import threading
from collections.abc import Callable, Iterator
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl
from xml.etree import ElementTree

import Adyen
import braintree
import stripe
from authorizenet import apicontractsv1 as contract
from authorizenet.apicontrollers import createTransactionController
from authorizenet.constants import constants

Request = dict[str, Any]

# The values in forward_processors.rs. The texts have characters that each format must escape.
SECRET = "sk_test_0123456789"
NUMBER = "4242424242424242"
CVV = "737"
HOLDER = "Zoë O'Neil & Sons"
REFERENCE = 'order "7"&amount=1+1 \\ 100% ü'
TRANSACTION_ID = "MCC123456789012"
TRANSACTION_LINK_ID = "e7R9d3L2-Q9vS6pP1_WzEh"
TRANSACTION_KEY = "testTransaction0"
INVOICE = '<7> & "8"'
STREET = "Rue Saint-André"
USER_AGENT = "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 Chrome/131.0.6778.204 Safari/537.36"

# The other headers only describe the client.
HEADERS = ("authorization", "x-api-key", "content-type", "idempotency-key", "stripe-version", "braintree-version")

XML_RESPONSE = """\ufeff<createTransactionResponse xmlns="AnetApi/xml/v1/schema/AnetApiSchema.xsd">
<messages><resultCode>Ok</resultCode><message><code>I00001</code><text>Successful.</text></message></messages>
<transactionResponse/></createTransactionResponse>""".encode()

received: list[Request] = []


class Recorder(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        headers = {name.lower(): value for name, value in self.headers.items()}
        received.append({"line": self.requestline, "headers": headers, "body": body})
        response = XML_RESPONSE if "xml" in headers["content-type"] else b"{}"
        self.send_response(200)
        self.send_header("Content-Length", str(len(response)))
        self.end_headers()
        self.wfile.write(response)


def parsed(request: Request) -> Request:
    headers = {name: request["headers"].get(name) for name in HEADERS}
    if headers["content-type"] == "application/json":
        body = json.loads(request["body"])
    else:
        body = sorted(parse_qsl(request["body"], keep_blank_values=True, strict_parsing=True))
    return {"line": request["line"], "headers": headers, "body": body}


def stripe_calls(url: str) -> dict[str, Callable[[str], object]]:
    stripe.enable_telemetry = False
    api = stripe.StripeClient(SECRET, base_addresses={"api": url}, stripe_version="2024-06-20").v1
    card = {"number": NUMBER, "exp_month": 3, "exp_year": 2040}
    method = {"type": "card", "card": card | {"cvc": CVV}, "billing_details": {"name": HOLDER}}
    address = {"line1": STREET, "city": "Montréal", "postal_code": "H2L 3T5", "state": "QC", "country": "CA"}
    billed = {"billing_details": {"name": HOLDER, "address": address}}
    typed = {"card": card | {"cvc": CVV, "exp_month": "04", "exp_year": "2041"}}
    common = {
        "amount": 1250,
        "currency": "eur",
        "confirm": True,
        "metadata": {"reference": REFERENCE},
        "payment_method_types": ["card"],
        "payment_method_data": method | billed,
    }
    plain = common | {"error_on_requires_action": True, "off_session": False}
    challenged = common | {
        "return_url": "https://shop.example/return",
        "setup_future_usage": "off_session",
        "expand": ["latest_charge"],
        "payment_method_data": method | billed | typed,
    }
    unbilled = challenged | {"payment_method_data": method | typed}
    shared = ("confirm", "return_url", "metadata", "payment_method_types", "payment_method_data")
    setup = {name: challenged[name] for name in shared} | {"usage": "off_session"}
    later = plain | {
        "off_session": True,
        "payment_method_data": method | billed | {"card": card},
        "payment_method_options": {"card": {"mit_exemption": {"network_transaction_id": TRANSACTION_ID}}},
    }
    newer = {"stripe_version": "2026-06-24.dahlia"}
    return {
        "stripe-pay": lambda key: api.payment_intents.create(plain, {"idempotency_key": key}),
        "stripe-pay-3ds": lambda key: api.payment_intents.create(challenged, newer | {"idempotency_key": key}),
        "stripe-pay-3ds-no-cvv": lambda key: api.payment_intents.create(unbilled, newer | {"idempotency_key": key}),
        "stripe-setup-3ds": lambda key: api.setup_intents.create(setup, newer | {"idempotency_key": key}),
        "stripe-pay-saved": lambda key: api.payment_intents.create(later, newer | {"idempotency_key": key}),
        "stripe-payment-method": lambda key: api.payment_methods.create(method, {"idempotency_key": key}),
    }


def adyen_calls(url: str) -> dict[str, Callable[[str], object]]:
    api = Adyen.Adyen(xapikey=SECRET, platform="test").checkout.payments_api
    api.baseUrl = url + api.baseUrl.removeprefix("https://checkout-test.adyen.com")
    card = {"type": "scheme", "number": NUMBER, "expiryMonth": "03", "expiryYear": "2040", "holderName": HOLDER}
    common = {
        "merchantAccount": "ExampleShopECOM",
        "reference": REFERENCE,
        "amount": {"value": 1250, "currency": "EUR"},
        "returnUrl": "https://shop.example/return",
    }
    first = common | {"paymentMethod": card | {"cvc": CVV}, "shopperInteraction": "Ecommerce"}
    later = common | {
        "paymentMethod": card | {"networkPaymentReference": TRANSACTION_ID},
        "shopperInteraction": "ContAuth",
        "shopperReference": "customer-7",
        "additionalData": {"transactionLinkId": TRANSACTION_LINK_ID},
        "recurringProcessingModel": "Subscription",
    }
    challenged = first | {
        "paymentMethod": card | {"cvc": CVV, "expiryMonth": "04", "expiryYear": "2041"},
        "redirectToIssuerMethod": "GET",
        "redirectFromIssuerMethod": "GET",
        "channel": "Web",
        "origin": "https://shop.example",
        "authenticationData": {"threeDSRequestData": {"nativeThreeDS": "disabled"}},
        "shopperEmail": "zoe@example.com",
        "shopperIP": "192.0.2.1",
        "browserInfo": {
            "userAgent": USER_AGENT,
            "acceptHeader": "text/html,*/*;q=0.8",
            "language": "nl-NL",
            "colorDepth": 24,
            "screenHeight": 1080,
            "screenWidth": 1920,
            "timeZoneOffset": -60,
            "javaEnabled": False,
        },
    }
    town = {"city": "Montréal", "postalCode": "H2L 3T5", "stateOrProvince": "QC", "country": "CA"}
    billed = {"billingAddress": {"street": STREET, "houseNumberOrName": "7"} | town}
    return {
        "adyen-pay": lambda key: api.payments(first | billed, key),
        "adyen-pay-3ds": lambda key: api.payments(challenged | billed, key),
        "adyen-pay-3ds-no-cvv": lambda key: api.payments(challenged, key),
        "adyen-pay-saved": lambda key: api.payments(later, key),
    }


def compare_braintree(ours: Request, port: str) -> None:
    """The SDK has no method for this mutation, so its GraphQL client is given the query."""
    local = braintree.Environment("test", "127.0.0.1", port, "", False, None, "127.0.0.1", port)
    config = braintree.Configuration(local, merchant_id="shop", public_key="public", private_key=SECRET)
    card = {"number": NUMBER, "expirationMonth": "03", "expirationYear": "2040", "cvv": CVV, "cardholderName": HOLDER}
    query = "mutation ($input: TokenizeCreditCardInput!) {tokenizeCreditCard(input: $input) {paymentMethod {id}}}"
    config.graphql_client().query(query, {"input": {"creditCard": card}})
    # The node always sends this header, and the SDK never does.
    del ours["headers"]["idempotency-key"]
    assert_same("Braintree", parsed(ours), parsed(received.pop()))


def compare_authorize_net(ours: Request, url: str) -> None:
    """The SDK sends XML in the order of the vendor's schema. JSON must have the same elements in the same order."""
    card = contract.creditCardType(cardNumber=NUMBER, expirationDate="2040-03", cardCode=CVV)
    window = contract.settingType(settingName="duplicateWindow", settingValue="28800")
    request = contract.createTransactionRequest()
    request.merchantAuthentication = contract.merchantAuthenticationType(
        name="ExampleShop", transactionKey=TRANSACTION_KEY
    )
    request.transactionRequest = contract.transactionRequestType(
        amount=Decimal("12.55"),
        currencyCode="USD",
        order=contract.orderType(invoiceNumber=INVOICE),
        payment=contract.paymentType(creditCard=card),
        transactionSettings=contract.ArrayOfSetting(window),
        transactionType="authCaptureTransaction",
    )
    controller = createTransactionController(request)
    # This must follow the constructor, which selects the vendor's sandbox.
    controller.setenvironment(url + constants.SANDBOX.removeprefix("https://apitest.authorize.net"))
    controller.execute()
    theirs = received.pop()
    root = ElementTree.fromstring(theirs["body"])
    root.remove(root.find("{*}clientId"))
    actual = [ours["line"], *json_leaves(json.loads(ours["body"]))]
    assert_same("Authorize.net", actual, [theirs["line"], *xml_leaves(root)])
    assert TRANSACTION_KEY not in str(ours["headers"])


def xml_leaves(element: ElementTree.Element, parent: str = "") -> Iterator[str]:
    path = parent + "/" + element.tag.rpartition("}")[2]
    if len(element) == 0:
        yield f"{path}={element.text}"
    for child in element:
        yield from xml_leaves(child, path)


def json_leaves(value: object, path: str = "") -> Iterator[str]:
    if isinstance(value, dict):
        for name, member in value.items():
            yield from json_leaves(member, f"{path}/{name}")
    elif isinstance(value, list):
        for item in value:
            yield from json_leaves(item, path)
    else:
        yield f"{path}={value}"


def assert_same(what: str, actual: object, expected: object) -> None:
    assert actual == expected, f"{what}:\nthe node sent {actual}\n the SDK sent {expected}"


def main() -> None:
    ours = json.loads(Path(sys.argv[1]).read_bytes())
    server = HTTPServer(("127.0.0.1", 0), Recorder)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"
    compare_authorize_net(ours.pop("authorize-net-pay"), url)
    compare_braintree(ours.pop("braintree-payment-method"), str(server.server_port))
    calls = stripe_calls(url) | adyen_calls(url)
    assert calls.keys() == ours.keys(), ours.keys()
    for route, call in calls.items():
        call(ours[route]["headers"]["idempotency-key"])
        assert_same(route, parsed(ours[route]), parsed(received.pop()))


main()
