"""`tally send` with own paths, funded approvals, waiting for budget, and risk providers."""

import sys
from typing import Any

import cluster
import settlement
from agents import Agent
from settlement import APPROVAL_PAYEE, DENIED_PAYEE, ETHER, FAUCET, GWEI, QUIRKY, TOKEN, USDC
from settlement_send import SendTest, new_id, pay

RULES = """
@id("withdrawals-risk") forbid (principal, action == Action::"sign", resource == Key::"screened")
when { context.risk.score > 70 };
@id("withdrawals-unnamed") forbid (principal, action == Action::"sign", resource == Key::"withdrawals")
when { context.tx.method == "transfer" && (context.tx.asset == "ETH" || context.tx.from_path == "m/0/8") };
@id("withdrawals-costly") forbid (principal, action == Action::"fund_deposit", resource == Key::"withdrawals")
when { context.tx.fee.greaterThan(decimal("0.008")) };
@id("withdrawals-main") permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"daily-budget")
when { context.tx.from_path == "m" };
@id("withdrawals-aside") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"daily-budget")
when { context.tx.from_path == "m/9/0" };
"""
LIMITS = """
[[limit]]
id = "withdrawals-funding"
key = "withdrawals"
action = "fund_deposit"
asset = "USDC"
max = "9_000"
per = "1d"

[[limit]]
id = "withdrawals-scarce"
key = "scarce-funding"
action = "fund_deposit"
asset = "USDC"
max = "100"
per = "1d"

[[limit]]
id = "withdrawals-approved"
key = "scarce-funding"
action = "sign"
asset = "QRK"
max = "100"
per = "1d"

[[limit]]
id = "withdrawals-day"
key = "daily-budget"
asset = "USDC"
max = "25"
per = "1d"

[[limit]]
id = "withdrawals-minute"
key = "brief-allowance"
asset = "USDC"
max = "25"
per = "1m"
"""
FILES = {
    "wallets.toml": '[[key]]\nname = "withdrawals"\ntreasury = ["m"]\ndeposits = ["m/0/*", "m/9/0"]\nmax_index = 9\n'
    '[[key]]\nname = "scarce-funding"\ntreasury = ["m"]\ndeposits = ["m/0/*", "m/9/0"]\nmax_index = 9\n'
}


class Paths(SendTest):
    def test_one_outbox_pays_from_and_to_declared_paths(self) -> None:
        self.use_key("withdrawals", approval_paths=["m/9/0"])
        deposit = self.key.address("m/0/8")
        self.chain.transact(**settlement.transfer(deposit, 700 * TOKEN))
        gas = f"pay --id {new_id()} --asset ETH --amount 0.002 --to-path m/0/8"
        self.assertEqual(self.assert_ends(gas, 0, "paid")["to"], deposit)
        for arguments, cause in (
            (f"{gas} --from-path m/0/7", "another sending path"),
            (f"{pay(new_id())} --to-path m/0/8", deposit),
            (f"{pay(new_id())} --from-path m/0/10", "wallets.toml"),
        ):
            self.assertIn(cause, self.sender.tally(arguments, 2)["error"]["message"])
        self.assert_ends(f"{pay(new_id(), to=APPROVAL_PAYEE)} --from-path m", 3, "refused", "NO_APPROVAL_PATH")

        shared = cluster.shared()
        sweep = {"id": new_id(), "asset": "USDC", "amount": "700", "from_path": "m/0/8", "to_path": "m"}
        with Agent(shared.programs, shared.profile, shared.folder, f'[send]\nconfig = "{self.sender.file}"\n') as agent:
            for change in ({"wait_for_budget": "soon"}, {"to_path": None}, {"from_path": "m/x"}):
                self.assertEqual(agent.call("POST", "/v1/payments", sweep | change).status, 400)
            added = agent.call("POST", "/v1/payments", sweep | {"wait_for_budget": "1h"}).json
            self.assertIsNotNone(added["budget_deadline_ms"])
            cluster.wait_for("the sweep", lambda: agent.call("POST", "/v1/payments", sweep).json["final"])
        self.assert_received(10_700, self.address)


class FundingTest(SendTest):
    def setUp(self) -> None:
        self.chain = self.enterContext(settlement.Anvil())
        self.use_key("withdrawals", approval_paths=["m/9/0"], fund_approvals=True)
        self.aside = self.key.address("m/9/0")

    def ask(self, payment: str, amount: str) -> str:
        return str(self.assert_ends(pay(payment, amount, APPROVAL_PAYEE), 4, "awaiting_approval")["request_id"])

    def fundings(self, asset: str = "USDC") -> list[Any]:
        own = [payment for payment in self.sender.payments().values() if payment["kind"] == "funding"]
        return [(funding["amount"], funding["state"]) for funding in own if funding["asset"] == asset]


