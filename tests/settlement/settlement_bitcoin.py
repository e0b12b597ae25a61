"""`tally reconcile` against Bitcoin Core. Only the long run `settlement` runs these tests, because it builds bitcoind."""

import itertools
import re
import sys
import unittest
from collections.abc import Sequence
from decimal import Decimal
from typing import Any

import cluster
import settlement
from regtest import COSIGNER, FEE, OTHER_COSIGNER, Bitcoind, Coin, wif
from rpc_proxy import RpcError, RpcProxy
from settlement import Reconciler

NETWORK = "bitcoin-regtest"
FILES = {"networks.toml": "".join(f'[[key]]\nname = "regtest-{n}"\nnetwork = "{NETWORK}"\n' for n in range(30))}
RANGES = ("m/0/0-9", "m/1/0-9")

_numbers = itertools.count()


class Key(settlement.Key):
    """A new key that is bound to the regtest network."""

    def __init__(self, scheme: str = "ecdsa-secp256k1", name: str = "") -> None:
        self.name = name or f"regtest-{next(_numbers)}"
        cluster.shared().tally(f"key create {self.name} --scheme {scheme} --threshold 2 --purpose transaction")
        self.xpub = re.findall(r"tpub\w+", cluster.shared().run(f"key xpub {self.name}"))[0]

    def sign_psbt(self, psbt: str) -> Any:
        file = settlement.new_folder() / "unsigned.psbt"
        file.write_text(psbt)
        return cluster.shared().tally(f"sign {self.name} --psbt {file}")

    def stolen(self, coin: Coin) -> str:
        """The coin's descriptor with the private key, as the backups of two nodes give it."""
        (steps,) = re.findall(rf"{self.xpub}([/\d]*)", coin.descriptor)
        return coin.descriptor.replace(self.xpub + steps, wif(bytes(self.steal(f"m{steps}").key)))


class Proxy(RpcProxy):
    """A proxy in front of a node, which needs the node's cookie."""

    def __init__(self, node: Bitcoind) -> None:
        super().__init__(node.url)
        self._node = node

    def _forward(self, method: str, params: list[Any]) -> Any:
        answer = self._node.post(method, params).json()
        if error := answer.get("error"):
            raise RpcError(error["code"], error["message"])
        return answer["result"]


def watch(node: Bitcoind, *keys: Key, paths: Sequence[str] = RANGES, rpc: Sequence[Any] = ()) -> Reconciler:
    """A reconciler that starts at the node's present block."""
    reconciler = Reconciler(None, *keys)
    reconciler.config["chain"] = [{"id": NETWORK, "rpc": list(rpc) or [node.endpoint("own")]}]
    for key in reconciler.config["key"]:
        key |= {"paths": list(paths), "starting_block": {NETWORK: node.height()}}
    return reconciler


def doubts(report: Any) -> str:
    return "\n".join(doubt["detail"] for doubt in report["doubts"])


def freeze_states(report: Any) -> list[str]:
    return [freeze["state"] for finding in report["findings"] for freeze in finding["freezes"]]


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.node, self.key = self.enterContext(Bitcoind()), Key()
        self.receive = [f"wpkh({self.key.xpub}/0/{index})" for index in range(10)]

    def reconciled(self, reconciler: Reconciler) -> Any:
        report = reconciler.run()
        self.assertEqual(report["verdict"], "reconciled", report)
        return report

    def assert_status(self, report: Any, signed: Any, status: str, transaction: str | None = None) -> None:
        (request,) = (request for request in report["requests"] if request["request_id"] == signed["request_id"])
        self.assertEqual((request["status"], request["transaction"] or None), (status, transaction), report)

    def assert_frozen(self, report: Any, key: Key, *transactions: str) -> None:
        found = [(finding["kind"], finding["keys"], finding["transaction"]) for finding in report["findings"]]
        self.assertCountEqual(found, [("unexplained_transaction", [key.name], txid) for txid in transactions], report)
        self.addCleanup(key.unfreeze)
        self.assertTrue(key.freezes(), report)

    def theft(self, coin: Coin, sighash: str = "ALL") -> str:
        return self.node.sign(self.node.psbt([coin]), self.key.stolen(coin), sighash=sighash)


