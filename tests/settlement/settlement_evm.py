"""Reconciliation on an EVM chain: outcomes, transaction types, tokens that leave without a nonce, and addresses."""

import json
import sys
import unittest
from typing import Any

import cluster
import settlement
from eth_account import Account
from eth_account.signers.local import LocalAccount
from rpc_proxy import RpcError, RpcProxy
from settlement import CHAIN, FAUCET, GWEI, QUIRKY, TOKEN, VENDOR, Anvil, Key, Reconciler, call_data, transfer

PERMIT = "address owner,address spender,uint256 value,uint256 nonce,uint256 deadline"
AUTHORIZATION = "address from,address to,uint256 value,uint256 validAfter,uint256 validBefore,bytes32 nonce"
# The time at which the typed data of these tests expires, counted from the present block.
LIFETIME_SECONDS = 600

FILES = {"wallets.toml": '[[key]]\nname = "declared"\ntreasury = ["m"]\nmax_index = 9\n'}


def refuse(_: list[Any]) -> None:
    """Answers like an endpoint that has turned a method off."""
    raise RpcError(-32005, "limit exceeded")


def rows(report: Any, *requests: Any) -> list[Any]:
    by_id = {row["request_id"]: row for row in report["requests"]}
    return [by_id[request["request_id"]] for request in requests]


def statuses(report: Any, *requests: Any) -> list[str]:
    return [row["status"] for row in rows(report, *requests)]


def findings(report: Any) -> list[tuple[str, str]]:
    return sorted((finding["kind"], finding["transaction"] or "") for finding in report["findings"])


def typed_data(name: str, members: str, *values: Any) -> Any:
    """A message for QUIRKY."""
    types = [dict(zip(("type", "name"), member.split(), strict=True)) for member in members.split(",")]
    domain = {"name": "Quirky", "version": "1", "chainId": 1, "verifyingContract": QUIRKY}
    message = {member["name"]: value for member, value in zip(types, values, strict=True)}
    return {"types": {name: types}, "primaryType": name, "domain": domain, "message": message}


class ChainTest(unittest.TestCase):
    def setUp(self) -> None:
        self.chain, self.key = self.enterContext(Anvil()), Key()
        self.address = self.key.address()
        self.chain.fund(self.address, 100 * TOKEN, QUIRKY)

    def mined(self, transaction: str) -> str:
        self.chain.receipt(transaction)
        return transaction

    def pay(self, path: str = "m", **fields: Any) -> Any:
        signed = self.key.pay(self.chain, path, **(fields or {"to": VENDOR, "value": 1}))
        self.mined(signed["transaction_hash"])
        return signed

    def spend(self, thief: LocalAccount) -> str:
        return self.mined(self.chain.spend(thief, to=FAUCET, value=1))

    def reconciled(self, reconciler: Reconciler) -> Any:
        self.chain.finalise()
        report = reconciler.run()
        self.assertEqual((report["verdict"], report.get("findings")), ("reconciled", []), report)
        return report


