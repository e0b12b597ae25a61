"""Imitates the calls of Stripe and Adyen that a checkout needs (docs/integrate/forwarding.md#the-test-processor)."""

import argparse
import json
import re
import secrets
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Lock, Thread, Timer
from urllib.parse import parse_qsl, urlencode

import test_processor_adyen as adyen
import test_processor_books as books
import test_processor_stripe as stripe
import test_processor_webhooks as webhooks
from test_processor_cards import DROPPED, NOT_AUTHENTICATED, Reply, adyen_error, stripe_error

CHALLENGE = """<!doctype html><html lang="en"><meta name="viewport" content="width=device-width"><title>Test bank</title>
    <body style="font-family: sans-serif; text-align: center"><h1>Test bank</h1><p>This is a 3-D Secure challenge.
    <form method="post"><button name="result" value="pass">Pass</button> <button name="result" value="fail">Fail</button>"""
lock = Lock()


@contextmanager
def open_books() -> Iterator[None]:
    """Announces changes only after unlocking, because a shop may call back while it handles a webhook."""
    with lock:
        yield
        changes, books.changes = books.changes, []
    for charge in changes:
        if charge.state == "pending":
            Timer(webhooks.DELAY_SECONDS, end_pending, [books.charges[charge.id]]).start()
        elif charge.state in ("paid", "declined", "cancelled") and options.webhook_url:
            webhooks.announce(charge, options.webhook_url, WEBHOOK_SECRET)


def end_pending(charge: books.Charge) -> None:
    with open_books():
        books.move(charge, "declined" if charge.behaviour.quirk == "fails_later" else "paid")


def page(request: str, body: str) -> Reply:
    form = dict(parse_qsl(body))
    if request in ("GET /charges", "GET /received"):
        entries = books.received if request == "GET /received" else books.charges.values()
        return Reply(200, [asdict(entry) for entry in entries])
    if request in ("GET /controls", "POST /controls"):
        books.controls.update(form)
        return Reply(200, {"undelivered": len(webhooks.undelivered)})

    match = re.match(r"(GET|POST) /challenge/(\w+)", request)
    if not match or not (charge := books.charges.get(match[2])):
        return Reply(404, "<p>Not found.")
    if "result" not in form:
        is_complete = charge.processor == "stripe" or "?MD=" in request or form.keys() >= {"MD", "PaReq", "TermUrl"}
        return Reply(200, CHALLENGE) if is_complete else Reply(400, "<p>The redirect's data is missing.")
    if charge.state == "challenged":
        books.move(charge, "paid" if form["result"] == "pass" else "declined", NOT_AUTHENTICATED)

    query = {"redirectResult": f"{charge.id}!{secrets.token_hex(8)}"}  # Like Adyen's, it needs URL decoding.
    if charge.processor == "stripe":
        intent = stripe.intent(charge)
        query = {intent["object"]: intent["id"]}
    return Reply(303, charge.return_url + ("&" if "?" in charge.return_url else "?") + urlencode(query))


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = f"{self.command} {self.path}"
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode(errors="replace")
        with open_books():
            status, reply = self.call(request, body) if self.server is api_server else page(request, body)
        if status == DROPPED.status:
            return

        content = (reply if isinstance(reply, str) else json.dumps(reply, indent=2)).encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/html" if isinstance(reply, str) else "application/json")
        self.send_header("Content-Length", str(len(content)))
        if status == 303:
            self.send_header("Location", str(reply))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST

    def call(self, request: str, body: str) -> Reply:
        is_stripe = self.path.startswith("/v1/")
        credential = ("authorization", f"Bearer {SECRET}") if is_stripe else ("x-api-key", SECRET)
        if credential not in ((name.lower(), value) for name, value in self.headers.items()):
            return stripe_error(401) if is_stripe else adyen_error(401, "000", "security")

        key = self.headers["Idempotency-Key"] or secrets.token_hex()
        try:
            return stripe.call(request, body, key) if is_stripe else adyen.call(request, body, key)
        except (KeyError, books.InvalidMember) as error:
            message = f"The member {error.args[0]} is missing or invalid."
            code = "parameter_missing" if isinstance(error, KeyError) else ""
            return stripe_error(400, code, message=message) if is_stripe else adyen_error(422, "187", message=message)
        except (ValueError, TypeError, AttributeError):  # Their messages could quote a card.
            return stripe_error(400) if is_stripe else adyen_error(400, "702")

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing, because a mistaken request could have a card in its first line."""


parser = argparse.ArgumentParser(description=__doc__)
for option in ("--port", "--pages-port", "--cert", "--key", "--secret-file"):
    parser.add_argument(option, required=True)
parser.add_argument("--webhook-url", help="an http:// address, to which /stripe or /adyen is added")
parser.add_argument("--webhook-secret-file", help="holds 64 hexadecimal digits")
options = parser.parse_args()
if options.webhook_url and not (options.webhook_url.startswith("http://") and options.webhook_secret_file):
    parser.error("--webhook-url needs an http:// address and --webhook-secret-file")
WEBHOOK_SECRET = Path(options.webhook_secret_file).read_text("utf-8-sig").strip() if options.webhook_url else ""
SECRET = Path(options.secret_file).read_text("utf-8-sig").strip()
books.pages_url = f"http://127.0.0.1:{options.pages_port}"

tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(options.cert, options.key)
api_server = ThreadingHTTPServer(("127.0.0.1", int(options.port)), Handler)
api_server.socket = tls.wrap_socket(api_server.socket, server_side=True, do_handshake_on_connect=False)
Thread(target=ThreadingHTTPServer(("127.0.0.1", int(options.pages_port)), Handler).serve_forever, daemon=True).start()
print(f"The test processor lists its charges at {books.pages_url}/charges", flush=True)
api_server.serve_forever()
