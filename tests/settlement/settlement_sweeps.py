"""`tally send` sweeps deposit addresses and funds their gas. The tests share a key, so each uses its own paths."""

import sys
from decimal import Decimal
from typing import Any

import cluster
import settlement
from agents import Agent
from eth_account import Account
from rpc_proxy import RpcError, RpcProxy
from settlement import ETHER, FAUCET, GWEI, QUIRKY, TOKEN, USDC, Anvil, call_data, transfer
from settlement_send import SendTest, new_id, pay

FILES = {"wallets.toml": '[[key]]\nname = "swept"\ntreasury = ["m", "m/0/0"]\nmax_index = 109\n'}
FILES["wallets.toml"] += '[[key]]\nname = "swept-widely"\ntreasury = ["m"]\nmax_index = 299\n'
RULES = """
@id("unswept") forbid (principal, action == Action::"consolidate", resource == Key::"swept")
when { context.tx.from_path == "m/0/10" };
"""
LIMITS = '[[limit]]\nid = "swept"\nkey = "swept"\naction = "consolidate"\nasset = "USDC"\nmax = "50_000"\nper = "1d"\n'
SWEEP = {"thresholds": {"USDC": "100", "QRK": "100", "ETH": "0.000001"}, "max_gas_price": "50", "every": "200ms"}


def reasons(report: Any, group: str) -> dict[str, str]:
    return {entry["path"]: entry["reason"] for entry in report[group]}


def states(report: Any) -> dict[str, str]:
    return {step["id"]: step["state"] for step in report["steps"]}


