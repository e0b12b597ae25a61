"""The daily work of an exchange on each chain, through `tally policy simulate` and `tally sign`."""

import base64
import dataclasses
import functools
import hashlib
import json
import shutil
import unittest
import uuid
from pathlib import Path
from typing import Any

import agent_api
import cluster
import exchange_transactions as tx
import fixtures
from eth_account import Account
from solders.pubkey import Pubkey
from solders.transaction import VersionedTransaction

RULES = """
@id("exchange-funding") permit (principal, action == Action::"fund_deposit", resource)
when { [Key::"btc", Key::"sol"].contains(resource) && context.tx.to_path == "m/0/9" };
@id("exchange-cosigned") permit (principal, action == Action::"sign", resource == Key::"btc")
when { context.tx.total_units > 60000000 };
"""
DRAFT_RULES = """
@id("withdrawals") permit (principal, action == Action::"sign", resource)
when { context.tx.method == "transfer" && context.tx.to_path == "" && context.tx.network_fee_units <= 50000000000000000 };
@id("programs") @approvals("2 of treasury") permit (principal, action == Action::"sign", resource == Key::"sol")
when { context.tx.to_program };
@id("network-fee") forbid (principal, action == Action::"sign", resource == Key::"sol")
when { context.tx.network_fee_units > 10000 };
@id("sponsoring") permit (principal, action == Action::"sign", resource) when { context.tx.method == "sponsor" };
@id("sweeps") permit (principal, action == Action::"consolidate", resource);
@id("funding") permit (principal, action == Action::"fund_deposit", resource);
@id("staking") @approvals("2 of treasury") permit (principal, action == Action::"sign_opaque", resource == Key::"sol")
when { context.opaque.to == Address::"Stake11111111111111111111111111111111111111" };
"""
# The ID of each limit of the draft, with its key, asset, maximum and further settings.
DRAFT_LIMITS = {
    "btc-payee": ("btc", "BTC", "1", 'action = "sign"\nby = ["to"]'),
    "btc-funding": ("btc", "BTC", "1", 'action = "fund_deposit"'),
    "usdc-payee": ("hot", "USDC", "5000", 'by = ["to"]'),
    "eth-funding": ("hot", "ETH", "1", 'action = "fund_deposit"'),
    "eth-fees": ("hot", "ETH", "1", 'action = "fee"'),
}
DRAFT_WALLETS = """
[[key]]
name = "btc"
treasury = ["m/1/*"]
max_index = 200_000
[[key]]
name = "sol"
treasury = ["m"]
[[key]]
name = "hot"
treasury = ["m"]
"""
DRAFT_BATCHES = {"disperse": tx.DISPERSE, "multisend": tx.MULTISEND, "safe": tx.SAFE, "erc4337-account": tx.ACCOUNT}
PYUSD = f"""
[[asset]]
symbol = "PYUSD"
chain = "solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp"
contract = "{tx.PYUSD_MINT}"
decimals = 6
"""
EXIT_CODES = range(7)


@functools.cache
def draft() -> Path:
    """The cluster's policy with an exchange's rules, limits and declarations."""
    folder = Path(shutil.copytree(cluster.shared().directory / "policy", cluster.shared().folder / "exchange-draft"))
    limit = '[[limit]]\nid = "{}"\nkey = "{}"\nasset = "{}"\nmax = "{}"\nper = "24h"\n{}\n'
    batch = '[[batch]]\nkind = "{}"\nchain = "eip155:1"\naddress = "{}"\n'
    for name, text in {
        "bundle.toml": (folder / "bundle.toml").read_text().replace("version = 1", "version = 2"),
        "policy.cedar": DRAFT_RULES,
        "limits.toml": "".join(limit.format(name, *settings) for name, settings in DRAFT_LIMITS.items()),
        "wallets.toml": DRAFT_WALLETS,
        "contracts.toml": "".join(batch.format(*entry) for entry in DRAFT_BATCHES.items()),
        "assets.toml": (folder / "assets.toml").read_text() + PYUSD,
    }.items():
        (folder / name).write_text(text)
    return folder


def saved(content: bytes) -> Path:
    path = cluster.shared().folder / str(uuid.uuid4())
    path.write_bytes(content)
    return path


