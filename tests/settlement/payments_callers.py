"""The applications and people of a random history. They follow the manual, and note what they are told."""

import json
import re
import secrets
import shutil
import signal
import time
from contextlib import ExitStack
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import cluster
import settlement
from agents import Agent, Reply
from payments_chain import Chain, Miner
from payments_endpoints import Endpoints
from payments_ledger import START_OF_PASS, UNPAID, Claim, Ledger, Report, Stop
from settlement import CHAIN, Key, Program, Reconciler
from settlement_send import Sender, pay

ANY_EXIT = range(7)
# Reading an outbox starts a program, so it is done only after its service has been silent for two intervals.
IDLE_SECONDS = 0.5
# An address outside wallets.toml, which only the logs reveal.
WITHDRAWAL_PATH = "m/7/7"
CARDS = ("4242424242424242", "5555555555554444")


class Agents:
    """For each node, an agent that asks that node first. It starts when it is needed."""

    def __init__(self, stack: ExitStack, key: Key) -> None:
        self._stack = stack
        self._settings = f"[keys.{key.name}]\n[domains.cards]\nforward = true\n"
        self._running: dict[str, Agent] = {}

    def call(self, node: str, path: str, idempotency_key: str, body: Any) -> Reply:
        if node not in self._running:
            self._running[node] = self._start(node)
        return self._running[node].call("POST", f"/v1/{path}", body, {"Idempotency-Key": idempotency_key})

    def kill(self) -> None:
        for agent in self._running.values():
            agent.kill()
        self._running.clear()

    def _start(self, node: str) -> Agent:
        shared = cluster.shared()
        text = shared.profile.read_text()
        urls = re.findall(r'"(https://[^"]+)"', text)
        urls.insert(0, urls.pop(cluster.NODES.index(node)))
        profile = shared.profile.with_name(f"{node}-first.toml")
        profile.write_text(re.sub(r"endpoints = \[[^]]*]", f"endpoints = {json.dumps(urls)}", text))
        agent = Agent(shared.programs, profile, shared.folder, self._settings)
        agent.environment = shared.environment
        return self._stack.enter_context(agent)


class Outbox:
    """An application with an outbox, and the `tally send run` that serves it."""

    def __init__(self, name: str, chain: Miner, endpoints: Endpoints, ledger: Ledger, **settings: Any) -> None:
        self._ledger = ledger
        self._calls = ledger.calls[name] = []
        settings = {"confirmations": None, "interval": "250ms"} | settings
        self._service = Sender(chain.anvil, chain.key, rpc=endpoints.connect(self._calls), **settings)
        # Commands bypass the proxies, so that every recorded call is one of the service.
        self._commands = Sender(chain.anvil, chain.key, state=str(self._service.folder / "send.db"), **settings)
        self._program: Program | None = None
        self._failpoint: str | None = None
        self._cancelled: set[str] = set()
        self.payments: dict[str, Any] = {}
        """The last known status of each payment."""

    def add(self, name: str, options: str = "") -> str:
        terms = self._ledger.payments[name]
        amount = Decimal(terms.units).scaleb(-18 if terms.asset == "ETH" else -6)
        arguments = f"send {pay(name, f'{amount:f}', terms.payee, terms.asset)} --no-wait {options}"
        status = cluster.shared().tally(f"{arguments} --config {self._commands.file}", ANY_EXIT)
        assert "state" in status, status
        self.payments[name] = status
        return status["state"]

    def cancel(self, name: str) -> str:
        status = cluster.shared().tally(f"send cancel {name} --config {self._commands.file}", ANY_EXIT)
        if status.get("cancel_requested"):
            self._cancelled.add(name)
            self._ledger.stops.append(Stop(name, time.monotonic()))
        return status.get("state") or status["error"]["message"]

    def start(self) -> None:
        if not self.is_running():
            variables = {"TALLY_FAILPOINT": f"send-{self._failpoint}"} if self._failpoint else {}
            self._program = self._service.start(**variables)
            self._failpoint = None

    def is_running(self) -> bool:
        if self._program is None:
            return False
        code = self._program.process.poll()
        assert code in (None, -signal.SIGKILL), f"the sender has exited: {self._program.output.read_text()}"
        return code is None

    def kill(self, failpoint: str | None = None) -> None:
        """Kills the service. With a failpoint, its next process dies at that write."""
        self._failpoint = failpoint
        if self._program:
            self._program.kill()

    def passes(self) -> int:
        return sum(call["method"] == START_OF_PASS for _, call in self._calls)

    def wait_for_pass(self, number: int, until: float) -> None:
        """Also returns at the time `until`, and if the service has died or has nothing left to do."""
        last_read = time.monotonic()

        def is_over() -> bool:
            nonlocal last_read
            now = time.monotonic()
            last_call = self._calls[-1][0] if self._calls else 0
            if now > max(last_read, last_call) + IDLE_SECONDS:
                self.read()
                last_read = time.monotonic()
            return self.passes() >= number or now > until or not self.is_running() or not self.open_payments()

        cluster.wait_for("the sender's passes", is_over)
        self.read()

    def open_payments(self) -> list[Any]:
        return [status for status in self.payments.values() if not status["final"]]

    def read(self) -> None:
        if self.payments:
            self.payments |= self._commands.payments()
        for name, status in self.payments.items():
            if status["final"]:
                self._ledger.claims.add(Claim(name, status["state"], status["reason"], status["transaction"]))

    def back_up(self) -> None:
        self.kill()
        self._backup = settlement.new_folder()
        for file in self._service.folder.glob("send.db*"):
            shutil.copy(file, self._backup)

    def lose(self) -> None:
        self._delete()
        self._add_all_again()

    def restore(self) -> None:
        self._delete()
        shutil.copytree(self._backup, self._service.folder, dirs_exist_ok=True)
        self._add_all_again()

    def _delete(self) -> None:
        self.kill()
        self.read()
        self._service.delete_outbox()

    def _add_all_again(self) -> None:
        """Only the outbox knew of cancellations and of refusals before signing, so the application repeats them."""
        given_up = self._cancelled | {claim.name for claim in self._ledger.claims if claim.state in UNPAID}
        for name in list(self.payments):
            self.add(name)
            if name in given_up:
                self.cancel(name)


