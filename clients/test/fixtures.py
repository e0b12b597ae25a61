"""The rules, keys and unsigned payments that clients/scenarios.json refers to."""

import hashlib
import struct
import time
from typing import Any

import rlp
from btclib import base58
from btclib.script import ScriptPubKey
from btclib_wallet import bip32
from cluster import Cluster
from solders.hash import Hash
from solders.message import Message
from solders.pubkey import Pubkey
from solders.system_program import transfer
from solders.transaction import Transaction

RULES = """
@id("personal") permit (principal == Client::"payouts-1", action == Action::"sign_message", resource == Key::"personal");
@id("mail") permit (principal == Client::"payouts-1", action == Action::"sign_typed_data", resource == Key::"mail");
@id("taproot-messages")
permit (principal == Client::"payouts-1", action == Action::"sign_message", resource == Key::"btc-regtest");
@id("notes") permit (principal == Client::"payouts-1", action == Action::"sign_message", resource)
when { [Key::"notes-p256", Key::"notes-p384", Key::"notes-pss", Key::"notes-pkcs1", Key::"issuer-p256"].contains(resource) };
@id("raw-p256") permit (principal == Client::"payouts-1", action == Action::"sign_raw", resource == Key::"raw-p256");
@id("raw-p384") permit (principal == Client::"payouts-1", action == Action::"sign_raw", resource == Key::"raw-p384");
@id("raw-2048") permit (principal == Client::"payouts-1", action == Action::"sign_raw", resource == Key::"raw-2048");
@id("raw-pkcs1") permit (principal == Client::"payouts-1", action == Action::"sign_raw", resource == Key::"raw-pkcs1");
@id("raw-pss") permit (principal == Client::"payouts-1", action == Action::"sign_raw", resource == Key::"raw-pss");
@id("data") permit (principal == Client::"payouts-1",
    action in [Action::"generate_data_key", Action::"wrap", Action::"unwrap", Action::"rewrap"], resource == Key::"data");
@id("jwts") permit (principal == Client::"payouts-1", action == Action::"sign_jwt", resource)
when { context.jwt.aud == ["ledger"] && context.jwt.lifetime_seconds <= 900 };
@id("treasury-jwts") @approvals("2 of treasury")
permit (principal == Client::"payouts-1", action == Action::"sign_jwt", resource)
when { context.jwt.aud == ["treasury"] };
@id("funding") permit (principal == Client::"payouts-1", action == Action::"fund_deposit", resource)
when { [Key::"mail", Key::"btc", Key::"sol"].contains(resource) };
@id("safe-payments") permit (principal == Client::"payouts-1", action == Action::"sign", resource == Key::"mail");
@id("large-funding") @approvals("2 of treasury")
permit (principal == Client::"payouts-1", action == Action::"fund_deposit", resource == Key::"exchange")
when { context.tx.asset == "USDC" };
"""
SAFE, MULTISEND = "0x" + "5afe" * 10, "0x9641d764fc13c8b624c04430c7356c1c7c8102e2"
CONTRACTS = "".join(
    f'[[batch]]\nkind = "{kind}"\nchain = "eip155:1"\naddress = "{address}"\n'
    for kind, address in (("safe", SAFE), ("multisend", MULTISEND))
)

# Name: scheme, purpose, and the chain of its addresses.
THRESHOLD_KEYS = {
    "hot": ("ecdsa-secp256k1", "transaction", "evm"),
    "mail": ("ecdsa-secp256k1", "transaction", "evm"),
    "exchange": ("ecdsa-secp256k1", "transaction", "evm"),
    "tron": ("ecdsa-secp256k1", "transaction", "tron"),
    "personal": ("ecdsa-secp256k1", "message", None),
    "btc": ("ecdsa-secp256k1", "transaction", "bitcoin"),
    "btc-regtest": ("schnorr-secp256k1-taproot", "transaction", "bitcoin-regtest"),
    "sol": ("ed25519", "transaction", "solana"),
    "fast": ("ed25519", "message", None),
}
HSM_KEYS = {
    "notes-p256": ("ecdsa-p256", "message"),
    "notes-p384": ("ecdsa-p384", "message"),
    "notes-pss": ("rsa-3072", "message"),
    "notes-pkcs1": ("rsa-3072-pkcs1", "message"),
    "raw-p256": ("ecdsa-p256", "raw"),
    "raw-p384": ("ecdsa-p384", "raw"),
    "raw-2048": ("rsa-2048-pkcs1", "raw"),
    "raw-pkcs1": ("rsa-3072-pkcs1", "raw"),
    "raw-pss": ("rsa-3072", "raw"),
    "issuer-p256": ("ecdsa-p256", "jwt"),
    "issuer-pkcs1": ("rsa-3072-pkcs1", "jwt"),
}
ED25519_SPKI_PREFIX = "302a300506032b6570032100"
VENDOR, USDC = "70997970c51812dc3a010c7d01b50e0d17dc79c8", "a0b86991c6218b36c1d19d4a2e9eb0ce3606eb48"
BITCOIN_VENDOR = bytes.fromhex("0014751e76e8199196d454941c45d1b3a323f1433bd6")
SOLANA_VENDOR = Pubkey.from_string("FVen3X669xLzsi6N2V91DoiyzHzg1uAgqiT8jZ9nS96Z")
COIN_SATOSHIS = 100_000
ANCHOR = bytes.fromhex("51024e73")
TRON_USDT = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t"
TYPED_DATA = {
    "types": {
        "EIP712Domain": [{"name": "name", "type": "string"}, {"name": "chainId", "type": "uint256"}],
        "Mail": [{"name": "text", "type": "string"}, {"name": "copies", "type": "uint8[]"}],
    },
    "primaryType": "Mail",
    "domain": {"name": "Post", "chainId": 1},
    "message": {"text": "Grüße", "copies": [1, 2]},
}


