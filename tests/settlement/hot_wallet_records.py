"""What an exchange has asked for in a random history, and what the programs have told it."""

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any

from payments_ledger import Ledger


class Plan(Enum):
    """What is meant to happen to a withdrawal."""

    SMALL = auto()
    RISKY = auto()
    PATIENT = auto()
    """It waits for budget for longer than the history lasts."""
    IMPATIENT = auto()
    APPROVED = auto()
    REJECTED = auto()
    CANCELLED = auto()
    """It is cancelled after one of its two approvals."""
    REGRETTED = auto()
    """It is cancelled a round after both."""

    def needs_approval(self) -> bool:
        return self in (Plan.APPROVED, Plan.REJECTED, Plan.CANCELLED, Plan.REGRETTED)


@dataclass(frozen=True)
class Decision:
    """People have decided on a withdrawal at an approval address, when `block` was the newest."""

    address: str
    block: int
    is_approval: bool


@dataclass
class Records(Ledger):
    plans: dict[str, Plan] = field(default_factory=dict)
    decisions: dict[str, Decision] = field(default_factory=dict)
    webhooks: list[Any] = field(default_factory=list)
    """The events that the receiver has verified and stored."""
    lists: list[list[Any]] = field(default_factory=lambda: [[]])
    """The events of the list. A refused cursor begins a new one."""
    outbox: dict[str, Any] = field(default_factory=dict)
    """The last status of each withdrawal, sweep and funding."""
    last_sweep: Any = None
    """The dry run of a sweep after the history."""
