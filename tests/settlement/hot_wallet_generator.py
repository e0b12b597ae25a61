"""Makes the history of an exchange from a seed.

A history is a series of *rounds*. In each, some steps happen, the programs work, and blocks are mined. Every history
has every kind of deposit, withdrawal and fault. The seed decides their details, and which of them coincide.
"""

import itertools
import random
from dataclasses import dataclass
from typing import Any

from cluster import NODES
from hot_wallet_chain import DECOYS, SPIKE_BASE_FEE, USUAL_BASE_FEE
from hot_wallet_lies import LIES
from hot_wallet_policy import APPROVAL_FACTOR, BLK_BUDGET, THRESHOLDS
from hot_wallet_records import Plan
from payments_generator import WRITES, Step

ENDPOINT_FAULTS = ("short lag", "long lag", "down", "lost responses", "truncated logs", "short log ranges")
# Of the withdrawals that are not in this list, one in ten needs approval.
SPECIAL_WITHDRAWALS = (*Plan, Plan.PATIENT)


@dataclass(frozen=True)
class Size:
    addresses: int
    deposits: int
    withdrawals: int
    rounds: int
    repeats: int
    """How often each kind of fault occurs."""
    sweep_every: str
    work_seconds: int
    """The time between blocks. Like a real chain, this one does not wait for the programs. No check depends on it."""


SMALL = Size(addresses=10, deposits=14, withdrawals=11, rounds=8, repeats=1, sweep_every="1s", work_seconds=2)
FULL = Size(addresses=10_000, deposits=1_000, withdrawals=200, rounds=40, repeats=3, sweep_every="30s", work_seconds=6)


class Generator:
    def __init__(self, seed: int, size: Size) -> None:
        self.random = random.Random(seed)
        self.size = size
        self.rounds: list[list[Step]] = [[] for _ in range(size.rounds)]
        # Few enough customers that many deposit again during a sweep. The last address is kept for one deposit.
        self.customers = self.random.sample(range(size.addresses - 1), size.deposits // 2)

    def pick(self, *choices: Any) -> Any:
        return self.random.choice(choices)

    def add(self, action: str, *arguments: Any, at: int | None = None) -> int:
        """Adds a step, by default to any round but the last. Returns its round."""
        at = self.random.randrange(self.size.rounds - 1) if at is None else min(at, self.size.rounds - 1)
        self.rounds[at].append(Step(action, arguments))
        return at

    def end(self, began: int, action: str, *arguments: Any) -> None:
        """Ends a fault soon, and before the faults that begin in the same round."""
        self.rounds[min(began + self.pick(1, 1, 2), self.size.rounds - 1)].insert(0, Step(action, arguments))

    def amount(self, asset: str, low: float, high: float) -> int:
        """The bounds are multiples of the asset's threshold."""
        return self.random.randrange(int(low * THRESHOLDS[asset]), int(high * THRESHOLDS[asset]))

    def deposits(self) -> None:
        self.add("chain.deposit", self.size.addresses - 1, "USDC", THRESHOLDS["USDC"], at=0)
        for _ in range(self.size.repeats):
            for delay in (0, self.pick(1, 2, 3)):
                customer = self.pick(*self.customers)
                arrival = self.add("chain.deposit", customer, "BLK", self.amount("BLK", 2, 9))
                self.add("chain.block", customer, at=arrival + delay)
        kinds = itertools.cycle(itertools.product(("large", "dust", "small"), ("USDC", "ETH", "USDC", "BLK")))
        for kind, asset in itertools.islice(kinds, self.size.deposits - 1 - 2 * self.size.repeats):
            amounts = {"large": self.amount(asset, 2, 9), "small": self.amount(asset, 0.1, 0.9), "dust": 1}
            self.add("chain.deposit", self.pick(*self.customers), asset, amounts[kind])

    def decoys(self) -> None:
        for decoy in DECOYS:
            self.add("chain.decoy", self.pick(*self.customers), decoy)

    def withdrawals(self) -> None:
        usual = itertools.cycle([Plan.SMALL] * 9 + [Plan.APPROVED])
        for plan in itertools.islice(itertools.chain(SPECIAL_WITHDRAWALS, usual), self.size.withdrawals):
            asset = self.pick("ETH", "USDC", "USDC")
            if plan in (Plan.PATIENT, Plan.IMPATIENT):
                # Any two of these exceed the budget.
                self.add("withdraw", plan, "BLK", BLK_BUDGET * 2 // 3, at=self.pick(0, 1) + (plan is Plan.IMPATIENT))
            elif plan.needs_approval():
                early = self.random.randrange(self.size.rounds - 3)
                self.add("withdraw", plan, asset, self.amount(asset, APPROVAL_FACTOR + 1, 50), at=early)
            else:
                self.add("withdraw", plan, asset, self.amount(asset, 0.1, APPROVAL_FACTOR))

    def faults(self) -> None:
        self.add("sender.kill")
        for writes in (WRITES, ("sweep", "fund", "release")):
            self.add("sender.kill", f"{self.pick(*writes)}.{self.pick('before', 'after')}")
        self.add("books.follow")
        self.add("books.kill_at_next_credit")
        self.add("chain.drop_pool")
        self.add("reorganise", self.pick(1, 2), self.pick(*self.customers), self.pick("ETH", "BLK"))
        self.end(self.add("chain.set_base_fee", SPIKE_BASE_FEE), "chain.set_base_fee", USUAL_BASE_FEE)
        self.end(self.add("books.receiver.fail", self.pick("before", "after")), "books.receiver.fail", None)
        self.end(self.add("sender.set_provider", "down"), "sender.set_provider", "up")
        self.end(self.add("nodes_down", self.pick(*NODES)), "nodes_down")

    def endpoint_faults(self) -> None:
        """One endpoint stays honest, because two that tell the same lie cannot be found out."""
        liar = self.pick(0, 1)
        for _ in range(self.size.repeats):
            self.end(self.add("endpoints.impair", self.pick(*LIES), [liar]), "endpoints.repair")
            self.end(self.add("endpoints.impair", self.pick(*ENDPOINT_FAULTS), [self.pick(0, 1)]), "endpoints.repair")


def generate(seed: int, size: Size) -> list[Step]:
    generator = Generator(seed, size)
    generator.deposits()
    generator.withdrawals()
    for _ in range(size.repeats):
        generator.decoys()
        generator.faults()
    generator.endpoint_faults()
    generator.add("books.lose_state", at=generator.random.randrange(size.rounds // 2, size.rounds))
    for number in range(size.rounds):
        generator.add("work", at=number)
        generator.add("chain.mine", generator.pick(1, 2, 3, 3), at=number)
    return list(itertools.chain(*generator.rounds))
