"""The fee and the gas of a payment fit what the chain demands."""

import sys
from typing import Any

import cluster
import settlement
from eth_account.typed_transactions import TypedTransaction
from hexbytes import HexBytes
from rpc_proxy import RpcError
from settlement import APPROVAL_PAYEE, ETHER, GWEI
from settlement_send import SendTest, new_id, pay


class Fees(SendTest):
    def test_the_second_version_offers_the_tip_that_an_endpoint_names(self) -> None:
        refused = set()

        def refuse(params: list[Any]) -> None:
            tip = TypedTransaction.from_bytes(HexBytes(params[0])).as_dict()["maxPriorityFeePerGas"]
            if tip < 25 * GWEI:
                refused.add(tip)
                raise RpcError(-32000, f"transaction underpriced: gas tip cap {tip}, minimum needed {25 * GWEI}")

        self.proxy().before["eth_sendRawTransaction"] = refuse
        self.sender.configure(bump_after="100ms")
        self.assert_ends(pay(new_id()), 0, "paid")
        self.assertEqual(len(refused), 1)

        # An approved payment has no second version.
        self.sender.configure(min_tip="25")
        self.use_approval_paths("m/9/0")
        order = pay(new_id(), "0.001", APPROVAL_PAYEE, "ETH")
        cluster.shared().approve(self.assert_ends(order, 4, "awaiting_approval")["request_id"])
        self.assert_ends(order, 0, "paid")

    def test_an_approved_payment_has_gas_for_a_new_balance(self) -> None:
        self.proxy().rewrite["eth_estimateGas"] = lambda params, gas: (
            gas if APPROVAL_PAYEE[2:].lower() in str(params).lower() else hex(204_600)
        )
        self.use_approval_paths("m/9/0")
        for asset in ("USDC", "ETH"):
            order = pay(new_id(), "0.001", APPROVAL_PAYEE, asset)
            cluster.shared().approve(self.assert_ends(order, 4, "awaiting_approval")["request_id"])
            self.assert_ends(order, 0, "paid")
            gas, price = (int(self.sent[-1][field], 16) for field in ("gas", "maxFeePerGas"))
            self.assertGreater(gas, 204_600)
            self.assertLessEqual(gas * price, ETHER // 100)


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
