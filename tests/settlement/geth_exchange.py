"""An exchange's whole job on a real geth: the long run `geth`."""

import unittest
from decimal import Decimal
from typing import Any, NamedTuple

import cluster
import deposit_feed
from eth_account import Account
from eth_account.typed_transactions import TypedTransaction
from geth import DEVELOPER, DISPERSE, Geth
from hexbytes import HexBytes
from rpc_proxy import RpcProxy
from settlement import ETHER, GWEI, TOKEN, USDC, VENDOR, Key, Reconciler, call_data, transfer
from settlement_send import Sender

RULES = """
@id("geth-own") permit (principal, action in [Action::"consolidate", Action::"fund_deposit"], resource);
@id("geth-small") permit (principal, action == Action::"sign", resource)
when { context.tx.amount.lessThanOrEqual(decimal("1000")) };
@id("geth-large") @approvals("2 of treasury") permit (principal, action == Action::"sign", resource)
when { context.tx.amount.greaterThan(decimal("1000")) };
"""
WALLET = '[[key]]\nname = "{}"\ntreasury = ["m"]\ndeposits = ["m/0/*", "m/9/0"]\nmax_index = 3\n'
TREASURY, APPROVAL_PATH = "m", "m/9/0"
ALICE, BOB, CAROL, NEWCOMER = "m/0/0", "m/0/1", "m/0/2", "m/0/3"
SWEEP = {"thresholds": {"USDC": "100", "ETH": "0.05"}, "max_gas_price": "50", "every": "1s"}


class Deposit(NamedTuple):
    path: str
    asset: str
    units: int
    transaction: str


def credited(events: list[Any]) -> dict[str, Deposit]:
    """What a ledger credits, by the event's ID. No deposit of these tests may need a person."""
    deposits: dict[str, Deposit] = {}
    for event in events:
        kind, data = event["type"].split(".")[2], event["data"]
        assert kind in ("seen", "final"), event
        if kind == "final":
            deposit = Deposit(data["path"], data["asset"], int(data["units"]), data["transaction"])
            assert deposits.setdefault(event["id"], deposit) == deposit, event
    return deposits