class Outcomes(ChainTest):
    def test_a_revert_a_token_that_returns_false_and_an_old_nonce(self) -> None:
        old = self.pay()
        self.chain.finalise()
        reconciler = Reconciler(self.chain, self.key)
        paid = self.pay(**transfer(VENDOR, TOKEN, QUIRKY))
        reverted = self.pay(**transfer(VENDOR, TOKEN))
        refused = self.pay(**transfer(VENDOR, 500 * TOKEN, QUIRKY))
        self.assertEqual(self.chain.receipt(refused["transaction_hash"])["status"], "0x1")
        unsent = self.key.sign(self.chain, to=VENDOR, value=2)
        report = self.reconciled(reconciler)
        expected = ["not_covered", "paid", "failed", "failed", "outstanding"]
        self.assertEqual(statuses(report, old, paid, reverted, refused, unsent), expected)
        self.assertIn("transferred nothing", rows(report, refused)[0]["detail"])
        text = cluster.shared().run(reconciler.arguments())
        self.assertRegex(text, rf"Failed requests\n(  .*\n)?  {reverted['request_id']}.*reverted")
        self.assertIn(f"may move value and are not covered\n  {old['request_id']}", text)
        amounts = {balance["asset"]: balance["amount"] for balance in report["balances"]}
        self.assertEqual((amounts["QRK"], amounts["USDC"]), ("99", "0"))

    def test_one_transaction_settles_only_the_request_whose_signature_was_mined(self) -> None:
        reconciler = Reconciler(self.chain, self.key)
        other, lapsed = (
            self.key.sign(self.chain, options=f"--note 'payment {name}'", to=VENDOR, value=1) for name in "ab"
        )
        mined = self.pay(options="--note 'payment b'", to=VENDOR, value=1)
        self.chain.finalise()
        report = reconciler.run()
        self.assertEqual(statuses(report, other, lapsed, mined), ["failed", "failed", "paid"])
        self.assertEqual(findings(report), [("shared_transaction", mined["transaction_hash"])])
        self.assertIn(other["request_id"], report["findings"][0]["detail"])
        self.assertEqual(self.key.freezes(), [])

    @settlement.long_run
    def test_a_cancellation_is_paid_and_fails_the_payment(self) -> None:
        reconciler = Reconciler(self.chain, self.key)
        payment = self.key.sign(self.chain, to=VENDOR, value=1)
        cancellation = self.pay(to=self.address, value=0)
        self.assertEqual(statuses(self.reconciled(reconciler), payment, cancellation), ["failed", "paid"])

    def test_a_reorganisation_of_final_blocks_undoes_the_settlement(self) -> None:
        reconciler = Reconciler(self.chain, self.key)
        kept, dropped = self.pay(), self.pay()
        self.chain.mine(3)
        self.assertEqual(statuses(self.reconciled(reconciler), kept, dropped), ["paid", "paid"])
        self.chain.reorganise(6)
        self.assertEqual(statuses(self.reconciled(reconciler), kept, dropped), ["paid", "outstanding"])
        self.mined(self.chain.broadcast(dropped["raw_transaction"]))
        self.assertEqual(statuses(self.reconciled(reconciler), kept, dropped), ["paid", "paid"])


class Signatures(ChainTest):
    def test_every_type_of_theft_is_found(self) -> None:
        chain, thief, accomplice = self.chain, self.key.steal(), Account.create()
        chain.fund(accomplice.address)
        reconciler = Reconciler(chain, self.key)
        thefts = [self.mined(chain.spend(thief, **transfer(FAUCET, 5, QUIRKY)))]
        for kind in ({}, {"chainId": 1}, {"chainId": 1, "accessList": [{"address": FAUCET, "storageKeys": []}]}):
            fields = {"nonce": chain.nonce(self.address), "gas": 50_000, "gasPrice": 20 * GWEI, "to": FAUCET} | kind
            thefts.append(self.mined(chain.broadcast(thief.sign_transaction(fields).raw_transaction.to_0x_hex())))
        replaced = self.key.sign(chain, to=VENDOR, value=1)
        delegation = thief.sign_authorization({"chainId": 0, "address": QUIRKY, "nonce": chain.nonce(self.address)})
        thefts.append(self.mined(chain.spend(accomplice, to=FAUCET, authorizationList=[delegation])))
        chain.finalise()
        report = reconciler.run()
        self.assertEqual(findings(report), sorted(("unexplained_transaction", theft) for theft in thefts), report)
        self.assertEqual((statuses(report, replaced), report["doubts"]), (["failed"], []))
        self.assertTrue(self.key.freezes())
        self.assertIn(f"5 units of the token {QUIRKY} to {FAUCET} (0.000005 QRK)", json.dumps(report["findings"]))

    @settlement.long_run
    def test_an_old_authorization_in_a_new_block_is_ignored(self) -> None:
        chain, stranger = self.chain, Account.create()
        chain.fund(stranger.address)
        delegation = self.key.steal().sign_authorization({"chainId": 1, "address": "0x" + "00" * 20, "nonce": 0})
        self.mined(chain.spend(stranger, to=FAUCET, authorizationList=[delegation]))
        reconciler = Reconciler(chain, self.key)
        self.mined(chain.spend(stranger, to=FAUCET, authorizationList=[delegation]))
        self.reconciled(reconciler)