class Funding(FundingTest):
    def test_only_an_approved_payment_is_funded_and_only_once(self) -> None:
        over_limit = self.assert_ends(pay(new_id(), "9001", APPROVAL_PAYEE), 3, "refused", "VELOCITY_LIMIT")
        self.assertIn("cannot fund m/9/0 with 9001 USDC", over_limit["detail"])
        rejected = new_id()
        cluster.shared().decide("reject", self.ask(rejected, "5"), "alice")
        refused = self.assert_ends(pay(rejected, "5", APPROVAL_PAYEE), 3, "refused", "REJECTED")
        self.assertNotIn("Ask again", refused["detail"])
        self.assertEqual((self.chain.nonce(self.address), self.chain.nonce(self.aside)), (0, 0))

        self.chain.transact(**settlement.transfer(self.aside, 500 * TOKEN))
        self.chain.finalise()
        payment = new_id()
        cluster.shared().approve(self.ask(payment, "2500"))
        self.sender.configure(confirmations=3)
        for failpoint in ("fund.before", "fund.after"):
            self.sender.crash("run", failpoint)
        start = self.chain.head()
        with self.sender.start() as program:
            program.wait_for("both fundings", lambda: self.chain.nonce(self.address) == 2)
            self.sender.wait_for(program, payment, state="signing", reason="AWAITING_FUNDS")
        self.assertEqual(self.chain.nonce(self.aside, "pending"), 0)
        self.chain.reorganise(self.chain.head() - start)
        self.sender.configure(confirmations=1)
        self.assertEqual(self.assert_ends(pay(payment, "2500", APPROVAL_PAYEE), 0, "paid")["nonce"], 0)
        self.assert_received(2500, APPROVAL_PAYEE)
        self.assertEqual((self.fundings(), self.chain.nonce(self.address)), ([("2000", "paid")], 2))
        self.assertLess(self.chain.balance(self.aside), ETHER // 100)


@settlement.long_run
class FundingFaults(FundingTest):
    def test_a_funding_waits_for_the_treasury_and_holds_up_no_other_payment(self) -> None:
        payment = new_id()
        request = self.ask(payment, "100")
        self.assert_ends(pay(new_id(), "9950", FAUCET), 0, "paid")
        self.assertEqual(self.fundings(), [])
        cluster.shared().approve(request)
        with self.sender.start() as program:
            program.wait_for("the cause", lambda: "INSUFFICIENT_FUNDS" in str(self.sender.payments()[payment]))
            self.assert_ends(pay(new_id()), 0, "paid")
            self.chain.fund(self.address)
            self.sender.wait_for(program, payment, state="paid")
        self.assertEqual(self.fundings(), [("100", "paid")])

    def test_a_cancellation_after_the_signature_funds_only_a_filler(self) -> None:
        payment = new_id()
        cluster.shared().approve(self.ask(payment, "100"))
        self.sender.crash("run", "fund.after")
        self.sender.tally(f"cancel {payment}")
        self.assert_ends(pay(payment, "100", APPROVAL_PAYEE), 1, "cancelled")
        self.assertEqual((self.fundings(), self.fundings("ETH")), ([("100", "cancelled")], [("0.01", "paid")]))
        self.assertEqual((self.chain.nonce(self.aside), self.chain.balance(self.aside, USDC)), (1, 0))

    def test_an_expired_or_cancelled_request_costs_nothing(self) -> None:
        cancelled = new_id()
        self.ask(cancelled, "1")
        self.sender.tally(f"cancel {cancelled}")
        for failpoint in ("abandon.after", "release.before", "release.after"):
            self.sender.crash("run", failpoint)
        self.sender.configure(approval_time="10s")
        self.sender.add(new_id(), to=APPROVAL_PAYEE)
        self.assertEqual(self.sender.tally("run --until-idle")["states"], {"cancelled": 1, "refused": 1})
        self.assertEqual(self.chain.nonce(self.address), 0)

    def test_a_lagging_endpoint_causes_no_second_funding_and_no_early_broadcast(self) -> None:
        proxy = self.proxy()
        self.sender.configure(rpc=[{"name": "anvil", "url": self.chain.url}, {"name": "proxy", "url": proxy.url}])
        for count in (1, 2):
            payment = new_id()
            cluster.shared().approve(self.ask(payment, "100"))
            # The second time, this endpoint shows the funds of the first payment.
            proxy.lag = 1
            with self.sender.start() as program:
                self.sender.wait_for(program, payment, reason="AWAITING_FUNDS")
                proxy.lag = 0
                self.sender.wait_for(program, payment, state="paid")
            self.assertEqual(self.fundings(), [("100", "paid")] * count)

    def test_a_denied_funding_waits_and_legacy_fees_work(self) -> None:
        proxy = self.proxy()
        proxy.rewrite["eth_getBlockByNumber"] = lambda _, block: block | {"baseFeePerGas": None}
        payment = new_id()
        cluster.shared().approve(self.ask(payment, "100"))
        proxy.rewrite["eth_gasPrice"] = lambda *_: hex(105 * GWEI)
        with self.sender.start() as program:
            program.wait_for("the cause", lambda: "POLICY_DENIED" in str(self.sender.payments()[payment]))
            proxy.rewrite["eth_gasPrice"] = lambda *_: hex(2 * GWEI)
            self.sender.wait_for(program, payment, state="paid")
        self.assertEqual([sent["type"] for sent in self.sent], ["0x0"] * 3)

    def test_an_old_copy_of_the_outbox_leaves_a_forgotten_funding_to_a_person(self) -> None:
        payment = new_id()
        cluster.shared().approve(self.ask(payment, "100"))
        self.sender.crash("run", "fund.before")
        copy = {file: file.read_bytes() for file in self.sender.folder.glob("send.db*")}
        self.sender.crash("run", "signed.after")
        self.sender.delete_outbox()
        for file, content in copy.items():
            file.write_bytes(content)
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, reason="FUNDING_FAILED")
            self.chain.fund(self.aside, 100 * TOKEN)
            self.sender.wait_for(program, payment, state="paid")
        self.assertEqual(self.fundings(), [("100", "unknown")])
        self.assert_received(10_000, self.address)

    def test_the_funds_of_a_cancelled_or_reverted_payment_can_be_returned(self) -> None:
        payment = new_id()
        cluster.shared().approve(self.ask(payment, "100"))
        self.sender.crash("run", "broadcast.after")
        self.sender.tally(f"cancel {payment}")
        self.assert_ends(pay(payment, "100", APPROVAL_PAYEE), 1, "cancelled")
        self.assert_ends(f"pay --id {new_id()} --asset USDC --amount 100 --from-path m/9/0 --to-path m", 0, "paid")
        self.assert_received(10_000, self.address)

        self.use_key("scarce-funding", approval_paths=["m/9/0"], fund_approvals=True)
        coins = pay(new_id(), "1", APPROVAL_PAYEE, "ETH")
        cluster.shared().approve(self.assert_ends(coins, 4, "awaiting_approval")["request_id"])
        self.chain.rpc("anvil_setCode", APPROVAL_PAYEE, "0x60006000fd")
        self.assert_ends(coins, 1, "failed", "REVERTED")
        self.assert_ends(f"pay --id {new_id()} --asset ETH --amount 1 --from-path m/9/0 --to-path m", 0, "paid")

    def test_the_deadline_holds_if_an_approved_payment_or_its_funding_lacks_budget(self) -> None:
        self.use_key("scarce-funding", approval_paths=["m/9/0"], fund_approvals=True)
        self.chain.fund(self.address, token=QUIRKY)
        for asset, rival in (("QRK", f"--to {FAUCET}"), ("USDC", "--to-path m/0/1")):
            late = f"{pay(new_id(), '60', APPROVAL_PAYEE, asset)} --wait-for-budget 1s --timeout 60s"
            request = self.assert_ends(late, 4, "awaiting_approval")["request_id"]
            self.assert_ends(f"pay --id {new_id()} --asset {asset} --amount 60 {rival}", 0, "paid")
            cluster.shared().approve(request)
            self.assert_ends(late, 3, "refused", "VELOCITY_LIMIT")
        self.sender.tally("run --until-idle")
        self.assertEqual((self.fundings("QRK"), self.fundings()), ([], [("60", "cancelled")]))

    def test_a_request_that_is_unknown_or_was_signed_unnoticed_keeps_its_nonce(self) -> None:
        unknown = new_id()
        self.sender.crash(pay(unknown, "100", APPROVAL_PAYEE), "request.after")
        self.sender.tally(f"cancel {unknown}")
        self.assert_ends(pay(unknown, "100", APPROVAL_PAYEE), 1, "cancelled")
        signed = new_id()
        cluster.shared().approve(self.ask(signed, "100"))
        self.sender.crash("run", "signed.before")
        self.sender.tally(f"cancel {signed}")
        self.assert_ends(pay(signed, "100", APPROVAL_PAYEE), 1, "cancelled")
        self.assertEqual((self.chain.nonce(self.aside), self.fundings()), (2, []))


