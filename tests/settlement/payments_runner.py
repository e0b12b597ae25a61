"""Runs a history on a new cluster and chain, with the checker after each step. It then ends all faults."""

import os
import time
from collections import Counter
from contextlib import ExitStack
from operator import attrgetter
from pathlib import Path
from typing import Any

import cluster
import settlement
from payments_callers import WITHDRAWAL_PATH, Agents, Books, Outbox, Shop, Withdrawals
from payments_chain import THIEF, TOKENS, Chain, Miner
from payments_checker import Checker, Truth, require
from payments_endpoints import Endpoints
from payments_generator import DEPOSIT_PATHS, History, Step
from payments_ledger import Ledger, Stop
from settlement import CHAIN, Anvil, Key

KEY = "payments"
ASSET = '[[asset]]\nsymbol = "{}"\nchain = "{}"\ncontract = "{}"\ndecimals = 6\n'
FILES = {
    "assets.toml": "".join(ASSET.format(symbol, CHAIN, TOKENS[symbol]) for symbol in ("QRK", "ODD", "FEE")),
    "wallets.toml": f'[[key]]\nname = "{KEY}"\ntreasury = ["m"]\nmax_index = {len(DEPOSIT_PATHS) - 1}\n',
}
# An intent is valid for five minutes.
CLOCK_STEP_SECONDS = 6 * 60
# With this many starts, a sender has completed two passes that began after the last step.
PASSES_PER_WORK = 3
# A fault can prevent passes. The history then continues after this long; no check depends on it.
WORK_SECONDS_MAX = 6
# A payment is stuck after this many rounds of passes and blocks. They outlast several periods of `bump_after`.
FINAL_ROUNDS_MAX = 40
# The reasons with which a payment may wait for a person, whom its `detail` tells what to do.
NEEDS_A_PERSON = ("FEE_CAP", "ALREADY_REQUESTED")


def run(history: History, programs: Path, folder: Path, journal: list[str]) -> str:
    """Returns a summary. `journal` gets each step with its outcome."""
    journal.append(repr(history))
    with ExitStack() as stack:
        runner = Runner(stack, history, cluster.Cluster(programs, folder, settlement.RULES, files=FILES), journal)
        runner.step("books.reconcile")
        for step in history.steps:
            runner.step(step.action, *step.arguments)
        journal.append("The faults end.")
        runner.finish()
        states = Counter(claim.state for claim in runner.ledger.claims | runner.ledger.card_claims)
        return f"{', '.join(history.episodes)}; {dict(states)}, {len(runner.truth.losses)} losses"


class ClusterRunner:
    """Runs steps on a cluster whose nodes can be killed, and whose clocks can be set forward."""

    chain: Miner

    def __init__(self, stack: ExitStack, nodes: cluster.Cluster, journal: list[str]) -> None:
        self.journal = journal
        self.started = time.monotonic()
        self.clock = nodes.folder / "clock"
        self.clock.write_text("+0")
        nodes.environment |= {
            "LD_PRELOAD": os.environ["LIBFAKETIME"],
            "FAKETIME_TIMESTAMP_FILE": str(self.clock),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }
        self.nodes = stack.enter_context(cluster.share(nodes))
        self.down: set[str] = set()

    def step(self, action: str, *arguments: Any) -> Any:
        self.journal.append(f"{time.monotonic() - self.started:5.1f} s  {Step(action, arguments)}")
        outcome = attrgetter(action)(self)(*arguments)
        if outcome:
            self.journal[-1] += f" -> {outcome}"
        return outcome

    def nodes_down(self, *nodes: str) -> None:
        """Afterwards, exactly these nodes are down."""
        if not self.down.issubset(nodes):
            for node in self.down:
                self.nodes.restart(node)
            self.down.clear()
            self.nodes.wait_until_ready()
        for node in nodes:
            self._kill_node(node)

    def _kill_node(self, node: str) -> None:
        if node not in self.down:
            self.down.add(node)
            self.nodes.kill(node)

    def let_intents_expire(self) -> None:
        """Sets all clocks forward. Running programs notice within two seconds, and disagree until then."""
        later = self.clock.with_suffix(".new")
        later.write_text(f"{int(self.clock.read_text()) + CLOCK_STEP_SECONDS:+}")
        later.replace(self.clock)
        self.chain.anvil.rpc("evm_increaseTime", CLOCK_STEP_SECONDS)
        noticed = time.monotonic() + 2
        cluster.wait_for("libfaketime to read the file", lambda: time.monotonic() > noticed)


