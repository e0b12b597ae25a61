"""A ledger and its keeper, who follow docs/integrate/deposits.md and compare each event with the chain.

Nothing here calls the product.
"""

from collections import Counter
from dataclasses import dataclass
from enum import Enum
from itertools import combinations
from typing import Any

from hot_wallet_checker import kind

Account = tuple[str, str]
"""An address and an asset."""


class Breach(Enum):
    FALSE_CREDIT = "a credit without money"
    EARLY_CREDIT = "a credit before its block is final"
    UNREPORTED = "money is unreported under the verdict `reconciled`"
    UNCOUNTED_INCREASE = "the verdict is `reconciled` while an increase in a final block waits for its review"
    SKIPPED = "a later starting block skips money, without a review or a finding"
    UNNAMED_PATHS = "the report does not name the deposit paths without events"
    SECOND_ID = "a second ID without `possible_repeat`"
    NEEDLESS_REVIEW = "an ordinary deposit needs a person"
    FALSE_FINDING = "a false finding"
    HELD_BACK = "a credit, sweep or payment is held back"
    SILENT_WAIT = "a wait does not name its cause"
    OUTVOTED = "an endpoint that is needed, or that contradicts, was ignored"
    LASTING_DOUBT = "a doubt outlasts its cause"
    WRONG_BALANCE = "the ledger differs from the chain"


class Violation(AssertionError):
    def __init__(self, breach: Breach, evidence: object) -> None:
        super().__init__(f"{breach.name}, {breach.value}: {evidence}")
        self.breach = breach


def require(condition: object, breach: Breach, evidence: object) -> None:
    if not condition:
        raise Violation(breach, evidence)


@dataclass
class Transfer:
    """What a stranger has paid to a customer's address."""

    account: Account
    units: int
    transaction: str
    block: int
    is_internal: bool
    is_ordinary: bool
    """Whether the reconciler can find its transaction, so that it must need no person."""
    is_owed: bool = False
    """Whether `deposits` and the starting block have ever included it."""
    is_skipped: bool = False
    """Whether the starting block was moved past it before it was reported."""
    credited_as: str | None = None
    is_ignored: bool = False
    """It was credited by hand in a skipped block, of which the present state file cannot know."""


class Ledger:
    def __init__(self) -> None:
        self.transfers: list[Transfer] = []
        self.balances: Counter[Account] = Counter()
        self.events: Counter[str] = Counter()
        self._credited: dict[str, int] = {}

    def missing(self, last_block: int) -> list[Transfer]:
        return [each for each in self.transfers if each.is_owed and not each.credited_as and each.block <= last_block]

    def take(self, event: Any, final_block: int) -> None:
        data = event["data"]
        name = data.get("cause") or kind(event)
        self.events[name] += 1
        if name in ("seen", "removed"):
            return

        account = (data["address"].lower(), data["asset"])
        history = [each for each in self.transfers if each.account == account and each.block <= data["block"]]
        require(data["block"] <= final_block, Breach.EARLY_CREDIT, data)
        if name == "final":
            self._credit_unseen(data, [_named(data, history)])
        elif name == "unexplained_increase":
            parts = _parts(data, history)
            require(parts, Breach.FALSE_CREDIT, data)
            self._credit_unseen(data, parts)
            require(not any(each.is_ordinary for each in parts), Breach.NEEDLESS_REVIEW, data)
        else:
            # No history has a token that cheats, a payment between customers or the loss of a final block.
            require(name in ("possible_repeat", "before_start"), Breach.NEEDLESS_REVIEW, data)
            self._investigate(data, history)

    def audit_skipped_blocks(self, final_block: int) -> None:
        """What a person does about the finding `uncertain_deposits`."""
        for transfer in self.missing(final_block):
            if transfer.is_skipped:
                self._credit("by hand", transfer)

    def _credit_unseen(self, data: Any, parts: list[Transfer]) -> None:
        """Only the ID protects the ledger from crediting such an event twice."""
        if data["deposit"] in self._credited:
            require(self._credited[data["deposit"]] == int(data["units"]), Breach.FALSE_CREDIT, data)
            return
        self._credited[data["deposit"]] = int(data["units"])
        for transfer in parts:
            if not transfer.is_ignored and transfer.credited_as != data["deposit"]:
                require(not transfer.credited_as, Breach.SECOND_ID, (data, transfer))
                require(transfer.is_owed, Breach.FALSE_CREDIT, (data, transfer))
                self._credit(data["deposit"], transfer)

    def _investigate(self, data: Any, history: list[Transfer]) -> None:
        """A person looks the address up, and credits what the ledger lacks, but at most the review's amount."""
        if "transaction" in data:
            parts = [_named(data, history)]
        else:
            # The amount can include an opening balance, which sweeps and fees have changed.
            parts = _parts(data, history) or [each for each in history if not each.is_ordinary]
        new = [each for each in parts if each.is_owed and not each.credited_as]
        if "transaction" not in data:
            require(not any(each.is_ordinary for each in new), Breach.NEEDLESS_REVIEW, data)
        if sum(each.units for each in new) <= int(data["units"]):
            for transfer in new:
                self._credit(data["deposit"], transfer)

    def _credit(self, deposit: str, transfer: Transfer) -> None:
        transfer.credited_as = deposit
        self.balances[transfer.account] += transfer.units


def _named(data: Any, history: list[Transfer]) -> Transfer:
    claim = (data["transaction"], data["block"], int(data["units"]))
    found = [each for each in history if (each.transaction, each.block, each.units) == claim]
    require(found, Breach.FALSE_CREDIT, data)
    return found[0]


def _parts(data: Any, history: list[Transfer]) -> list[Transfer]:
    """The transfers that add up to exactly the event's amount, if there are any."""
    subsets = (subset for size in range(len(history)) for subset in combinations(history, size + 1))
    return next((list(subset) for subset in subsets if sum(each.units for each in subset) == int(data["units"])), [])
