"""Judges a random history. The truth is what anvil and the processor have, and nothing here calls the product."""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from eth_utils import keccak
from payments_ledger import START_OF_PASS, UNPAID, Ledger, Report, Terms
from processor import Processor

EVENTS = {
    "0x" + keccak(text=signature).hex(): signature.partition("(")[0]
    for signature in (
        "Transfer(address,address,uint256)",
        "Approval(address,address,uint256)",
        "AuthorizationUsed(address,bytes32)",
        "Adjusted(address,uint256,uint256)",
    )
}
BALANCE_OF = "0x70a08231"
# No history leaves too little of these for a payment.
AMPLE_ASSETS = ("ETH", "USDC", "FEE")


class Violation(AssertionError):
    """The product has broken a promise."""


def require(condition: object, message: str) -> None:
    if not condition:
        raise Violation(message)


@dataclass(frozen=True)
class Transfer:
    """Value that has left one of our addresses."""

    terms: Terms
    transaction: str
    block: int


@dataclass(frozen=True)
class Loss:
    """A decrease of a balance that no payment has asked for, or a use of the key that permits one."""

    kind: str
    """Either "transaction" or "message", which our key has signed; or "outflow"; or "silent", without a transfer."""
    address: str
    transaction: str
    block: int

    def is_signed(self) -> bool:
        return self.kind in ("transaction", "message")

    def findings(self, report: Any) -> list[Any]:
        if self.kind == "silent":
            unplaced = (finding for finding in report["findings"] if not finding["transaction"])
            return [each for each in unplaced if self.address in each["detail"].lower() and "ODD" in each["detail"]]
        return [finding for finding in report["findings"] if finding["transaction"] == self.transaction]


class Truth:
    """What has happened to our addresses, on the present chain and on the branches that it has abandoned."""

    def __init__(self, rpc: Callable[..., Any], addresses: list[str], tokens: dict[str, str], thief: str) -> None:
        self._rpc = rpc
        self._addresses = {address.lower() for address in addresses}
        self._tokens = tokens
        self._symbols = {contract.lower(): symbol for symbol, contract in tokens.items()}
        self._thief = thief.lower()
        self._branches: dict[str, list[Transfer | Loss]] = {self._header("finalized")["hash"]: []}

    def update(self) -> None:
        head = self._header("latest")
        self.head = int(head["number"], 16)
        self.final_block = int(self._header("finalized")["number"], 16)
        facts = self._facts_until(head["hash"])
        self.transfers = [fact for fact in facts if isinstance(fact, Transfer)]
        self.losses = self.losses_until(head["hash"])

    def losses_until(self, block_hash: str) -> list[Loss]:
        return [fact for fact in self._branches.get(block_hash, []) if isinstance(fact, Loss)]

    def losses_on_any_branch(self) -> set[Loss]:
        return {loss for block_hash in self._branches for loss in self.losses_until(block_hash)}

    def balance(self, address: str, asset: str) -> Decimal:
        if asset == "ETH":
            return Decimal(int(self._rpc("eth_getBalance", address, "latest"), 16)).scaleb(-18)
        call = {"to": self._tokens[asset], "data": BALANCE_OF + address[2:].zfill(64)}
        return Decimal(int(self._rpc("eth_call", call, "latest"), 16)).scaleb(-6)

    def _header(self, tag: str) -> Any:
        return self._rpc("eth_getBlockByNumber", tag, False)

    def _facts_until(self, block_hash: str) -> list[Transfer | Loss]:
        if block_hash not in self._branches:
            block = self._rpc("eth_getBlockByHash", block_hash, True)
            new = [fact for transaction in block["transactions"] for fact in self._read(transaction)]
            self._branches[block_hash] = self._facts_until(block["parentHash"]) + new
        return self._branches[block_hash]

    def _read(self, transaction: Any) -> Iterator[Transfer | Loss]:
        receipt = self._rpc("eth_getTransactionReceipt", transaction["hash"])
        place = (transaction["hash"], int(receipt["blockNumber"], 16))
        sender = transaction["from"]
        moves = []
        if sender in self._addresses and receipt["status"] == "0x1":
            moves.append((sender, Terms("ETH", transaction["to"], int(transaction["value"], 16))))
        for log in receipt["logs"]:
            owner = "0x" + log["topics"][1][-40:]
            if owner not in self._addresses or log["address"] not in self._symbols:
                continue
            match EVENTS[log["topics"][0]]:
                case "Transfer":
                    payee = "0x" + log["topics"][2][-40:]
                    moves.append((owner, Terms(self._symbols[log["address"]], payee, int(log["data"], 16))))
                case "Approval" | "AuthorizationUsed":
                    yield Loss("message", owner, *place)
                case "Adjusted" if int(log["data"][66:], 16) < int(log["data"][:66], 16):
                    yield Loss("silent", owner, *place)
        for owner, terms in moves:
            if terms.units and terms.payee == self._thief:
                yield Loss("transaction" if owner == sender else "outflow", owner, *place)
            elif terms.units:
                yield Transfer(terms, *place)


