"""`tally send` and the agent's calls for payments, against anvil and a cluster."""

import functools
import itertools
import json
import signal
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import cluster
import settlement
import tomlkit
from agents import Agent
from eth_utils import to_checksum_address
from rpc_proxy import RpcProxy
from settlement import APPROVAL_PAYEE, DENIED_PAYEE, ETHER, QUIRKY, TOKEN, USDC, VENDOR, Anvil, Key, Program

WRITES = ("add", "request", "signed", "broadcast", "mined", "settle", "report")

_numbers = itertools.count(1)


@functools.cache
def key(name: str) -> Key:
    return Key(name)


class Sender:
    """A configuration and its outbox. By default a block is final at once, and fees are never raised."""

    def __init__(self, chain: settlement.EvmNode, signer: Key, **settings: Any) -> None:
        self.folder = settlement.new_folder()
        self.file = self.folder / "send.toml"
        self.config: dict[str, Any] = {"profile": str(cluster.shared().profile), "state": "send.db", "key": signer.name}
        self.config |= {"chain": settlement.CHAIN, "rpc": [{"name": "anvil", "url": chain.url}], "max_fee": "0.01"}
        self.configure(**{"confirmations": 1, "interval": "100ms", "bump_after": "1h"} | settings)

    def configure(self, **settings: Any) -> None:
        """Changes settings. None removes one."""
        self.config = {name: value for name, value in (self.config | settings).items() if value is not None}
        self.file.write_text(tomlkit.dumps(self.config))

    def tally(self, arguments: str, code: int = 0) -> Any:
        return cluster.shared().tally(f"send {arguments} --config {self.file}", [code])

    def start(self, arguments: str = "run", **variables: str) -> Program:
        return Program(f"send {arguments} --config {self.file}", self.folder, **variables)

    def crash(self, arguments: str, failpoint: str) -> None:
        with self.start(arguments, TALLY_FAILPOINT=f"send-{failpoint}") as program:
            code = program.process.wait(cluster.DEADLINE_SECONDS)
        assert code == -signal.SIGKILL, f"{failpoint}: {code} {program.output.read_text()}"

    def add(self, payment: str, **terms: str) -> Any:
        return self.tally(f"{pay(payment, **terms)} --no-wait")

    def payments(self) -> dict[str, Any]:
        return {payment["id"]: payment for payment in self.tally("list --limit 100000")["payments"]}

    def wait_for(self, program: Program, payment: str, **members: Any) -> Any:
        """Returns the payment as soon as it has these members."""

        def check() -> Any:
            status = self.tally(f"status {payment}")
            is_met = members.items() <= status.items()
            assert is_met or not status["final"], f"expected {members}: {status}"
            return is_met and status

        return program.wait_for(f"{payment} with {members}", check)

    def delete_outbox(self) -> None:
        for file in self.folder.glob("send.db*"):
            file.unlink()


def pay(payment: str, amount: str = "1", to: str = VENDOR, asset: str = "USDC") -> str:
    """The arguments of `tally send` for a payment."""
    return f"pay --id {payment} --asset {asset} --amount {amount} --to {to} --note {payment}"


def new_id() -> str:
    """Request IDs follow from the key and the payment ID, so tests that share a key must not share IDs."""
    return f"p{next(_numbers)}"


class SendTest(unittest.TestCase):
    def setUp(self) -> None:
        self.chain = self.enterContext(Anvil())
        self.use_key("send")

    def proxy(self) -> RpcProxy:
        """Puts a proxy between the sender and the chain. `self.sent` gets each transaction that anvil accepts."""
        proxy = self.enterContext(RpcProxy(self.chain.url))
        self.sender.configure(rpc=[{"name": "proxy", "url": proxy.url}])
        self.sent: list[Any] = []
        proxy.after["eth_sendRawTransaction"] = lambda params, sent: self.sent.append(
            self.chain.rpc("eth_getTransactionByHash", sent) | {"raw": params[0]}
        )
        return proxy

    def use_key(self, name: str, **settings: Any) -> None:
        self.key = key(name)
        self.address = self.key.address()
        self.chain.fund(self.address)
        self.sender = Sender(self.chain, self.key, **settings)

    def use_approval_paths(self, *paths: str) -> None:
        for path in paths:
            self.chain.fund(self.key.address(path))
        self.sender.configure(approval_paths=list(paths))

    def assert_ends(self, arguments: str, code: int, state: str, reason: str | None = None) -> Any:
        payment = self.sender.tally(arguments, code)
        self.assertEqual((payment["state"], payment["reason"]), (state, reason), payment)
        return payment

    def assert_received(self, tokens: float, payee: str = VENDOR) -> None:
        self.assertEqual(self.chain.balance(payee, USDC), tokens * TOKEN)

    def wait_until_pooled(self, count: int) -> None:
        cluster.wait_for(f"{count} transactions", lambda: self.chain.nonce(self.address, "pending") >= count)

    def wait_for_problem(self, program: Program, payment: str, words: str) -> None:
        program.wait_for(words, lambda: words in (self.sender.payments()[payment]["sender_problem"] or ""))

    def outcomes(self, request_id: str) -> set[str]:
        events = cluster.shared().events("request.reported")
        return {event["progress"] for event in events if event["request"] == request_id}


