"""TronWeb and tronpy build transactions, a cluster decides and signs them, and both libraries verify the results."""

import json
import time

from command import Answer, approved, refused, saved, tally
from libraries import (
    TRONPY,
    TRX,
    VENDOR,
    Json,
    Recipes,
    signer_by_tronpy,
    tronpy_usdt,
    tronweb,
    with_tronpy,
    with_tronweb,
)
from tronpy.tron import Transaction

HOUR = 3_600_000
FAILED, DENIED, NEEDS_APPROVAL = 1, 3, 4
FUNDING, SWEEP = ("--to-path", "m/0/7"), ("--path", "m/0/7", "--to-path", "m")

own, deposit, in_hsm = (
    tally("key", "address", key, "--chain", "tron", "--path", path)["address"]
    for key, path in [("tron", "m"), ("tron", "m/0/7"), ("tron-in-hsm", "m")]
)
now = time.time_ns() // 1_000_000
make = Recipes(now)
built = with_tronweb(
    {
        "usdt": make.call(own, "transfer", VENDOR, 250 * TRX),
        "trx": make.of("sendTrx", VENDOR, 5 * TRX, own, memo="invoice 7"),
        "gas": make.of("sendTrx", deposit, 20 * TRX, own),
        "energy": make.of("delegateResource", 7000 * TRX, deposit, "ENERGY", own, False, None),
        "locked": make.of("delegateResource", 7000 * TRX, deposit, "ENERGY", own, True, None),
        "sweep": make.call(deposit, "transfer", own, 80_000 * TRX),
        "large": make.call(own, "transfer", VENDOR, 4000 * TRX),
        "over-limit": make.call(own, "transfer", VENDOR, 900 * TRX),
        "theft": make.call(own, "transfer", deposit, 10 * TRX),
        "stake": make.of("freezeBalanceV2", 100 * TRX, "ENERGY", own),
        "permissions": make.give_away(own),
        "costly": make.call(own, "transfer", VENDOR, TRX, feeLimit=1000 * TRX),
        "expired": Recipes(now - 2 * HOUR).call(own, "transfer", VENDOR, TRX),
    }
)
built["tronpy"] = with_tronpy(tronpy_usdt(own, VENDOR, 100 * TRX))
built["hsm"] = with_tronpy(TRONPY.trx.transfer(in_hsm, VENDOR, TRX))
# Each signed transaction as JSON, with the expected signer and the protobuf form.
results: list[tuple[Json, str, str]] = []


def submit(name: str, *options: str, key: str = "tron", code: int = 0) -> Answer:
    """Asks for the signature of a transaction."""
    return tally("sign", key, "--tron-tx", saved(json.dumps(built[name]).encode()), *options, code=code)


def simulate(name: str, *options: str, code: int = 0) -> str:
    """The answer of `policy simulate`, as text."""
    file = saved(json.dumps(built[name]).encode())
    return json.dumps(tally("policy", "simulate", "tron", "--tron-tx", file, *options, code=code))


def sign(name: str, signer: str, *options: str, key: str = "tron") -> None:
    """Signs a transaction that needs no approval."""
    answer = submit(name, *options, key=key)
    assert answer["transaction_id"] == built[name]["txID"], answer
    results.append((answer["transaction"], signer, answer["raw_transaction"]))


def sign_with_approval(name: str) -> None:
    """Signs a transaction that waits for two approvers."""
    answer = approved(submit(name, "--valid-for", "1h", code=NEEDS_APPROVAL))
    assert answer["transaction_id"] == built[name]["txID"], answer
    results.append((built[name] | {"signature": [answer["tron_signature"]]}, own, answer["raw_transaction"]))


assert "tron-payouts" in simulate("usdt")
assert "tron-sweeps" in simulate("sweep", *SWEEP)
assert "AccountPermissionUpdateContract" in simulate("permissions", code=DENIED)

for payment in ["usdt", "trx", "tronpy"]:
    sign(payment, own)
sign("hsm", in_hsm, key="tron-in-hsm")
sign("gas", own, *FUNDING)
sign("energy", own, *FUNDING)
# It is far above the limit for payouts.
sign("sweep", deposit, *SWEEP)
sign_with_approval("stake")
sign_with_approval("large")

refused(submit("over-limit", code=DENIED), "VELOCITY_LIMIT", "tron-usdt-day")
refused(submit("theft", *FUNDING, code=DENIED), "POLICY_DENIED", "tron-gas")
refused(submit("locked", *FUNDING, code=DENIED), "POLICY_DENIED", "lock_blocks")
refused(submit("energy", code=DENIED), "TX_OPAQUE", "--to-path")
refused(submit("permissions", code=DENIED), "TX_OPAQUE", "AccountPermissionUpdateContract")
refused(submit("costly", code=DENIED), "FEE_TOO_HIGH", "fee_limit")
refused(submit("expired", code=FAILED), "BLOCKHASH_EXPIRED", "expired at")
refused(submit("sweep", code=FAILED), "TX_NOT_OURS", deposit)

for (signed, signer, protobuf), verified in zip(results, tronweb("verify", [one[0] for one in results]), strict=True):
    assert verified == {"signer": signer, "protobuf": protobuf}, signed
    assert signer_by_tronpy(bytes.fromhex(protobuf), signed["txID"]) == signer, signed
assert Transaction.from_json(results[2][0]).txid == built["tronpy"]["txID"]