class Tokens(ChainTest):
    def setUp(self) -> None:
        super().setUp()
        self.deadline = int(self.chain.rpc("eth_getBlockByNumber", "latest", False)["timestamp"], 16) + LIFETIME_SECONDS
        self.reconciler = Reconciler(self.chain, self.key)

    def call(self, function: str, *arguments: Any) -> str:
        """Has FAUCET call the token."""
        return str(self.chain.transact(to=QUIRKY, data=call_data(function, *arguments))["transactionHash"])

    def take(self, units: int) -> str:
        return self.call("transferFrom(address,address,uint256)", self.address, VENDOR, units)

    def permit(self, units: int) -> Any:
        return typed_data("Permit", PERMIT, self.address, FAUCET, units, 0, self.deadline)

    def authorization(self, number: int) -> Any:
        values = (self.address, VENDOR, TOKEN, 0, self.deadline, f"0x{number:064x}")
        return typed_data("TransferWithAuthorization", AUTHORIZATION, *values)

    def sign(self, document: Any) -> Any:
        file = settlement.new_folder() / "typed-data.json"
        file.write_text(json.dumps(document))
        return cluster.shared().tally(f"sign {self.key.name} --typed-data {file}")

    def submit(self, document: Any, signature: bytes) -> str:
        values = list(document["message"].values())
        parts = (signature[64], signature[:32], signature[32:64])
        if document["primaryType"] == "Permit":
            function = "permit(address,address,uint256,uint256,uint8,bytes32,bytes32)"
            return self.call(function, *values[:3], values[4], *parts)
        function = "transferWithAuthorization(address,address,uint256,uint256,uint256,bytes32,uint8,bytes32,bytes32)"
        return self.call(function, *values[:5], bytes.fromhex(values[5][2:]), *parts)

    def test_what_the_cluster_signed_explains_the_logs(self) -> None:
        self.pay(to=QUIRKY, data=call_data("approve(address,uint256)", FAUCET, 5 * TOKEN))
        self.take(5 * TOKEN)
        documents = [self.permit(7 * TOKEN), self.authorization(1)]
        used, unused = [self.sign(document) for document in documents], self.sign(self.authorization(2))
        transactions = [
            self.submit(document, bytes.fromhex(signed["signature"]) + bytes([27 + signed["recovery_id"]]))
            for document, signed in zip(documents, used, strict=True)
        ]
        self.take(7 * TOKEN)
        report = self.reconciled(self.reconciler)
        self.assertEqual(statuses(report, *used, unused), ["paid", "paid", "outstanding"])
        self.assertEqual([row["transaction"] for row in rows(report, *used)], transactions)
        self.chain.rpc("evm_setNextBlockTimestamp", self.deadline + 1)
        self.chain.mine()
        self.assertEqual(statuses(self.reconciled(self.reconciler), *used, unused), ["paid", "paid", "failed"])

    def steal_by_signatures(self, thief: LocalAccount) -> list[str]:
        """Returns the transactions of a permit and of an authorization."""
        documents = (self.permit(9 * TOKEN), self.authorization(1))
        return [self.submit(one, thief.sign_typed_data(full_message=one).signature) for one in documents]

    def test_a_theft_by_permit_or_authorization_freezes_at_once(self) -> None:
        permit, authorization = self.steal_by_signatures(self.key.steal())
        expected = [("unexplained_transaction", theft) for theft in (permit, authorization)]
        self.assertEqual(findings(self.reconciler.run()), sorted(expected))
        self.assertTrue(self.key.freezes())
        expected += [("token_outflow", transaction) for transaction in (authorization, self.take(9 * TOKEN))]
        self.chain.finalise()
        self.assertEqual(findings(self.reconciler.run()), [*sorted(expected), ("unverified_activity", permit)])
        self.key.unfreeze()

    def test_thefts_freeze_although_the_endpoint_serves_no_logs(self) -> None:
        proxy = self.enterContext(RpcProxy(self.chain.url))
        proxy.before["eth_getLogs"] = refuse
        self.reconciler.config["chain"][0]["rpc"][0]["url"] = proxy.url
        self.chain.mine(9)
        self.assertEqual(self.reconciler.run()["verdict"], "unknown")
        # The thefts replace blocks that have been searched.
        self.chain.rpc("anvil_rollback", 2)
        thief = self.key.steal()
        thefts = [self.spend(thief), *self.steal_by_signatures(thief)]
        report = self.reconciler.run()
        self.assertEqual(findings(report), sorted(("unexplained_transaction", theft) for theft in thefts), report)
        self.assertTrue(self.key.freezes())
        proxy.before.clear()
        self.assertEqual(self.reconciler.run()["doubts"], [])
        self.key.unfreeze()

    def test_a_stranger_who_replays_old_signatures_causes_no_finding(self) -> None:
        old = self.steal_by_signatures(self.key.steal())
        reconciler = Reconciler(self.chain, self.key)
        for transaction in old:
            data = self.chain.rpc("eth_getTransactionByHash", transaction)["input"]
            for target in (QUIRKY, settlement.UNLISTED, VENDOR):
                replay = {"from": FAUCET, "to": target, "data": data, "gas": hex(200_000)}
                self.mined(self.chain.rpc("eth_sendTransaction", replay))
        self.reconciled(reconciler)