class Withdrawals:
    """An application that has the agent sign its transactions, and broadcasts them itself."""

    def __init__(self, chain: Chain, agents: Agents, ledger: Ledger) -> None:
        self._agents = agents
        self._chain = chain
        self._ledger = ledger
        self._bodies: dict[str, Any] = {}
        self._refused: set[str] = set()
        self.undecided: set[str] = set()

    def call(self, name: str, node: str) -> str:
        if name in self._refused:
            return "given up"
        key = self._chain.key
        if name not in self._bodies:
            terms = self._ledger.order(name, "ETH")
            fields = {"to": terms.payee, "value": str(terms.units)}
            transaction = self._chain.anvil.complete(key.address(WITHDRAWAL_PATH), fields)
            self._bodies[name] = {"path": WITHDRAWAL_PATH, "note": name, "transaction": transaction}
        reply = self._agents.call(node, f"keys/{key.name}/sign/evm-transaction", name, self._bodies[name])
        self.undecided.discard(name)
        if reply.status == 200:
            self._broadcast(name, reply.json["signed_transaction"])
            return "signed"
        assert reply.status in (403, 409, 503), reply.json
        if reply.status == 503 or "may_be_signed" in reply.json["metadata"]:
            self.undecided.add(name)
        else:
            self._refused.add(name)
            self._ledger.claims.add(Claim(name, "refused", reply.json["reason"]))
        return reply.json["detail"]

    def _broadcast(self, name: str, raw: str) -> None:
        next_nonce = self._chain.anvil.nonce(self._chain.key.address(WITHDRAWAL_PATH), "pending")
        if next_nonce == self._bodies[name]["transaction"]["nonce"]:
            self._chain.anvil.broadcast(raw)


@dataclass
class Order:
    token: str
    euros: int
    uses_agent: bool
    request_id: str
    """The agent chooses its own, which replaces this one."""


