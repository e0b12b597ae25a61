"""What the reconciler reads from a block: coins that contracts send, and the entries of imperfect nodes."""

import json
import sys
import unittest
from typing import Any

import cluster
import settlement
from eth_utils import keccak
from rpc_proxy import RpcError, RpcProxy
from settlement import ETHER, TOKEN, Anvil, Key, Reconciler, call_data, transfer
from settlement_deposits import DISPERSE, TWIN_CHAIN, summary

FILES = {"wallets.toml": '[[key]]\nname = "records"\ntreasury = ["m"]\ndeposits = ["m/0/*"]\nmax_index = 1\n'}
TRACE = "debug_traceBlockByHash"
COIN_LOGGER = "0x" + "f" * 39 + "e"


def refuse(proxy: RpcProxy, method: str, message: str, code: int = -32000) -> None:
    def fail(_: list[Any]) -> None:
        raise RpcError(code, message)

    proxy.before[method] = fail


class Records(unittest.TestCase):
    key: Key

    @classmethod
    def setUpClass(cls) -> None:
        cls.key = Key("records")

    def setUp(self) -> None:
        self.chain = self.enterContext(Anvil())
        code = (cluster.ROOT / "tools/devtools/src/dev/chain/Disperse.hex").read_text()
        self.chain.rpc("anvil_setCode", DISPERSE, "0x" + "".join(code.split()))
        self.proxy = self.enterContext(RpcProxy(self.chain.url))
        self.alice = self.key.address("m/0/1")
        self.reconciler = Reconciler(self.chain, self.key)
        self.reconciler.config["key"][0]["deposits"] = ["m/0/*"]
        self.settings = self.reconciler.config["chain"][0]
        self.settings["rpc"] = [{"name": "proxy", "url": self.proxy.url}]
        self.cursor = "0"

    def use_traces(self) -> None:
        self.settings |= {"coin_transfers": "traces", "coin_transfers_from": self.chain.head() + 1}

    def pay_by_contract(self) -> Any:
        data = call_data("disperseEther(address[],uint256[])", [self.alice], [ETHER])
        return self.chain.transact(to=DISPERSE, data=data, value=hex(ETHER))

    def outcomes(self) -> list[str]:
        """Makes all blocks final, and returns the new events other than `seen`."""
        self.chain.finalise()
        self.report = self.reconciler.run()
        page = cluster.shared().tally(f"reconcile deposits --config {self.reconciler.file} --after {self.cursor}")
        self.cursor = page["cursor"]
        self.events = [event for event in page["events"] if "seen" not in event["type"]]
        return [summary(event) for event in self.events]

    def test_traces_outlast_the_state_and_logs_give_the_same_ids(self) -> None:
        def coin_logs(params: list[Any], _: Any) -> list[Any]:
            blocks = range(int(params[0]["fromBlock"], 16), int(params[0]["toBlock"], 16) + 1)
            name = "0x" + keccak(text="Transfer(address,address,uint256)").hex()
            log = {"address": COIN_LOGGER, "logIndex": "0x0", "data": f"0x{ETHER:064x}"}
            return [
                receipt | log | {"topics": [name, f"0x{payer[2:]:0>64}", f"0x{self.alice[2:]:0>64}"]}
                for payer, receipt in paid.items()
                if int(receipt["blockNumber"], 16) in blocks and COIN_LOGGER in params[0]["address"]
            ]

        self.use_traces()
        paid = {DISPERSE: self.pay_by_contract()}
        paid[settlement.FAUCET] = self.chain.transact(to=self.alice, value=hex(ETHER))
        self.reconciler.run()
        refuse(self.proxy, TRACE, "historical state is not available")
        self.assertEqual(self.outcomes(), ["final 1 ETH"] * 2, self.report)
        traced = [event["data"] for event in self.events]
        self.reconciler.config["key"][0]["paths"].append("m/5/0")
        self.assertEqual((self.outcomes(), self.report["differences"]), ([], []))

        self.reconciler.delete_state()
        self.cursor = "0"
        self.settings["coin_transfers"] = "logs"
        self.proxy.rewrite["eth_getLogs"] = coin_logs
        self.outcomes()
        self.assertCountEqual([event["data"] for event in self.events], traced)

    @settlement.long_run
    def test_wrong_traces_stop_the_scan_and_impossible_ones_do_not(self) -> None:
        def deepen(_: Any, traces: Any) -> Any:
            for _level in range(100):
                traces[0]["result"] = traces[0]["result"] | {"calls": [traces[0]["result"]]}
            return traces

        self.use_traces()
        self.settings["rpc"].insert(0, {"name": "honest", "url": self.chain.url})
        self.pay_by_contract()
        refuse(self.proxy, TRACE, "the method does not exist", -32601)
        self.assertEqual(self.outcomes(), [])
        self.assertIn(f"does not offer {TRACE}", json.dumps(self.report["doubts"]))
        self.proxy.reset()
        self.proxy.rewrite[TRACE] = lambda _, traces: [t | {"result": t["result"] | {"calls": []}} for t in traces]
        self.assertEqual(self.outcomes(), [])
        self.assertIn("disagree", json.dumps(self.report["doubts"]))
        self.proxy.reset()
        self.assertEqual(self.outcomes(), ["final 1 ETH"])

        self.proxy.rewrite[TRACE] = deepen
        failures = ("execution timeout", "response too large", "tracing failed", "historical state is not available")
        for message in (None, *failures):
            if message:
                refuse(self.proxy, TRACE, message)
            self.pay_by_contract()
            self.assertEqual(self.outcomes() + self.outcomes(), ["unexplained_increase 1 ETH"], message)

    def test_a_coin_with_also_is_not_traced(self) -> None:
        self.use_traces()
        self.proxy.chain_id = TWIN_CHAIN
        self.settings["id"] = f"eip155:{TWIN_CHAIN}"
        self.reconciler.config["key"][0]["starting_block"] = {self.settings["id"]: self.chain.head()}
        self.pay_by_contract()
        self.assertIn("`coin_transfers` is refused", json.dumps(self.reconciler.run()["doubts"]))
        self.assertEqual(self.proxy.calls[TRACE], 0)

    def test_a_repeated_or_misplaced_entry_counts_once(self) -> None:
        def repeat(params: list[Any], block: Any) -> Any:
            return block | {"transactions": [deposit] * 2} if params[1] else block

        sent = self.chain.transact(to=self.alice, value=hex(ETHER))["transactionHash"]
        deposit = self.chain.rpc("eth_getTransactionByHash", sent)
        self.proxy.rewrite["eth_getBlockByNumber"] = repeat
        self.assertEqual((self.outcomes(), self.report["findings"]), (["final 1 ETH"], []))
        self.assertEqual(self.outcomes(), [])
        self.assertIn("receipt is of another block", json.dumps(self.report["findings"]))

    def test_a_token_needs_the_right_decimals_but_no_index_of_logs_or_receipts(self) -> None:
        def misstate(params: list[Any], result: Any) -> Any:
            return f"0x{18:064x}" if params[0]["data"] == "0x313ce567" else result

        self.proxy.rewrite["eth_getLogs"] = lambda *_: []
        self.proxy.rewrite["eth_getTransactionReceipt"] = lambda *_: None
        self.proxy.rewrite["eth_call"] = misstate
        self.chain.transact(**transfer(self.alice, TOKEN))
        self.chain.transact(to=self.alice, value=hex(ETHER))
        self.assertEqual(self.outcomes(), ["final 1 ETH"])
        self.assertIn("has 18 decimals, not 6", json.dumps(self.report["doubts"]))
        del self.proxy.rewrite["eth_call"]
        self.assertEqual(self.outcomes(), ["final 1 USDC"])


if __name__ == "__main__":
    settlement.main(sys.modules[__name__], sys.modules["settlement_deposits"])
