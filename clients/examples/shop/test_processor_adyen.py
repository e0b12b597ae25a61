"""Adyen's payments and notifications. See test_processor_cards.py for the sources."""

from __future__ import annotations

import hmac
import json
from base64 import b64encode

import test_processor_books as books
from test_processor_books import Charge, Json, require
from test_processor_cards import ACQUIRER_ERROR, Reply, State, adyen_error

PADDING = "A" * 4096  # Adyen's redirect can exceed an ordinary response field.
RESULTS: dict[State | None, str] = {  # [A1]
    "paid": "Authorised",
    "declined": "Refused",
    "pending": "Received",
    "cancelled": "Cancelled",
    "held": "PartiallyAuthorised",
    "incomplete": "AuthenticationFinished",
}


def call(request: str, body: str, key: str) -> Reply:
    if request == "POST /v72/payments":
        return create(json.loads(body), key)
    if request != "POST /v72/payments/details":
        return adyen_error(404, "000")
    charge = books.charges.get(json.loads(body)["details"]["redirectResult"].partition("!")[0])
    if not charge:
        raise books.InvalidMember("redirectResult")
    return books.replies.setdefault(("adyen", key), answer(charge))


def create(body: Json, key: str) -> Reply:
    card = body["paymentMethod"]
    holder_present = body.get("shopperInteraction") != "ContAuth"
    require(card, "type")
    require(body, "returnUrl")
    if not holder_present:
        require(body, "shopperReference recurringProcessingModel")
    if (address := body.get("billingAddress")) is not None:  # [A1]
        require(address, "street houseNumberOrName city")
        require(address, "country", "[A-Z]{2}")
        require(address, "postalCode", r"\d{1,5}" if address["country"] == "US" else ".{1,10}")
        if address["country"] in ("US", "CA"):
            require(address, "stateOrProvince", "[A-Z]{2}")

    charge = Charge(
        "adyen",
        key,
        reference=body["reference"],
        amount=int(body["amount"]["value"]),
        currency=body["amount"]["currency"],
        expiry=card["expiryYear"] + "-" + card["expiryMonth"].zfill(2),
        holder_present=holder_present,
        return_url=body["returnUrl"] if "browserInfo" in body else "",
        transaction_id="" if holder_present else card["networkPaymentReference"],
        transaction_link_id=body.get("additionalData", {}).get("transactionLinkId", ""),
        merchant_account=body["merchantAccount"],
        redirect_method=body.get("redirectToIssuerMethod", "POST"),
    )
    return books.pay(charge, card["number"], card.get("cvc", ""), answer)


def answer(charge: Charge) -> Reply:
    if charge.state == "challenged":
        url = f"{books.pages_url}/challenge/{charge.id}"
        action: Json = {"type": "redirect", "method": "GET", "url": f"{url}?MD={PADDING}"}
        if charge.redirect_method == "POST" or charge.behaviour.quirk == "redirect_by_post":
            action.update(method="POST", url=url, data={"MD": charge.id, "PaReq": "A+b/cw==", "TermUrl": url})
        return Reply(200, {"resultCode": "RedirectShopper", "action": action})

    payment: Json = {"pspReference": charge.id, "resultCode": RESULTS[charge.state]}
    if charge.decline:
        payment.update(refusalReason=charge.decline.adyen_reason, refusalReasonCode=charge.decline.adyen_code)
    if charge.decline == ACQUIRER_ERROR:
        payment["resultCode"] = "Error"
    if charge.state == "pending" and charge.behaviour.quirk == "fails_later":
        payment["resultCode"] = "Pending"
    if charge.behaviour.quirk == "sparse":
        return Reply(200, payment)

    if charge.state == "paid":
        ids = {"networkTxReference": charge.transaction_id, "transactionLinkId": charge.transaction_link_id}
        payment["additionalData"] = {name: value for name, value in ids.items() if value}
        payment["amount"] = {"value": charge.amount, "currency": charge.currency}
    return Reply(200, payment | {"merchantReference": charge.reference})


def notification(charge: Charge, secret: str) -> Json:
    success = "true" if charge.state == "paid" else "false"
    price = f"{charge.amount}:{charge.currency}"
    signed = f"{charge.id}::{charge.merchant_account}:{charge.reference}:{price}:AUTHORISATION:{success}"  # [A4]
    signature = hmac.digest(bytes.fromhex(secret), signed.encode(), "sha256")
    item = {
        "pspReference": charge.id,
        "merchantAccountCode": charge.merchant_account,
        "merchantReference": charge.reference,
        "amount": {"value": charge.amount, "currency": charge.currency},
        "eventCode": "AUTHORISATION",
        "success": success,
        "additionalData": {"hmacSignature": b64encode(signature).decode()},
    }
    return {"live": "false", "notificationItems": [{"NotificationRequestItem": item}]}