def create(cluster: Cluster, without_rsa: bool = False) -> dict[str, Any]:
    """Creates the keys, and returns every value by its name. A key's value extends the result of `key create`."""
    values: dict[str, Any] = {name: threshold_key(cluster, name, *spec) for name, spec in THRESHOLD_KEYS.items()}
    # The profile lists node-1 first, so the SDKs have to follow a redirection to the home node.
    for name, (scheme, purpose) in HSM_KEYS.items():
        if without_rsa and scheme.startswith("rsa"):
            continue
        key = cluster.tally(f"key create {name} --backing hsm --scheme {scheme} --purpose {purpose} --home node-2")
        values[name] = key | {"spki": key["public_key"]}
    cluster.tally("wrap create data --home node-3")
    cluster.tally("wrap create vault")
    cluster.tally("domain create cards --home node-1 --reuse per-subject")
    values["digests"] = {name: hashlib.new(name, b"release").hexdigest() for name in ("sha256", "sha384", "sha512")}
    values["payments"] = {
        "small": usdc(VENDOR, 10, nonce=100),
        "second": usdc(VENDOR, 11, nonce=101),
        "large": usdc(VENDOR, 2_000, nonce=102),
        "stranger": usdc("11" * 20, 10, nonce=103),
        "typed_data": TYPED_DATA,
        "solana": solana_transfer(values["sol"]["address"], SOLANA_VENDOR),
        "solana_funding": solana_transfer(values["sol"]["address"], Pubkey.from_string(values["sol"]["child_address"])),
        "sweep": usdc(values["exchange"]["address"][2:], 250, nonce=0),
        "funding": usdc(values["exchange"]["child_address"][2:], 250, nonce=1),
        "tron_sweep": tron_usdt(values["tron"]["child_address"], values["tron"]["address"]),
        "tron_payout": tron_usdt(values["tron"]["address"], "TJRabPrwbZy45sbavfcjinPJC18kjpRTv8"),
    }
    values["psbts"] = {
        "segwit": psbt(values["btc"], other_outputs=0),
        "large": psbt(values["btc"], other_outputs=2_500),
        "taproot": psbt(values["btc-regtest"], other_outputs=0),
        "anchor": psbt(values["btc"], other_outputs=0, spends_anchor=True),
        "taproot_anchor": psbt(values["btc-regtest"], other_outputs=0, spends_anchor=True),
        "funding": psbt(values["btc"], other_outputs=0, payee=coin_script(values["btc"]["second_address"])),
        "sweep": psbt(values["btc-regtest"], other_outputs=0, coins=500),
    }
    values["batches"] = {
        "payouts": safe_batch([f"{number:040x}" for number in range(0xA000, 0xA000 + 500)]),
        "with_funding": safe_batch([VENDOR] * 219 + [values["mail"]["child_address"][2:]]),
    }
    return values


def threshold_key(cluster: Cluster, name: str, scheme: str, purpose: str, chain: str | None) -> Any:
    key = cluster.tally(f"key create {name} --scheme {scheme} --threshold 2 --purpose {purpose}")
    key |= {"address": key["evm_address"], "chain": key["network"], "spki": ED25519_SPKI_PREFIX + key["public_key"]}
    if chain:
        for member, path in (("address", "m"), ("child_address", "m/0/7")):
            key[member] = cluster.tally(f"key address {name} --chain {chain} --path {path}")["address"]
    if chain and chain.startswith("bitcoin"):
        key |= cluster.tally(f"key xpub {name}") | {"chain": key["network"]}
        key["second_address"] = cluster.tally(f"key address {name} --chain {chain} --path m/0/8")["address"]
    return key


def _transfer_data(payee: str, whole: int) -> bytes:
    return bytes.fromhex(f"a9059cbb{payee:0>64}{whole * 10**6:064x}")


def usdc(payee: str, whole: int, nonce: int) -> str:
    data = _transfer_data(payee, whole)
    return "02" + bytes(rlp.encode([1, nonce, 1, 10**10, 90_000, bytes.fromhex(USDC), 0, data, []])).hex()


