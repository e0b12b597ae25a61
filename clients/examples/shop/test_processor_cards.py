"""The test cards and their answers. The messages are our own, and the rest follows these sources:

[S1] docs.stripe.com/api/errors
[S2] docs.stripe.com/error-low-level
[S3] stripe-python 17.2: _payment_intent.py, _setup_intent.py, _api_requestor.py and _webhook.py
[A1] github.com/Adyen/adyen-openapi, Checkout v71, and the types that adyen-node-api-library generates from it
[A2] docs.adyen.com/development-resources: api-idempotency, response-handling and refusal-reasons
[A3] github.com/Adyen/adyen-php-api-library/issues/262
[A4] adyen-python-api-library 16.0: util.py
[Q]  The vendors' lists of errors, as other projects quote them
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal, NamedTuple

State = Literal["paid", "declined", "challenged", "pending", "cancelled", "held", "incomplete"]


class Reply(NamedTuple):
    status: int
    body: object  # HTML, or a value for JSON.


class Decline(NamedTuple):
    stripe_code: str
    adyen_code: str
    adyen_reason: str


@dataclass(frozen=True)
class Behaviour:
    state: State | None = "paid"  # With None, nothing enters the books.
    stripe: Reply | None = None  # Replaces the true answer. So does the next.
    adyen: Reply | None = None
    once: bool = False  # The fault spares later requests with the same idempotency key.
    always_challenges: bool = False  # The bank then declines a charge without the holder.
    quirk: Literal["sparse", "redirect_by_post", "fails_later", "acquirer_error"] | None = None


def stripe_error(status: int, code: str = "", kind: str = "invalid_request_error", **more: object) -> Reply:
    error = {"type": kind, "message": "The request has failed.", **more}
    return Reply(status, {"error": error | {"code": code} if code else error})


def adyen_error(status: int, code: str, kind: str = "validation", message: str = "The request has failed.") -> Reply:
    return Reply(status, {"status": status, "errorCode": code, "errorType": kind, "message": message})


WRONG_CVV = "999"
WRONG_YEAR = "2053"

REFUSED = Decline("card_declined", "2", "Refused")  # [S3, A2]
ACQUIRER_ERROR = Decline("processing_error", "4", "Acquirer Error")  # [S3, A2]
EXPIRED = Decline("expired_card", "6", "Expired Card")  # [S3, A2]
NOT_AUTHENTICATED = Decline("authentication_required", "11", "3D Not Authenticated")  # [S3, Q]
CVV_DECLINED = Decline("incorrect_cvc", "24", "CVC Declined")  # [S3, Q]

STRIPE_INTERNAL = stripe_error(500, kind="api_error")  # [S2]
STRIPE_KEY_IN_USE = stripe_error(409, "idempotency_key_in_use")  # [S3]
STRIPE_KEY_REUSED = stripe_error(400, kind="idempotency_error")  # [S2, S3]
ADYEN_INTERNAL = adyen_error(500, "701", "internal")  # [A3]
ADYEN_UNAVAILABLE = adyen_error(503, "703", "internal")  # [Q]
UNREADABLE = Reply(200, "<p>Unreadable")
BAD_GATEWAY = Reply(502, "<p>Bad gateway")
GATEWAY_TIMEOUT = Reply(504, "<p>Gateway timeout")
DROPPED = Reply(0, "")  # The connection closes without a response.

CARDS = {
    # The states of a payment [S3, A1].
    "4000000000000002": Behaviour("declined"),
    "4000000000003220": Behaviour("challenged"),
    "5454545454545454": Behaviour("challenged"),
    "4000000000090011": Behaviour("paid", quirk="sparse"),
    "4000000000090029": Behaviour("challenged", always_challenges=True, quirk="redirect_by_post"),
    "4000000000090037": Behaviour("pending"),
    "4000000000090045": Behaviour("pending", quirk="fails_later"),
    "4000000000090052": Behaviour("cancelled"),
    "4000000000090060": Behaviour("declined", quirk="acquirer_error"),
    "4000000000090078": Behaviour("held"),
    "4000000000090086": Behaviour("incomplete"),
    # Certain refusals. Stripe's need no code [S1, S3], and one of Adyen's has the status 500 [A1].
    "4000000000090094": Behaviour(None, stripe_error(400), adyen_error(422, "187")),
    "4000000000090102": Behaviour(None, stripe_error(401), adyen_error(401, "000", "security")),
    "4000000000090110": Behaviour(None, stripe_error(402), adyen_error(500, "905", "configuration")),
    "4000000000090128": Behaviour(None, stripe_error(403), adyen_error(403, "901", "security")),
    "4000000000090136": Behaviour(None, stripe_error(404, "resource_missing"), adyen_error(400, "702")),
    # Rate limits and locks [S2, S3, Q].
    "4000000000090144": Behaviour(None, stripe_error(429, "rate_limit"), adyen_error(429, "705"), once=True),
    "4000000000090151": Behaviour(None, stripe_error(429, "lock_timeout"), ADYEN_UNAVAILABLE, once=True),
    # As if another request with the idempotency key had come first, and had paid [S3, A2, Q].
    "4000000000090169": Behaviour("paid", STRIPE_KEY_IN_USE, adyen_error(409, "704"), once=True),
    "4000000000090177": Behaviour("paid", STRIPE_KEY_REUSED, adyen_error(422, "704"), once=True),
    # A server's error says nothing about the payment [S2; Q for 424].
    "4000000000005126": Behaviour("paid", STRIPE_INTERNAL, ADYEN_INTERNAL),
    "4000000000090185": Behaviour("declined", stripe_error(424, kind="api_error"), ADYEN_INTERNAL),
    "4000000000090193": Behaviour(None, STRIPE_INTERNAL, ADYEN_INTERNAL),
    # Nor does a fault of the network or of a proxy [S2, A2].
    "4000000000000119": Behaviour("paid", UNREADABLE, UNREADABLE),
    "4000000000090201": Behaviour(None, BAD_GATEWAY, BAD_GATEWAY, once=True),
    "4000000000090219": Behaviour("paid", GATEWAY_TIMEOUT, GATEWAY_TIMEOUT, once=True),
    "4000000000090227": Behaviour(None, DROPPED, DROPPED, once=True),
    "4000000000090235": Behaviour("paid", DROPPED, DROPPED, once=True),
}