def check_payments(ledger: Ledger, terms: Terms, transfers: list[Transfer], final_block: int) -> None:
    """Checks the payments with these terms together, because the chain cannot tell them apart."""
    names = {name for name, ordered in ledger.payments.items() if ordered == terms}
    claims = [claim for claim in ledger.claims if claim.name in names]
    facts = f"{sorted(names)}: the programs said {claims}, and the chain has {transfers}"
    require(len(transfers) <= len(names), f"paid twice: {facts}")

    paid = {(claim.name, claim.evidence) for claim in claims if claim.state == "paid"}
    final = {each.transaction for each in transfers if each.terms == terms and each.block <= final_block}
    cited = {transaction for _, transaction in paid}
    require(cited <= final, f"called paid without a final transfer: {facts}")
    require(len(cited) == len(paid), f"one transfer has settled two payments: {facts}")
    require(len(dict(paid)) == len(paid), f"two transfers have settled one payment: {facts}")

    unpaid = {claim.name for claim in claims if claim.state in UNPAID}
    require(len(transfers) <= len(names - unpaid), f"called unpaid, but paid: {facts}")
    require(unpaid.isdisjoint(dict(paid)), f"called both paid and unpaid: {facts}")
    if terms.asset in AMPLE_ASSETS:
        reasons = {claim.reason for claim in claims}
        require(reasons.isdisjoint(("WOULD_REVERT", "INSUFFICIENT_FUNDS")), f"a sound payment was refused: {facts}")
    require(all(claim.reason != "NONCE_UNTRACED" for claim in claims), f"a transaction was overlooked: {facts}")


