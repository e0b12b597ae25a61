"""Tests the checker: it must notice each error that is planted in a copy of a sound history."""

import copy
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from hot_wallet_checker import Checker, kind
from hot_wallet_policy import MAX_GAS_PRICE, THRESHOLDS
from hot_wallet_records import Plan
from hot_wallet_truth import Move, Transaction
from payments_checker import Violation
from payments_ledger import Claim


class Forgery:
    def __init__(self, checker: Checker, balances: dict[tuple[str, str], int]) -> None:
        self.truth = replace(checker.truth, transactions=checker.truth.transactions[:])
        self.records = copy.deepcopy(replace(checker.records, calls={}, reports=checker.records.reports[-1:]))
        self.balances = dict(balances)
        self.credit = next(event for event in self.records.webhooks if kind(event) == "final")
        # The last customer has one deposit, of exactly the threshold.
        *_, self.customer = (address for address in self.truth.paths if self.truth.role(address) == "customer")
        (self.gas,) = (each for each in self.truth.between("treasury", "customer") if each.move.payee == self.customer)
        (self.sweep,) = (each for each in self.truth.transactions if each.sender == self.customer)
        self.funding = self.truth.between("treasury", "approval")[0]
        self.approved = next(name for name, plan in self.records.plans.items() if plan is Plan.APPROVED)

    def post(self, **members: Any) -> None:
        self.records.webhooks.append(self.credit | members)

    def post_data(self, **data: Any) -> None:
        self.post(data=self.credit["data"] | data)

    def lose_credit(self) -> None:
        self.records.webhooks = [event for event in self.records.webhooks if event["id"] != self.credit["id"]]

    def lose_reviews(self) -> None:
        self.records.lists[-1] = [event for event in self.records.lists[-1] if kind(event) != "review"]

    def leave_pending(self) -> None:
        self.post(id="new", type="tally.deposit.seen.v1", data=self.credit["data"] | {"deposit": "new"})
        self.records.lists[-1].append(self.records.webhooks[-1])

    def change(self, old: Transaction, **fields: Any) -> None:
        self.truth.transactions[self.truth.transactions.index(old)] = replace(old, **fields)

    def repeat(self, old: Transaction, **fields: Any) -> None:
        self.truth.transactions.insert(self.truth.transactions.index(old), replace(old, hash="new", **fields))

    def fund_dust(self) -> None:
        dust = replace(self.gas, sender="stranger", move=Move("USDC", "stranger", self.customer, 1), hash="dust")
        self.truth.transactions += [dust, replace(self.gas, block=self.truth.final_block + 10)]

    def sweep_approval_address(self) -> None:
        address = self.funding.move.payee
        self.repeat(self.sweep, sender=address, move=replace(self.sweep.move, payer=address))


# Each error, under the words with which the checker must report it.
ERRORS: dict[str, Callable[[Forgery], object]] = {
    "credited twice": lambda it: it.post(id="new"),
    "credited without a deposit": lambda it: it.post_data(transaction=it.gas.hash),
    "credited wrongly": lambda it: it.post_data(units=str(int(it.credit["data"]["units"]) + 1)),
    "credited before it was final": lambda it: setattr(it.truth, "final_block", it.credit["data"]["block"] - 1),
    "not about a customer": lambda it: it.post_data(address=it.funding.move.payee),
    "removed after its credit": lambda it: it.post(type="tally.deposit.removed.v1"),
    "never credited": Forgery.lose_credit,
    "the reviews differ": Forgery.lose_reviews,
    "neither final nor removed": Forgery.leave_pending,
    "funded twice": lambda it: it.repeat(it.gas),
    "funded with nothing to sweep": Forgery.fund_dust,
    "above the cap": lambda it: it.change(it.sweep, gas_price=MAX_GAS_PRICE + 1),
    "funds that were not final": lambda it: it.change(it.sweep, move=replace(it.sweep.move, units=10**9)),
    "neither swept nor reported": lambda it: it.balances.update({(it.customer, "USDC"): THRESHOLDS["USDC"]}),
    "funded beyond the approvals": lambda it: it.change(it.funding, block=0),
    "nobody has asked for": Forgery.sweep_approval_address,
    "paid twice": lambda it: it.repeat(it.truth.between("approval", "stranger")[0]),
    "called unpaid, but paid": lambda it: it.records.claims.add(Claim(it.approved, "cancelled")),
    "the books have": lambda it: it.change(it.gas, fee=it.gas.fee + 1),
    "the report's balances differ": lambda it: it.records.reports[-1].document["address_balances"].pop(),
}


def check_checker(checker: Checker, balances: dict[tuple[str, str], int]) -> None:
    for words, plant in ERRORS.items():
        forgery = Forgery(checker, balances)
        plant(forgery)
        try:
            Checker(forgery.truth, forgery.records).check_end(forgery.balances)
        except Violation as violation:
            assert words in str(violation), f"expected '{words}': {violation}"
        else:
            raise AssertionError(f"the checker has missed a planted error: {words}")