class Budget(SendTest):
    def race(self) -> str:
        """Adds two payments that pass the simulation together, and returns the one that is left without budget."""
        for _ in range(2):
            self.sender.tally(f"{pay(new_id(), '15')} --wait-for-budget 1h --no-wait")

        def loser() -> Any:
            states = {(p["state"], p["reason"], p["nonce"] is None): p["id"] for p in self.sender.payments().values()}
            return ("paid", None, False) in states and states.get(("queued", "VELOCITY_LIMIT", True))

        with self.sender.start() as program:
            return str(program.wait_for("one paid and one waiting payment", loser))

    def test_a_payment_waits_without_a_nonce_until_its_first_deadline(self) -> None:
        self.use_key("daily-budget")
        waiting = self.race()
        self.assert_ends(pay(new_id()), 0, "paid")
        self.assertIn("--wait-for-budget", self.sender.tally(f"{pay(new_id(), '15')} --dry-run", 3)["detail"])
        # Approvers could permit this payee from the approval address, but that would not help.
        self.use_approval_paths("m/9/0")
        late = pay(new_id(), "15", DENIED_PAYEE)
        added = self.sender.tally(f"{late} --wait-for-budget 1s --no-wait")
        refused = self.assert_ends(f"{late} --wait-for-budget 1h", 3, "refused", "VELOCITY_LIMIT")
        self.assertEqual((refused["budget_deadline_ms"], refused["request_id"]), (added["budget_deadline_ms"], None))
        self.assert_ends(f"{pay(new_id(), '26')} --wait-for-budget 1h --timeout 60s", 3, "refused", "VELOCITY_LIMIT")
        self.sender.tally(f"cancel {waiting}")
        self.assert_ends(pay(waiting, "15"), 1, "cancelled")
        self.assert_received(16)

    @settlement.long_run
    def test_a_waiting_payment_is_made_when_the_window_has_passed(self) -> None:
        self.use_key("brief-allowance")
        self.assert_ends(f"{pay(self.race(), '15')} --timeout 10m", 0, "paid")
        self.assert_received(30)


