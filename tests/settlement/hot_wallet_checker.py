"""Judges the history of an exchange. It compares the records with the chain, and shares no code with the product."""

from collections import Counter, defaultdict
from dataclasses import dataclass
from itertools import chain
from typing import Any

from hot_wallet_policy import KEY, MAX_FEE, MAX_GAS_PRICE, THRESHOLDS, TOKENS, whole
from hot_wallet_records import Plan, Records
from hot_wallet_truth import Move, Transaction, Truth
from payments_checker import Transfer, check_payments, require
from payments_ledger import Terms
from settlement import CHAIN

# When a transaction is signed, at most the block this far below its own is final.
FINAL_DEPTH = 3
ROUTES = {"treasury": ("stranger", "customer", "approval"), "customer": ("treasury",), "approval": ("stranger",)}
ENDINGS = {
    Plan.SMALL: ["paid"],
    Plan.RISKY: ["refused"],
    Plan.PATIENT: ["paid"],
    Plan.IMPATIENT: ["refused", "paid"],
    Plan.APPROVED: ["paid"],
    Plan.REJECTED: ["refused"],
    Plan.CANCELLED: ["cancelled"],
    Plan.REGRETTED: ["cancelled", "paid"],
}


def kind(event: Any) -> str:
    return event["type"].removeprefix("tally.deposit.").removesuffix(".v1")


def unique(events: list[Any], wanted: str) -> list[Any]:
    """The data of the events of one kind, as a ledger has them that recognises a repeat by its ID."""
    return list({event["id"]: event["data"] for event in events if kind(event) == wanted}.values())


def held(history: list[Transaction], address: str, asset: str, block: int) -> int:
    """A customer's balance after a block."""
    units = 0
    for each in (each for each in history if each.block <= block):
        if each.move and each.move.asset == asset:
            units += each.move.units if each.move.payee == address else -each.move.units
        if each.sender == address and asset == "ETH":
            units -= each.fee
    return units


