"""Tests that a node's wrong result is never returned. Run by ../../test/sdks.py."""

import base64
import hashlib
import unittest
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import jwt as pyjwt
import rlp
import tigertally as tally
from btclib import base58
from btclib.script.taproot import output_prvkey_from_merkle_root, output_pubkey_from_merkle_root_var
from btclib.script.witness import Witness
from btclib.tx import OutPoint, Tx, TxIn, TxOut
from btclib_wallet import bip32
from btclib_wallet.psbt import Psbt, ecdsa_sig_hash, extract_tx, finalize, taproot_sig_hash
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from ecc.ecc import dsa, ssa
from eth_account import Account
from eth_account.messages import encode_defunct
from eth_keys.constants import SECPK1_N
from solders.hash import Hash
from solders.keypair import Keypair
from solders.message import Message, MessageV1, to_bytes_versioned
from solders.signature import Signature
from solders.system_program import transfer
from solders.transaction import Transaction
from support import FIXTURE, Scripted, answering, closed_port, load_tests, refusing  # noqa: F401
from tigertally._contract import encode_numbered

ID = "07" * 16
RSA_KEY = rsa.generate_private_key(65537, 2048)
ROOT, OTHER_ROOT = (bip32.rootxprv_from_seed(bytes([seed] * 32)) for seed in (1, 2))
XPUB, BITCOIN = bip32.xpub_from_xprv(ROOT), "bip122:000000000019d6689c085ae165831e93"


def pem(private_key: Any) -> str:
    public = private_key.public_key()
    return public.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()


def child(root: str, path: Sequence[int]) -> tuple[int, bytes]:
    """The private and the public key at a path."""
    private = bip32.derive_(root, list(path))
    return int.from_bytes(private.key), bip32.xpub_from_xprv_(private).key


