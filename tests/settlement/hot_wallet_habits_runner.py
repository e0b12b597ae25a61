"""Runs one short history on a new chain and key, and checks each report against what the endpoints permit."""

import json
import threading
from collections import Counter
from contextlib import ExitStack
from typing import Any

import cluster
from hot_wallet_chain import MULTICALL, payment
from hot_wallet_habits_generator import (
    CUSTOMERS,
    ENDPOINTS,
    FIRST_CUSTOMERS,
    KEPT_BLOCKS,
    OPEN_BLOCKS,
    OUTAGES,
    Setup,
    Step,
)
from hot_wallet_habits_ledger import Account, Breach, Ledger, Transfer, require
from hot_wallet_lies import inflate_tokens
from hot_wallet_policy import TOKENS
from payments_callers import ANY_EXIT
from payments_chain import Miner
from rpc_habits import ImperfectNode
from settlement import CHAIN, ETHER, FAUCET, TOKEN, USDC, VENDOR, Anvil, Key, Program, Reconciler
from settlement_send import Sender, new_id

# Both pass their coins to the address in the call's data. The second then reverts.
FORWARDER, REVERTER = "0x" + "f0" * 20, "0x" + "f1" * 20
FORWARD = "0x6000600060006000346000355af1"
# More blocks than honest endpoints differ by.
CLEAR_LAG = 8
# Far more passes than the sender needs to notice a final block.
SENDER_PASSES = 40
SWEEP = {"thresholds": {"ETH": "1", "USDC": "100"}, "max_gas_price": "50"}