@dataclass
class Checker:
    truth: Truth
    records: Records

    def check(self) -> None:
        """Checks what must hold at all times. Call it before each new block, which could make an early claim true."""
        self._check_events()
        self._check_routes()
        for address, history in self._customers().items():
            self._check_sweeps(address, history)
        self._check_fundings()
        self._check_withdrawals()
        self._check_own_payments()

    def check_end(self, balances: dict[tuple[str, str], int]) -> None:
        """The faults have ended, the sender has nothing left to do, and all transactions are final."""
        self.check()
        self._check_all_reported()
        for name, plan in self.records.plans.items():
            status = self.records.outbox[name]
            require(status["state"] in ENDINGS[plan], f"a withdrawal has the wrong ending for {plan}: {status}")
        self._check_all_swept(balances)
        self._check_books(balances)

    def deposits(self) -> dict[str, Transaction]:
        return {each.hash: each for each in self.truth.between("stranger", "customer") if not each.move.is_internal}

    def _internal_transfers(self) -> Counter[str]:
        units: Counter[str] = Counter()
        for each in self.truth.between("stranger", "customer"):
            units[each.move.payee] += each.move.units * each.move.is_internal
        return units

    def _check_events(self) -> None:
        deposits = self.deposits()
        internal = self._internal_transfers()
        ids: dict[str, tuple[str, str]] = {}
        for events in (self.records.webhooks[:], list(chain(*self.records.lists))):
            credited = set()
            for event in events:
                data = event["data"]
                address = data["address"].lower()
                require(self.truth.role(address) == "customer", f"an event is not about a customer: {event}")
                match kind(event):
                    case "final":
                        self._check_credit(data, deposits.get(data["transaction"]))
                        both = (event["id"], data["deposit"])
                        require(ids.setdefault(data["transaction"], both) == both, f"credited twice: {event}")
                        credited.add((data["deposit"], data["block_hash"], data["units"]))
                    case "removed":
                        removed = (data["deposit"], data["block_hash"], data["units"])
                        require(removed not in credited, f"removed after its credit: {event}")
                    case "review":
                        is_increase = "transaction" not in data and data["asset"] == "ETH"
                        require(is_increase and int(data["units"]) <= internal[address], f"a needless review: {event}")

            # Across all state files, the same coins are new at most once.
            new: Counter[str] = Counter()
            for data in unique(events, "review"):
                if data["cause"] != "possible_repeat":
                    require(data["cause"] == "unexplained_increase", f"a review has the wrong cause: {data}")
                    new[data["address"].lower()] += int(data["units"])
            require(new <= internal, f"an increase was repeated as a new one: {new}")
        for events in self.records.lists:
            require(len({event["id"] for event in events}) == len(events), "the list repeats an event")

    def _check_credit(self, data: Any, deposit: Transaction | None) -> None:
        require(deposit, f"credited without a deposit: {data}")
        require(deposit.block <= self.truth.final_block, f"credited before it was final: {data}")
        move = Move(data["asset"], data["sender"].lower(), data["address"].lower(), int(data["units"]))
        others = {"key": KEY, "chain": CHAIN, "path": self.truth.paths[move.payee], "block": deposit.block}
        others["amount"] = whole(move.units, move.asset)
        require(move == deposit.move and others.items() <= data.items(), f"credited wrongly: {data} for {deposit}")

    def _check_all_reported(self) -> None:
        listed = self.records.lists[-1]
        for events in (self.records.webhooks, listed):
            by_deposit = {data["deposit"]: data["transaction"] for data in unique(events, "final")}
            missing = self.deposits().keys() - by_deposit.values()
            require(not missing, f"never credited: {missing}")
        undelivered = {event["id"] for event in listed} - {event["id"] for event in self.records.webhooks}
        require(not undelivered, f"listed, but never delivered: {undelivered}")
        last = {event["data"]["deposit"]: event for event in listed}
        pending = [event for event in last.values() if kind(event) == "seen"]
        require(not pending, f"neither final nor removed: {pending}")
        reviewed: Counter[str] = Counter()
        for data in unique(listed, "review"):
            reviewed[data["address"].lower()] += int(data["units"])
        require(reviewed == self._internal_transfers(), f"the reviews differ from the internal transfers: {reviewed}")

    def _check_routes(self) -> None:
        payees = {terms.payee for terms in self.records.payments.values()}
        for each in self.truth.transactions:
            payer = self.truth.role(each.sender)
            if each.move and payer != "stranger":
                payee = self.truth.role(each.move.payee)
                is_known = payee != "stranger" or each.move.payee in payees
                require(payee in ROUTES[payer] and is_known, f"nobody has asked for {each}")

    def _customers(self) -> dict[str, list[Transaction]]:
        """The transactions that concern each customer's address."""
        histories = defaultdict(list)
        for each in self.truth.transactions:
            for address in {each.sender, each.blocked, each.move and each.move.payee}:
                if self.truth.role(address) == "customer":
                    histories[address].append(each)
        return histories

    def _check_sweeps(self, address: str, history: list[Transaction]) -> None:
        blocked_at = next((each.block for each in history if each.blocked), None)
        unblocked = (each.block for each in history if not blocked_at or each.block < blocked_at)
        could_simulate = any(held(history, address, "BLK", block) >= THRESHOLDS["BLK"] for block in unblocked)
        is_funded = False
        has_failed = False
        for each in (each for each in history if each.sender in self.truth.paths):
            final = {asset: held(history, address, asset, each.block - FINAL_DEPTH) for asset in THRESHOLDS}
            due = {asset for asset, units in final.items() if units >= THRESHOLDS[asset]}
            # After a failed sweep, fees may be spent only on the other assets.
            if has_failed or not could_simulate:
                due.discard("BLK")
            facts = f"{each} at {self.truth.paths[address]}, which has {history}"
            # Gas may exceed the cap, so that its nonce does not hold up withdrawals.
            require(
                each.gas_price <= MAX_GAS_PRICE or each.sender != address, f"the gas price is above the cap: {facts}"
            )
            if each.sender != address:
                require(not is_funded, f"funded twice for one sweep: {facts}")
                require(due.intersection(TOKENS), f"funded with nothing to sweep: {facts}")
                require(each.move.asset == "ETH" and each.move.units <= MAX_FEE, f"funded with too much: {facts}")
            elif each.move:
                is_due = each.move.asset in due and each.move.units <= final[each.move.asset]
                require(is_due, f"swept dust, or funds that were not final: {facts}")
            else:
                require(blocked_at and "BLK" in due, f"a fee was wasted: {facts}")
            is_funded = each.sender != address
            has_failed |= not each.has_succeeded

    def _check_all_swept(self, balances: dict[tuple[str, str], int]) -> None:
        blocked = {each.blocked for each in self.truth.transactions}
        reported = {row["address"].lower() for row in self.records.last_sweep["failed"]}
        require(reported <= blocked, f"a sound address is not swept: {self.records.last_sweep['failed']}")
        for (address, asset), units in balances.items():
            if self.truth.role(address) == "customer" and units >= THRESHOLDS[asset]:
                require(address in reported, f"neither swept nor reported: {asset} at {self.truth.paths[address]}")

    def _check_fundings(self) -> None:
        funded: Counter[tuple[str, str]] = Counter()
        for each in self.truth.between("treasury", "approval"):
            allowed: Counter[str] = Counter()
            for name, decision in self.records.decisions.items():
                if decision.address == each.move.payee and decision.block < each.block:
                    # A withdrawal that is not approved can need gas for a filler.
                    allowed["ETH"] += MAX_FEE
                    terms = self.records.payments[name]
                    allowed[terms.asset] += terms.units * decision.is_approval
            account = (each.move.payee, each.move.asset)
            funded[account] += each.move.units
            require(funded[account] <= allowed[each.move.asset], f"funded beyond the approvals: {each}")

    def _check_withdrawals(self) -> None:
        paid = defaultdict(list)
        for each in self.truth.between("treasury", "stranger") + self.truth.between("approval", "stranger"):
            terms = Terms(each.move.asset, each.move.payee, each.move.units)
            paid[terms.payee].append(Transfer(terms, each.hash, each.block))
        for terms in self.records.payments.values():
            check_payments(self.records, terms, paid[terms.payee], self.truth.final_block)

    def _check_own_payments(self) -> None:
        """A sweep or a funding has a true state too."""
        final = {each.hash: each.move for each in self.truth.transactions if each.block <= self.truth.final_block}
        for status in self.records.outbox.values():
            if status["state"] == "paid":
                move = final.get(status["transaction"])
                stated = (status["asset"], status["from"].lower(), status["to"].lower(), status["amount"])
                actual = move and (move.asset, move.payer, move.payee, whole(move.units, move.asset))
                require(stated == actual, f"the outbox has {status}, but the chain has {move}")

    def _check_books(self, balances: dict[tuple[str, str], int]) -> None:
        report = self.records.reports[-1].document
        require(report["verdict"] == "reconciled", f"not reconciled: {report['findings']} {report['doubts']}")
        books = self.books()
        actual: Counter[str] = Counter()
        for (_, asset), units in balances.items():
            actual[asset] += units
        require(books == actual, f"the books have {books}, but the chain has {actual}")
        stated = {(row["address"].lower(), row["asset"], row["amount"]) for row in report["address_balances"]}
        true = {(address, asset, whole(units, asset)) for (address, asset), units in balances.items()}
        require(stated == true, f"the report's balances differ from the chain's: {stated ^ true}")
        cited = {status["transaction"] for status in self.records.outbox.values() if status["state"] == "paid"}
        for each in self.truth.transactions:
            if each.move and each.sender in self.truth.paths:
                require(each.hash in cited, f"no paid row of the outbox has {each}")

    def books(self) -> Counter[str]:
        """What the exchange holds according to its records. The fees are those of the transactions that they name."""
        books: Counter[str] = Counter()
        for (_, asset), units in self.truth.opening.items():
            books[asset] += units
        for gift in self.truth.between("stranger", "approval"):
            books[gift.move.asset] += gift.move.units
        for data in unique(self.records.webhooks, "final") + unique(self.records.lists[-1], "review"):
            books[data["asset"]] += int(data["units"])
        for name, terms in self.records.payments.items():
            if self.records.outbox[name]["state"] == "paid":
                books[terms.asset] -= terms.units
        named = {row["transaction"] for row in self.records.reports[-1].document["requests"]}
        books["ETH"] -= sum(each.fee for each in self.truth.transactions if each.hash in named)
        return books