class Sweeps(SendTest):
    def setUp(self) -> None:
        self.chain = self.enterContext(Anvil())
        self.use_key("swept", sweep=SWEEP)

    def deposit(self, index: int, tokens: int = 100, token: str = USDC) -> str:
        address = self.key.address(f"m/0/{index}")
        self.chain.transact(**transfer(address, tokens * TOKEN, token))
        return address

    def set_base_fee(self, gwei: int) -> None:
        self.chain.rpc("anvil_setNextBlockBaseFeePerGas", hex(gwei * GWEI))
        self.chain.mine()

    def test_a_round_follows_its_dry_run_and_leaves_dust_and_the_senders_own_addresses(self) -> None:
        self.sender.configure(approval_paths=["m/0/4"], sweep=SWEEP | {"to": "m/0/0"})
        target = self.deposit(0)
        short = self.deposit(1, 700)
        self.chain.transact(to=short, value=hex(1_000))
        self.chain.transact(to=self.deposit(2), value=hex(ETHER))
        self.chain.transact(to=self.deposit(3, 99), value=hex(ETHER // 10_000))
        self.deposit(4)
        ids = ["gas:m.0.1:0", "sweep:m.0.1:0", "sweep:m.0.2:0", "sweep:m.0.2:1"]

        plan = self.sender.tally("sweep --dry-run")
        self.assertEqual((states(plan), plan["addresses"]), (dict.fromkeys(ids, "planned"), 108))
        self.assertEqual([step["asset"] for step in plan["steps"]], ["ETH", "USDC", "USDC", "ETH"])
        self.assertEqual(Decimal(plan["max_fees"]), sum(Decimal(step["max_fee"]) for step in plan["steps"]))
        self.assertEqual(self.sender.payments(), {})
        self.chain.rpc("anvil_setBalance", short, hex(3_000))

        done = self.sender.tally("sweep")
        self.assertEqual(states(done), dict.fromkeys(ids, "paid"))
        self.assertEqual((Decimal(plan["gas_funding"]) - Decimal(done["gas_funding"])) * ETHER, 2_000)
        self.assertEqual(reasons(done, "dust")["m/0/3"], "DUST")
        self.assert_received(900, target)
        self.assertGreater(self.chain.balance(target), 0.99 * ETHER)
        # This much gas can be left over after a time of high fees.
        self.chain.rpc("anvil_setBalance", short, hex(ETHER // 200))
        self.chain.mine()
        self.assertEqual(self.sender.tally("sweep")["steps"], [])

    def test_nothing_is_spent_on_a_sweep_that_cannot_succeed_now(self) -> None:
        self.deposit(10)
        self.deposit(11, 50_001)
        self.chain.rpc("anvil_setCode", self.deposit(12), "0xef0100" + QUIRKY[2:])
        self.deposit(13, token=QUIRKY)
        self.deposit(14)
        self.chain.rpc("anvil_setBalance", self.address, "0x0")
        self.proxy().rewrite["eth_call"] = lambda params, result: (
            "0x" + "00" * 32 if "from" in params[0] and params[0]["to"].lower() == QUIRKY.lower() else result
        )
        report = self.sender.tally("sweep", 1)
        failed = {"m/0/10": "POLICY_DENIED", "m/0/12": "ADDRESS_HAS_CODE", "m/0/13": "WOULD_REVERT"}
        self.assertEqual(reasons(report, "failed"), failed)
        self.assertEqual(reasons(report, "waiting"), {"m/0/11": "VELOCITY_LIMIT", "m/0/14": "INSUFFICIENT_FUNDS"})
        mistakes = {
            "is not a treasury path": SWEEP | {"to": "m/0/1"},
            "thresholds.DOGE": SWEEP | {"thresholds": {"DOGE": "1"}},
            "in quotes": SWEEP | {"max_gas_price": 50},
            "[sweep]": None,
        }
        for words, sweep in mistakes.items():
            self.sender.configure(sweep=sweep)
            self.assertIn(words, self.sender.tally("sweep", 2)["error"]["message"])
        self.assertEqual(self.sender.payments(), {})

    def test_a_balance_must_be_final_at_every_endpoint_even_if_one_discards_old_states(self) -> None:
        def discard(params: list[Any]) -> None:
            if params[1].startswith("0x") and int(params[1], 16) < self.chain.head() - 1:
                raise RpcError(-32000, "missing trie node")

        proxy = self.enterContext(RpcProxy(self.chain.url))
        endpoints = [{"name": "own", "url": self.chain.url}, {"name": "other", "url": proxy.url}]
        self.sender.configure(confirmations=3, rpc=endpoints)
        self.deposit(15)
        self.chain.finalise()
        self.deposit(15, 50)
        proxy.lag = 2
        self.assertEqual(reasons(self.sender.tally("sweep", 5), "waiting"), {"m/0/15": "NOT_FINAL"})
        proxy.lag = 0
        self.assertEqual(self.sender.tally("sweep --dry-run")["steps"][1]["amount"], "100")

        proxy.before["eth_getTransactionCount"] = discard
        proxy.calls.clear()
        with self.sender.start("sweep --dry-run") as program:
            program.wait_for("the reading of both blocks", lambda: proxy.calls["eth_getTransactionCount"] >= 2)
            self.chain.finalise()
            self.assertEqual(program.process.wait(cluster.DEADLINE_SECONDS), 0, program.output.read_text())
        self.assertIn('"150"', program.output.read_text())

    def test_neither_a_kill_nor_a_lost_outbox_funds_an_address_twice(self) -> None:
        address = self.deposit(16)
        self.set_base_fee(10)
        self.sender.crash("sweep", "sweep.after")
        self.sender.tally("run --until-idle")
        gas = self.chain.balance(address)
        self.chain.rpc("anvil_setBalance", address, "0x0")
        self.assertEqual(reasons(self.sender.tally("sweep", 1), "failed"), {"m/0/16": "ALREADY_FUNDED"})
        self.sender.delete_outbox()
        self.assertEqual(reasons(self.sender.tally("sweep", 1), "failed"), {"m/0/16": "ALREADY_REQUESTED"})
        self.chain.rpc("anvil_setBalance", address, hex(gas))
        # The usual offer now exceeds the funding, but the price itself does not.
        self.set_base_fee(25)
        self.assertEqual(states(self.sender.tally("sweep")), {"sweep:m.0.16:0": "paid"})
        self.assertEqual(self.chain.nonce(self.address), 1)

    def test_a_failed_sweep_holds_its_address_until_a_person_has_swept_it(self) -> None:
        address = self.deposit(17, 200, QUIRKY)
        self.chain.rpc("anvil_setBalance", address, hex(ETHER // 200))
        self.sender.crash("sweep", "signed.after")
        self.chain.transact(to=QUIRKY, data=call_data("seize(address,address,uint256)", address, FAUCET, TOKEN))
        self.assertEqual(reasons(self.sender.tally("sweep", 1), "failed"), {"m/0/17": "SWEEP_FAILED"})
        with self.sender.start() as program:
            program.wait_for("the warning", lambda: "m/0/17 is not swept (SWEEP_FAILED)" in program.errors.read_text())
            self.sender.tally(f"pay --id {new_id()} --asset QRK --amount 1 --from-path m/0/17 --to-path m")
            program.wait_for("the sweep", lambda: self.chain.balance(self.address, QUIRKY) == 199 * TOKEN)
        self.assertEqual(self.chain.nonce(self.address), 0)

    @settlement.long_run
    def test_a_sweep_that_has_reverted_holds_only_its_token(self) -> None:
        address = self.deposit(106)
        self.chain.transact(to=address, value=hex(ETHER))
        self.sender.crash("sweep", "signed.after")
        code = self.chain.rpc("eth_getCode", USDC, "latest")
        self.chain.rpc("anvil_setCode", USDC, "0x60006000fd")  # Reverts every call.
        self.sender.tally("run --until-idle")
        self.assertEqual(self.sender.payments()["sweep:m.0.106:0"]["reason"], "REVERTED")
        self.chain.rpc("anvil_setCode", USDC, code)

        self.deposit(106, token=QUIRKY)
        report = self.sender.tally("sweep", 1)
        self.assertEqual(states(report), {"sweep:m.0.106:1": "paid", "sweep:m.0.106:2": "paid"})
        self.assertEqual(reasons(report, "failed"), {"m/0/106": "SWEEP_FAILED"})
        self.assertEqual([self.chain.balance(address, token) for token in (USDC, QUIRKY)], [100 * TOKEN, 0])
        self.assertEqual(self.chain.balance(address) // (ETHER // 100), 1)

    def test_the_agent_takes_up_a_step_that_high_fees_have_stopped(self) -> None:
        address = self.deposit(18)
        self.sender.crash("sweep", "sweep.after")
        self.set_base_fee(60)
        self.assertEqual(reasons(self.sender.tally("sweep", 5), "waiting"), {"m/0/18": "FEE_CAP"})
        self.set_base_fee(1)
        shared = cluster.shared()
        with Agent(shared.programs, shared.profile, shared.folder, f'[send]\nconfig = "{self.sender.file}"\n'):
            cluster.wait_for("the sweep", lambda: self.chain.balance(address, USDC) == 0)
        self.assertEqual(set(self.sender.payments()), {"gas:m.0.18:0", "sweep:m.0.18:0"})

    def test_a_token_that_is_blocked_or_unreadable_keeps_only_its_gas(self) -> None:
        blocked, unreadable = self.deposit(103), self.deposit(104)
        for address in (blocked, unreadable):
            self.chain.transact(to=address, value=hex(ETHER))

        def block(params: list[Any]) -> None:
            if params[0]["to"] == USDC:
                raise RpcError(3, "execution reverted")

        proxy, hidden = self.proxy(), call_data("balanceOf(address)", unreadable)
        proxy.before["eth_estimateGas"] = block
        proxy.rewrite["eth_call"] = lambda params, result: "0x" if params[0]["data"] == hidden else result
        report = self.sender.tally("sweep", 1)
        self.assertEqual(reasons(report, "failed"), {"m/0/103": "WOULD_REVERT"})
        self.assertEqual(reasons(report, "waiting")["m/0/104"], "RPC_FAILED")
        for address in (blocked, unreadable):
            self.assertEqual(self.chain.balance(address) // (ETHER // 100), 1)

    def test_wrong_or_unknown_decimals_stop_only_their_token_and_missing_ones_warn(self) -> None:
        def decimals(params: list[Any], result: str) -> str:
            if params[0]["data"] != "0x313ce567":
                return result
            if isinstance(answer, RpcError):
                raise answer
            return answer

        answer: str | RpcError = f"0x{2:064x}"
        proxy = self.proxy()
        proxy.rewrite["eth_call"] = decimals
        self.deposit(105, 1)
        self.assertEqual(reasons(self.sender.tally("sweep", 5), "waiting"), {"m/0/105": "DECIMALS_MISMATCH"})
        payment = new_id()
        self.sender.add(payment)
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, state="queued", reason="DECIMALS_MISMATCH")
            self.assert_ends(pay(new_id(), "0.001", asset="ETH"), 0, "paid")
            answer = RpcError(-32001, "something went wrong")
            self.sender.wait_for(program, payment, state="queued", reason="RPC_FAILED")
            answer = RpcError(3, "execution reverted")
            self.sender.wait_for(program, payment, state="paid")
        self.assertEqual(program.errors.read_text().count("has no `decimals()`"), 1)

    @settlement.long_run
    def test_hundreds_of_sweeps_are_mined_while_nothing_becomes_final(self) -> None:
        def count(state: str) -> int:
            return sum(step["kind"] == "sweep" and step["state"] == state for step in self.sender.payments().values())

        self.use_key("swept-widely", sweep=SWEEP | {"every": "1h"}, confirmations=None)
        for index in range(300):
            self.deposit(index)
        final = self.chain.rpc("eth_getBlockByNumber", "latest", False)
        proxy = self.proxy()
        proxy.rewrite["eth_getBlockByNumber"] = lambda params, block: final if params[0] == "finalized" else block
        with self.sender.start() as program:
            program.wait_for("the mined sweeps", lambda: count("mined") == 300)
        self.assertIn("AWAITING_TURN", program.errors.read_text())

        proxy.calls.clear()
        self.sender.crash(pay(new_id()), "broadcast.after")
        self.assertLess(proxy.calls["eth_getTransactionCount"], 300, "a withdrawal waits for a reading of every sweep")

        proxy.rewrite.clear()
        self.chain.finalise()
        self.assertEqual(self.sender.tally("run --until-idle"), {"states": {"paid": 601}})
        self.assert_received(39_999, self.address)

    @settlement.long_run
    def test_gas_outbids_the_cap_only_for_a_payment_behind_it(self) -> None:
        self.deposit(19)
        self.sender.configure(bump_after="100ms")
        with cluster.shared().frozen(self.key.name):
            self.assertEqual(reasons(self.sender.tally("sweep", 5), "waiting"), {"m/0/19": "FROZEN"})
        self.sender.crash("sweep", "signed.after")
        self.set_base_fee(70)
        self.proxy()
        with self.sender.start() as program:
            self.sender.wait_for(program, "gas:m.0.19:0", reason="BROADCAST_REFUSED")
            self.assertEqual(self.sent, [])
            self.assert_ends(pay(new_id()), 0, "paid")
            self.set_base_fee(1)
            program.wait_for("the sweep", lambda: self.chain.balance(self.address, USDC) == 10_099 * TOKEN)
        self.assertEqual(self.chain.nonce(self.address), 2)

    @settlement.long_run
    def test_many_sweeps_leave_room_for_a_withdrawal(self) -> None:
        for index in range(30, 70):
            self.deposit(index)
        self.chain.automine(False)
        with self.sender.start() as program:
            self.wait_until_pooled(32)
            payment = new_id()
            self.sender.tally(f"{pay(payment)} --no-wait")
            self.sender.wait_for(program, payment, state="sent", nonce=32)
            self.chain.automine(True)
            self.chain.mine()
            program.wait_for("all sweeps", lambda: self.chain.balance(self.address, USDC) == 13_999 * TOKEN)
        self.assertEqual(self.chain.nonce(self.address), 41)

    @settlement.long_run
    def test_gas_that_only_just_pays_the_present_price_is_topped_up(self) -> None:
        address = self.deposit(20)
        self.set_base_fee(10)
        fee = Decimal(self.sender.tally("sweep --dry-run")["steps"][1]["max_fee"])
        self.chain.rpc("anvil_setBalance", address, hex(int(fee * ETHER) * 6 // 10))
        self.sender.crash("sweep", "signed.after")
        self.set_base_fee(15)
        self.sender.tally("sweep --timeout 60s")
        self.assert_received(0, address)

    @settlement.long_run
    def test_stuck_sweeps_are_reported_and_hold_up_no_other_address(self) -> None:
        stuck = range(70, 102)
        for index in stuck:
            self.chain.transact(to=self.deposit(index), value=hex(ETHER // 1_000))

        def refuse(params: list[Any]) -> None:
            if Account.recover_transaction(params[0]) not in (self.address, other):
                raise RpcError(-32000, "insufficient funds for gas * price + value")

        other = self.deposit(102)
        self.proxy().before["eth_sendRawTransaction"] = refuse
        with self.sender.start() as program:
            program.wait_for("the other sweep", lambda: self.chain.balance(other, USDC) == 0)
        self.assertIn("STEP_DELAYED", program.errors.read_text())
        delayed = {f"m/0/{index}": "STEP_DELAYED" for index in stuck}
        self.assertEqual(reasons(self.sender.tally("sweep --dry-run", 5), "waiting"), delayed)
        self.assertTrue(self.sender.tally("sweep --timeout 1s", 5)["cut_short"])

    @settlement.long_run
    def test_a_sweep_with_legacy_fees_waits_while_its_gas_is_too_little(self) -> None:
        address = self.deposit(21)
        proxy = self.proxy()
        proxy.rewrite["eth_getBlockByNumber"] = lambda _, block: block | {"baseFeePerGas": None}
        proxy.rewrite["eth_gasPrice"] = lambda *_: hex(10 * GWEI)
        self.sender.crash("sweep", "sweep.after")
        self.sender.tally("run --until-idle")
        proxy.rewrite["eth_gasPrice"] = lambda *_: hex(16 * GWEI)
        self.assertEqual(reasons(self.sender.tally("sweep", 5), "waiting"), {"m/0/21": "FEE_CAP"})
        proxy.rewrite["eth_gasPrice"] = lambda *_: hex(14 * GWEI)
        self.sender.tally("sweep")
        self.assert_received(0, address)
        self.assertEqual([sent["type"] for sent in self.sent], ["0x0"] * 2)

    @settlement.long_run
    def test_two_commands_at_once_both_succeed(self) -> None:
        for index in range(22, 28):
            self.deposit(index)
        with self.sender.start("sweep") as other:
            self.sender.tally("sweep")
            self.assertEqual(other.process.wait(cluster.DEADLINE_SECONDS), 0, other.output.read_text())
        self.assert_received(10_600, self.address)
        self.assertEqual(self.chain.nonce(self.address), 6)


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