class Runner(ClusterRunner):
    def __init__(self, stack: ExitStack, history: History, nodes: cluster.Cluster, journal: list[str]) -> None:
        super().__init__(stack, nodes, journal)
        self.manual_freezes: set[str] = set()
        self.key = Key(KEY)
        self.ledger = Ledger()

        anvil = stack.enter_context(Anvil())
        paths = ["m", *DEPOSIT_PATHS, WITHDRAWAL_PATH]
        self.chain = Chain(anvil, self.key, paths)
        self.endpoints = Endpoints(stack, anvil.url, history.endpoints, self.chain.turn)
        self.truth = Truth(anvil.rpc, [self.key.address(path) for path in paths], TOKENS, THIEF)
        self.checker = Checker(self.truth, nodes.processor, self.ledger)

        self.first = Outbox("first", self.chain, self.endpoints, self.ledger, bump_after=history.bump_after)
        self.second = Outbox("second", self.chain, self.endpoints, self.ledger, bump_after=history.bump_after)
        self.outboxes = (self.first, self.second)
        self.agents = Agents(stack, self.key)
        self.withdrawals = Withdrawals(self.chain, self.agents, self.ledger)
        self.shop = Shop(self.agents, self.ledger)
        self.books = Books(self.chain, self.endpoints, self.ledger, self.down)
        for caller in (*self.outboxes, self.books):
            stack.callback(caller.kill)
        # A thief needs the backups, which a node may not have written by the time that it is killed.
        self.key.steal()

    def step(self, action: str, *arguments: Any) -> Any:
        outcome = super().step(action, *arguments)
        self.books.read()
        self.checker.check()
        return outcome

    def order(self, name: str, asset: str) -> None:
        self.ledger.order(name, asset)

    def order_like(self, name: str, model: str) -> None:
        self.ledger.payments[name] = self.ledger.payments[model]

    def work(self) -> str:
        """Lets the senders react to the last steps. Returns what has become of their open payments."""
        watched = [(outbox, status["id"]) for outbox in self.outboxes for status in outbox.open_payments()]
        goals = {outbox: outbox.passes() + PASSES_PER_WORK for outbox, _ in watched}
        until = time.monotonic() + WORK_SECONDS_MAX
        for outbox in goals:
            outbox.start()
        for outbox, goal in goals.items():
            outbox.wait_for_pass(goal, until)
        statuses = (outbox.payments[name] for outbox, name in watched)
        return ", ".join(
            f"{each['id']}@{each['nonce']} {each['state']} {each['reason'] or ''}".strip() for each in statuses
        )

    def freeze(self) -> None:
        self.manual_freezes.add(self.nodes.tally(f"freeze --key {KEY}")["id"])
        self.ledger.stops.append(Stop(None, time.monotonic()))

    def unfreeze(self) -> None:
        for stop in self.ledger.stops:
            if stop.payment is None:
                stop.until = min(stop.until, time.monotonic())

        def is_lifted() -> bool:
            freezes = self.key.freezes()
            if freezes:
                lifted = self.nodes.tally(f"unfreeze --key {KEY}", codes=range(7)).get("freezes", [])
                self.ledger.automatic_freezes |= {each["id"] for each in freezes + lifted} - self.manual_freezes
            return not freezes

        # The reconciler may add a freeze meanwhile.
        cluster.wait_for("the end of all freezes", is_lifted)

    def charge(self, order: str, client: str, mishap: str | None) -> str:
        if mishap == "killed node":
            self.nodes_down()
        mishaps = {"lost response": lambda: None, "killed node": lambda: self._kill_node("node-1")}
        self.nodes.processor.mishap = mishaps.get(mishap)
        outcome = self.shop.charge(order, client)
        self.nodes.processor.mishap = None
        return outcome

    def finish(self) -> None:
        self.step("endpoints.repair")
        self.step("nodes_down")
        self.step("chain.mine", 3)
        self.step("books.reconcile")
        self.step("unfreeze")
        for name in sorted(self.withdrawals.undecided):
            self.step("withdrawals.call", name, "node-1")
        for order in self.shop.undecided():
            if self.step("shop.retry", order, "node-1") == "IN_DOUBT":
                self.step("shop.repeat", order, order)
        undecided = [*self.withdrawals.undecided, *self.shop.undecided()]
        require(not undecided, f"{undecided} cannot be completed")
        self._finish_payments()

        self.step("first.kill")
        self.step("second.kill")
        self.step("chain.mine", 3)
        self.step("books.reconcile")
        if self.step("books.accept"):
            self.step("books.reconcile")
        self.step("unfreeze")
        self.checker.check_end()

    def _finish_payments(self) -> None:
        for _ in range(FINAL_ROUNDS_MAX):
            self.step("work")
            if not any(outbox.open_payments() for outbox in self.outboxes):
                break
            self.step("chain.mine", 3)
        for outbox in self.outboxes:
            blockers = [status for status in outbox.open_payments() if status["reason"] in NEEDS_A_PERSON]
            for status in outbox.open_payments():
                is_explained = status in blockers or (blockers and status["reason"] == "EARLIER_NONCE")
                require(is_explained and status["detail"], f"a payment is stuck: {status}")
            for status in outbox.payments.values():
                require(status["state"] != "unknown" or status["detail"], f"nobody is told what to do: {status}")
