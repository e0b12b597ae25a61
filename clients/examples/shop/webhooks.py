"""Reads the processors' webhooks. Anyone can post one, so each reader raises ValueError unless it is signed."""

import hmac
import json
import time
from base64 import b64encode

from processors import Result, read_adyen, read_stripe, text
from services import SETTINGS, read_secret

STRIPE_AGE_MAX_SECONDS = 300  # As in Stripe's SDKs. Stripe signs each delivery anew.
STRIPE_EVENTS = ("payment_intent.succeeded", "payment_intent.payment_failed", "payment_intent.canceled")
# The transaction IDs are not among these, so only HTTPS protects them.
ADYEN_SIGNED = (
    "pspReference originalReference merchantAccountCode merchantReference "
    "amount.value amount.currency eventCode success"
)


def from_stripe(body: bytes, header: str) -> list[Result]:
    key = read_secret(SETTINGS["stripe"]["webhook_secret_file"]).encode()
    parts = header.split(",")  # While a secret is being replaced, there is a signature for each.
    signed_at = next((int(part.removeprefix("t=")) for part in parts if part.startswith("t=")), 0)
    expected = "v1=" + hmac.digest(key, f"{signed_at}.".encode() + body, "sha256").hex()
    if not any(hmac.compare_digest(part.encode(), expected.encode()) for part in parts):
        raise ValueError("wrong signature")
    if time.time() - signed_at > STRIPE_AGE_MAX_SECONDS:
        raise ValueError("old signature")

    event = json.loads(body)
    return [read_stripe(event["data"]["object"])] if event["type"] in STRIPE_EVENTS else []


def from_adyen(body: bytes) -> list[Result]:
    key = bytes.fromhex(read_secret(SETTINGS["adyen"]["webhook_secret_file"]))
    try:
        items = [entry["NotificationRequestItem"] for entry in json.loads(body)["notificationItems"]]
    except (KeyError, TypeError, RecursionError) as error:
        raise ValueError("not a notification") from error

    for item in items:
        signed = ":".join(text(item, path) for path in ADYEN_SIGNED.split())
        expected = b64encode(hmac.digest(key, signed.encode(), "sha256"))
        if not hmac.compare_digest(text(item, "additionalData.hmacSignature").encode(), expected):
            raise ValueError("wrong signature")

    payments = [item for item in items if item["eventCode"] == "AUTHORISATION"]
    return [read_adyen("paid" if item["success"] == "true" else "failed", item) for item in payments]