class Payments(SendTest):
    def test_a_payment_is_made_once_and_one_that_cannot_succeed_uses_no_nonce(self) -> None:
        payment, coin = new_id(), to_checksum_address("0x" + "c0" * 20)
        preview = self.sender.tally(f"{pay(payment, '12.5')} --dry-run")
        self.assertEqual((preview["verdict"], preview["from"], self.sender.payments()), ("permit", self.address, {}))
        refused = {
            "POLICY_DENIED": pay(new_id(), to=DENIED_PAYEE),
            "NO_APPROVAL_PATH": pay(new_id(), to=APPROVAL_PAYEE),
            "INSUFFICIENT_FUNDS": pay(new_id(), "10000.000001"),
            "WOULD_REVERT": pay(new_id(), to=QUIRKY, asset="ETH"),
        }
        for reason, arguments in refused.items():
            self.assertIsNone(self.assert_ends(arguments, 3, "refused", reason)["nonce"])
        paid = self.assert_ends(pay(payment, "12.5"), 0, "paid")
        self.assertEqual(self.sender.tally(pay(payment, "12.50", VENDOR.lower())), paid)
        self.assertIn("another amount", self.sender.tally(pay(payment, "12.6"), 2)["error"]["message"])
        self.assertEqual(
            (paid["nonce"], paid["block"]), (0, int(self.chain.receipt(paid["transaction"])["blockNumber"], 16))
        )
        self.assert_ends(pay(new_id(), "0.000000000000000001", coin, "ETH"), 0, "paid")
        self.assertEqual(self.chain.balance(coin), 1)

        self.sender.delete_outbox()
        again = self.assert_ends(pay(payment, "12.5"), 1, "unknown", "ALREADY_REQUESTED")
        self.assertEqual(again["request_id"], paid["request_id"])
        self.assert_received(12.5)

    def test_a_payment_lands_once_whichever_write_the_sender_dies_at(self) -> None:
        proxy, payment = self.proxy(), new_id()
        for write, moment in itertools.product(WRITES, ("before", "after")):
            self.sender.crash(pay(payment), f"{write}.{moment}")
            if (write, moment) == ("broadcast", "before"):
                # The transaction is mined, so the next process would have nothing to broadcast.
                self.chain.receipt(self.sent[0]["hash"])
                self.chain.reorganise(1)
        paid = self.assert_ends(pay(payment), 0, "paid")
        self.assert_received(1)
        self.assertEqual({sent["hash"] for sent in self.sent}, {paid["transaction"]})
        self.assertGreater(proxy.calls["eth_sendRawTransaction"], 1)
        self.assertIn("final", self.outcomes(paid["request_id"]))

    def test_fees_rise_by_a_tenth_up_to_the_cap_and_an_older_version_counts(self) -> None:
        payment = new_id()
        self.proxy()
        self.sender.configure(bump_after="1ms", max_fee="0.0003")
        self.chain.automine(False)
        self.sender.add(payment)
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, state="sent", reason="FEE_CAP")
        fees = [[int(sent[name], 16) for name in ("maxFeePerGas", "maxPriorityFeePerGas")] for sent in self.sent]
        self.assertGreater(len(fees), 2)
        for earlier, later in itertools.pairwise(fees):
            self.assertTrue(all(new * 10 >= old * 11 for old, new in zip(earlier, later, strict=True)), fees)
        cost = fees[-1][0] * int(self.sent[-1]["gas"], 16)
        self.assertTrue(cost <= 3 * ETHER // 10_000 < cost * 1.1, cost)

        self.chain.rpc("anvil_dropAllTransactions")
        oldest = self.chain.broadcast(self.sent[0]["raw"])
        self.chain.mine()
        self.assertEqual(self.assert_ends(pay(payment), 0, "paid")["transaction"], oldest)
        self.assert_received(1)

    def test_a_pending_approval_blocks_no_other_payment_and_a_rejected_one_leaves_no_gap(self) -> None:
        self.use_approval_paths("m/9/0")
        rejected, approved = new_id(), new_id()
        pending = self.assert_ends(pay(rejected, to=APPROVAL_PAYEE), 4, "awaiting_approval")
        self.sender.add(approved, to=APPROVAL_PAYEE)
        self.assertEqual(self.assert_ends(pay(new_id()), 0, "paid")["from"], self.address)
        self.assertEqual(self.sender.tally(f"status {approved}")["reason"], "APPROVAL_PATHS_BUSY")

        cluster.shared().decide("reject", pending["request_id"], "alice")
        self.assert_ends(pay(rejected, to=APPROVAL_PAYEE), 3, "refused", "REJECTED")
        pending = self.assert_ends(pay(approved, to=APPROVAL_PAYEE), 4, "awaiting_approval")
        cluster.shared().approve(pending["request_id"])
        paid = self.assert_ends(pay(approved, to=APPROVAL_PAYEE), 0, "paid")
        self.assertEqual((paid["path"], paid["nonce"]), ("m/9/0", 1))
        sent = self.chain.rpc("eth_getTransactionByHash", paid["transaction"])
        self.assertEqual(int(sent["maxFeePerGas"], 16), ETHER // 100 // int(sent["gas"], 16))
        self.assert_received(1, APPROVAL_PAYEE)

    def test_the_agent_sends_concurrent_payments_without_a_gap(self) -> None:
        shared, ids = cluster.shared(), [new_id() for _ in range(6)]
        bodies = [{"id": payment, "asset": "USDC", "amount": "1", "to": VENDOR} for payment in ids]
        settings = f'[send]\nconfig = "{self.sender.file}"\n'
        with Agent(shared.programs, shared.profile, shared.folder, settings) as agent, ThreadPoolExecutor(12) as pool:
            replies = list(pool.map(lambda body: agent.call("POST", "/v1/payments", body), bodies * 2))
            self.assertEqual([(reply.status, reply.json["id"]) for reply in replies], [(200, name) for name in ids * 2])
            for change, status, cause in (
                ({"amount": "2"}, 422, "another amount"),
                ({"amount": 1}, 400, "must be a string"),
                ({"id": "x", "amount": "0.0000001"}, 400, "6 decimal places"),
                ({"id": "x", "asset": "BTC"}, 400, "it has ETH, USDC"),
                ({"id": "x", "to": USDC}, 400, "own contract"),
                ({"id": "x", "note": "4242424242424242"}, 400, "card number"),
                ({"nonce": "1"}, 400, "no member"),
            ):
                reply = agent.call("POST", "/v1/payments", bodies[0] | change)
                self.assertEqual(reply.status, status, reply.body)
                self.assertIn(cause, reply.json["detail"])
            self.assertEqual(agent.call("GET", "/v1/payments/x").json["reason"], "PAYMENT_NOT_FOUND")
            cluster.wait_for("the end", lambda: all(agent.call("GET", f"/v1/payments/{i}").json["final"] for i in ids))
            late = agent.call("POST", f"/v1/payments/{ids[0]}/cancel").json
        payments = self.sender.payments()
        self.assertEqual(sorted((p["nonce"], p["state"]) for p in payments.values()), [(n, "paid") for n in range(6)])
        self.assertEqual(late, payments[ids[0]])
        contract = json.loads((cluster.ROOT / "tools/agent/openapi.json").read_text())["components"]["schemas"]
        example = json.loads(cluster.code_blocks("docs/integrate/sending.md", "json")[0])
        self.assertEqual((set(late), set(late)), (set(contract["Payment"]["properties"]), set(example)))
        self.assert_received(6)


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
