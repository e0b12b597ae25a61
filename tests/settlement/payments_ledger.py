"""What was asked for in a random history, and what the programs have said. The checker believes none of the latter."""

import math
from dataclasses import dataclass, field
from typing import Any

UNPAID = ("refused", "cancelled", "failed")
# The sender asks for the fees once in each pass, before it decides what to broadcast.
START_OF_PASS = "eth_maxPriorityFeePerGas"


@dataclass(frozen=True)
class Terms:
    """Payments with different terms have different payees, so the chain shows which terms a transfer belongs to."""

    asset: str
    payee: str
    units: int


@dataclass(frozen=True)
class Claim:
    """A program's final word on a payment or an order."""

    name: str
    state: str
    reason: str | None = None
    evidence: str | None = None
    """The hash of the transaction, or the processor's ID of the charge."""


@dataclass
class Stop:
    """A period in which a payment was cancelled or, without one, the key was frozen."""

    payment: str | None
    since: float
    until: float = math.inf


@dataclass
class Report:
    """A report of the reconciler."""

    document: Any
    is_current: bool
    """It is that of a single run, during which the chain stood still and every log and block could be read."""


@dataclass
class Ledger:
    payments: dict[str, Terms] = field(default_factory=dict)
    claims: set[Claim] = field(default_factory=set)
    stops: list[Stop] = field(default_factory=list)
    calls: dict[str, list[tuple[float, Any]]] = field(default_factory=dict)
    """For each outbox, the calls that reached the endpoints, with their times."""
    forwards: dict[str, int] = field(default_factory=dict)
    """For each order, the number of different requests that asked to charge it."""
    card_claims: set[Claim] = field(default_factory=set)
    reports: list[Report] = field(default_factory=list)
    automatic_freezes: set[str] = field(default_factory=set)

    def order(self, name: str, asset: str) -> Terms:
        number = len(self.payments) + 1
        self.payments[name] = Terms(asset, f"0x{0xCAFE0000 + number:040x}", number * 10_000)
        return self.payments[name]
