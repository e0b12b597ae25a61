"""Orders, in SQLite. They hold card tokens, and never a card."""

import secrets
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import astuple, dataclass, field, fields
from threading import Lock
from typing import Literal

from services import FOLDER, SETTINGS

PRICES = {"Tea": 450, "Teapot": 2900}  # In cents.
CURRENCY = "EUR"


def new_id() -> str:
    return "T" + secrets.token_hex(8)  # Without the letter, a node could take it for a card number.


@dataclass
class Order:
    id: str
    customer: str
    item: str
    amount: int
    processor: str
    email: str = ""
    # Only an open order can be charged. "sent" means that the card may have been charged.
    # A closed order is not paid: its attempt had no result in time.
    state: Literal["open", "sent", "challenged", "paid", "closed"] = "open"
    attempt: int = 0  # The number of attempts that have certainly failed.
    token: str = ""
    forward: str = ""  # The attempt's call to the agent, as JSON.
    payment_id: str = ""
    challenge_url: str = ""
    repeat_id: str = field(default_factory=new_id)  # Chosen in advance, so that a double click repeats the order once.
    first_attempt_at: float = 0  # When this attempt's call was first made, in Unix time.
    expiry: str = ""  # As the customer typed it for this attempt, if at all.
    challenge_form: str = ""  # URL-encoded fields, if the customer must post to `challenge_url`.
    paid_reference: str = ""
    to_refund: str = ""  # For staff: the references of further payments, with spaces between them.
    transaction_id: str = ""
    transaction_link_id: str = ""
    must_update_card: bool = False  # Saved together with "paid", so that a crash cannot lose the update.

    @property
    def is_waiting(self) -> bool:
        return self.state in ("sent", "challenged")

    @property
    def reference(self) -> str:
        """Names the current attempt to the agent and to the processor."""
        return f"{self.id}-{self.attempt}"


COLUMNS = [column.name for column in fields(Order)]
locks: dict[str, Lock] = {}  # A shop with several processes needs its database's locks instead.


@contextmanager
def transaction() -> Iterator[sqlite3.Connection]:
    with closing(sqlite3.connect(FOLDER / SETTINGS["database"])) as database, database:
        database.execute(f"CREATE TABLE IF NOT EXISTS orders ({', '.join(COLUMNS)}, PRIMARY KEY (id))")
        yield database


def save(order: Order) -> None:
    with transaction() as database:
        database.execute(f"REPLACE INTO orders VALUES ({', '.join('?' for _ in COLUMNS)})", astuple(order))


def find(column: Literal["id", "customer", "token"], value: str) -> list[Order]:
    with transaction() as database:
        rows = database.execute(f"SELECT * FROM orders WHERE {column} = ? ORDER BY rowid DESC", [value])
        return [Order(*row) for row in rows]


def unfinished() -> list[Order]:
    with transaction() as database:
        rows = database.execute("SELECT * FROM orders WHERE state IN ('sent', 'challenged') OR must_update_card")
        return [Order(*row) for row in rows]


@contextmanager
def locked(order_id: str) -> Iterator[Order]:
    with locks.setdefault(order_id, Lock()):
        yield find("id", order_id)[0]