class Addresses(ChainTest):
    def test_the_paths_of_the_bundle_are_watched_unless_they_are_excluded(self) -> None:
        key = Key("declared")
        thief = key.steal("m/0/7")
        self.chain.fund(thief.address)
        reconciler = Reconciler(self.chain, key)
        theft = self.spend(thief)
        reconciler.config["key"][0]["exclude"] = ["m/0/*"]
        unwatched = {row["subject"]: row["detail"] for row in self.reconciled(reconciler)["unwatched"]}
        self.assertIn("m/0/0-9", unwatched[f"{CHAIN} paths of key declared"])
        self.assertIn(self.key.name, unwatched["keys without a starting block"].split(", "))
        del reconciler.config["key"][0]["exclude"]
        report = reconciler.run()
        self.assertEqual((findings(report), report["doubts"]), ([("unexplained_transaction", theft)], []))
        self.assertEqual(report["chains"][0]["keys"][0]["paths"], ["m", "m/0/0-9"])
        key.unfreeze()

    def test_a_theft_is_found_while_new_addresses_are_derived(self) -> None:
        reconciler = Reconciler(self.chain, self.key)
        self.reconciled(reconciler)
        theft = self.spend(self.key.steal())
        reconciler.config["key"][0]["paths"] = ["m", "m/0/0-900000"]
        with reconciler.follow():
            report = reconciler.wait_for_report("the theft", lambda new: findings(new) and new["chains"][0]["keys"])
        self.assertEqual(findings(report), [("unexplained_transaction", theft)])
        self.assertEqual(report["chains"][0]["keys"][0]["configured_addresses"], 1)
        # The unfinished derivation is discarded, and this one has two parts.
        reconciler.config["key"][0]["paths"] = ["m", "m/1/0-5000", "m/2"]
        with reconciler.follow():
            reconciler.wait_for_report(
                "all addresses", lambda new: [key["configured_addresses"] for key in new["chains"][0]["keys"]] == [5003]
            )

    def test_a_path_outside_the_ranges_is_watched_from_the_starting_block(self) -> None:
        chain, thief = self.chain, self.key.steal("m/7/7")
        chain.fund(thief.address)
        reconciler = Reconciler(chain, self.key)
        theft = self.spend(thief)
        self.reconciled(reconciler)
        payment = self.pay("m/7/7")
        chain.finalise()
        report = reconciler.run()
        self.assertEqual((findings(report), report["doubts"]), ([("unexplained_transaction", theft)], []))
        self.assertEqual((statuses(report, payment), report["chains"][0]["keys"][0]["logged_addresses"]), (["paid"], 1))

    @settlement.long_run
    def test_a_payment_from_a_new_path_is_settled_after_the_logs_return(self) -> None:
        self.chain.fund(self.key.address("m/8/8"))
        self.reconciled(reconciler := Reconciler(self.chain, self.key))
        payment = self.pay("m/8/8")
        self.chain.finalise()
        with cluster.shared().down(*cluster.NODES):
            report = reconciler.run()
        self.assertEqual((report["verdict"], report["chains"][0]["last_block"]), ("unknown", self.chain.head()))
        self.assertEqual(statuses(self.reconciled(reconciler), payment), ["paid"])

    def test_a_larger_range_and_an_earlier_starting_block_are_scanned(self) -> None:
        chain, thief = self.chain, self.key.steal("m/0/12")
        chain.fund(thief.address)
        before, first = chain.head(), self.spend(thief)
        reconciler = Reconciler(chain, self.key, paths=["m/0/0-9"])
        second = self.spend(thief)
        self.reconciled(reconciler)
        reconciler.config["key"][0]["paths"] = ["m/0/0-19"]
        report = reconciler.run()
        self.assertEqual((findings(report), report["doubts"]), ([("unexplained_transaction", second)], []))
        self.assertEqual(report["chains"][0]["keys"][0]["configured_addresses"], 20)
        reconciler.config["key"][0]["starting_block"] = {CHAIN: before}
        report = reconciler.run()
        self.assertEqual(findings(report), sorted(("unexplained_transaction", theft) for theft in (first, second)))
        self.assertEqual((report["chains"][0]["keys"][0]["starting_block"], report["doubts"]), (before, []))


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
