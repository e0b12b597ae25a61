"""A customer's browser at the example shop. Any page may fail, because its servers are being killed."""

import json
import re
import secrets
from concurrent.futures import ThreadPoolExecutor
from html import unescape
from urllib.parse import urlencode, urlsplit

from merchant_checker import Issued
from merchant_generator import Attempt, Checkout
from merchant_world import JSON, Reply, World, request

BROWSER = {"language": "en-GB", "color_depth": 24, "screen_height": 1080, "screen_width": 1920, "time_zone_offset": 0}
ATTEMPT = re.compile(r'name="attempt" value="(\d+)"')


def collect(world: World, ticket: str, subject: str, attempt: Attempt) -> str | None:
    """Posts a card to the collector, as the form does, and returns its token."""
    card = {"number": attempt.number, "expiry": attempt.expiry, "cvv": attempt.code}
    body = json.dumps(card | {"ticket": ticket, "nonce": secrets.token_hex(16)})
    reply = request(world.settings["form"] + "/cards", body, JSON)
    if reply.status >= 500:
        return None
    assert reply.status == 200, reply
    world.issued.append(Issued(reply.body["token"], subject, attempt.number[-4:]))
    return reply.body["token"]


class Customer:
    def __init__(self, world: World) -> None:
        self.world = world
        self.url = world.settings["url"]
        cookie = f"tea_session={secrets.token_hex(32)}"
        self.headers = {"Cookie": cookie, "Origin": self.url, "User-Agent": "Mozilla/5.0", "Accept": "text/html"}

    def get(self, path: str) -> str:
        return request(self.url + path, None, self.headers).text

    def post(self, path: str, **form: object) -> Reply:
        return request(self.url + path, urlencode(form), self.headers)

    def check_out(self, checkout: Checkout) -> None:
        path = self.post("/orders", item="Tea", processor=checkout.processor).location
        if not path:
            return
        for attempt in checkout.attempts:
            self.pay(path, attempt)
            self.visit_bank(path, attempt)
        if checkout.orders_again:
            self.post(f"{path}/repeat")
            self.post(f"{path}/repeat")

    def pay(self, path: str, attempt: Attempt) -> None:
        page = self.get(path)
        ticket = re.search('ticket="(.*?)"', page)
        subject = next(order["customer"] for order in self.world.orders() if path.endswith(order["id"]))
        token = ticket and collect(self.world, ticket[1], subject, attempt)
        if not token:
            return

        def press(page: str) -> None:
            form = BROWSER | {"token": token, "expiry": attempt.expiry, "email": "mara@example.com"}
            if number := ATTEMPT.search(page):
                self.post(path, attempt=number[1], **form)

        with ThreadPoolExecutor() as pool:
            list(pool.map(press, [page, page] if attempt.second_press == "at once" else [page]))
        if attempt.second_press == "afterwards":  # With the same token, whose code is used up.
            press(page)
            press(self.get(path))

    def visit_bank(self, path: str, attempt: Attempt) -> None:
        link = re.search(f'"({re.escape(self.world.pages)}/[^"]*)"', self.get(path))
        if not link or attempt.challenge == "leave":
            return
        bank = self.world.pages + urlsplit(unescape(link[1])).path
        reply = request(bank, "result=fail" if attempt.challenge == "fail" else "result=pass")
        assert reply.location, reply
        if attempt.challenge != "pass and leave":
            request(reply.location, None, self.headers)
