"""The shop's HTML."""

from html import escape
from urllib.parse import parse_qsl, urljoin

from orders import CURRENCY, PRICES, Order
from services import SETTINGS, Json

EMBED = urljoin(SETTINGS["form"], "/embed.js")
STATES = {
    "open": "Not paid",
    "sent": "Not confirmed",
    "challenged": "Waiting for your bank",
    "paid": "Paid",
    "closed": "Closed, not paid",
}


def document(body: str) -> str:
    return f"""<!doctype html><html lang="en"><meta name="viewport" content="width=device-width">
        <title>Tea shop</title><link rel="stylesheet" href="/shop.css">
        <header><h1><a href="/">Tea shop</a></h1></header><main>{body}</main>"""


def price(cents: int) -> str:
    return f"{cents / 100:.2f} {CURRENCY}"


def button(path: str, label: str, fields: str = "") -> str:
    hidden = "".join(f'<input type="hidden" name="{key}" value="{escape(value)}">' for key, value in parse_qsl(fields))
    return f'<form method="post" action="{escape(path)}">{hidden}<button class="quiet">{label}</button></form>'


def card_name(card: Json) -> str:
    year, _, month = (card["card_expiry"] or "").partition("-")
    expiry = f", expires {month}/{year}" if year else ""
    return escape(f"{card['brand'].title()} ending in {card['last4']}{expiry}")


def card_row(card: Json) -> str:
    return f"<li>{card_name(card)}{button('/cards/' + card['token'] + '/remove', 'Remove')}"


def home(cards: list[Json], orders: list[Order]) -> str:
    items = "".join(
        f'<li><span><b>{item}</b><br>{price(cents)}</span><button name="item" value="{item}">Buy {item}</button>'
        for item, cents in PRICES.items()
    )
    saved = "".join(card_row(card) for card in cards if card["has_worked"])
    others = "".join(card_row(card) for card in cards if not card["has_worked"])
    history = "".join(f'<li><a href="/orders/{order.id}">{order.item}</a>{STATES[order.state]}' for order in orders)
    return f"""<form method="post" action="/orders"><h2>Our range</h2><ul>{items}</ul><label>Payment processor
        <select name="processor"><option value="stripe">Stripe<option value="adyen">Adyen</select></label></form>
        <h2>Saved cards</h2><ul>{saved or "<li>No saved cards."}</ul>
        {f"<h2>Cards without a successful payment</h2><ul>{others}</ul>" if others else ""}
        <h2>Your orders</h2><ul>{history or "<li>No orders."}</ul>"""


def summary(order: Order) -> str:
    return f"<h2>Your order</h2><ul><li>{order.item}<b>{price(order.amount)}</b></ul>"


def checkout(order: Order, cards: list[Json], chosen: str, ticket: str) -> str:
    names = {card["token"]: card_name(card) for card in cards} | {"": "New card"}
    choices = "".join(
        f'<a href="?card={escape(token)}" aria-current="{str(token == chosen).lower()}">{name}</a>'
        for token, name in names.items()
    )
    notice = "The payment failed, and you were not charged. Please try again." if order.attempt else ""
    return f"""{summary(order)}<h2>Payment</h2><nav>{choices if cards else ""}</nav>
        <form id="checkout" method="post" action="/orders/{order.id}">
        <input type="hidden" name="attempt" value="{order.attempt}">
        <p class="error">{notice}</p><p class="error" id="error" role="alert"></p>
        <label>E-mail <input name="email" type="email" autocomplete="email" value="{escape(order.email)}" required></label>
        <tally-card-form src="{SETTINGS["form"]}" ticket="{ticket}" button="none"></tally-card-form>
        <button>Pay {price(order.amount)}</button>
        <small>We save your card, and charge it for repeat orders. You can remove it at any time.</small></form>
        <script type="module" src="/checkout.js"></script><script type="module" src="{EMBED}"></script>"""


def status(order: Order) -> str:
    path = f"/orders/{order.id}"
    if order.state == "paid":
        text = '<p class="paid">Paid. Thank you!</p>'
        text += button(f"{path}/repeat", "Charge again") if order.token else ""
    elif order.state == "closed":
        text = "<p>We have closed this order, because no payment arrived. If yours still does, you will see it here."
    elif order.state == "challenged" and order.challenge_form:
        text = "<p>Your bank must confirm this payment.</p>"
        text += button(order.challenge_url, "Go to your bank", order.challenge_form)
    elif order.state == "challenged":
        text = f'<p>Your bank must confirm this payment. <a href="{escape(order.challenge_url)}">Go to your bank</a>'
    else:
        text = "<p>We have no confirmation yet. Please do not pay again.</p>" + button(path, "Check again")
    return f'{summary(order)}{text}<p><a href="/">Back to the shop</a>'