class ChainTest(unittest.TestCase):
    key: str
    option: str

    def run_command(self, command: str, content: bytes, options: str) -> Any:
        option = "--typed-data" if b"primaryType" in content else self.option
        return cluster.shared().tally(f"{command} {self.key} {option} {saved(content)} {options}", EXIT_CODES)

    def check(self, answer: Any, outcome: str, *texts: str) -> Any:
        """`outcome` is a verdict, or the reason of a refusal. The answer must contain each of the texts."""
        whole = json.dumps(answer)
        self.assertIn(outcome, (answer["verdict"], answer.get("reason")), whole[:3000])
        for text in texts:
            self.assertTrue(text in whole, f"no {text!r} in {whole[:3000]}")
        return answer

    def simulate(self, content: bytes, outcome: str, *texts: str, options: str = "") -> Any:
        """Checks the decision under the draft."""
        return self.check(self.run_command(f"policy simulate --draft {draft()}", content, options), outcome, *texts)

    def simulate_active(self, content: bytes, outcome: str, *texts: str, options: str = "") -> Any:
        """Checks the decision under the development policy, which declares nothing for this key."""
        return self.check(self.run_command("policy simulate", content, options), outcome, *texts)

    def sign(self, content: bytes, outcome: str, *texts: str, options: str = "") -> Any:
        return self.check(self.run_command("sign", content, options), outcome, *texts)

    def assert_charges(self, answer: Any, expected: list[tuple[str, str]]) -> None:
        self.assertEqual(sorted((charge["limit"], charge["takes"]) for charge in answer["limits"]), expected)


class Bitcoin(ChainTest):
    key, option = "btc", "--psbt"
    vendor = tx.Script(fixtures.BITCOIN_VENDOR)
    xpub: str

    @classmethod
    def setUpClass(cls) -> None:
        cls.xpub = fixtures.threshold_key(cluster.shared(), "btc", "ecdsa-secp256k1", "transaction", "bitcoin")["xpub"]

    def own(self, branch: int, index: int) -> tx.Script:
        return tx.segwit(self.xpub, branch, index)

    def payment(self, *outputs: tuple[tx.Script, int], coin: tx.Script | None = None) -> bytes:
        """Pays from a coin of 0.02 BTC, with change and a fee of 5,000 satoshis."""
        change = (self.own(1, 0), 1_995_000 - sum(satoshis for _, satoshis in outputs))
        return tx.psbt([(coin or self.own(0, 0), 2_000_000)], [*outputs, change])

    def test_unproven_multisig_change_is_explained_to_the_client_and_the_approvers(self) -> None:
        def spend(satoshis: int) -> bytes:
            change = (tx.two_of_three(self.xpub, 1, 0), satoshis - 202_000)
            return tx.psbt([(tx.two_of_three(self.xpub, 0, 0), satoshis)], [(self.vendor, 200_000), change])

        hint = ("output 1", "xpub")
        self.simulate_active(spend(40_000_000), "POLICY_DENIED", *hint)
        denial = self.sign(spend(40_000_000), "POLICY_DENIED")["metadata"]["hint"]
        facts = self.simulate(spend(40_000_000), "permit")["facts"]
        notes = self.sign(spend(70_000_000), "permitted")["notes"]
        for text in (denial, facts, notes[0]):
            self.assertTrue(all(part in text for part in hint), text)

    def test_an_input_without_a_key_path_says_what_to_add(self) -> None:
        psbt = tx.psbt([(tx.Script(self.own(0, 7).script), 202_000)], [(self.vendor, 200_000)])
        self.simulate_active(psbt, "TX_NOT_OURS", "no key path", "bip32Derivation", "--path")
        self.simulate_active(psbt, "permit", options="--path m/0/7")

    def test_change_may_have_another_address_type_than_the_coins(self) -> None:
        psbt = self.payment((self.vendor, 200_000), coin=tx.nested_segwit(self.xpub, 0, 0))
        self.simulate_active(psbt, "permit", "change, at m/1/0")

    def test_the_range_of_deposit_paths_can_be_raised(self) -> None:
        psbt = self.payment((self.own(0, 100_001), 200_000))
        self.simulate_active(psbt, "deny", "m/0/100001", "max_index")
        answer = self.simulate(psbt, "permit", "DEPOSIT ADDRESS m/0/100001")
        self.assertEqual(answer["rules"], ["funding"])
        self.assertEqual([charge["limit"] for charge in answer["limits"]], ["btc-funding"])

    def test_a_sweep_of_more_than_100_coins_is_a_consolidation(self) -> None:
        psbt = tx.psbt([(self.own(0, index), 200_000) for index in range(101)], [(self.own(1, 0), 20_150_000)])
        answer = self.simulate(psbt, "permit", "consolidation", "101 inputs")
        self.assertEqual((answer["rules"], answer["limits"]), (["sweeps"], []))

    def test_100_payees_fit_under_a_limit_per_payee(self) -> None:
        answer = self.simulate(self.payment(*((tx.customer(number), 10_000) for number in range(100))), "permit")
        self.assertEqual([charge["takes"] for charge in answer["limits"]].count("0.0001"), 100)

    def test_a_version_3_transaction_without_a_fee_may_have_an_empty_anchor(self) -> None:
        outputs = [(self.vendor, 200_000), (tx.Script(bytes.fromhex("51024e73")), 0)]
        self.simulate_active(tx.psbt([(self.own(0, 0), 200_000)], outputs, version=3), "permit", "anchor")

    def test_payjoin_is_refused_by_name(self) -> None:
        coins = [(self.own(0, 0), 500_000), (dataclasses.replace(tx.customer(1), is_finalised=True), 100_000)]
        psbt = tx.psbt(coins, [(self.vendor, 300_000), (self.own(1, 0), 297_000)])
        self.simulate_active(psbt, "deny", "input 1", "PayJoin", "original payment")

    def test_a_receiving_path_marks_an_output_without_a_key_path(self) -> None:
        psbt = self.payment((tx.Script(self.own(0, 9).script), 200_000))
        self.sign(psbt, "POLICY_DENIED")
        signed = self.sign(psbt, "permitted", options="--to-path m/0/9")
        self.assertEqual((signed["rule"], signed["complete"]), ("exchange-funding", True))