def safe_batch(payees: list[str]) -> Any:
    """The typed data of a Safe transaction that pays each payee 1 USDC through MultiSend."""
    calls = "".join(f"00{USDC}{0:064x}{68:064x}{_transfer_data(payee, 1).hex()}" for payee in payees)
    data = f"0x8d80ff0a{32:064x}{len(calls) // 2:064x}{calls}{'0' * (-len(calls) % 64)}"
    nobody, numbers = "0x" + "00" * 20, ("safeTxGas", "baseGas", "gasPrice")
    members = [
        ("to", "address", MULTISEND),
        ("value", "uint256", 0),
        ("data", "bytes", data),
        ("operation", "uint8", 1),
    ]
    members += [(name, "uint256", 0) for name in numbers]
    members += [("gasToken", "address", nobody), ("refundReceiver", "address", nobody), ("nonce", "uint256", 0)]
    domain = [{"name": "chainId", "type": "uint256"}, {"name": "verifyingContract", "type": "address"}]
    return {
        "types": {"EIP712Domain": domain, "SafeTx": [{"name": name, "type": kind} for name, kind, _ in members]},
        "primaryType": "SafeTx",
        "domain": {"chainId": 1, "verifyingContract": SAFE},
        "message": {name: value for name, _, value in members},
    }


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)


def protobuf(fields: dict[int, bytes | int]) -> bytes:
    return b"".join(
        _varint(number << 3) + _varint(value)
        if isinstance(value, int)
        else _varint(number << 3 | 2) + _varint(len(value)) + value
        for number, value in fields.items()
    )


def tron_usdt(owner: str, payee: str) -> str:
    """The `raw_data` of a transfer of 25 USDT that is valid for 12 hours."""
    data, now_ms = _transfer_data(base58.decode(payee)[1:].hex(), 25), time.time_ns() // 10**6
    call = protobuf({1: base58.decode(owner), 2: base58.decode(TRON_USDT), 4: data})
    contract = protobuf({1: 31, 2: protobuf({1: b"type.googleapis.com/protocol.TriggerSmartContract", 2: call})})
    expiration, fee_limit = now_ms + 12 * 3_600_000, 30 * 10**6
    return protobuf({1: b"\1\2", 4: bytes([7] * 8), 8: expiration, 11: contract, 14: now_ms, 18: fee_limit}).hex()


def solana_transfer(address: str, payee: Pubkey = SOLANA_VENDOR) -> str:
    payer = Pubkey.from_string(address)
    instruction = transfer({"from_pubkey": payer, "to_pubkey": payee, "lamports": 1_000_000})
    message = Message.new_with_blockhash([instruction], payer, Hash(bytes([7] * 32)))
    return bytes(Transaction.new_unsigned(message)).hex()


def _sized(data: bytes) -> bytes:
    return _compact_size(len(data)) + data


def _compact_size(size: int) -> bytes:
    if size < 0xFD:
        return bytes([size])
    return struct.pack("<BH", 0xFD, size) if size <= 0xFFFF else struct.pack("<BI", 0xFE, size)


def _output(satoshis: int, script: bytes) -> bytes:
    return struct.pack("<Q", satoshis) + _sized(script)


def _transaction(spent: list[tuple[bytes, int]], outputs: list[bytes], version: int = 2) -> bytes:
    inputs = [spent_id + struct.pack("<IBI", index, 0, 0xFFFFFFFD) for spent_id, index in spent]
    counted = (_compact_size(len(items)) + b"".join(items) for items in (inputs, outputs))
    return struct.pack("<I", version) + b"".join(counted) + bytes(4)


def coin_script(address: str) -> bytes:
    return bytes(ScriptPubKey.from_address(address).script)


def psbt(
    key: Any, other_outputs: int, coins: int = 1, spends_anchor: bool = False, payee: bytes = BITCOIN_VENDOR
) -> str:
    """Pays coins of m/0/7 to the payee. `other_outputs` enlarges the transaction that created the coins."""
    coin, anchor = _output(COIN_SATOSHIS, coin_script(key["child_address"])), _output(0, ANCHOR)
    outputs = [coin] * coins + [anchor] * spends_anchor + [_output(1_000, BITCOIN_VENDOR)] * other_outputs
    version = 3 if spends_anchor else 2
    previous = _transaction([(bytes([1] * 32), 0)], outputs, version)
    previous_id = hashlib.sha256(hashlib.sha256(previous).digest()).digest()
    spent = [(previous_id, index) for index in range(coins + spends_anchor)]
    unsigned = _transaction(spent, [_output(coins * (COIN_SATOSHIS - 1_000), payee)], version)
    child = bip32.BIP32KeyData.b58decode(bip32.derive(key["xpub"], "m/0/7")).key
    origin = bytes.fromhex(key["fingerprint"]) + struct.pack("<II", 0, 7)
    if key["scheme"] == "ecdsa-secp256k1":
        fields = {b"\x00": previous, b"\x01": coin, b"\x06" + child: origin}
    else:
        fields = {b"\x01": coin, b"\x16" + child[1:]: b"\x00" + origin, b"\x17": child[1:]}
    anchors = [{b"\x00": previous, b"\x01": anchor}] * spends_anchor
    maps: list[dict[bytes, bytes]] = [{b"\x00": unsigned}, *[fields] * coins, *anchors, {}]
    body = b"".join(b"".join(_sized(name) + _sized(value) for name, value in one.items()) + b"\x00" for one in maps)
    return (b"psbt\xff" + body).hex()
