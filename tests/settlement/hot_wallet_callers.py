"""The exchange's services, approvers and ledger. They follow the manual, and note what they are told."""

import base64
import hmac
import json
import threading
from collections.abc import Callable
from contextlib import ExitStack
from http.server import HTTPServer
from typing import Any

import cluster
import deposit_feed
import payments_callers
from hot_wallet_chain import Chain
from hot_wallet_policy import APPROVAL_PATHS, MAX_FEE, MAX_GAS_PRICE, RISKY, THRESHOLDS, whole
from hot_wallet_records import Decision, Plan, Records
from payments_callers import ANY_EXIT, Outbox
from payments_checker import require
from payments_endpoints import Endpoints
from settlement import GWEI, Reconciler

PROVIDER = """
test "$(cat {folder}/provider)" = up || exit 1
request=$(base64)
if echo "$request" | base64 -d | grep -aq {risky}; then score=99; else score=1; fi
echo "$request" | base64 -d |
    {programs}/tally risk-provider sign risk --key {folder}/risk.key --model demo-1 --score $score
"""
# The long run then needs several pages.
PAGE_EVENTS = 100


class Sender(Outbox):
    """An outbox that also sweeps, funds its approval addresses and asks a risk provider."""

    def __init__(self, chain: Chain, endpoints: Endpoints, records: Records, sweep_every: str) -> None:
        nodes = cluster.shared()
        thresholds = {asset: whole(units, asset) for asset, units in THRESHOLDS.items()}
        settings = {
            "bump_after": "20s",
            "max_fee": whole(MAX_FEE, "ETH"),
            "approval_paths": APPROVAL_PATHS,
            "fund_approvals": True,
            "risk_providers": [PROVIDER.format(folder=nodes.directory, programs=nodes.programs, risky=RISKY.decode())],
            "sweep": {"thresholds": thresholds, "max_gas_price": str(MAX_GAS_PRICE // GWEI), "every": sweep_every},
        }
        super().__init__("exchange", chain, endpoints, records, **settings)
        self.payments = records.outbox
        self.set_provider("up")

    def set_provider(self, state: str) -> None:
        (cluster.shared().directory / "provider").write_text(state)

    def plan_sweeps(self) -> Any:
        return cluster.shared().tally(f"send sweep --dry-run --config {self._commands.file}", ANY_EXIT)


class Approvers:
    """They decide what was pending in the previous round, so a premature funding is in a block before that."""

    def __init__(self, chain: Chain, sender: Sender, records: Records) -> None:
        self._chain = chain
        self._sender = sender
        self._records = records
        self._decided: set[str] = set()

    def attend(self) -> None:
        head = self._chain.anvil.head()
        for status in self._sender.open_payments():
            request = status["request_id"]
            if request in self._decided:
                if self._records.plans[status["id"]] is Plan.REGRETTED and not status["cancel_requested"]:
                    self._sender.cancel(status["id"])
            elif status["state"] == "awaiting_approval":
                self._decided.add(request)
                self._decide(status, head)

    def _decide(self, status: Any, head: int) -> None:
        name = status["id"]
        plan = self._records.plans[name]
        require(plan.needs_approval() and name not in self._records.decisions, f"approvers are asked in vain: {status}")
        is_approval = plan in (Plan.APPROVED, Plan.REGRETTED)
        self._records.decisions[name] = Decision(status["from"].lower(), head, is_approval)
        cluster.shared().decide("reject" if plan is Plan.REJECTED else "approve", status["request_id"], "alice")
        if is_approval:
            cluster.shared().decide("approve", status["request_id"], "bob")
        elif plan is Plan.CANCELLED:
            self._sender.cancel(name)


class Receiver(deposit_feed.Ledger):
    # One post at a time, so that `_store` finds its own.
    process_request = HTTPServer.process_request

    def __init__(self, reconciler: Reconciler, records: Records) -> None:
        super().__init__(reconciler)
        self.answer = self._store
        self.interruptions: list[Callable[[], None]] = []
        """Each of these functions runs once, instead of the storing of a credit."""
        self._records = records
        self._failure: str | None = None

    def fail(self, when: str | None) -> None:
        """Answers with an error, "before" or "after" it has stored the event."""
        self._failure = when

    def _store(self) -> int:
        body, headers = self.posts.pop()
        failure = self._failure
        if not self._is_authentic(body, headers):
            return 401
        event = json.loads(body)
        if self.interruptions and event["type"] == "tally.deposit.final.v1":
            self.interruptions.pop()()
            return 503
        if failure != "before":
            self._records.webhooks.append(event)
        return 503 if failure else 204

    def _is_authentic(self, body: str, headers: dict[str, str]) -> bool:
        """The library of Standard Webhooks would refuse the timestamps, because a history sets the clocks forward."""
        signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.{body}"
        digest = hmac.digest(base64.b64decode(self.secret.removeprefix("whsec_")), signed.encode(), "sha256")
        return f"v1,{base64.b64encode(digest).decode()}" in headers["webhook-signature"].split()


class Books(payments_callers.Books):
    """The reconciler, and a ledger that takes its deposits both as webhooks and from the list."""

    def __init__(self, stack: ExitStack, chain: Chain, endpoints: Endpoints, records: Records, down: set[str]) -> None:
        super().__init__(chain, endpoints, records, down)
        self._reconciler.config["key"][0]["deposits"] = ["m/0/*"]
        self.receiver = stack.enter_context(Receiver(self._reconciler, records))
        self._records = records
        self._cursor = "0"
        self._may_refuse_cursor = False
        # The receiver's thread kills the reconciler too.
        self._lock = threading.RLock()

    def kill(self) -> None:
        with self._lock:
            super().kill()

    def read(self) -> None:
        with self._lock:
            super().read()

    def start(self) -> None:
        if not self._follower:
            self.follow()

    def kill_at_next_credit(self) -> None:
        self.receiver.interruptions.append(self.kill)

    def lose_state(self) -> None:
        self.kill()
        self.read()
        self._reconciler.delete_state()
        self._may_refuse_cursor = True

    def read_list(self) -> None:
        command = f"reconcile deposits --config {self._reconciler.file} --limit {PAGE_EVENTS}"
        while True:
            page = cluster.shared().tally(f"{command} --after {self._cursor}", ANY_EXIT)
            if "events" in page:
                self._records.lists[-1] += page["events"]
                self._cursor = page["cursor"]
                if len(page["events"]) < PAGE_EVENTS:
                    return
            elif self._cursor == "0":
                # The reconciler has not created its state file yet.
                return
            else:
                require(self._may_refuse_cursor, f"a valid cursor was refused: {page}")
                self._may_refuse_cursor = False
                self._records.lists.append([])
                self._cursor = "0"