class Solana(ChainTest):
    key, option = "sol", "--solana-tx"
    usdc, vendor = tx.Token(), fixtures.SOLANA_VENDOR

    def setUp(self) -> None:
        key = agent_api.keys()["sol"]
        self.treasury, self.deposit = Pubkey.from_string(key["address"]), Pubkey.from_string(key["child_address"])

    def message(self, *instructions: Any) -> bytes:
        return tx.solana(self.treasury, instructions)

    def test_staking_stays_opaque_and_names_each_instruction(self) -> None:
        names = ("System.CreateAccountWithSeed", "Stake.Initialize", "Stake.DelegateStake")
        self.simulate(self.message(*tx.stake(self.treasury)), "deny", "opaque on solana", *names)

    def test_unstaking_and_giving_the_stake_away_differ_and_cannot_wait_for_approvers(self) -> None:
        unstake = self.simulate(self.message(tx.unstake(self.treasury)), "BLOCKHASH_EXPIRED", "Stake.Deactivate")
        gift = self.simulate(self.message(tx.change_withdrawer(self.treasury)), "BLOCKHASH_EXPIRED", "Stake.Authorize")
        self.assertNotIn("Authorize", unstake["facts"])
        self.assertNotIn("Deactivate", gift["facts"])

    def test_a_durable_nonce_hides_no_instruction(self) -> None:
        message = self.message(tx.advance_nonce(self.treasury), tx.unstake(self.treasury))
        answer = self.simulate(message, "needs-approval", "AdvanceNonceAccount", "Stake.Deactivate")
        self.assertEqual(answer["rules"], ["staking"])

    def test_sweeping_and_closing_a_deposit_account_is_a_consolidation(self) -> None:
        message = self.message(*(step(self.deposit, self.treasury) for step in (self.usdc.transfer, self.usdc.close)))
        answer = self.simulate(message, "permit", "40 USDC", "close-account", options="--signer m --signer m/0/7")
        self.assertEqual(answer["rules"], ["sweeps"])

    def test_paying_a_deposit_address_or_opening_its_account_is_funding(self) -> None:
        for step in (tx.sol, self.usdc.create):
            message = self.message(step(self.treasury, self.deposit))
            answer = self.simulate(message, "permit", "DEPOSIT ADDRESS m/0/7", options="--to-path m/0/7")
            self.assertEqual(answer["rules"], ["funding"])

    def test_rent_is_counted_once_for_each_account(self) -> None:
        once, thrice = (self.message(*self.usdc.pay(self.treasury, self.vendor) * count) for count in (1, 3))
        answers = [self.simulate_active(once, "permit"), self.simulate_active(thrice, "permit", "3 payments")]
        fees = [[line for line in answer["facts"].splitlines() if "rent" in line] for answer in answers]
        self.assertEqual((len(fees[0]), fees[0]), (1, fees[1]))
        # The draft forbids a fee above 10,000 lamports, which is far less than the rent.
        self.simulate(thrice, "permit")

    def test_a_token_2022_transfer_is_decoded_if_its_mint_is_listed(self) -> None:
        message = self.message(*tx.Token(tx.PYUSD_MINT, tx.TOKEN_2022).pay(self.treasury, self.vendor))
        self.simulate_active(message, "TX_OPAQUE", "assets.toml")
        self.simulate(message, "permit", "40 PYUSD")

    def test_approvers_can_permit_a_payment_to_a_program_address(self) -> None:
        vault, _ = Pubkey.find_program_address([b"treasury"], tx.wallet(40))
        message = self.message(tx.advance_nonce(self.treasury), *self.usdc.pay(self.treasury, vault))
        self.assertEqual(self.simulate(message, "needs-approval", str(vault))["rules"], ["programs"])

    def test_rules_decide_whether_the_key_pays_a_customers_fee(self) -> None:
        message = self.message(self.usdc.transfer(tx.wallet(41), self.vendor))
        self.simulate_active(message, "POLICY_DENIED")
        self.assertEqual(self.simulate(message, "permit", str(tx.wallet(41)))["rules"], ["sponsoring"])

    def test_a_lookup_table_stays_opaque_and_names_each_instruction(self) -> None:
        message = tx.solana(self.treasury, self.usdc.pay(self.treasury, self.vendor), in_table=[tx.USDC_MINT])
        self.simulate(message, "TX_OPAQUE", "look-up table", "CreateIdempotent", "TransferChecked")

    def test_funding_is_signed(self) -> None:
        deposit = cluster.shared().tally("key address sol --chain solana --path m/0/9")["address"]
        message = self.message(tx.sol(self.treasury, Pubkey.from_string(deposit)))
        signed = self.sign(message, "permitted", "exchange-funding", options="--to-path m/0/9")
        transaction = VersionedTransaction.from_bytes(base64.b64decode(signed["transaction"]))
        self.assertEqual(transaction.verify_with_results(), [True])


