"""A watch-only wallet of BDK takes our descriptors, finds its coins, builds PSBTs, and finalises what we sign.

Prints each final transaction with the coins that it spends, for Bitcoin Core's interpreter.
"""

import base64
import json
import os
import struct
from decimal import Decimal
from pathlib import Path

import bdkpython as bdk
from command import Answer, approved, refused, saved, tally

MAIN = bdk.NetworkKind.MAIN
VENDOR = bdk.Address("bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", bdk.Network.BITCOIN).script_pubkey()
STRANGER = bdk.Address("1BgGZ9tcN4rm9KBzDn7KprQz87SZ26SAMH", bdk.Network.BITCOIN).script_pubkey()


def watching(descriptor: str) -> bdk.Wallet:
    """A wallet of both branches, or of one address."""
    parsed, store = bdk.Descriptor(descriptor, MAIN), bdk.Persister.new_in_memory()
    if parsed.is_multipath():
        return bdk.Wallet.create_from_two_path_descriptor(parsed, bdk.Network.BITCOIN, store)
    return bdk.Wallet.create_single(parsed, bdk.Network.BITCOIN, store)


def receive(wallet: bdk.Wallet, addresses: list[str], satoshis: int, others: int = 0) -> None:
    """Pays each address in a transaction of its own, beside so many other payees."""
    before = wallet.balance().total.to_sat()
    for address in addresses:
        scripts = [bdk.Address(address, bdk.Network.BITCOIN).script_pubkey()] + [STRANGER] * others
        outputs = b"".join(struct.pack("<QB", satoshis, len(s.to_bytes())) + s.to_bytes() for s in scripts)
        count = struct.pack("<BH", 0xFD, len(scripts)) if len(scripts) >= 0xFD else bytes([len(scripts)])
        raw = struct.pack("<IB", 2, 1) + os.urandom(36) + b"\0" + bytes(4) + count + outputs + bytes(4)
        wallet.apply_unconfirmed_txs([bdk.UnconfirmedTx(tx=bdk.Transaction(raw), last_seen=1)])
    assert wallet.balance().total.to_sat() - before == satoshis * len(addresses), "the wallet does not find every coin"


def addresses_of(key: str, count: int, *more: str) -> list[str]:
    """The key's first addresses, as we derive them."""
    return [one["address"] for one in tally("key", "addresses", key, "--count", str(count), *more)["addresses"]]


def paying(satoshis: int, to: bdk.Script = VENDOR) -> bdk.TxBuilder:
    """A payment at 5 satoshis a virtual byte."""
    return bdk.TxBuilder().add_recipient(to, bdk.Amount.from_sat(satoshis)).fee_rate(bdk.FeeRate.from_sat_per_vb(5))


def sign(key: str, psbt: bdk.Psbt, *more: str, code: int = 0) -> Answer:
    """Asks for our signatures."""
    return tally("sign", key, "--psbt", saved(psbt.serialize().encode()), *more, code=code)


def finished(wallet: bdk.Wallet, psbt: bdk.Psbt, signed: Answer) -> bdk.Transaction:
    """Combines and finalises in the wallet, which must give the very transaction that we give."""
    combined = psbt.combine(bdk.Psbt(signed["psbt"]))
    assert wallet.finalize_psbt(combined)
    final = combined.extract_tx()
    assert signed["complete"] == bool(signed["raw_transaction"])
    if signed["complete"]:
        assert (final.serialize().hex(), str(final.compute_txid())) == (
            signed["raw_transaction"],
            signed["transaction_id"],
        )
    previous = [(wallet.get_tx(spends.previous_output.txid), spends.previous_output.vout) for spends in final.input()]
    coins = [known.transaction.output()[index] for known, index in previous if known]
    spent = [(coin.script_pubkey.to_bytes().hex(), coin.value.to_sat()) for coin in coins]
    print(json.dumps({"transaction": final.serialize().hex(), "spent": spent}))
    return final


def each_type() -> None:
    """Two coins and change, with each descriptor that we print."""
    for key, which, more in [
        ("ecdsa", "descriptor", ["--type", "p2wpkh"]),
        ("ecdsa", "descriptor", ["--type", "p2sh-p2wpkh"]),
        ("ecdsa", "descriptor", ["--type", "p2pkh"]),
        ("ecdsa", "with_usual_origin", ["--path", "m/44/1"]),
        ("taproot", "descriptor", []),
    ]:
        wallet = watching(tally("key", "descriptor", key, *more)[which])
        receive(wallet, addresses_of(key, 2, *more), 200_000)
        psbt = paying(300_000).finish(wallet)
        finished(wallet, psbt, sign(key, psbt, *(more if "--path" in more else [])))
    wallet = watching(tally("key", "descriptor", "btc-in-hsm")["descriptor"])
    receive(wallet, [tally("key", "address", "btc-in-hsm", "--chain", "bitcoin")["address"]] * 2, 200_000)
    psbt = paying(300_000).finish(wallet)
    finished(wallet, psbt, sign("btc-in-hsm", psbt))