class Attestations(SendTest):
    def setUp(self) -> None:
        self.chain = self.enterContext(settlement.Anvil())
        self.use_key("screened", risk_providers=["sh provider.sh"])
        self.script = self.sender.folder / "provider.sh"

    def score(self, score: int) -> None:
        shared = cluster.shared()
        options = f"--key {shared.directory}/risk.key --model demo-1 --score {score}"
        self.script.write_text(f"{shared.programs}/tally risk-provider sign risk {options}")

    def test_each_version_is_attested_and_an_outage_only_delays(self) -> None:
        self.score(91)
        self.assert_ends(pay(new_id()), 3, "refused", "POLICY_DENIED")
        self.script.write_text("exit 1")
        payment = new_id()
        self.proxy()
        self.sender.configure(bump_after="1ms", max_fee="0.0003")
        self.chain.automine(False)
        self.sender.add(payment)
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, state="queued", reason="PROVIDER_FAILED")
            self.score(12)
            program.wait_for("a higher fee", lambda: len(self.sent) > 1)
            self.script.write_text("exit 1")
            self.chain.mine()
            self.sender.wait_for(program, payment, state="paid")

    @settlement.long_run
    def test_approvals_and_fillers_are_attested_and_a_hanging_provider_stops_no_signed_payment(self) -> None:
        self.score(12)
        self.use_approval_paths("m/9/0")
        rejected = pay(new_id(), to=APPROVAL_PAYEE)
        cluster.shared().decide("reject", self.assert_ends(rejected, 4, "awaiting_approval")["request_id"], "alice")
        self.assert_ends(rejected, 3, "refused", "REJECTED")
        approved = pay(new_id(), to=APPROVAL_PAYEE)
        cluster.shared().approve(self.assert_ends(approved, 4, "awaiting_approval")["request_id"])
        self.script.write_text("tail -f /dev/null")
        waiting = new_id()
        self.sender.add(waiting)
        self.assert_ends(approved, 0, "paid")
        self.assertIn("did not finish", self.sender.payments()[waiting]["detail"])


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
