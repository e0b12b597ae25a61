"""Carries out a merchant's history, and hands what it has observed to the checker."""

import csv
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from threading import Event

import merchant_checker as checker
import merchant_generator as drawn
from cluster import DEADLINE_SECONDS, PAUSE_MAX_SECONDS, wait_for
from merchant_checker import Issued, Json, Violation
from merchant_customer import Customer, collect
from merchant_generator import HOME
from merchant_world import CARDS, World, request

SUBSCRIBER = "subscriber"
# Such an intent is hardly backdated, so a restored node takes it for new within seconds instead of minutes.
VALID_FOR_SECONDS = 598
# That backdating, the agent's rounding to seconds, and the tolerance for clocks.
RESTORE_DOUBT_SECONDS = 4


class Runner:
    def __init__(self, world: World, journal: list[str]) -> None:
        self.world = world
        self.journal = journal
        self.customers = [Customer(world) for _ in range(drawn.CUSTOMERS)]
        self.subscriber_tokens: dict[str, str] = {}  # By card number.
        self.forwards: list[Json] = []
        self.forgotten_orders: set[str] = set()  # A restore may have lost what they saved in the vault.
        self.violations: list[Violation] = []

    def run(self, *steps: drawn.Step) -> None:
        for step in steps:
            self.journal.append(f"{datetime.now(UTC):%T} {step}")
            match step:
                case drawn.Import():
                    self.import_cards(step)
                case drawn.Rotate(key):
                    self.rotate(key)
                case drawn.Checkout():
                    with self.crashing(step.crash):
                        self.customers[step.customer].check_out(step)
                case drawn.Forward():
                    with self.crashing(step.crash):
                        self.forward(step)
                case drawn.FollowUp():
                    self.follow_up(step)
                case drawn.Webhooks(timing) if not self.world.is_release:
                    assert request(f"{self.world.pages}/controls", f"webhooks={timing}").status == 200
                case drawn.Outage(victim, meanwhile):
                    self.world.kill(victim)
                    self.run(*meanwhile)
                    self.world.start(victim)
                case drawn.Restore():
                    self.restore(step)
            self.world.assert_none_exited()

    @contextmanager
    def crashing(self, crash: drawn.Crash | None) -> Iterator[None]:
        if not crash or crash.victim not in self.world.running:
            yield
            return
        is_due = Event()
        self.world.before_forward = is_due.set

        def kill_and_start() -> None:
            is_due.wait()
            time.sleep(crash.seconds)
            self.world.kill(crash.victim)
            self.world.start(crash.victim)

        with ThreadPoolExecutor() as pool:
            crashed = pool.submit(kill_and_start)
            try:
                yield
            finally:
                is_due.set()
            crashed.result()

    def rotate(self, key: str) -> None:
        done = self.world.tally(f"domain rotate cards --key {key}")
        assert done.returncode == 0 or "ROTATION_STATE" in done.stdout, done  # The last one may still be running.

    def import_cards(self, step: drawn.Import) -> None:
        world = self.world
        lines = drawn.draw_file(step.seed)
        source = f"cards-{step.seed}.csv"
        rows = "".join(f"{line.subject},{line.number},{line.expiry}\n" for line in lines)
        (world.folder / source).write_text("subject,pan,expiry\n" + rows)
        outputs = [f"tokens-{step.seed}-{index}" for index in range(2 if step.beside == "import" else 1)]
        commands = [f"token import {source} --domain cards --out {out} --rejects {out}.rejects" for out in outputs]

        with ThreadPoolExecutor() as pool:
            imports = [pool.submit(world.tally, command) for command in commands]
            while step.beside == "rotations" and not imports[0].done():
                self.rotate("data")
            if step.beside == "kill":
                wait_for("the first tokens", lambda: imports[0].done() or world.cards(lines[0].subject))
                world.kill(HOME)
                world.start(HOME)

        for first_run, command, output in zip(imports, commands, outputs, strict=True):
            done = world.tally(command) if step.beside == "kill" else first_run.result()
            assert done.returncode == 0, done
            _, *results = csv.reader((world.folder / output).read_text().splitlines())
            results.sort(key=lambda result: int(result[0]))
            for line, (_, token) in zip(lines, results, strict=True):
                world.issued.append(Issued(token, line.subject, line.number[-4:], line.expiry))

    def forward(self, step: drawn.Forward) -> None:
        world = self.world
        if step.has_code or step.number not in self.subscriber_tokens:
            reply = world.agent(f"{CARDS}/ticket", {"audience": world.settings["form"], "subject": SUBSCRIBER})
            ticket = reply.body.get("ticket")
            if token := ticket and collect(world, ticket, SUBSCRIBER, drawn.Attempt(step.number)):
                self.subscriber_tokens[step.number] = token
        if step.number not in self.subscriber_tokens:
            return

        reference = f"bill-{len(self.forwards)}"
        body = {
            "token": self.subscriber_tokens[step.number],
            "subject": SUBSCRIBER,
            "route": f"{step.processor}-pay",
            "amount_minor": 900,
            "currency": "EUR",
            "values": {"reference": reference},
            "valid_for_seconds": VALID_FOR_SECONDS,
        }
        if step.names_first_attempt and not world.is_release:
            body["first_attempt_at"] = f"{datetime.now(UTC):%FT%TZ}"
        self.forwards.append(body)
        reply = world.agent(f"{CARDS}/forward", body, reference)
        if reply.status != 200 and step.cancels_after_error:
            self.follow_up(drawn.FollowUp(0, ("cancel",)))

    def follow_up(self, step: drawn.FollowUp) -> None:
        body = self.forwards[-1 - step.age % len(self.forwards)]
        reference = body["values"]["reference"]
        first_attempt = {name: value for name, value in body.items() if name == "first_attempt_at"}
        for call in step.calls:
            request_id = {known: each for each, known in self.world.references.copy().items()}.get(reference)
            if call == "retry" or not request_id:
                self.world.agent(f"{CARDS}/forward", body, reference)
            elif call == "cancel":
                self.world.agent(f"/v1/requests/{request_id}/cancel", first_attempt)
            else:
                self.world.agent(f"/v1/requests/{request_id}")

    def restore(self, step: drawn.Restore) -> None:
        world = self.world
        kept_tokens = world.issued.copy()
        kept_orders = {order["id"] for order in world.orders() if order["state"] == "paid" and is_settled(order)}
        world.copy_disk()
        self.run(*step.steps)
        self.violations += checker.check_tokens(world.issued, self.vault())

        self.journal.append("the home node goes back to the copy")
        world.restore_disk()
        world.issued = kept_tokens
        self.forgotten_orders |= {order["id"] for order in world.orders()} - kept_orders
        if step.restarts_agent:
            world.kill("agent")
            world.start("agent")
        time.sleep(RESTORE_DOUBT_SECONDS)

    def vault(self) -> dict[str, Json]:
        subjects = {each.subject for each in self.world.issued}
        return {card["token"]: card for subject in subjects for card in self.world.cards(subject)}

    def settle(self) -> None:
        """Lets the shop finish without its customers. The checker reports what is left at the deadline."""
        deadline = time.monotonic() + DEADLINE_SECONDS
        while time.monotonic() < deadline:
            has_ended = all(map(is_settled, self.world.orders()))
            is_pending = any(charge["state"] == "pending" for charge in self.world.charges())
            undelivered = request(f"{self.world.pages}/controls", "webhooks=mixed").body["undelivered"]
            # The last webhook may have given the shop new work.
            if has_ended and not is_pending and not undelivered and all(map(is_settled, self.world.orders())):
                return
            time.sleep(PAUSE_MAX_SECONDS)

    def check(self) -> list[Violation]:
        world = self.world
        if not world.is_release:
            self.settle()
        answers = world.answers.copy()
        orders = world.orders()
        charges = world.charges()
        vault = self.vault()

        self.violations += checker.check_tokens(world.issued, vault)
        self.violations += checker.check_orders(orders, charges)
        self.violations += checker.check_answers(answers, world.received(), charges)
        if not world.is_release:  # Its books have neither codes nor expiry dates.
            remembered = [order for order in orders if order["id"] not in self.forgotten_orders]
            self.violations += checker.check_codes(orders, charges)
            self.violations += checker.check_saved_cards(remembered, charges, vault)
        return self.violations


def is_settled(order: Json) -> bool:
    return order["state"] in checker.ENDED and not order.get("must_update_card")
