"""Deposits on an EVM chain: a ledger that credits each `final` event gets what has arrived, once."""

import functools
import sys
import unittest
from typing import Any

import cluster
import settlement
from eth_account import Account
from rpc_proxy import RpcProxy
from settlement import (
    CHAIN,
    ETHER,
    FAUCET,
    QUIRKY,
    TOKEN,
    UNLISTED,
    USDC,
    VENDOR,
    Anvil,
    Key,
    Reconciler,
    call_data,
    transfer,
)

DISPERSE = "0xD152f549545093347A162Dce210e7293f1452150"
# On this chain, QUIRKY stands for the coin's ERC-20 interface.
TWIN_CHAIN = 5042
FILES = {
    "wallets.toml": '[[key]]\nname = "customers"\ntreasury = ["m"]\ndeposits = ["m/0/*", "m/9/0"]\nmax_index = 3\n',
    "assets.toml": f'[[asset]]\nsymbol = "TWIN"\nchain = "eip155:{TWIN_CHAIN}"\ndecimals = 18\n'
    f'also = "{QUIRKY}"\nalso_decimals = 6\n',
}


def summary(event: Any) -> str:
    """The cause of a review or else the kind, with the amount."""
    data = event["data"]
    return f"{data.get('cause') or event['type'].split('.')[2]} {data['amount']} {data['asset']}"


@functools.cache
def customers_key() -> Key:
    return Key("customers")


class DepositTest(unittest.TestCase):
    def setUp(self) -> None:
        self.key = customers_key()
        self.chain = self.enterContext(Anvil())
        self.place(DISPERSE, "tools/devtools/src/dev/chain/Disperse.hex")
        self.alice = self.key.address("m/0/1")
        self.bob = self.key.address("m/0/2")
        self.reconciler = Reconciler(self.chain, self.key, interval="100ms")
        self.settings = self.reconciler.config["key"][0]
        self.settings["deposits"] = ["m/0/*"]
        self.cursor = "0"

    def place(self, address: str, file: str) -> None:
        self.chain.rpc("anvil_setCode", address, "0x" + "".join((cluster.ROOT / file).read_text().split()))

    def call(self, contract: str, function: str, *arguments: Any, value: int = 0) -> None:
        self.chain.transact(to=contract, data=call_data(function, *arguments), value=hex(value))

    def use_proxy(self) -> RpcProxy:
        proxy = self.enterContext(RpcProxy(self.chain.url))
        self.reconciler.config["chain"][0]["rpc"][0]["url"] = proxy.url
        return proxy

    def page(self) -> Any:
        return cluster.shared().tally(f"reconcile deposits --config {self.reconciler.file} --after {self.cursor}")

    def news(self) -> list[str]:
        """Reconciles once, and returns the new events."""
        self.report = self.reconciler.run()
        self.assertIn("verdict", self.report)
        page = self.page()
        self.cursor = page["cursor"]
        self.events = page["events"]
        return [summary(event) for event in self.events]

    def assert_outcomes(self, *expected: str) -> None:
        """Makes all blocks final, and compares the new events other than `seen`."""
        self.chain.finalise()
        self.assertCountEqual([one for one in self.news() if not one.startswith("seen")], expected, self.report)

    def finals(self) -> dict[str, Any]:
        return {event["id"]: event["data"] for event in self.events if event["type"] == "tally.deposit.final.v1"}