class Evm(ChainTest):
    key, option = "hot", "--evm-tx"
    vendor = f"0x{fixtures.VENDOR}"

    def setUp(self) -> None:
        key = agent_api.keys()["hot"]
        self.treasury, self.deposit = key["address"], key["child_address"]

    def test_the_payments_of_a_batch_add_up_under_a_limit_per_payee(self) -> None:
        answer = self.simulate(tx.disperse_usdc([self.vendor] * 60, 100), "VELOCITY_LIMIT", "60 payments", "usdc-payee")
        self.assertIn("total 6000 USDC", answer["facts"])

    def test_a_batch_is_decoded_only_at_a_listed_contract(self) -> None:
        answer = self.simulate(tx.disperse_usdc(tx.payees(65), 2), "permit", "65 payments")
        self.assert_charges(answer, [("eth-fees", "0.03")] + [("usdc-payee", "2")] * 65)
        self.simulate(tx.disperse_usdc(tx.payees(65), 2, contract=tx.SAFE[:-1] + "b"), "TX_OPAQUE", "contracts.toml")

    def test_gas_for_a_deposit_address_counts_against_the_funding_limit(self) -> None:
        answer = self.simulate(tx.evm(self.deposit, value=3 * 10**15), "permit", options="--to-path m/0/7")
        self.assertEqual(answer["rules"], ["funding"])
        self.assert_charges(answer, [("eth-fees", "0.00018"), ("eth-funding", "0.003")])

    def test_a_sweep_uses_none_of_the_payout_limit(self) -> None:
        sweep = tx.evm(tx.USDC, tx.usdc_transfer(self.treasury, 9_000))
        self.simulate(sweep, "VELOCITY_LIMIT", options="--path m/0/7")
        answer = self.simulate(sweep, "permit", "consolidation", options="--path m/0/7 --to-path m")
        self.assertEqual(answer["rules"], ["sweeps"])
        self.assert_charges(answer, [("eth-fees", "0.00018")])
        self.simulate(sweep, "deny", "m/0/8", options="--path m/0/7 --to-path m,m/0/8")

    def test_a_receiving_path_under_an_older_edition_says_how_to_upgrade(self) -> None:
        older = cluster.shared().folder / "edition-2"
        older.mkdir()
        shutil.copy(draft() / "roster.toml", older)
        (older / "bundle.toml").write_text("version = 2\nedition = 2\n")
        (older / "assets.toml").write_text('[[asset]]\nsymbol = "ETH"\nchain = "eip155:1"\ndecimals = 18\n')
        (older / "policy.cedar").write_text('@id("all") permit (principal, action == Action::"sign", resource);')
        gas = saved(tx.evm(self.deposit, value=1))
        text = cluster.shared().run(f"policy simulate hot --draft {older} --evm-tx {gas} --to-path m/0/7", EXIT_CODES)
        self.assertIn("raise `edition` in bundle.toml", text)

    def test_a_delegation_is_refused_by_name(self) -> None:
        authorization = {"chainId": 1, "address": tx.ACCOUNT, "nonce": 0, "yParity": 1, "r": "0x2", "s": "0x3"}
        self.simulate(tx.evm(self.treasury, authorizationList=[authorization]), "error", "EIP-7702")

    def test_a_user_operation_of_a_listed_account_is_a_payment(self) -> None:
        answer = self.simulate(tx.user_operation(self.vendor, 250), "permit", "250 USDC", self.vendor)
        self.assertIn(("usdc-payee", "250"), [(charge["limit"], charge["takes"]) for charge in answer["limits"]])

    def test_a_safe_pays_up_to_500_payees(self) -> None:
        for count in (220, 500):
            answer = self.simulate(tx.safe_batch(tx.payees(count)), "permit", f"{count} payments")
            self.assertEqual([charge["limit"] for charge in answer["limits"]].count("usdc-payee"), count)
        self.simulate(tx.safe_batch(tx.payees(501)), "TX_OPAQUE", "at most 500 fit")

    def test_a_batch_funds_many_deposit_addresses(self) -> None:
        rows = cluster.shared().tally("key addresses hot --chain evm --count 120")["addresses"]
        batch, paths = tx.disperse_usdc([row["address"] for row in rows], 1), ",".join(row["path"] for row in rows)
        answer = self.simulate(batch, "permit", options=f"--to-path {paths}")
        self.assertEqual((answer["rules"], answer["facts"].count("DEPOSIT ADDRESS")), (["funding"], 120))