class Checks(Scripted):
    def accepts_only(self, method: str, call: Callable[[Any], Any], right: Any, *wrong: Any) -> Any:
        """Has a node give the right response and then each wrong one. Returns the result for the right one."""
        responses = iter([right, *wrong])
        client = self.client(**{method: lambda *_: next(responses)})
        result = call(client)
        for index in range(len(wrong)):
            with self.subTest(index):
                self.assertRaises(tally.WrongAnswer, call, client)
        return result

    def test_evm(self) -> None:
        ours, other = (Account.from_key(bytes([seed] * 32)) for seed in (2, 3))
        payment = {"chainId": 1, "nonce": 0, "gas": 21_000, "gasPrice": 1, "to": other.address, "value": 5}
        signed = [(ours, payment), (other, payment), (ours, payment | {"value": 6}), (ours, payment | {"chainId": 5})]
        payloads = [{"signed_payload": bytes(key.sign_transaction(one).raw_transaction)} for key, one in signed]
        # (r, n - s) with the other parity recovers to the same address.
        *fields, v, r, s = rlp.decode(payloads[0]["signed_payload"])
        payloads.append({"signed_payload": rlp.encode([*fields, 75 - v[0], r, SECPK1_N - int.from_bytes(s)])})
        self.accepts_only("Sign", lambda c: c.sign_evm_transaction("hot", ours.address, payment), *payloads, {})
        messages = [(ours, b"hello"), (ours, b"other"), (other, b"hello")]
        whole = [bytes(key.sign_message(encode_defunct(text)).signature) for key, text in messages]
        responses = [{"signature": {"bytes": one[:64], "recovery_id": one[64] - 27}} for one in whole]
        twin = whole[0][:32] + (SECPK1_N - int.from_bytes(whole[0][32:64])).to_bytes(32)
        responses.append({"signature": {"bytes": twin, "recovery_id": 28 - whole[0][64]}})
        result = self.accepts_only("Sign", lambda c: c.sign_personal_message("k", ours.address, "hello"), *responses)
        self.assertEqual(result.signature, whole[0])

    def test_messages(self) -> None:
        key = ec.generate_private_key(ec.SECP256K1())
        pairs = [dsa.Sig.parse(key.sign(text, ec.ECDSA(hashes.SHA256()))) for text in (b"hello", b"other")]
        right, other = (pair.r.to_bytes(32) + pair.s.to_bytes(32) for pair in pairs)
        responses = [{"signature": {"bytes": one}} for one in (right, other, right[:32] + b"\0" + right[32:], b"")]
        self.accepts_only("Sign", lambda c: c.sign_message("k", pem(key), b"hello"), *responses)
        digest = hashlib.sha256(b"hello").digest()
        self.accepts_only("Sign", lambda c: c.sign_digest("k", pem(key), digest), *responses)
        self.assertRaises(tally.WrongAnswer, self.client(Sign=answering()).sign_message, "k", bytes(range(32)), b"")

    def test_a_jwt_has_the_padding_that_its_header_names(self) -> None:
        def sign(request: Any, _: object) -> Any:
            return {
                "signature": {"bytes": RSA_KEY.sign(request.jwt_signing_input, padding.PKCS1v15(), hashes.SHA256())}
            }

        call = partial(self.client(Sign=sign).sign_jwt, "issuer", pem(RSA_KEY), {"sub": "Zoë"}, lifetime=600)
        first, second = (pyjwt.decode(call(algorithm="RS256").token, pem(RSA_KEY), ["RS256"]) for _ in range(2))
        self.assertEqual((first["sub"], first["exp"] - first["iat"], len(first["jti"])), ("Zoë", 600, 22))
        self.assertNotEqual(first["jti"], second["jti"])
        self.assertRaises(tally.WrongAnswer, call, algorithm="PS256")

    def test_segwit(self) -> None:
        script = b"\x00\x14" + hashlib.new("ripemd160", hashlib.sha256(child(ROOT, [0, 7])[1]).digest()).digest()

        def response(root: str = ROOT, amount: int = 9_000, coin: int = 10_000, sighash: int = 1) -> dict[str, Any]:
            psbt, (private, public) = unsigned_psbt(script, amount, coin), child(root, [0, 7])
            signature = dsa.sign_(ecdsa_sig_hash(psbt, 0, hash_type=sighash), private)
            psbt.inputs[0].partial_sigs[public] = signature.serialize() + bytes([sighash])
            return {"signed_payload": psbt.serialize(), "signatures": [{"path": [0, 7]}]}

        def final(fields: Any) -> bytes:
            return extract_tx(finalize(Psbt.parse(fields["signed_payload"]))).serialize(include_witness=True)

        asked, right = unsigned_psbt(script), response()
        self.accepts_only(
            "Sign",
            lambda client: client.sign_psbt("btc", XPUB, asked.serialize(), chain=BITCOIN),
            right | {"final_transaction": final(right)},
            right | {"final_transaction": final(response(amount=8_000))},
            right | {"final_transaction": asked.tx.serialize(include_witness=False)},
            right | {"signed_payload": asked.serialize()},
            response(root=OTHER_ROOT),
            response(amount=8_000),
            response(coin=20_000),
            response(sighash=2),
        )
        other_account = partial(self.client(Sign=answering(**right)).sign_psbt, chain=BITCOIN, path=[1])
        self.assertRaises(tally.WrongAnswer, other_account, "btc", XPUB, asked.serialize())

    def test_taproot(self) -> None:
        private, public = child(ROOT, [0, 7])
        script = b"\x51\x20" + output_pubkey_from_merkle_root_var(public[1:])[0]

        def response(key: int = private, sighash: int = 0, path: Sequence[int] = (0, 7)) -> dict[str, Any]:
            psbt = unsigned_psbt(script)
            signature = ssa.sign_(taproot_sig_hash(psbt, 0, hash_type=sighash), output_prvkey_from_merkle_root(key))
            psbt.inputs[0].taproot_key_spend_signature = signature.serialize() + bytes([sighash]).strip(b"\0")
            return {"signed_payload": psbt.serialize(), "signatures": [{"path": path}]}

        self.accepts_only(
            "Sign",
            lambda client: client.sign_psbt("vault", XPUB, unsigned_psbt(script).serialize(), chain=BITCOIN),
            response(),
            response(key=private + 1),
            response(sighash=2),
            response(path=[0, 8]),
        )

    def test_an_anchor_has_no_witness(self) -> None:
        private, public = child(ROOT, [0, 7])
        psbt = unsigned_psbt(b"\x51\x20" + output_pubkey_from_merkle_root_var(public[1:])[0], spends_anchor=True)
        asked, final = psbt.serialize(), psbt.tx
        signature = ssa.sign_(taproot_sig_hash(psbt, 0), output_prvkey_from_merkle_root(private)).serialize()
        psbt.inputs[0].taproot_key_spend_signature, final.vin[0].script_witness = signature, Witness([signature])
        right = {"signed_payload": psbt.serialize(), "signatures": [{"path": [0, 7]}]}
        right["final_transaction"] = final.serialize(include_witness=True)
        final.vin[1].script_witness = Witness([b"padding"])
        padded = right | {"final_transaction": final.serialize(include_witness=True)}
        psbt.inputs[1].unknown[b"\xfc\x01x\x00"] = b"added"
        changed = right | {"signed_payload": psbt.serialize()}
        self.accepts_only("Sign", lambda c: c.sign_psbt("vault", XPUB, asked, chain=BITCOIN), right, padded, changed)

    def test_tron(self) -> None:
        ours, other = (Account.from_key(bytes([seed] * 32)) for seed in (2, 3))
        address = base58.encode(b"\x41" + bytes.fromhex(ours.address[2:])).decode()

        def sign(key: Any, raw_data: bytes) -> bytes:
            return bytes(key.unsafe_sign_hash(hashlib.sha256(raw_data).digest()).signature)

        right = sign(ours, b"asked")
        twin = right[:32] + (SECPK1_N - int.from_bytes(right[32:64])).to_bytes(32) + bytes([55 - right[64]])
        parts = [(b"asked", one) for one in (right, sign(other, b"asked"), twin, b"")]
        parts += [(b"other", right), (b"other", sign(ours, b"other"))]
        result = self.accepts_only(
            "Sign",
            lambda client: client.sign_tron_transaction("tron", address, b"asked".hex(), chain="tron:728126428"),
            *({"signed_payload": encode_numbered(*pair)} for pair in parts),
        )
        self.assertEqual((result.transaction_id, result.signature), (hashlib.sha256(b"asked").hexdigest(), right))

    def test_solana(self) -> None:
        ours, cosigner = Keypair.from_seed(bytes([1] * 32)), Keypair.from_seed(bytes([2] * 32))

        def message(lamports: int) -> Message:
            payment = transfer({"from_pubkey": ours.pubkey(), "to_pubkey": cosigner.pubkey(), "lamports": lamports})
            return Message.new_with_blockhash([payment], cosigner.pubkey(), Hash(bytes([7] * 32)))

        def response(lamports: int, *signatures: Signature) -> dict[str, bytes]:
            return {"signed_payload": bytes(Transaction.populate(message(lamports), signatures))}

        absent, signature = Signature.default(), ours.sign_message(bytes(message(5)))
        right = response(5, absent, signature)
        for asked in (bytes(message(5)), response(5, absent, absent)["signed_payload"]):
            self.accepts_only(
                "Sign",
                lambda c, asked=asked: c.sign_solana_transaction("sol", str(ours.pubkey()), asked, chain="solana:x"),
                right,
                right | {"final_transaction": b"other"},
                response(6, absent, ours.sign_message(bytes(message(6)))),
                response(5, cosigner.sign_message(bytes(message(5))), absent),
                response(5, signature, signature),
            )

    def test_solana_version_one(self) -> None:
        ours = Keypair.from_seed(bytes([1] * 32))

        def message(lamports: int) -> bytes:
            payment = transfer(
                {"from_pubkey": ours.pubkey(), "to_pubkey": Keypair.from_seed(bytes(32)).pubkey(), "lamports": lamports}
            )
            return to_bytes_versioned(MessageV1.try_compile(ours.pubkey(), [payment], Hash(bytes([7] * 32))))

        def response(lamports: int, signed_lamports: int) -> dict[str, bytes]:
            return {"signed_payload": message(lamports) + bytes(ours.sign_message(message(signed_lamports)))}

        for asked in (message(5), message(5) + bytes(64)):
            self.accepts_only(
                "Sign",
                lambda c, asked=asked: c.sign_solana_transaction("sol", str(ours.pubkey()), asked, chain="solana:x"),
                response(5, 5),
                response(6, 6),
                response(5, 6),
            )

    def test_wrapped_data(self) -> None:
        vector = next(vector for vector in FIXTURE["actions"] if vector["call"] == "unwrap")
        blob, text = bytes.fromhex(vector["blob"]), vector["wrapped"]
        right = {"wrapped": blob, "version": vector["version"]}
        wrong = [right | {"wrapped": one} for one in (blob.replace(b"vault", b"other"), blob[:40], b"")]
        wrong.append(right | {"version": 1})
        self.assertEqual(self.accepts_only("Wrap", lambda c: c.wrap("vault", bytes(16)), right, *wrong), text)
        self.accepts_only("Rewrap", lambda c: c.rewrap("vault", text), right, *wrong)
        self.assertRaises(tally.WrongAnswer, self.client(Wrap=answering(**right)).wrap, "vault", bytes(17))
        keys = [{"plaintext": bytes(16)}, {"plaintext": bytes(15)}]
        self.accepts_only("Unwrap", lambda c: c.unwrap("vault", f"\ufeff{text}\r\n\r\n"), *keys)
        generated = [right | key for key in keys] + [one | keys[0] for one in wrong]
        self.accepts_only("GenerateDataKey", lambda c: c.generate_data_key("vault", size=16), *generated)

    def test_cards(self) -> None:
        number, masked = "4242424242424242", "************4242"
        tokens = [{"token": one} for one in ("tok_1", "", number, f"tok_{number}", "tok 1")]
        self.accepts_only("Tokenize", lambda c: c.tokenize("cards", tally.Card("4242 4242 4242 4242")), *tokens)
        full, hidden, mistyped = ({"value": one.encode()} for one in (number, masked, number[:-1] + "3"))
        self.accepts_only("Reveal", lambda c: c.reveal("cards", "tok_1", "refund", full=True), full, hidden, mistyped)
        self.accepts_only("Reveal", lambda c: c.reveal("cards", "tok_1", "support"), hidden, full, {})
        forward = tally.Forward("cards", "tok_1", "pay")
        self.accepts_only("Forward", lambda c: c.forward(forward, request_id="01" * 16), {"status": 402}, {})
        self.assertRaisesRegex(tally.UsageError, "request_id", self.client().forward, forward)

    def test_keys(self) -> None:
        key = {"name": "new", "scheme": "rsa-3072", "exact_scheme": "rsa-3072-pkcs1", "purpose": "raw", "t": 1}
        key |= {"home": "node-2", "public_key": b"key", "imported": True}
        changes = [{}, {"name": "old"}, {"exact_scheme": ""}, {"purpose": "message"}, {"home": "node-1"}]
        responses = [{"key": key | change} for change in changes]
        create = ("new", "rsa-3072-pkcs1", "raw")
        self.accepts_only("CreateKey", lambda c: c.create_key(*create, hsm=True, home="node-2"), *responses)
        self.assertTrue(self.accepts_only("GetKey", lambda c: c.get_key("new"), *responses[:2]).imported)

    def test_addresses(self) -> None:
        def derived(root: str) -> dict[str, Any]:
            private, public = child(root, [0, 7])
            return {"public_key": public, "evm_address": Account.from_key(private.to_bytes(32)).address}

        right, other = derived(ROOT), derived(OTHER_ROOT)
        mixed = right | {"evm_address": other["evm_address"]}
        self.accepts_only("DeriveKey", lambda c: c.derive_address("hot", "evm", [0, 7], xpub=XPUB), right, other, mixed)
        honest, second, liar = (self.node(DeriveKey=answering(**fields)) for fields in (right, right, other))
        witness = self.node(DeriveKey=refusing(["NOT_A_SIGNER"], []))
        for nodes in ([closed_port(), honest, second], [witness, honest]):
            self.assertEqual(self.client(*nodes).derive_address("hot", "evm", [0, 7]).address, right["evm_address"])
        self.assertRaises(tally.WrongAnswer, self.client(liar, honest).derive_address, "hot", "evm", [0, 7])
        self.assertRaises(
            tally.Unavailable, self.client(liar, liar, f"{liar}/", closed_port()).derive_address, "hot", "evm", [0, 7]
        )
        self.assertRaisesRegex(tally.UsageError, "no address", self.client(honest).derive_address, "hot", "bitcoin")

    def test_requests_and_proofs(self) -> None:
        def proof(request_id: bytes) -> dict[str, str]:
            entry = encode_numbered(*[0] * 15, encode_numbered(b"acme", request_id))
            return {"proof": f"c2sp.org/tlog-proof@v1\nextra {base64.b64encode(entry).decode()}\nindex 1\n"}

        ours, other = bytes.fromhex(ID), bytes(range(16))
        self.accepts_only("GetProof", lambda c: c.proof(ID), proof(ours), proof(other), {})
        self.accepts_only(
            "GetRequest", lambda c: c.request(ID), *({"request": {"request_id": i}} for i in (ours, other))
        )


def unsigned_psbt(script: bytes, amount: int = 9_000, coin: int = 10_000, spends_anchor: bool = False) -> Psbt:
    """Spends one coin that is locked with this script."""
    coins = [TxOut(coin, script)] + [TxOut(0, bytes.fromhex("51024e73"))] * spends_anchor
    inputs = [TxIn(OutPoint(bytes([1] * 32), index)) for index in range(len(coins))]
    psbt = Psbt.from_tx(Tx(3 if spends_anchor else 2, 0, inputs, [TxOut(amount, b"\x00\x14" + bytes(20))]))
    for spend, spent in zip(psbt.inputs, coins, strict=True):
        spend.witness_utxo = spent
    return psbt


unittest.main()