class Shop:
    """Charges cards, with `tally` or through the agent."""

    def __init__(self, agents: Agents, ledger: Ledger) -> None:
        self._agents = agents
        self._ledger = ledger
        self._orders: dict[str, Order] = {}
        shared = cluster.shared()
        shared.tally("domain create cards --home node-1")
        self._tokens = [shared.tally("token create --domain cards", stdin=card)["token"] for card in CARDS]

    def charge(self, name: str, client: str) -> str:
        """`client` is "tally", or the agent's first node."""
        # Successive orders differ only in the card or only in the amount.
        number = len(self._orders)
        token = self._tokens[(number + 1) // 2 % 2]
        self._orders[name] = Order(token, 10 + number // 2, client != "tally", secrets.token_hex(16))
        self._ledger.forwards[name] = 1
        return self.retry(name, client)

    def retry(self, name: str, node: str) -> str:
        order = self._orders[name]
        if order.uses_agent:
            body = {"token": order.token, "route": "pay", "amount_minor": order.euros * 100, "currency": "EUR"}
            body["values"] = {"reference": name}
            answer = self._agents.call(node, "domains/cards/forward", name, body).json
            order.request_id = answer.get("request_id") or order.request_id
        else:
            answer = self._forward(name, f"--request-id {order.request_id}")
        outcome = self._note(name, answer)
        if outcome in ("EXPIRED", "POLICY_DENIED"):
            self._ledger.card_claims.add(Claim(name, "refused", outcome))
        return outcome

    def repeat(self, name: str, source: str) -> str:
        """A person copies the request ID of the order `source`. If there is no such order, they get a digit wrong."""
        if source in self._orders:
            repeated = self._orders[source].request_id
        else:
            repeated = f"{int(self._orders[name].request_id, 16) ^ 1:032x}"
        self._ledger.forwards[name] += 1
        return self._note(name, self._forward(name, f"--repeats {repeated}"))

    def undecided(self) -> list[str]:
        return [name for name in self._orders if all(claim.name != name for claim in self._ledger.card_claims)]

    def _forward(self, name: str, options: str) -> Any:
        order = self._orders[name]
        terms = f"--amount {order.euros} --currency EUR --value reference={name}"
        arguments = f"token forward {order.token} --domain cards --route pay {terms} {options}"
        return cluster.shared().tally(arguments, ANY_EXIT)

    def _note(self, name: str, answer: Any) -> str:
        if "fields" not in answer:
            return answer.get("reason") or answer["error"].get("reason") or answer["error"]["message"]
        self._ledger.card_claims.add(Claim(name, "paid", evidence=answer["fields"]["id"]))
        return "paid"


class Books:
    """The reconciler, and the person who reads its reports. Its configuration lists no paths."""

    def __init__(self, chain: Chain, endpoints: Endpoints, ledger: Ledger, down: set[str]) -> None:
        self._endpoints = endpoints
        self._ledger = ledger
        self._down = down
        self._follower: Program | None = None
        self._reconciler = Reconciler(chain.anvil, chain.key)
        self._reconciler.config["chain"][0]["rpc"] = endpoints.connect([])
        self._reconciler.config["key"] = [{"name": chain.key.name, "starting_block": {CHAIN: chain.starting_block}}]

    def follow(self) -> None:
        self.kill()
        arguments = self._reconciler.arguments(f"--follow --report {self._reconciler.report_file}")
        self._follower = Program(arguments, self._reconciler.folder)

    def kill(self) -> None:
        if self._follower:
            self._follower.kill()
        self._follower = None

    def read(self) -> None:
        """Takes the newest report of `--follow`."""
        if self._follower:
            assert self._follower.process.poll() is None, self._follower.output.read_text()
        file = self._reconciler.report_file
        if file.exists():
            self._ledger.reports.append(Report(json.loads(file.read_text()), is_current=False))
            file.unlink()

    def reconcile(self) -> str:
        self.kill()
        self.read()
        report = self._reconciler.run()
        assert "findings" in report, report
        self._ledger.reports.append(Report(report, is_current=not self._down and self._endpoints.serve_all_blocks()))
        return " ".join([report["verdict"], *(f"[{each['detail']}]" for each in report["findings"] + report["doubts"])])

    def accept(self) -> list[str]:
        """Accepts the last report's open findings, except where that would prevent a freeze, and the token's fees."""
        report = self._ledger.reports[-1].document
        ids = [
            finding["id"]
            for finding in report["findings"]
            if not finding["accepted"] and all(freeze["state"] != "pending" for freeze in finding["freezes"])
        ]
        # During a doubt, a request can be unknown for other reasons.
        if not report["doubts"]:
            with_fee = {name for name, terms in self._ledger.payments.items() if terms.asset == "FEE"}
            unknown = (row for row in report["requests"] if row["status"] == "unknown")
            ids += [row["request_id"] for row in unknown if row["note"] in with_fee]
        if ids:
            cluster.shared().tally(
                f"reconcile accept --config {self._reconciler.file} {' '.join(ids)} --note explained"
            )
        return ids