@settlement.long_run
class Payments(Case):
    def test_payment_is_outstanding_until_six_confirmations(self) -> None:
        xpub, reconciler = self.key.xpub, watch(self.node, self.key)
        coins = self.node.fund(self.receive[0], f"sh(wpkh({xpub}/0/1))", f"pkh({xpub}/0/2)")
        signed = self.key.sign_psbt(self.node.psbt(coins, f"wpkh({xpub}/1/0)", version=2))
        self.assert_status(self.reconciled(reconciler), signed, "outstanding")
        (txid,) = self.node.mine(signed["raw_transaction"], blocks=5)
        self.assert_status(self.reconciled(reconciler), signed, "outstanding", txid)
        self.node.mine()
        report = self.reconciled(reconciler)
        self.assert_status(report, signed, "paid", txid)
        (chain,) = report["chains"]
        self.assertEqual((chain["last_block"], chain["final_block"]), (self.node.height(), self.node.height() - 5))
        self.assertEqual((chain["keys"][0]["configured_addresses"], chain["keys"][0]["logged_addresses"]), (60, 0))

    def test_fee_bump_fails_the_original_and_a_reorganisation_reverses_that(self) -> None:
        reconciler, coins = watch(self.node, self.key), self.node.fund(self.receive[0])
        first, bump = (self.key.sign_psbt(self.node.psbt(coins, fee=fee)) for fee in (FEE, 2 * FEE))
        (txid,) = self.node.mine(bump["raw_transaction"], blocks=5)
        self.assert_status(self.reconciled(reconciler), first, "outstanding")
        self.node.mine()
        report = self.reconciled(reconciler)
        self.assert_status(report, first, "failed", txid)
        self.assert_status(report, bump, "paid", txid)

        self.node.invalidate(self.node.height() - 5)
        report = self.reconciled(reconciler)
        self.assert_status(report, first, "outstanding")
        self.assert_status(report, bump, "outstanding")
        (txid,) = self.node.mine(first["raw_transaction"], blocks=6)
        report = self.reconciled(reconciler)
        self.assert_status(report, first, "paid", txid)
        self.assert_status(report, bump, "failed", txid)

    def test_miner_changes_the_id_of_a_legacy_payment(self) -> None:
        reconciler = watch(self.node, self.key)
        signed = self.key.sign_psbt(self.node.psbt(self.node.fund(f"pkh({self.key.xpub}/0/0)")))
        raw = bytes.fromhex(signed["raw_transaction"])
        # The only scriptSig starts with its length at byte 41. OP_NOP is put in front of its signature.
        (txid,) = self.node.mine((raw[:41] + bytes([raw[41] + 1, 0x61]) + raw[42:]).hex(), blocks=6)
        self.assertNotEqual(txid, signed["transaction_id"])
        self.assert_status(self.reconciled(reconciler), signed, "paid", txid)

    def test_history_before_the_starting_block_is_not_covered(self) -> None:
        spent, kept, stolen = self.node.fund(*self.receive[:3])
        paid = self.key.sign_psbt(self.node.psbt([spent]))
        waiting = self.key.sign_psbt(self.node.psbt([kept], f"wpkh({self.key.xpub}/1/0)"))
        early = watch(self.node, self.key).config["key"]
        txid, theft = self.node.mine(paid["raw_transaction"], self.theft(stolen), blocks=6)
        reconciler = watch(self.node, self.key)
        report = self.reconciled(reconciler)
        self.assert_status(report, paid, "not_covered")
        self.assert_status(report, waiting, "outstanding")

        reconciler.config["key"] = early
        report = reconciler.run()
        self.assert_status(report, paid, "paid", txid)
        self.assert_frozen(report, self.key, theft)

    def test_request_that_the_logs_show_only_after_its_block_is_settled(self) -> None:
        reconciler = watch(self.node, self.key)
        (coin,) = self.node.fund(f"wpkh({self.key.xpub}/0/500)")
        psbt = self.node.psbt([coin])
        # The same transaction is mined first and signed by the cluster afterwards. Its path is outside the ranges.
        (txid,) = self.node.mine(self.node.sign(psbt, self.key.stolen(coin)), blocks=6)
        self.reconciled(reconciler)
        signed = self.key.sign_psbt(psbt)
        self.assert_status(self.reconciled(reconciler), signed, "paid", txid)

    def test_balances_equal_the_utxo_set(self) -> None:
        xpub = self.key.xpub
        watched = [self.receive[0], f"pkh({xpub}/0/0)", f"sh(wpkh({xpub}/1/9))"]
        change, unwatched = f"wpkh({xpub}/1/77)", f"wpkh({xpub}/0/10)"
        old = self.node.fund(*watched, unwatched)
        self.node.mine()
        proxy = self.enterContext(Proxy(self.node))
        reconciler = watch(self.node, self.key, rpc=[self.node.endpoint("own", proxy.url)])

        def check(searches: int) -> None:
            report = self.reconciled(reconciler)
            (total,) = report["balances"]
            expected = (self.node.balance(*watched), self.node.height(), "regtestBTC")
            self.assertEqual((Decimal(total["amount"]), total["block"], total["asset"]), expected)
            each = {self.node.address(descriptor): self.node.balance(descriptor) for descriptor in watched}
            found = {balance["address"]: Decimal(balance["amount"]) for balance in report["address_balances"]}
            self.assertEqual(found, {address: amount for address, amount in each.items() if amount})
            self.assertEqual(proxy.calls["scantxoutset"], searches)

        check(searches=1)
        self.node.fund(watched[0], amount=Decimal("20.99999999"))
        self.node.mine(self.key.sign_psbt(self.node.psbt(old[1:2]))["raw_transaction"])
        check(searches=1)
        self.node.invalidate(self.node.height())
        self.node.mine(blocks=2)
        check(searches=2)
        self.node.mine(self.key.sign_psbt(self.node.psbt(old[:1], change))["raw_transaction"])
        watched.append(change)
        check(searches=3)