class Checker:
    def __init__(self, truth: Truth, processor: Processor, ledger: Ledger) -> None:
        self._truth = truth
        self._processor = processor
        self._ledger = ledger
        self._reports_checked = 0

    def check(self) -> None:
        """Checks what must hold at all times. It must see every block, so call it after each step."""
        self._truth.update()
        for terms in set(self._ledger.payments.values()):
            check_payments(self._ledger, terms, self._transfers_for(terms), self._truth.final_block)
        for calls in self._ledger.calls.values():
            self._check_stops(calls)
        self._check_cards()
        for report in self._ledger.reports[self._reports_checked :]:
            self._check_losses(report)
            self._check_requests(report.document)
        self._reports_checked = len(self._ledger.reports)
        is_stolen = any(loss.is_signed() for loss in self._truth.losses_on_any_branch())
        require(is_stolen or not self._ledger.automatic_freezes, "the key was frozen, although no thief has used it")

    def check_end(self) -> None:
        """Checks the last report. The faults have ended, all transactions are final, and all findings are accepted."""
        report = self._ledger.reports[-1].document
        unknown = [row for row in report["requests"] if row["status"] == "unknown"]
        require(report["verdict"] == "reconciled", f"the books cannot be closed: {report['doubts']} {unknown}")
        for loss in filter(Loss.is_signed, self._truth.losses):
            states = {freeze["state"] for finding in loss.findings(report) for freeze in finding["freezes"]}
            has_frozen = states & {"frozen", "already_frozen"}
            require(has_frozen and ("frozen" not in states or self._ledger.automatic_freezes), f"no freeze for {loss}")
        for row in report["address_balances"]:
            balance = self._truth.balance(row["address"], row["asset"])
            require(Decimal(row["amount"]) == balance, f"the chain has {balance}, but the report has {row}")
        has_fees = any(transfer.terms.asset == "FEE" for transfer in self._truth.transfers)
        has_two_outboxes = all(self._ledger.calls.values())
        if not (self._truth.losses_on_any_branch() or has_fees or has_two_outboxes):
            require(not report["findings"], f"findings without a cause: {report['findings']}")

    def _transfers_for(self, terms: Terms) -> list[Transfer]:
        return [transfer for transfer in self._truth.transfers if transfer.terms.payee == terms.payee]

    def _check_stops(self, calls: list[tuple[float, Any]]) -> None:
        """A pass that had begun before a freeze or a cancellation may still broadcast."""
        pass_began = 0.0
        for at, call in calls:
            if call["method"] == START_OF_PASS:
                pass_began = at
            if call["method"] != "eth_sendRawTransaction":
                continue
            for stop in self._ledger.stops:
                if stop.since < pass_began and at < stop.until:
                    names = self._payments_in(call["params"][0])
                    require(stop.payment not in names, f"{stop.payment} was broadcast after its cancellation")
                    require(stop.payment or not names, f"{names} was broadcast while the key was frozen")

    def _payments_in(self, raw: str) -> list[str]:
        return [name for name, terms in self._ledger.payments.items() if terms.payee[2:] in raw]

    def _check_cards(self) -> None:
        keys = self._processor.keys
        orders = [body["reference"] for body in self._processor.charges]
        # A processor charges only for the first request with each idempotency key.
        charges = {f"charge-{index + 1}": orders[index] for index in map(keys.index, keys)}
        for order, count in Counter(charges.values()).items():
            require(count == 1, f"{order} was charged {count} times")
        for order, count in Counter(orders).items():
            require(count <= self._ledger.forwards[order], f"a request for {order} reached the processor twice")
        for claim in self._ledger.card_claims:
            if claim.state == "paid":
                require(charges.get(claim.evidence) == claim.name, f"{claim}, but the processor has {charges}")
            else:
                require(claim.name not in charges.values(), f"{claim}, but the card was charged")

    def _check_losses(self, report: Report) -> None:
        document = report.document
        is_reconciled = document["verdict"] == "reconciled"
        if report.is_current:
            losses = self._truth.losses
            final_block = self._truth.final_block
        elif is_reconciled:
            (covered,) = document["chains"]
            losses = self._truth.losses_until(covered["last_block_hash"])
            final_block = covered["final_block"] or 0
            # With `--follow`, balances are read less often than blocks, and the report says when.
            read_at = min((row["block"] for row in document["balances"]), default=final_block)
            losses = [loss for loss in losses if loss.kind != "silent" or loss.block <= read_at]
        else:
            return
        for loss in losses:
            # The signature of a transaction is proof at once. Other evidence counts when it is final.
            if loss.kind == "transaction" or (is_reconciled and loss.block <= final_block):
                require(loss.findings(document), f"{document['verdict']}, with no finding for {loss}")
        if is_reconciled:
            require(all(finding["accepted"] for finding in document["findings"]), "reconciled, with an open finding")

    def _check_requests(self, report: Any) -> None:
        """Each request's note is the name of its payment. Fillers have other notes."""
        rows = [row for row in report["requests"] if row["note"] in self._ledger.payments]
        settled: dict[str, str] = {}
        for row in (row for row in rows if row["status"] == "paid"):
            transfers = self._transfers_for(self._ledger.payments[row["note"]])
            final = [transfer.transaction for transfer in transfers if transfer.block <= self._truth.final_block]
            require(row["transaction"] in final, f"the reconciler says paid without a final transfer: {row}")
            other = settled.setdefault(row["transaction"], row["note"])
            require(other == row["note"], f"the reconciler settles {other} and {row['note']} with one transfer")
        if report["verdict"] != "reconciled":
            return
        for transfer in self._truth.transfers:
            is_due = transfer.block <= (report["chains"][0]["final_block"] or 0)
            require(transfer.transaction in settled or not is_due, f"reconciled, but no request is paid by {transfer}")