class Signing(ChainTest):
    """Signs with the keys and samples that the development policy has for an exchange."""

    key, option = "tron", "--tron-tx"

    def sample(self, key: str, name: str) -> Path:
        agent_api.keys()
        folder = cluster.shared().folder / str(uuid.uuid4())
        cluster.shared().tally(f"dev samples {key} --out {folder}")
        return folder / name

    def test_an_evm_sweep_is_repeated_shown_and_proven_like_any_request(self) -> None:
        shared, sweep, request = cluster.shared(), self.sample("exchange", "sweep.json"), uuid.uuid4().hex
        command = f"sign exchange --evm-tx {sweep} --path m/0/7 --to-path m --request-id {request}"
        signed = shared.tally(f"{command} --proof {sweep}.proof")
        sender = Account.recover_transaction(signed["raw_transaction"])
        self.assertEqual((signed["rule"], sender), ("exchange-sweeps", agent_api.keys()["exchange"]["child_address"]))
        for repeated in (shared.tally(command), shared.tally(f"request show {request}")["result"]):
            self.assertEqual(repeated["raw_transaction"], signed["raw_transaction"])
        self.assertIn(signed["transaction_hash"], shared.run(f"audit proof {sweep}.proof --bundle policy.bundle"))

    def test_a_signed_tron_transaction_is_saved_in_the_form_of_its_input(self) -> None:
        def sign(content: bytes) -> tuple[Any, bytes]:
            out = cluster.shared().folder / str(uuid.uuid4())
            return self.sign(content, "permitted", options=f"--path m/0/7 --to-path m --out {out}"), out.read_bytes()

        unsigned = self.sample("tron", "usdt-sweep.json").read_text()
        signed, file = sign(unsigned.encode("utf-16"))
        raw_data = bytes.fromhex(json.loads(file)["raw_data_hex"])
        self.assertEqual(
            (json.loads(file), json.loads(file)["signature"]), (signed["transaction"], [signed["tron_signature"]])
        )
        self.assertEqual(signed["transaction_id"], hashlib.sha256(raw_data).hexdigest())
        self.assertEqual(signed["signer_address"], agent_api.keys()["tron"]["child_address"])
        shown = cluster.shared().tally(f"request show {signed['request_id']}")["result"]
        self.assertEqual((shown["format"], shown["transaction_hash"]), ("tron-transaction", None))
        self.assertEqual(shown["raw_transaction"], signed["raw_transaction"])
        signed, file = sign(raw_data)
        self.assertEqual(file.hex(), signed["raw_transaction"])
        signed, file = sign(raw_data.hex().encode())
        self.assertEqual(file.decode().strip(), signed["raw_transaction"])

    def test_options_for_other_content_are_refused(self) -> None:
        unsigned = self.sample("tron", "usdt-250.json").read_bytes()
        self.sign(unsigned, "error", "is for tron", options="--network solana")
        self.sign(unsigned, "error", "at most 500", options=" ".join(f"--to-path m/0/{n}" for n in range(501)))
        refused = cluster.shared().tally(f"sign tron --message {saved(b'hello')} --to-path m", EXIT_CODES)
        self.check(refused, "error", "--to-path is for")


if __name__ == "__main__":
    cluster.main(RULES)