def multisig() -> None:
    """Two of three, of which the wallet has one key: either side may sign first."""
    theirs = [bdk.DescriptorSecretKey(MAIN, bdk.Mnemonic(bdk.WordCount.WORDS12), None) for _ in range(2)]
    keys = [tally("key", "descriptor", "ecdsa")["cosigner"], str(theirs[0]), str(theirs[1].as_public())]
    branches = [f"wsh(sortedmulti(2,{','.join(f'{key}/{branch}/*' for key in keys)}))" for branch in (0, 1)]
    receiving, change = (bdk.Descriptor(branch, MAIN) for branch in branches)
    wallet = bdk.Wallet(receiving, change, bdk.Network.BITCOIN, bdk.Persister.new_in_memory())
    receive(wallet, [str(wallet.peek_address(bdk.KeychainKind.EXTERNAL, index).address) for index in (0, 1)], 200_000)
    psbt = paying(300_000).add_global_xpubs().finish(wallet)
    ours_first = sign("ecdsa", psbt)
    assert not wallet.sign(psbt) and not ours_first["complete"]
    finished(wallet, psbt, ours_first)
    ours_last = sign("ecdsa", psbt)
    assert ours_last["complete"]
    finished(wallet, psbt, ours_last)


def taken() -> int:
    """Satoshis of the limit `bumped`."""
    return int(Decimal(tally("policy", "limits")["limits"][0]["lines"][0]["used"]) * 10**8)


def replacements() -> None:
    """A higher fee costs the limit what it adds, also where the wallet takes more coins for it."""
    wallet = watching(tally("key", "descriptor", "taproot")["descriptor"])
    first, *more = addresses_of("taproot", 8)
    before, last = taken(), ""
    for rate, coins in [(5, [first]), (10, []), (100, more)]:
        receive(wallet, coins, 303_000)
        psbt = paying(300_000).fee_rate(bdk.FeeRate.from_sat_per_vb(rate)).drain_wallet().finish(wallet)
        signed = sign("taproot", psbt, *(["--replaces", last] if coins == more else []))
        assert taken() - before == 300_000 + psbt.fee()
        finished(wallet, psbt, signed)
        last = signed["request_id"]


def large_and_approved() -> None:
    """A PSBT that is larger than a message between nodes waits for persons, and is whole at whichever node."""
    wallet = watching(tally("key", "descriptor", "ecdsa")["descriptor"])
    receive(wallet, addresses_of("ecdsa", 9), 200_000_000, others=1_000)
    psbt = paying(1_700_000_000).finish(wallet)
    binary = base64.b64decode(psbt.serialize())
    assert len(binary) > 300_000
    waiting = tally("sign", "ecdsa", "--psbt", saved(binary), "--valid-for", "1h", code=4)
    signed = approved(waiting)
    finished(wallet, psbt, signed)
    files = ["--out", "signed", "--proof", "psbt.proof", "--proof-wait", "2m"]
    tally("sign", "ecdsa", "--psbt", "unsigned", "--valid-for", "1h", "--request-id", waiting["request_id"], *files)
    assert tally("audit", "proof", "psbt.proof", "--bundle", "policy")["transaction_id"] in json.dumps(signed)
    assert Path("signed").read_bytes() == base64.b64decode(signed["psbt"])


def refusals_and_proofs() -> None:
    """What nodes refuse reaches the user with its reason."""
    wallet = watching(tally("key", "descriptor", "ecdsa")["descriptor"])
    receive(wallet, addresses_of("ecdsa", 2), 400_000)
    honest = paying(500_000)
    for psbt, more, code, reason, said in [
        (paying(500_000, STRANGER), [], 3, "POLICY_DENIED", "vendors"),
        (honest.drain_to(STRANGER), [], 3, "POLICY_DENIED", ", to 1BgGZ9tcN4rm9KBzDn7KprQz87SZ26SAMH"),
        (honest.fee_absolute(bdk.Amount.from_sat(200_000)), [], 3, "FEE_TOO_HIGH", "200000 satoshis"),
        (honest.only_witness_utxo(), [], 1, "TX_UNPROVEN", "non_witness_utxo"),
        (honest, ["--network", "bitcoin-signet"], 1, "CHAIN_MISMATCH", "belongs to bitcoin"),
        (honest, ["--path", "m/7"], 1, "TX_NOT_OURS", "input 0"),
    ]:
        refused(sign("ecdsa", psbt.finish(wallet), *more, code=code), reason, said)
    read = tally("policy", "simulate", "ecdsa", "--psbt", saved(honest.finish(wallet).serialize().encode()))
    assert "0.005 BTC to bc1qw508" in json.dumps(read), read
    for key in ["ecdsa", "taproot"]:
        proof = tally("sign", key, "--bitcoin-message", saved(b"This address is ours."), "--path", "m/0/0")
        assert proof["signer_address"] == addresses_of(key, 1)[0] and proof["bip322"].startswith("smp")


if __name__ == "__main__":
    each_type()
    multisig()
    replacements()
    large_and_approved()
    refusals_and_proofs()
