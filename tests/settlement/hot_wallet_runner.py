"""Runs the history of an exchange on a new cluster and chain. It then ends all faults, and closes the books."""

import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import cluster
from hot_wallet_callers import Approvers, Books, Sender
from hot_wallet_chain import Chain
from hot_wallet_checker import FINAL_DEPTH, Checker, kind
from hot_wallet_generator import SMALL, Size, generate
from hot_wallet_lies import LyingEndpoints
from hot_wallet_planted import check_checker
from hot_wallet_policy import KEY, RISKY, RULES, files, whole
from hot_wallet_records import Plan, Records
from hot_wallet_truth import Reader
from payments_checker import require
from payments_ledger import Terms
from payments_runner import ClusterRunner
from settlement import Anvil, Key

BUDGET_OPTIONS = {Plan.PATIENT: "--wait-for-budget 1d", Plan.IMPATIENT: "--wait-for-budget 1m"}


def run(seed: int, size: Size, programs: Path, folder: Path, journal: list[str]) -> str:
    """Returns a summary. `journal` gets each step with its outcome."""
    with ExitStack() as stack:
        runner = Runner(stack, size, cluster.Cluster(programs, folder, RULES, files=files(size.addresses)), journal)
        for step in generate(seed, size):
            runner.step(step.action, *step.arguments)
        journal.append("The faults have ended.")
        runner.finish()
        checker = runner.checker()
        balances = runner.reader.balances()
    checker.check_end(balances)
    assert len(checker.deposits()) == size.deposits
    if size is SMALL:
        check_checker(checker, balances)
    events = Counter(map(kind, runner.records.webhooks))
    rows = Counter(f"{status['kind']} {status['state']}" for status in runner.records.outbox.values())
    books = ", ".join(f"{whole(units, asset)} {asset}" for asset, units in checker.books().items())
    return f"{size}\nwebhooks: {dict(events)}\noutbox: {dict(rows)}\nThe books and the chain have {books}."


class Runner(ClusterRunner):
    def __init__(self, stack: ExitStack, size: Size, nodes: cluster.Cluster, journal: list[str]) -> None:
        super().__init__(stack, nodes, journal)
        self.size = size
        self._rounds_without_budget = 0
        self.records = Records()
        anvil = stack.enter_context(Anvil("--cache-path", str(nodes.folder / "anvil")))
        self.chain = Chain(anvil, Key(KEY), size.addresses)
        self.reader = Reader(anvil, self.chain.paths)
        self.endpoints = LyingEndpoints(stack, anvil.url, 2, self.chain.turn)
        self.sender = Sender(self.chain, self.endpoints, self.records, size.sweep_every)
        self.approvers = Approvers(self.chain, self.sender, self.records)
        self.books = Books(stack, self.chain, self.endpoints, self.records, self.down)
        for caller in (self.sender, self.books):
            stack.callback(caller.kill)
            caller.start()

    def checker(self) -> Checker:
        return Checker(self.reader.read(), self.records)

    def withdraw(self, plan: Plan, asset: str, units: int) -> str:
        number = len(self.records.plans) + 1
        name = f"withdrawal-{number}"
        payee = (RISKY if plan is Plan.RISKY else b"customer").ljust(16) + number.to_bytes(4)
        self.records.plans[name] = plan
        self.records.payments[name] = Terms(asset, f"0x{payee.hex()}", units)
        self.sender.add(name, BUDGET_OPTIONS.get(plan, ""))
        return name

    def reorganise(self, depth: int, customer: int, asset: str) -> None:
        """The programs see a deposit, and whatever else was pending, in a block that is then replaced."""
        self.checker().check()
        transaction = self.chain.cheat(customer, asset)
        self.chain.mine(1)

        def is_seen() -> bool:
            self.work()
            return any(event["data"].get("transaction") == transaction for event in self.records.lists[-1])

        cluster.wait_for("the event of a deposit", lambda: is_seen() or self.endpoints.faults or self.down)
        self.chain.reorganise(depth)

    def work(self) -> str:
        """Lets the programs react to the last steps, and checks them. Returns what the open payments wait for."""
        until = time.monotonic() + self.size.work_seconds
        self.sender.start()
        self.books.start()
        self.approvers.attend()

        def is_over() -> bool:
            self.sender.start()
            self.books.start()
            return time.monotonic() > until

        cluster.wait_for("the end of the round", is_over)
        self.sender.read()
        self.books.read()
        self.books.read_list()
        self.checker().check()
        waiting = Counter(f"{each['kind']} {each['reason'] or each['state']}" for each in self.sender.open_payments())
        return f"{len(self.records.webhooks)} webhooks, {len(self.records.outbox)} rows, open: {dict(waiting)}"

    def finish(self) -> None:
        """However slow the machine is, the sender is stuck only if nothing has been mined for minutes."""
        mined_at: dict[int, float] = {}
        self.step("chain.mine", FINAL_DEPTH)
        while not self._is_idle():
            since = mined_at.setdefault(len(self.reader.read().transactions), time.monotonic())
            left = self.sender.open_payments() or self.records.last_sweep
            require(time.monotonic() < since + cluster.DEADLINE_SECONDS, f"the sender is stuck: {left}")
            if any(status["reason"] == "VELOCITY_LIMIT" for status in self.sender.open_payments()):
                self._renew_budget()
            self.step("work")
            self.step("chain.mine", FINAL_DEPTH)
        self.step("sender.kill")
        self.books.receiver.interruptions.clear()
        self.step("books.reconcile")
        self.step("books.read_list")
        require(not self.chain.key.freezes(), "the key was frozen")

    def _renew_budget(self) -> None:
        """Does so at doubling intervals, so that even a slow sender gets to use the budget between two kills."""
        self._rounds_without_budget += 1
        if self._rounds_without_budget.bit_count() == 1:
            # An attestation that expires between its provider and the nodes would get its payment refused.
            self.step("sender.kill")
            self.step("let_intents_expire")

    def _is_idle(self) -> bool:
        if self.sender.open_payments():
            return False
        plan = self.records.last_sweep = self.sender.plan_sweeps()
        # The plan omits an address whose sweep has begun meanwhile.
        self.sender.read()
        return not (plan["steps"] or plan["waiting"] or self.sender.open_payments())