class Runner:
    def __init__(self, stack: ExitStack, setup: Setup, key: Key, journal: list[str]) -> None:
        self.ledger = Ledger()
        self.habit = "none"
        self._setup = setup
        self._journal = journal
        self._impaired: list[int] = []
        self._impaired_at = 0
        self._old_customers: list[str] = []
        self._true_findings = {"uncertain_deposits"} if setup.discards_state else set()
        self._swept: Counter[Account] = Counter()
        self._cursor = "0"
        self._uncounted: list[Transfer] = []
        self._report: Any = None
        self._is_state_lost = False

        self._anvil = stack.enter_context(Anvil())
        self._prepare_chain(key)
        self._turn = threading.RLock()
        self._nodes = [stack.enter_context(ImperfectNode(self._anvil.url, self._turn)) for _ in range(ENDPOINTS)]
        for node in self._nodes:
            node.states_kept = KEPT_BLOCKS if setup.discards_state else None
            node.logs_coins = setup.coin_transfers == "logs"

        self._configure(key)
        self._following = stack.enter_context(ExitStack())
        self._follower: Program | None = None

    def _prepare_chain(self, key: Key) -> None:
        rows = cluster.shared().tally(f"key addresses {key.name} --chain evm --count {CUSTOMERS}")["addresses"]
        self._addresses = [row["address"].lower() for row in rows]
        self._anvil.rpc("anvil_setCode", FORWARDER, FORWARD)
        self._anvil.rpc("anvil_setCode", REVERTER, f"{FORWARD}60006000fd")
        if self._setup.has_multicall:
            Miner(self._anvil, key).place(MULTICALL, "Multicall")
            self._anvil.automine(True)
        self._anvil.fund(key.address())
        self._first_block = self._start = self._anvil.head()

    def _configure(self, key: Key) -> None:
        self._customers: list[str] = []
        self._rpc = [{"name": f"endpoint-{index}", "url": node.url} for index, node in enumerate(self._nodes)]
        endpoints = {"rpc": self._rpc} | ({"quorum": 2} if self._setup.has_quorum else {})
        self._sender = Sender(self._anvil, key, **endpoints)
        self._reconciler = Reconciler(self._anvil, key, interval="200ms")
        (self._key,) = self._reconciler.config["key"]
        (chain,) = self._reconciler.config["chain"]
        chain |= endpoints
        if source := self._setup.coin_transfers:
            chain |= {"coin_transfers": source, "coin_transfers_from": self._setup.coin_transfers_from}

    def step(self, step: Step) -> None:
        self._journal.append(f"block {self._anvil.head()}: {step}")
        getattr(self, step[0])(*step[1:])
        head = self._anvil.head()
        for transfer in self.ledger.transfers:
            transfer.is_owed |= transfer.account[0] in self._customers and transfer.block > self._start
            is_stateless = self._setup.discards_state and transfer.block <= head - KEPT_BLOCKS
            if is_stateless and transfer.is_internal and self._setup.coin_transfers == "traces":
                transfer.is_ordinary = False
        if self._setup.follows and self._report and step[0] in ("deposit", "mine"):
            self._follow()

    def _follow(self) -> None:
        self._follower = self._follower or self._following.enter_context(self._reconciler.follow())
        later = self._passes() + 2
        self._follower.wait_for("a pass", lambda: self._passes() >= later)

    def _stop(self) -> None:
        self._following.close()
        self._follower = None

    def _passes(self) -> int:
        """Each pass of either program asks for the head. This counts at an endpoint that answers."""
        return self._nodes[self._impaired[0] - 1 if self._impaired else 0].head_requests

    def _final_block(self) -> int:
        return self._anvil.head() - OPEN_BLOCKS

    # The chain

    def mine(self, blocks: int) -> None:
        with self._turn:
            self._anvil.mine(blocks)

    def deposit(self, customer: int, payer: str, units: int) -> None:
        address = self._addresses[customer]
        asset = "USDC" if payer == "token" else "ETH"
        internal = {
            "contract": {"to": FORWARDER, "data": f"0x{address[2:]:0>64}", "value": hex(units)},
            "destructed contract": {"data": f"0x73{address[2:]}ff", "value": hex(units)},
        }.get(payer)
        is_stray = self.habit == "two blocks" and payer == "coin"
        with self._turn:
            if is_stray:
                self.mine(1)
            receipt = self._anvil.transact(**internal or payment(address, asset, units), gas=hex(200_000))
            if is_stray:
                self._list_in_parent(receipt)

        block = int(receipt["blockNumber"], 16)
        is_ordinary = not internal or bool(self._setup.coin_transfers and block >= self._setup.coin_transfers_from)
        transfer = Transfer((address, asset), units, receipt["transactionHash"], block, bool(internal), is_ordinary)
        self.ledger.transfers.append(transfer)

    def _list_in_parent(self, receipt: Any) -> None:
        block = self._anvil.rpc("eth_getBlockByHash", receipt["blockHash"], True)
        for node in self._nodes:
            node.strays[block["parentHash"]] = block["transactions"][0]
        self._true_findings.add("unverified_activity")

    def reverted_deposit(self) -> None:
        fields = {"from": FAUCET, "to": REVERTER, "data": f"0x{self._addresses[0][2:]:0>64}", "value": hex(ETHER)}
        with self._turn:
            self._anvil.receipt(self._anvil.rpc("eth_sendTransaction", fields | {"gas": hex(200_000)}))

    def reorganise(self) -> None:
        """Removes the last deposit."""
        with self._turn:
            self._anvil.reorganise(1)
            for node in self._nodes:
                node.strays.pop(self._anvil.rpc("eth_getBlockByNumber", "latest", False)["parentHash"], None)
        self.ledger.transfers.pop()

    def _balances(self) -> Counter[Account]:
        accounts = ((address, asset) for address in self._addresses for asset in SWEEP["thresholds"])
        return Counter({account: self._anvil.balance(account[0], TOKENS.get(account[1])) for account in accounts})

    # The endpoints

    def impair(self, habit: str, indices: list[int]) -> None:
        self.habit = habit
        self._impaired = indices
        self._impaired_at = head = self._anvil.head()
        self._old_customers = list(self._customers)
        for node in (self._nodes[index] for index in indices):
            node.late_logs = habit == "late logs"
            node.repeats_entries = habit == "repeated entries"
            node.empty_calls = habit == "empty answers"
            node.indexed_blocks = KEPT_BLOCKS if habit == "discarded receipts" else None
            node.first_logs = self._final_block() + 1 if habit == "discarded logs" else 0
            node.stalled_at = {"stalled": head, "rewinding": head - CLEAR_LAG}.get(habit)
            node.hangs = habit == "hanging"
            node.down = habit == "down"
            if habit == "contradicting":
                inflate_tokens(node)

    def repair(self) -> None:
        self._stop()
        self._read_events()
        self._impaired = []
        with self._turn:
            for node in self._nodes:
                node.reset()

    def _has(self, *habits: str) -> bool:
        return bool(self._impaired) and self.habit in habits

    def _lacks_endpoints(self) -> bool:
        is_survivable = self._setup.has_quorum and len(self._impaired) == 1
        return self._has("contradicting") or (self._has(*OUTAGES, "empty answers") and not is_survivable)

    def _names_endpoint(self, said: object) -> bool:
        return any(self._rpc[index]["name"] in json.dumps(said) for index in self._impaired)

    # The operator

    def open(self) -> None:
        self._set_start(self._anvil.head())
        for _ in range(FIRST_CUSTOMERS):
            self.add_customer()

    def add_path(self) -> None:
        self._stop()
        self._key["paths"].append(f"m/5/{len(self._key['paths'])}")

    def add_customer(self) -> None:
        self._stop()
        self._customers = self._addresses[: len(self._customers) + 1]
        self._key["deposits"] = [f"m/0/0-{len(self._customers) - 1}"]
        if self._setup.excludes_others:
            self._key["exclude"] = [f"m/0/{index}" for index in range(len(self._customers), CUSTOMERS)]

    def replace_endpoint(self) -> None:
        self._stop()
        self._rpc[0]["name"] += "-new"

    def advance_start(self) -> None:
        """Stays within the report's `final_block`, as the manual says."""
        reached = self._report["chains"][0]["final_block"] or 0
        self._set_start(max(self._start, (self._start + reached) // 2))

    def skip_blocks(self) -> None:
        self._set_start(self._final_block())
        self._true_findings.add("uncertain_deposits")

    def lower_start(self) -> None:
        self._set_start(self._first_block)

    def _set_start(self, block: int) -> None:
        self._stop()
        # A new file knows no earlier starting block, so the manual asks for one before the oldest uncredited deposit.
        if self._is_state_lost:
            block = min([block, *(each.block - 1 for each in self.ledger.missing(block))])
        self._start = block
        self._key["starting_block"] = {CHAIN: block}
        for transfer in self.ledger.missing(block):
            transfer.is_skipped = True
            transfer.is_ordinary = False
            self._true_findings.add("uncertain_deposits")

    def lose_state(self) -> None:
        self._is_state_lost = True
        self._set_start(self._start)
        self._reconciler.delete_state()
        self._cursor = "0"
        for transfer in self.ledger.transfers:
            transfer.is_ignored = transfer.is_skipped and bool(transfer.credited_as)

    # The sender

    def sweep(self) -> None:
        if self._lacks_endpoints():
            return
        # The sender mines without taking turns.
        self._stop()
        before = self._balances()
        self._sender.configure(sweep=SWEEP, confirmations=1)
        command = f"send sweep --config {self._sender.file} --timeout {cluster.DEADLINE_SECONDS}s"
        report = cluster.shared().tally(command, ANY_EXIT)

        after = self._balances()
        left = [account for account, units in after.items() if units >= (ETHER if account[1] == "ETH" else 100 * TOKEN)]
        require(not left, Breach.HELD_BACK, (left, report))
        self._swept.update(before)
        self._swept.subtract(after)

    def withdraw(self) -> None:
        """Pays during an outage. Two endpoints suffice with `quorum`, and otherwise the third must be named."""
        self._stop()
        name = new_id()
        expected = self._anvil.balance(VENDOR, USDC) + TOKEN
        self._sender.configure(sweep=None, confirmations=None)
        self._sender.add(name)
        with self._sender.start() as program:
            program.wait_for("the payment's block", lambda: self._anvil.balance(VENDOR, USDC) == expected)
            self.mine(CLEAR_LAG)
            last_pass = self._passes() + SENDER_PASSES

            def is_settled() -> bool:
                is_late = self._passes() > last_pass
                status = self._sender.tally(f"status {name}")
                if self._setup.has_quorum:
                    require(status["state"] == "paid" or not is_late, Breach.HELD_BACK, status)
                    return status["state"] == "paid"
                log = program.errors.read_text() + program.output.read_text()
                is_explained = status["reason"] and self._names_endpoint(status) and self._names_endpoint(log)
                require(not status["final"], Breach.OUTVOTED, status)
                require(is_explained or not is_late, Breach.SILENT_WAIT, (status, log))
                return is_explained

            program.wait_for("the payment's end, or its reason", is_settled)

    # The checks

    def check(self) -> None:
        self._stop()
        report = self._report = self._reconciler.run()
        assert "doubts" in report, report
        self._is_state_lost = False
        self._journal.append(f"    {report['verdict']}: {report['doubts']}")
        self._read_events()
        self._accept_findings()

        # Nothing shows that an endpoint which is a few blocks behind has stalled.
        is_unnoticed = self._has("stalled") and self._anvil.head() < self._impaired_at + CLEAR_LAG
        if is_unnoticed and self._lacks_endpoints():
            return
        due = [each for each in self.ledger.missing(self._final_block()) if each.is_ordinary]
        require(not due or report["doubts"], Breach.UNREPORTED, due)
        if (self._has(*OUTAGES) and not is_unnoticed) or (due and self._lacks_endpoints()):
            require(self._names_endpoint(report["doubts"]), Breach.SILENT_WAIT, report["doubts"])
        if self._has("discarded logs"):
            due = [each for each in due if each.account[0] in self._old_customers]
        require(not due or self._lacks_endpoints(), Breach.HELD_BACK, due)

    def _read_events(self) -> None:
        page = cluster.shared().tally(f"reconcile deposits --config {self._reconciler.file} --after {self._cursor}")
        self._cursor = page["cursor"]
        for event in page["events"]:
            data = event["data"]
            facts = (str(data[name]) for name in ("cause", "path", "units", "asset", "block") if name in data)
            self._journal.append(f"    {event['type']} {data['deposit'][:8]} {' '.join(facts)}")
            self.ledger.take(event, self._final_block())
            if event["type"] == "tally.deposit.final.v1" and data["block"] > self._impaired_at:
                is_affected = self._has(*OUTAGES) or (self._has("contradicting") and data["asset"] == "USDC")
                require(not (is_affected and self._lacks_endpoints()), Breach.OUTVOTED, data)

    def _accept_findings(self) -> None:
        for finding in self._report["findings"]:
            if not finding["accepted"]:
                self._journal.append(f"    finding {finding['kind']}: {finding['detail']}")
                require(finding["kind"] in self._true_findings, Breach.FALSE_FINDING, finding)
                cluster.shared().tally(f"reconcile accept --config {self._reconciler.file} {finding['id']} --note seen")

    def _audit_skipped_blocks(self) -> None:
        """The manual asks for this of whoever accepts the finding."""
        if any(finding["kind"] == "uncertain_deposits" and finding["accepted"] for finding in self._report["findings"]):
            self.ledger.audit_skipped_blocks(self._final_block())

    def settle(self) -> None:
        """With sound endpoints, everything is reported once the block of a reading is final."""
        self.check()
        self._audit_skipped_blocks()
        missing = self.ledger.missing(self._final_block())
        if self._report["verdict"] == "reconciled":
            # `close` fails for these. Going on shows whether they are late or lost.
            self._uncounted += missing
        if missing or self._report["verdict"] != "reconciled":
            self.mine(OPEN_BLOCKS)
            self.check()
        if self._report["verdict"] == "findings":
            # A finding can come with a review, and only the next report shows its acceptance.
            self.check()
        require(self._report["verdict"] == "reconciled", Breach.LASTING_DOUBT, self._report["doubts"])

        self._audit_skipped_blocks()
        missing = self.ledger.missing(self._final_block())
        require(all(each.is_skipped for each in missing), Breach.UNREPORTED, missing)
        require(not missing, Breach.SKIPPED, missing)

    def close(self) -> None:
        """The credits equal what the addresses hold and what sweeps took, less what was never to be reported."""
        received = self._balances()
        received.update(self._swept)
        for transfer in self.ledger.transfers:
            if not transfer.is_owed:
                received[transfer.account] -= transfer.units
        require(received == self.ledger.balances, Breach.WRONG_BALANCE, (received, self.ledger.balances))

        unwatched = json.dumps(self._report["unwatched"])
        count = len(self._customers)
        require(count == CUSTOMERS or f"m/0/{count}" in unwatched, Breach.UNNAMED_PATHS, unwatched)
        require(not self._uncounted, Breach.UNCOUNTED_INCREASE, self._uncounted)
