"""`tally send` under the example policies `daily-total` and `risk-strict`.

These tests have their own cluster, because a limit with `unless_approval_asked` changes what the sender requests for
every key. The client is no auditor, and the cluster has a second tenant, so that simulations reveal as little as they can.
"""

import random
import re
import time
from pathlib import Path
from typing import Any

import cluster
import fixtures
import settlement
import tomlkit
from agents import Agent
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from settlement import QUIRKY, TOKEN, VENDOR, Anvil, Program
from settlement_send import SendTest, new_id, pay

EXAMPLES = cluster.ROOT / "policy/examples"
# Long enough for a request to reach the nodes on a busy machine.
ATTESTATION_SECONDS = 10
# Each test has a key, which gets an example's rules and limits for `hot`.
KEYS = dict.fromkeys(("totals", "race", "random", "unseen", "bumped", "asking-agent"), "daily-total")
KEYS |= dict.fromkeys(("learning", "patient", "expiring"), "risk-strict")
RULES = """
@id("ruled-aside") @approvals("2 of treasury") permit (principal, action == Action::"sign", resource == Key::"aside")
when { context.tx.from_path == "m/9/0" && context.tx.amount.lessThanOrEqual(decimal("200")) };
@id("ruled-main") permit (principal, action == Action::"sign", resource == Key::"aside")
when { context.tx.from_path == "m" && context.tx.amount.greaterThan(decimal("50")) };
"""
LIMITS = """
[[limit]]
id = "all-tenants"
action = "sign"
asset = "QRK"
max = "100"
per = "1d"
unless_approval_asked = true

[[limit]]
id = "aside"
key = "aside"
asset = "USDC"
max = "100"
per = "1d"
unless_approval_asked = true
"""


def for_all_keys(file: str) -> str:
    def for_key(key: str) -> str:
        text = (EXAMPLES / KEYS[key] / file).read_text().replace('"hot"', f'"{key}"')
        return re.sub(r'(@id\("|\bid = ")', rf"\1{key}-", text)

    return "\n".join(map(for_key, KEYS))


class ExampleCluster(cluster.Cluster):
    def edit_policy(self, folder: Path) -> None:
        (folder / "prices.toml").write_text((EXAMPLES / "daily-total/prices.toml").read_text() + 'QRK = "1"\n')
        roster = tomlkit.parse((folder / "roster.toml").read_text()).unwrap()
        roster["client"][0]["groups"].remove("auditors")
        key = Ed25519PrivateKey.generate().public_key().public_bytes_raw().hex()
        other = {"id": "other", "tenant": "other", "intent_key": f"ed25519:{key}", "tls_spki_sha256": [key]}
        roster["client"].append(other | {"groups": []})
        (folder / "roster.toml").write_text(tomlkit.dumps(roster))


class AskingTest(SendTest):
    def setUp(self) -> None:
        self.chain = self.enterContext(Anvil())

    def use_key(self, name: str, **settings: Any) -> None:
        super().use_key(name, approval_paths=["m/9/0"], fund_approvals=True, **settings)
        self.chain.fund(self.address, 2_000_000 * TOKEN)

    def assert_paid_after_approval(self, arguments: str) -> None:
        cluster.shared().approve(self.assert_ends(arguments, 4, "awaiting_approval")["request_id"])
        self.assertEqual(self.assert_ends(arguments, 0, "paid")["path"], "m/9/0")

    def assert_over_limit(self, arguments: str) -> None:
        self.assertIsNone(self.assert_ends(arguments, 3, "refused", "VELOCITY_LIMIT")["request_id"])


