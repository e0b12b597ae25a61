"""Delivers the test processor's webhooks: in turn late, before the response, and twice."""

import hmac
import json
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from itertools import cycle
from threading import Thread
from urllib.parse import urlsplit

from test_processor_adyen import notification
from test_processor_books import Charge, controls
from test_processor_stripe import event

DELAY_SECONDS = 2  # Long enough to reorder a webhook and a response, and short enough to wait for.
RETRY_SECONDS = 1  # A restarted shop catches up at once.
TIMEOUT_SECONDS = 10  # A shop that hangs gets the webhook again.
TIMINGS = cycle(["late", "early", "twice"])
undelivered: list[Charge] = []


def announce(charge: Charge, url: str, secret: str) -> None:
    timing = next(TIMINGS) if controls["webhooks"] == "mixed" else controls["webhooks"]

    def deliver() -> None:
        time.sleep(DELAY_SECONDS if timing == "late" else 0)
        for _ in range(2 if timing == "twice" else 1):
            while controls["webhooks"] == "held" or not post(charge, url, secret):
                time.sleep(RETRY_SECONDS)
        undelivered.remove(charge)

    undelivered.append(charge)
    delivery = Thread(target=deliver, daemon=True)
    delivery.start()
    if timing == "early":
        delivery.join(DELAY_SECONDS)  # The shop may not acknowledge until it has the response.


def post(charge: Charge, url: str, secret: str) -> bool:
    body = json.dumps(event(charge) if charge.processor == "stripe" else notification(charge, secret), indent=2)
    headers = {"Content-Type": "application/json"}
    if charge.processor == "stripe":
        now = int(time.time())
        signature = hmac.digest(secret.encode(), f"{now}.{body}".encode(), "sha256")  # [S3]
        headers["Stripe-Signature"] = f"t={now},v1={signature.hex()}"

    shop = urlsplit(url)
    with suppress(OSError, HTTPException), closing(HTTPConnection(shop.netloc, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("POST", f"{shop.path}/{charge.processor}", body, headers)
        return 200 <= connection.getresponse().status < 300
    return False