class Exchange(unittest.TestCase):
    maxDiff = None

    def test_osaka_with_traces_the_finalized_tag_and_a_kill(self) -> None:
        self.open("osaka", Geth("--gcmode=archive"), coin_transfers="traces")
        with self.reconciler.follow():
            self.deposit_and_sweep()
            self.replace_a_withdrawal_across_a_kill()
            self.pay_an_emptied_payee()
            self.wait_for_credits()
        self.check_books()

    def test_amsterdam_with_logs_confirmations_and_a_short_index(self) -> None:
        self.open("amsterdam", Geth(amsterdamTime=0), coin_transfers="logs", confirmations=2)
        unwatched = self.deposit_from_contract(NEWCOMER, ETHER + 7)
        with self.reconciler.follow():
            self.deposit_and_sweep()
            self.offer_the_lowest_price()
            self.pay_an_emptied_payee()
        self.rescan_beyond_the_index(unwatched)
        self.check_books()

    def open(self, key: str, geth: Geth, **chain_settings: Any) -> None:
        self.key = Key(key)
        self.chain = self.enterContext(geth)
        self.deposits: list[Deposit] = []
        rpc = [{"name": "geth", "url": geth.url}]

        self.reconciler = Reconciler(geth, self.key, paths=[TREASURY, APPROVAL_PATH])
        (chain,) = self.reconciler.config["chain"]
        chain.update(rpc=rpc, coin_transfers_from=0, **chain_settings)
        self.reconciler.config["key"][0].update(deposits=[ALICE, BOB, CAROL], starting_block={chain["id"]: 0})
        self.ledger = self.enterContext(deposit_feed.Ledger(self.reconciler))

        self.sender = Sender(geth, self.key, rpc=rpc, confirmations=chain.get("confirmations"), interval="500ms")
        self.sender.configure(bump_after="3s", approval_paths=[APPROVAL_PATH], fund_approvals=True)
        geth.transact(to=self.key.address(), value=hex(10 * ETHER))

    def deposit_tokens(self, path: str, units: int) -> Deposit:
        return Deposit(path, "USDC", units, self.chain.transact(**transfer(self.key.address(path), units)))

    def deposit_coins(self, path: str, wei: int) -> Deposit:
        return Deposit(path, "ETH", wei, self.chain.transact(to=self.key.address(path), value=hex(wei)))

    def deposit_from_contract(self, path: str, wei: int) -> Deposit:
        """Pays in two inner calls, which make one deposit."""
        data = call_data("disperseEther(address[],uint256[])", [self.key.address(path)] * 2, [wei - 1, 1])
        return Deposit(path, "ETH", wei, self.chain.transact(to=DISPERSE, value=hex(wei), data=data))

    def wait_for_credits(self) -> None:
        self.reconciler.program.wait_for("the credits", lambda: len(credited(self.ledger.events)) >= len(self.deposits))
        self.assertCountEqual(credited(self.ledger.events).values(), self.deposits)

    def deposit_and_sweep(self) -> None:
        self.deposits.append(self.deposit_coins(ALICE, 2 * ETHER + 1))
        self.deposits.append(self.deposit_tokens(BOB, 5_000 * TOKEN + 3))
        self.deposits.append(self.deposit_from_contract(CAROL, 5 * ETHER + 5))
        self.wait_for_credits()

        self.sender.configure(sweep=SWEEP)
        steps = self.sender.tally(f"sweep --timeout {cluster.DEADLINE_SECONDS}s")["steps"]
        self.sender.configure(sweep=None)
        paid = {step["id"] for step in steps if step["state"] == "paid"}
        self.assertLessEqual({"sweep:m.0.0:0", "gas:m.0.1:0", "sweep:m.0.1:0", "sweep:m.0.2:0"}, paid, steps)
        self.assertEqual(self.chain.balance(self.key.address(), USDC), 5_000 * TOKEN + 3)

    def replace_a_withdrawal_across_a_kill(self) -> None:
        treasury = self.key.address()
        self.deposits.append(self.deposit_from_contract(ALICE, 11))
        # The pool still accepts every tip, but `max_fee` allows none that is mined.
        self.chain.restart(f"--miner.gasprice={1_000 * GWEI}")
        self.sender.add("replaced", amount="300")

        with self.sender.start() as sender:
            first = sender.wait_for("a version in the pool", lambda: self.chain.pool(treasury))
            sender.wait_for("its replacement", lambda: self.chain.pool(treasury) - first)
            self.chain.kill()
            sender.wait_for("a word of the outage", lambda: "geth" in str(self.sender.payments()["replaced"]))
            self.chain.start()
            self.sender.wait_for(sender, "replaced", state="paid")

    def offer_the_lowest_price(self) -> None:
        lowest_tip = 30 * GWEI
        tips: set[int] = set()
        self.chain.rpc("miner_setGasPrice", hex(lowest_tip))

        direct = self.sender.config["rpc"]
        with RpcProxy(self.chain.url) as proxy:
            proxy.before["eth_sendRawTransaction"] = lambda params: tips.add(
                TypedTransaction.from_bytes(HexBytes(params[0])).as_dict()["maxPriorityFeePerGas"]
            )
            self.sender.configure(rpc=[{"name": "geth", "url": proxy.url}])
            self.sender.add("underpriced", amount="300")
            with self.sender.start() as sender:
                self.sender.wait_for(sender, "underpriced", state="paid")
        # The sender adds up to 65,535 wei, so that equal payments have different hashes.
        self.assertIn(sorted(tips)[1] - lowest_tip, range(2**16), tips)

        self.sender.configure(rpc=direct)
        self.chain.rpc("miner_setGasPrice", "0x1")

    def pay_an_emptied_payee(self) -> None:
        payee = Account.create()
        self.chain.transact(to=payee.address, value=hex(ETHER))
        self.chain.transact(**transfer(payee.address, TOKEN))
        self.sender.add("approved", amount="2500", to=payee.address)

        with self.sender.start() as sender:
            asked = self.sender.wait_for(sender, "approved", state="awaiting_approval")
            self.chain.receipt(self.chain.spend(payee, **transfer(DEVELOPER, TOKEN)))
            self.assertEqual(self.chain.balance(payee.address, USDC), 0)
            cluster.shared().approve(asked["request_id"])
            self.sender.wait_for(sender, "approved", state="paid")
        self.assertEqual(self.chain.balance(payee.address, USDC), 2_500 * TOKEN)

    def rescan_beyond_the_index(self, unwatched: Deposit) -> None:
        self.chain.shorten_index()
        self.assertIsNone(self.chain.rpc("eth_getTransactionReceipt", unwatched.transaction))

        self.reconciler.config["key"][0]["deposits"].append(unwatched.path)
        self.reconciler.config["key"][0]["paths"].append("m/5/0")
        self.deposits += [unwatched, self.deposit_tokens(BOB, 700 * TOKEN)]
        with self.reconciler.follow():
            self.wait_for_credits()

    def check_books(self) -> None:
        self.assertEqual({payment["state"] for payment in self.sender.payments().values()}, {"paid"})
        self.assertEqual(self.chain.balance(VENDOR, USDC), 300 * TOKEN)
        self.ledger.verify()
        credits = credited(self.ledger.events)
        self.assertCountEqual(credits.values(), self.deposits)

        self.check_report(credits)
        self.reconciler.delete_state()
        self.check_report(credits)

    def check_report(self, credits: dict[str, Deposit]) -> None:
        report = self.reconciler.run()
        self.assertEqual(report.get("verdict"), "reconciled", report)
        self.assertEqual(credited(deposit_feed.events(self.reconciler)), credits)

        stated = {(row["path"], row["asset"]): Decimal(row["amount"]) for row in report["address_balances"]}
        true = {
            (path, asset): Decimal(units) / unit
            for path in (TREASURY, APPROVAL_PATH, ALICE, BOB, CAROL, NEWCOMER)
            for asset, token, unit in (("ETH", None, ETHER), ("USDC", USDC, TOKEN))
            if (units := self.chain.balance(self.key.address(path), token))
        }
        self.assertEqual(stated, true)


if __name__ == "__main__":
    cluster.main(RULES, files={"wallets.toml": WALLET.format("osaka") + WALLET.format("amsterdam")})
