"""Prints libs/chains/tests/vectors/tron/transactions.json: transactions that TronWeb and tronpy build and sign."""

import hmac
import json
import sys

import coincurve
from libraries import TRONPY, TRX, VENDOR, Json, Recipes, tronpy_usdt, tronweb, with_tronpy, with_tronweb
from tronpy.keys import PrivateKey

SECRET, CHAIN_CODE = bytes([0x11] * 32), bytes([1] * 32)


def child(steps: list[int]) -> PrivateKey:
    """The private key at a path without hardened steps (BIP-32)."""
    key, chain_code = coincurve.PrivateKey(SECRET), CHAIN_CODE
    for step in steps:
        digest = hmac.digest(chain_code, key.public_key.format() + step.to_bytes(4, "big"), "sha512")
        key, chain_code = key.add(digest[:32]), digest[32:]
    return PrivateKey(key.secret)


def recipes(own: str, deposit: str) -> dict[str, Json]:
    """The transactions that TronWeb builds."""
    make = Recipes(now=1_800_000_000_000)
    return {
        "trx": make.of("sendTrx", VENDOR, 5 * TRX, own),
        "trx-memo": make.of("sendTrx", VENDOR, 5 * TRX, own, memo="Rechnung 7 für März"),
        "trx-to-deposit": make.of("sendTrx", deposit, 20 * TRX, own),
        "trx-permission": make.of("sendTrx", VENDOR, 5 * TRX, own, permissionId=2),
        "usdt": make.call(own, "transfer", VENDOR, 250 * TRX),
        "usdt-sweep": make.call(deposit, "transfer", own, 900 * TRX),
        "usdt-largest": make.call(own, "transfer", VENDOR, 2**128 - 1),
        "usdt-too-large": make.call(own, "transfer", VENDOR, 2**128),
        "usdt-with-trx": make.call(own, "transfer", VENDOR, 1, callValue=9),
        "usdt-with-trc10": make.call(own, "transfer", VENDOR, 1, tokenValue=9, tokenId=1002000),
        "approve": make.call(own, "approve", VENDOR, 7),
        "mint": make.call(own, "mint", VENDOR, 7),
        "delegate": make.of("delegateResource", 7000 * TRX, deposit, "ENERGY", own, False, None),
        "delegate-locked": make.of("delegateResource", TRX, deposit, "BANDWIDTH", own, True, None),
        "delegate-period": make.of("delegateResource", TRX, deposit, "ENERGY", own, True, 1200),
        "undelegate": make.of("undelegateResource", 7000 * TRX, deposit, "ENERGY", own),
        "stake": make.of("freezeBalanceV2", 100 * TRX, "ENERGY", own),
        "unstake": make.of("unfreezeBalanceV2", 100 * TRX, "BANDWIDTH", own),
        "trc10": make.of("sendToken", VENDOR, 3, "1002000", own),
        "vote": make.of("vote", {VENDOR: 5}, own),
        "rename": make.of("updateAccount", "treasury", own),
        "set-id": make.of("setAccountId", b"treasury-1".hex(), own),
        "permissions": make.give_away(own),
    }


def main() -> None:
    root = child([])
    own, deposit = (key.public_key.to_base58check_address() for key in (root, child([0, 7])))
    built = with_tronweb(recipes(own, deposit))
    built["tronpy-trx"] = with_tronpy(TRONPY.trx.transfer(own, VENDOR, 5 * TRX))
    built["tronpy-usdt"] = with_tronpy(tronpy_usdt(own, VENDOR, 250 * TRX))
    built["tronpy-memo"] = with_tronpy(TRONPY.trx.transfer(own, VENDOR, 5 * TRX).memo("invoice 7"))
    names = ["trx", "trx-memo", "usdt", "delegate", "stake"]
    signatures = tronweb("sign", [{"transaction": built[name], "key": SECRET.hex()} for name in names])
    verified = tronweb(
        "verify", [built[name] | {"signature": [one]} for name, one in zip(names, signatures, strict=True)]
    )
    head = {
        "public_key": coincurve.PrivateKey(SECRET).public_key.format().hex(),
        "addresses": {"m": own, "m/0/7": deposit},
        "signed": {name: one["protobuf"] for name, one in zip(names, verified, strict=True)},
        "tronpy_signature": root.sign_msg_hash(bytes.fromhex(built["tronpy-usdt"]["txID"])).hex(),
    }
    lines = [f"{json.dumps(name)}: {json.dumps(value)}" for name, value in (head | built).items()]
    sys.stdout.write("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    main()