@settlement.long_run
class Thefts(Case):
    def test_stolen_key_is_frozen_at_the_first_confirmation_and_only_once(self) -> None:
        reconciler, (coin,) = watch(self.node, self.key), self.node.fund(self.receive[7])
        with reconciler.follow():
            reconciler.wait_for_report("the first pass", lambda report: report["verdict"] == "reconciled")
            (txid,) = self.node.mine(self.theft(coin))
            reconciler.wait_for_report("the freeze", lambda report: freeze_states(report) == ["frozen"])
        self.assertTrue(self.key.freezes())
        self.key.unfreeze()
        self.node.invalidate(self.node.height())
        self.node.mine(blocks=2)
        self.assertEqual([finding["transaction"] for finding in reconciler.run()["findings"]], [txid])
        self.assertEqual(self.key.freezes(), [])

    def test_every_address_type_and_signature_hash_type(self) -> None:
        reconciler, child = watch(self.node, self.key), f"{self.key.xpub}/1/3"
        descriptors = (f"wpkh({child})", f"sh(wpkh({child}))", f"pkh({child})")
        thefts = []
        for sighash in ("NONE", "SINGLE|ANYONECANPAY"):
            thefts += [self.theft(coin, sighash) for coin in self.node.fund(*descriptors)]
        txids = self.node.mine(*thefts)
        self.assert_frozen(reconciler.run(), self.key, *txids)

    def test_change_outside_the_ranges_and_a_range_that_is_added_later(self) -> None:
        reconciler, change = watch(self.node, self.key), f"wpkh({self.key.xpub}/1/5000)"
        coin, distant = self.node.fund(self.receive[0], f"wpkh({self.key.xpub}/0/50)")
        (txid,) = self.node.mine(self.key.sign_psbt(self.node.psbt([coin], change))["raw_transaction"])
        left = Coin(txid, 1, coin.amount - FEE - Decimal("0.001"), change)
        first, second = self.node.mine(self.theft(left), self.theft(distant))
        self.assertEqual([finding["transaction"] for finding in reconciler.run()["findings"]], [first])
        reconciler.config["key"][0]["paths"].append("m/0/10-99")
        self.assert_frozen(reconciler.run(), self.key, first, second)

    def test_multisig_counts_only_with_our_signature(self) -> None:
        reconciler, multi = watch(self.node, self.key), f"multi(2,{self.key.xpub}/0/1,{COSIGNER},{OTHER_COSIGNER})"
        ours, replaced, same = self.node.fund(f"wsh({multi})", f"sh({multi})", f"sh(wsh({multi}))")
        robbed = self.node.fund(ours.descriptor, replaced.descriptor, same.descriptor)
        signed = [self.key.sign_psbt(self.node.psbt([coin])) for coin in (ours, replaced, same)]
        # The cosigners complete our PSBT, spend a coin otherwise, and sign our transaction without us.
        psbts = (signed[0]["psbt"], self.node.psbt([replaced], fee=2 * FEE), self.node.psbt([same]))
        raw = [self.node.sign(psbt, coin.descriptor) for psbt, coin in zip(psbts, (ours, replaced, same), strict=True)]
        txids = self.node.mine(*raw, blocks=6)
        report = self.reconciled(reconciler)
        for request, status, txid in zip(signed, ("paid", "failed", "paid"), txids, strict=True):
            self.assert_status(report, request, status, txid)
        txids = self.node.mine(*map(self.theft, robbed))
        self.assert_frozen(reconciler.run(), self.key, *txids)

    def test_taproot_by_the_key_path_and_by_a_script(self) -> None:
        key = Key("schnorr-secp256k1-taproot")
        reconciler, tree = watch(self.node, key, self.key), f"tr({key.xpub}/0/1,pk({COSIGNER}))"
        coins = self.node.fund(f"tr({key.xpub}/0/0)", tree)
        signed = key.sign_psbt(self.node.psbt(coins, f"tr({key.xpub}/1/0)"))
        (txid,) = self.node.mine(signed["raw_transaction"], blocks=6)
        self.assert_status(self.reconciled(reconciler), signed, "paid", txid)

        (txid,) = self.node.mine(self.node.sign(self.node.psbt(self.node.fund(tree)), tree), blocks=5)
        self.reconciled(reconciler)
        self.node.mine()
        (finding,) = reconciler.run()["findings"]
        self.assertEqual((finding["kind"], finding["transaction"], key.freezes()), ("unverified_activity", txid, []))

        coins = self.node.fund(*(coin.descriptor for coin in coins))
        thefts = [self.node.sign(self.node.psbt([coin]), key.stolen(coin), sighash="NONE") for coin in coins]
        txids, report = self.node.mine(*thefts), reconciler.run()
        report["findings"] = [other for other in report["findings"] if other["id"] != finding["id"]]
        self.assert_frozen(report, key, *txids)
        self.assertEqual(self.key.freezes(), [])