class DailyTotal(AskingTest):
    def test_approvers_are_asked_between_the_two_totals(self) -> None:
        self.use_key("totals")
        self.assert_paid_after_approval(pay(new_id(), "400000"))
        self.assert_ends(pay(new_id(), "47000"), 0, "paid")
        self.assert_ends(pay(new_id(), "1", asset="ETH"), 0, "paid")
        small = pay(new_id(), "0.000001")
        self.assertEqual(self.sender.tally(f"{small} --dry-run", 4)["path"], "m/9/0")
        self.sender.configure(approval_paths=None, fund_approvals=None)
        self.assert_ends(pay(new_id()), 3, "refused", "NO_APPROVAL_PATH")
        self.assertEqual(self.sender.tally(f"{small} --wait-for-budget 1h --dry-run", 5)["reason"], "VELOCITY_LIMIT")
        self.sender.configure(approval_paths=["m/9/0"], fund_approvals=True)
        for amount in ("50000.000001", "500001"):
            self.assert_over_limit(pay(new_id(), amount))
        self.assert_paid_after_approval(f"{pay(new_id(), '50000')} --wait-for-budget 1h")
        self.assert_over_limit(small)
        self.sender.tally(f"{pay(new_id(), '60000')} --wait-for-budget 1h --dry-run", 5)
        self.assert_received(497_000)

    def test_the_loser_of_a_race_asks_whichever_write_the_sender_dies_at(self) -> None:
        self.use_key("race")
        loser = pay(new_id(), "30000")
        self.sender.crash(loser, "request.after")
        shared = cluster.shared()
        with Agent(shared.programs, shared.profile, shared.folder, f"[keys.{self.key.name}]") as agent:
            rival = {"transaction": "0x" + fixtures.usdc(fixtures.VENDOR, 30_000, 99)}
            self.assertEqual(agent.call("POST", "/v1/keys/race/sign/evm-transaction", rival).status, 200)
        for failpoint in ("abandon.before", "abandon.after", "settle.after", "request.after", "pending.before"):
            self.sender.crash(loser, failpoint)
        self.assert_paid_after_approval(loser)
        self.assert_received(30_000)

    def test_concurrent_payments_keep_both_totals(self) -> None:
        self.use_key("random")
        numbers = random.Random(1)
        amounts = {new_id(): numbers.randint(most // 2, most) for most in [25_000] * 5 + [300_000] * 3}
        for payment, amount in amounts.items():
            self.sender.add(payment, amount=str(amount))
        approved: set[str] = set()

        def approve_all() -> bool:
            payments = self.sender.payments()
            for name, payment in payments.items():
                if payment["state"] == "awaiting_approval" and name not in approved:
                    cluster.shared().approve(payment["request_id"])
                    approved.add(name)
            return all(payment["final"] for payment in payments.values())

        with self.sender.start() as program:
            program.wait_for("the end of all payments", approve_all)
        paid = amounts.keys() & {name for name, status in self.sender.payments().items() if status["state"] == "paid"}
        total = sum(amounts[name] for name in paid)
        self.assert_received(total)
        self.assertLess(approved, paid)
        self.assertLessEqual(sum(amounts[name] for name in paid - approved), 50_000)
        self.assertTrue(total <= 500_000 < total + min(amounts[name] for name in amounts.keys() - paid), total)

    def test_a_limit_that_simulations_leave_out_costs_one_filler(self) -> None:
        self.use_key("unseen")
        self.sender.configure(fund_approvals=False)
        for path in ("m", "m/9/0"):
            self.chain.fund(self.key.address(path), token=QUIRKY)
        self.assert_ends(pay(new_id(), "60", asset="QRK"), 0, "paid")
        for amount in ("60", "101"):
            self.assert_paid_after_approval(pay(new_id(), amount, asset="QRK"))
        self.assertEqual(self.chain.nonce(self.address), 2)

    def test_a_payment_that_a_rule_sends_to_approvers_leaves_the_budget_to_others(self) -> None:
        self.use_key("aside")
        self.sender.configure(fund_approvals=False)
        self.use_approval_paths("m/9/0")
        self.assert_paid_after_approval(pay(new_id(), "50"))
        self.assert_ends(pay(new_id(), "100"), 0, "paid")
        self.assert_paid_after_approval(pay(new_id(), "200"))
        self.assert_over_limit(pay(new_id(), "201"))

    def test_a_higher_fee_needs_no_approval_and_a_payment_with_its_own_path_asks_there(self) -> None:
        self.use_key("bumped", bump_after="1ms", max_fee="0.0003")
        self.proxy()
        self.chain.automine(False)
        payment = new_id()
        self.sender.add(payment, amount="50000")
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, state="sent", reason="FEE_CAP")
        self.assertGreater(len(self.sent), 1)
        self.chain.mine()
        self.chain.automine(True)
        self.use_approval_paths("m/9/0")
        self.assert_paid_after_approval(f"{pay(new_id())} --from-path m/9/0")
        self.assert_received(50_001)

    def test_a_caller_of_the_agent_asks_after_a_refusal(self) -> None:
        self.use_key("asking-agent")
        shared, path = cluster.shared(), "/v1/keys/asking-agent/sign/evm-transaction"
        plain = {"transaction": "0x" + fixtures.usdc(fixtures.VENDOR, 60_000, 0)}
        asking, headers = plain | {"ask_approval": True}, {"Idempotency-Key": "asking"}
        with Agent(shared.programs, shared.profile, shared.folder, f"[keys.{self.key.name}]") as agent:
            self.assertIn("unless_approval_asked", agent.call("POST", path, plain).json["metadata"])
            self.assertEqual(agent.call("POST", path, plain | {"ask_approval": "yes"}).status, 400)
            pending = agent.call("POST", path, asking, headers)
            self.assertEqual((pending.status, agent.call("POST", path, plain, headers).status), (202, 422))
            shared.approve(pending.json["request_id"])
            cluster.wait_for("the signature", lambda: agent.call("POST", path, asking, headers).status == 200)


class RiskProvider(AskingTest):
    def setUp(self) -> None:
        super().setUp()
        self.files = cluster.shared().directory / "behaviour"
        self.command = f"{cluster.shared().programs}/tally risk-provider"

    def serve(self) -> Program:
        """Starts the provider. The sender appends each verdict to a file."""
        listen, config = f"127.0.0.1:{cluster.free_port()}", self.files / f"{self.key.name}.toml"
        settings: dict[str, Any] = {"name": "behaviour", "key": "provider.key", "settings": "settings.toml"}
        settings |= {"state": f"{self.key.name}.db", "listen": listen}
        settings |= {"bundle": "../policy.bundle", "auditor": "../reconciler/profile.toml"}
        settings["caller"] = [{"client": "payouts-1", "token_file": "token", "keys": [self.key.name]}]
        config.write_text(tomlkit.dumps(settings))
        ask = f"{self.command} ask http://{listen}/assess --token-file {self.files}/token 2>> verdicts"
        self.sender.configure(risk_providers=[ask])
        return self.enterContext(Program(f"risk-provider serve --config {config}", self.files))

    def verdicts(self) -> list[str]:
        return re.findall(r"^risk provider: ([a-z-]+):", (self.sender.folder / "verdicts").read_text(), re.MULTILINE)

    def test_a_new_payee_is_approved_once_and_its_lookalike_is_refused(self) -> None:
        self.use_key("learning")
        provider = self.serve()
        self.assert_paid_after_approval(pay(new_id(), "400"))
        self.assertEqual(set(self.verdicts()), {"new-payee"})
        usual = pay(new_id(), "100")
        dry_run = f"send {usual} --dry-run --config {self.sender.file}"
        provider.wait_for("trust in the payee", lambda: cluster.shared().tally(dry_run, (0, 4))["verdict"] == "permit")
        self.assertEqual(self.assert_ends(usual, 0, "paid")["path"], "m")
        lookalike = (VENDOR[:8] + "a" * 28 + VENDOR[-6:]).lower()
        self.assert_ends(pay(new_id(), "100", lookalike), 3, "refused", "POLICY_DENIED")
        self.assertEqual(self.verdicts()[-1], "lookalike")

    def attest(self, verdict: str, options: str = "") -> None:
        """Has the sender get this verdict, whatever the history."""
        model = cluster.shared().tally(f"risk-provider model {self.files}/settings.toml")["model"]
        sign = f"{self.command} sign behaviour --key {self.files}/provider.key --model {model} --verdict {verdict}"
        self.sender.configure(risk_providers=[f"echo 'risk provider: {verdict}:' >> verdicts; {sign} {options}"])

    def test_checks_of_a_waiting_payment_fetch_no_further_attestations(self) -> None:
        self.use_key("patient", interval="20ms")
        self.attest("usual")
        self.assert_ends(pay(new_id(), "90000"), 0, "paid")
        proxy, waiting = self.proxy(), new_id()

        def wait_for_checks(program: Program) -> None:
            enough = proxy.calls["eth_estimateGas"] + 3
            program.wait_for("further checks", lambda: proxy.calls["eth_estimateGas"] >= enough)

        self.sender.configure(max_fee="0.000000001")
        self.sender.tally(f"{pay(waiting, '20000')} --wait-for-budget 1h --no-wait")
        with self.sender.start() as program:
            self.sender.wait_for(program, waiting, reason="FEE_CAP")
        self.assertEqual(len(self.verdicts()), 1)
        self.sender.configure(max_fee="0.01")
        with self.sender.start() as program:
            self.sender.wait_for(program, waiting, reason="VELOCITY_LIMIT")
            self.assert_ends(pay(new_id()), 0, "paid")
            wait_for_checks(program)
        # One for each paid payment, and one for the waiting one at each of the two addresses.
        self.assertEqual(len(self.verdicts()), 4)

    def renewed(self, verdict: str, failpoint: str) -> str:
        """Lets an attestation expire while the sender is down, and waits until its payment has a new request."""
        payment = new_id()
        self.attest(verdict, f"--valid-for {ATTESTATION_SECONDS}s")
        self.sender.crash(pay(payment), failpoint)
        first = self.sender.payments()[payment]
        time.sleep(ATTESTATION_SECONDS)
        self.attest(verdict)
        with self.sender.start() as program:
            program.wait_for("a request", lambda: self.sender.payments()[payment]["request_id"] != first["request_id"])
        self.assertEqual(self.sender.payments()[payment]["nonce"], first["nonce"])
        return pay(payment)

    def test_an_attestation_that_expires_in_flight_is_fetched_again(self) -> None:
        self.use_key("expiring")
        self.assert_ends(self.renewed("usual", "request.after"), 0, "paid")
        self.assert_paid_after_approval(self.renewed("large", "pending.after"))
        self.assert_received(2)


if __name__ == "__main__":
    rules, limits = for_all_keys("policy.cedar") + RULES, for_all_keys("limits.toml") + LIMITS
    files = settlement.FILES | {"wallets.toml": for_all_keys("wallets.toml")}
    cluster.main(rules, limits, files=files, kind=ExampleCluster)