class Deposits(DepositTest):
    def test_only_what_arrives_is_credited_and_a_lost_state_file_repeats_it(self) -> None:
        chain = self.chain
        receipt = chain.transact(**transfer(self.alice, 700 * TOKEN))
        chain.transact(to=self.alice, value=hex(ETHER))
        self.call(QUIRKY, "approve(address,uint256)", DISPERSE, 3 * TOKEN)
        self.call(DISPERSE, "disperseToken(address,address[],uint256[])", QUIRKY, [self.bob] * 2, [TOKEN, 2 * TOKEN])
        self.place(QUIRKY, "tests/e2e/token/OddToken.hex")
        self.call(QUIRKY, "setFee(uint256)", 1)
        chain.transact(**transfer(self.bob, 100 * TOKEN, QUIRKY))
        # None of these is a deposit.
        chain.transact(**transfer(self.alice, 0))
        chain.transact(**transfer(self.alice, TOKEN, UNLISTED))
        chain.transact(**transfer(self.key.address(), TOKEN))
        chain.transact(**transfer(self.key.address("m/9/0"), TOKEN))
        chain.rpc("anvil_setCode", self.bob, "0x60006000fd")
        reverted = chain.rpc("eth_sendTransaction", {"from": FAUCET, "to": self.bob, "value": "0x1", "gas": "0xffff"})
        self.assertEqual(chain.receipt(reverted)["status"], "0x0")

        del self.settings["deposits"]
        self.assert_outcomes()
        self.settings["deposits"] = ["m/0/1"]
        self.assert_outcomes("final 700 USDC", "final 1 ETH")
        finals = self.finals()
        expected = {"key": "customers", "path": "m/0/1", "address": self.alice, "contract": USDC, "sender": FAUCET}
        expected |= {"units": "700000000", "transaction": receipt["transactionHash"]}
        self.assertIn(expected, [{name: data.get(name) for name in expected} for data in finals.values()])
        self.settings["deposits"] = ["m/0/*"]
        self.assert_outcomes("final 3 QRK", "final 99 QRK")
        finals |= self.finals()

        self.reconciler.delete_state()
        self.cursor = "0"
        self.news()
        self.assertEqual(self.finals(), finals)

    def test_our_own_transfers_are_never_credited_even_from_an_excluded_address(self) -> None:
        def pay(path: str, **fields: Any) -> None:
            receipt = self.chain.receipt(self.key.pay(self.chain, path, **fields)["transaction_hash"])
            self.assertEqual(receipt["status"], "0x1")

        self.settings["exclude"] = ["m/9/0"]
        self.chain.fund(self.key.address(), token=QUIRKY)
        self.chain.fund(self.key.address("m/9/0"))
        pay("m", options="--to-path m/0/1", to=self.alice, value=ETHER // 100)
        pay("m/9/0", **transfer(self.alice, 5 * TOKEN))
        pay("m/0/1", **transfer(self.alice, TOKEN))
        pay("m", to=QUIRKY, data=call_data("approve(address,uint256)", DISPERSE, TOKEN))
        pay("m", to=DISPERSE, data=call_data("disperseToken(address,address[],uint256[])", QUIRKY, [self.bob], [TOKEN]))
        early = self.news()
        self.chain.finalise()
        self.assertEqual(early + self.news(), ["own_transfer 5 USDC", "own_transfer 1 QRK"])

    def test_deposits_wait_for_logs_and_survive_a_new_starting_block(self) -> None:
        self.chain.transact(**transfer(self.alice, TOKEN))
        with cluster.shared().down("node-3"):
            self.assert_outcomes("final 1 USDC")
            self.chain.transact(**transfer(self.alice, 2 * TOKEN))
            start = self.chain.head()
            self.chain.transact(**transfer(self.bob, 3 * TOKEN))
            cluster.shared().kill("node-2")
            try:
                self.assert_outcomes()
            finally:
                cluster.shared().restart("node-2")
        waiting = self.report
        self.settings["starting_block"] = {CHAIN: start}
        self.assert_outcomes("before_start 2 USDC", "final 3 USDC")
        self.assertEqual((waiting["verdict"], self.report["verdict"]), ("unknown", "reconciled"))
        self.assertIn(f"deposits on {CHAIN}", [doubt["subject"] for doubt in waiting["doubts"]])

    def test_the_balance_check_overrules_the_logs(self) -> None:
        def add_logs(_: list[Any], logs: list[Any]) -> list[Any]:
            """Bob's transfer is logged twice. Alice's is too, but one goes back, and an NFT follows."""
            for log in list(logs):
                name, payer, payee = log["topics"]
                logs.append(log | {"logIndex": "0x9"})
                if int(payee, 16) == int(self.alice, 16):
                    logs += [log | {"topics": [name, payee, payer]}, log | {"topics": [name, payer, payee, name]}]
            return logs

        self.use_proxy().rewrite["eth_getLogs"] = add_logs
        self.chain.transact(**transfer(self.alice, 3 * TOKEN))
        self.chain.transact(**transfer(self.bob, 4 * TOKEN))
        self.call(DISPERSE, "disperseEther(address[],uint256[])", [self.alice], [ETHER], value=ETHER)
        self.assert_outcomes("final 3 USDC")
        self.assert_outcomes("amount_mismatch 8 USDC", "possible_repeat 1 ETH")
        self.assert_outcomes()

    def test_a_rescan_does_not_credit_what_a_person_has_reviewed(self) -> None:
        self.chain.transact(**transfer(self.alice, TOKEN))
        self.assert_outcomes("final 1 USDC")
        proxy = self.use_proxy()
        proxy.rewrite["eth_getLogs"] = lambda *_: []
        proxy.rewrite["eth_getTransactionReceipt"] = lambda _, receipt: receipt | {"logs": []}
        self.chain.transact(**transfer(self.alice, 2 * TOKEN))
        self.assert_outcomes()
        self.assert_outcomes("unexplained_increase 2 USDC")
        proxy.reset()
        self.settings["paths"].append("m/5/0")
        self.chain.transact(**transfer(self.alice, 3 * TOKEN))
        self.assert_outcomes("possible_repeat 2 USDC", "final 3 USDC")

    @settlement.long_run
    def test_a_deposit_that_is_swept_before_any_reading_is_final_among_many_addresses(self) -> None:
        self.settings["paths"].append("m/5/0-600")
        self.chain.transact(to=self.alice, value=hex(ETHER))
        self.assert_outcomes("final 1 ETH")
        sweep = self.key.sign(self.chain, "m/0/1", **transfer(self.key.address(), TOKEN))
        with self.reconciler.follow() as program:
            self.reconciler.wait_for_report("the first reading", lambda report: report["balances"])
            self.chain.automine(False)
            fee = {"maxFeePerGas": hex(10**11), "maxPriorityFeePerGas": hex(10**11)}
            self.chain.rpc("eth_sendTransaction", {"from": FAUCET} | fee | transfer(self.alice, TOKEN))
            self.chain.broadcast(sweep["raw_transaction"])
            self.chain.mine(3)
            self.assertEqual(self.chain.balance(self.key.address(), USDC), TOKEN)
            program.wait_for("the final event", lambda: "final 1 USDC" in map(summary, self.page()["events"]))

    def test_a_coin_with_an_erc20_interface_counts_once(self) -> None:
        def log_plain_transfer(params: list[Any], logs: list[Any]) -> list[Any]:
            blocks = range(int(params[0]["fromBlock"], 16), int(params[0]["toBlock"], 16) + 1)
            place = {name: plain[name] for name in ("blockHash", "blockNumber", "transactionHash")}
            logs += [logged["logs"][0] | place] if int(plain["blockNumber"], 16) in blocks else []
            # An endpoint may repeat logs.
            return logs + [log | {"removed": True} for log in logs]

        self.reconciler.config["chain"][0]["id"] = f"eip155:{TWIN_CHAIN}"
        self.settings["starting_block"] = {f"eip155:{TWIN_CHAIN}": self.chain.head()}
        plain = self.chain.transact(to=self.alice, value=hex(ETHER))
        logged = self.chain.transact(**transfer(self.alice, TOKEN, QUIRKY))
        self.chain.rpc("anvil_setBalance", self.alice, hex(2 * ETHER))
        proxy = self.use_proxy()
        proxy.chain_id = TWIN_CHAIN
        proxy.rewrite["eth_getLogs"] = log_plain_transfer
        self.assert_outcomes("final 1 TWIN", "final 1 TWIN")
        self.assertEqual((self.report["findings"], self.report["differences"]), ([], []))

    def test_reorganisations_never_credit_twice(self) -> None:
        def deposit() -> None:
            """Sends the same transaction each time."""
            self.chain.receipt(self.chain.spend(payer, **transfer(self.alice, 100 * TOKEN, QUIRKY)))

        payer = Account.create()
        self.place(QUIRKY, "tests/e2e/token/OddToken.hex")
        self.chain.fund(payer.address, token=QUIRKY)
        deposit()
        self.assertEqual(self.news(), ["seen 100 QRK"])
        self.chain.reorganise(1)
        deposit()
        self.assertEqual(self.news(), ["removed 100 QRK", "seen 100 QRK"])
        self.assert_outcomes("final 100 QRK")
        self.chain.reorganise(3)
        self.assert_outcomes("final_removed 100 QRK")
        self.assertEqual(self.report["verdict"], "findings")
        self.call(QUIRKY, "setFee(uint256)", 1)
        deposit()
        self.assert_outcomes("final_again 99 QRK")

    def test_endpoints_on_different_forks_cause_one_seen_and_no_final(self) -> None:
        payer = Account.create()
        self.chain.fund(payer.address)
        fork = self.enterContext(Anvil("--fork-url", self.chain.url, "--no-storage-caching"))
        other = {"name": "other", "url": fork.url}
        self.reconciler.config["chain"][0]["rpc"].append(other)
        for chain in (self.chain, fork):
            chain.receipt(chain.spend(payer, to=self.alice, value=ETHER))
            chain.mine(4)
        self.assertEqual(self.news(), ["seen 1 ETH"])
        self.assertEqual(self.news(), [])
        self.reconciler.config["chain"][0]["rpc"][0]["url"] = self.enterContext(RpcProxy(fork.url)).url
        self.assertEqual(self.news(), ["removed 1 ETH", "seen 1 ETH", "final 1 ETH"])

    def test_a_follower_waits_until_the_endpoints_agree_on_the_sender(self) -> None:
        def change_payer(_: list[Any], logs: list[Any]) -> list[Any]:
            return [log | {"topics": [log["topics"][0], f"0x{VENDOR[2:]:0>64}", log["topics"][2]]} for log in logs]

        proxy = self.use_proxy()
        proxy.rewrite["eth_getLogs"] = change_payer
        self.reconciler.config["chain"][0]["rpc"].append({"name": "honest", "url": self.chain.url})
        self.chain.transact(**transfer(self.alice, TOKEN))
        self.chain.finalise()
        self.assertEqual(self.news(), ["seen 1 USDC"])
        [wait] = self.report["chains"][0]["waiting_deposits"]
        self.assertEqual((wait["reason"], wait["count"]), ("endpoints", 1))
        with self.reconciler.follow() as program:
            proxy.reset()
            [event] = program.wait_for("the final event", lambda: self.page()["events"])
        self.assertEqual((summary(event), event["data"]["sender"]), ("final 1 USDC", FAUCET))


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