@settlement.long_run
class Endpoints(Case):
    def with_proxy(self) -> tuple[Proxy, Reconciler]:
        """A reconciler whose first endpoint is a proxy of its second."""
        proxy = self.enterContext(Proxy(self.node))
        rpc = [self.node.endpoint("provider", proxy.url), self.node.endpoint("own")]
        return proxy, watch(self.node, self.key, rpc=rpc)

    def assert_unknown(self, reconciler: Reconciler, text: str) -> Any:
        report = reconciler.run()
        self.assertEqual((report["verdict"], report["findings"], self.key.freezes()), ("unknown", [], []), report)
        self.assertIn(text, doubts(report))
        return report

    def test_second_node_lags_disagrees_and_then_agrees(self) -> None:
        signed = self.key.sign_psbt(self.node.psbt(self.node.fund(self.receive[0])))
        second, start = self.enterContext(Bitcoind(copy_of=self.node)), self.node.height()
        reconciler = watch(self.node, self.key, rpc=[self.node.endpoint("own"), second.endpoint("second")])
        (txid,) = self.node.mine(signed["raw_transaction"], blocks=6)
        report = self.assert_unknown(reconciler, "`second` is 6 blocks behind")
        self.assertEqual((report["counts"]["paid"], report["chains"][0]["last_block"]), (0, start))
        second.mine(blocks=6)
        report = self.assert_unknown(reconciler, f"different transactions in block {start + 1}")
        self.assertEqual(report["counts"]["paid"], 0)
        second.invalidate(start + 1)
        second.copy_blocks(self.node)
        self.assert_status(self.reconciled(reconciler), signed, "paid", txid)

    def test_theft_that_only_one_node_has_freezes(self) -> None:
        (coin,) = self.node.fund(self.receive[0])
        second = self.enterContext(Bitcoind(copy_of=self.node))
        reconciler = watch(self.node, self.key, rpc=[second.endpoint("second"), self.node.endpoint("own")])
        txids = self.node.mine(self.theft(coin))
        self.assert_frozen(reconciler.run(), self.key, *txids)
        second.copy_blocks(self.node)
        self.assertEqual(reconciler.run()["doubts"], [])

    def test_missing_endpoint_does_not_delay_the_freeze(self) -> None:
        (proxy, reconciler), (coin,) = self.with_proxy(), self.node.fund(self.receive[0])
        proxy.down = True
        self.assert_unknown(reconciler, "provider")
        txids = self.node.mine(self.theft(coin))
        self.assert_frozen(reconciler.run(), self.key, *txids)

    def test_endpoint_that_omits_a_theft_cannot_hide_it(self) -> None:
        (proxy, reconciler), (coin,) = self.with_proxy(), self.node.fund(self.receive[0])
        (txid,) = self.node.mine(self.theft(coin))
        proxy.rewrite["getblock"] = lambda _, block: block | {"tx": [tx for tx in block["tx"] if tx["txid"] != txid]}
        report = reconciler.run()
        self.assert_frozen(report, self.key, txid)
        self.assertIn("do not match the hash of block", doubts(report))

    def test_endpoint_that_misstates_the_stolen_coin_cannot_hide_it(self) -> None:
        def with_other_scripts(_: Any, block: Any) -> Any:
            for entry in (entry for tx in block["tx"][1:] for entry in tx["vin"]):
                entry["prevout"]["scriptPubKey"]["hex"] = "51"
            return block

        (proxy, reconciler), (coin,) = self.with_proxy(), self.node.fund(self.receive[0])
        txids = self.node.mine(self.theft(coin))
        proxy.rewrite["getblock"] = with_other_scripts
        report = reconciler.run()
        self.assert_frozen(report, self.key, *txids)
        self.assertIn("different transactions in block", doubts(report))

    def test_endpoint_that_repeats_an_old_spend_cannot_freeze(self) -> None:
        (coin,) = self.node.fund(self.receive[0])
        other, old = self.enterContext(Bitcoind(copy_of=self.node)), self.theft(coin)
        (txid,) = self.node.mine(old)
        reconciler = watch(self.node, self.key, rpc=[other.endpoint("provider"), self.node.endpoint("own")])
        # The other node has the same spend one block later, which is after the starting block.
        other.mine()
        other.mine(old)
        self.assert_unknown(reconciler, f"`provider` has shown transaction {txid}")
        del reconciler.config["chain"][0]["rpc"][0]
        report = reconciler.run()
        found = [(finding["kind"], finding["transaction"]) for finding in report["findings"]]
        self.assertEqual((found, report["doubts"], self.key.freezes()), ([("unverified_activity", txid)], [], []))

    def test_unusable_endpoints_are_explained(self) -> None:
        def pruned(*_: Any) -> None:
            raise RpcError(-1, "Block not available (pruned data)")

        def without_previous_outputs(_: Any, block: Any) -> Any:
            for entry in (entry for tx in block["tx"] for entry in tx["vin"]):
                entry.pop("prevout", None)
            return block

        mainnet = "000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f"
        self.node.fund(self.receive[0])
        for method, rewrite, text in (
            ("getblockhash", lambda *_: mainnet, "serves bitcoin, not bitcoin-regtest"),
            ("getblockchaininfo", lambda _, info: info | {"initialblockdownload": True}, "initial block download"),
            ("getblockheader", lambda _, header: header | {"time": header["time"] - 4 * 3600}, "max_head_age"),
            ("getblock", pruned, "has pruned block"),
            ("getblock", without_previous_outputs, "omits the previous outputs"),
        ):
            with self.subTest(text):
                proxy, reconciler = self.with_proxy()
                proxy.rewrite[method] = rewrite
                self.assert_unknown(reconciler, text)
                proxy.rewrite.clear()
                self.reconciled(reconciler)


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
