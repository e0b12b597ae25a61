"""The rules, keys and unsigned payments that clients/scenarios.json refers to."""

import hashlib
import struct
from typing import Any

import rlp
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
when { [Key::"notes-p256", Key::"notes-pss", Key::"notes-pkcs1", Key::"issuer-p256"].contains(resource) };
@id("raw-p256") permit (principal == Client::"payouts-1", action == Action::"sign_raw", resource == Key::"raw-p256");
@id("raw-pkcs1") permit (principal == Client::"payouts-1", action == Action::"sign_raw", resource == Key::"raw-pkcs1");
@id("raw-pss") permit (principal == Client::"payouts-1", action == Action::"sign_raw", resource == Key::"raw-pss");
@id("data") permit (principal == Client::"payouts-1",
    action in [Action::"generate_data_key", Action::"wrap", Action::"unwrap", Action::"rewrap"], resource == Key::"data");
@id("jwts") permit (principal == Client::"payouts-1", action == Action::"sign_jwt", resource)
when { context.jwt.aud == ["ledger"] && context.jwt.lifetime_seconds <= 900 };
@id("treasury-jwts") @approvals("2 of treasury")
permit (principal == Client::"payouts-1", action == Action::"sign_jwt", resource)
when { context.jwt.aud == ["treasury"] };
"""

# Name: scheme, purpose, and the chain of its addresses.
THRESHOLD_KEYS = {
    "hot": ("ecdsa-secp256k1", "transaction", "evm"),
    "mail": ("ecdsa-secp256k1", "transaction", "evm"),
    "personal": ("ecdsa-secp256k1", "message", None),
    "btc": ("ecdsa-secp256k1", "transaction", "bitcoin"),
    "btc-regtest": ("schnorr-secp256k1-taproot", "transaction", "bitcoin-regtest"),
    "sol": ("ed25519", "transaction", "solana"),
    "fast": ("ed25519", "message", None),
}
HSM_KEYS = {
    "notes-p256": ("ecdsa-p256", "message"),
    "notes-pss": ("rsa-3072", "message"),
    "notes-pkcs1": ("rsa-3072-pkcs1", "message"),
    "raw-p256": ("ecdsa-p256", "raw"),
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
TYPED_DATA = {
    "types": {
        "EIP712Domain": [{"name": "name", "type": "string"}, {"name": "chainId", "type": "uint256"}],
        "Mail": [{"name": "text", "type": "string"}, {"name": "copies", "type": "uint8[]"}],
    },
    "primaryType": "Mail",
    "domain": {"name": "Post", "chainId": 1},
    "message": {"text": "Grüße", "copies": [1, 2]},
}


def create(cluster: Cluster) -> dict[str, Any]:
    """Creates the keys, and returns every value by its name. A key's value extends the result of `key create`."""
    values: dict[str, Any] = {name: threshold_key(cluster, name, *spec) for name, spec in THRESHOLD_KEYS.items()}
    # The profile lists node-1 first, so the SDKs have to follow a redirection to the home node.
    for name, (scheme, purpose) in HSM_KEYS.items():
        key = cluster.tally(f"key create {name} --backing hsm --scheme {scheme} --purpose {purpose} --home node-2")
        values[name] = key | {"spki": key["public_key"]}
    cluster.tally("wrap create data --home node-3")
    cluster.tally("wrap create vault")
    cluster.tally("domain create cards --home node-1 --reuse per-subject")
    values["digests"] = {name: hashlib.new(name, b"release").hexdigest() for name in ("sha256", "sha512")}
    values["payments"] = {
        "small": usdc(VENDOR, 10, nonce=100),
        "second": usdc(VENDOR, 11, nonce=101),
        "large": usdc(VENDOR, 2_000, nonce=102),
        "stranger": usdc("11" * 20, 10, nonce=103),
        "typed_data": TYPED_DATA,
        "solana": solana_transfer(values["sol"]["address"]),
    }
    values["psbts"] = {
        "segwit": psbt(values["btc"], other_outputs=0),
        "large": psbt(values["btc"], other_outputs=2_500),
        "taproot": psbt(values["btc-regtest"], other_outputs=0),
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
    return key


def usdc(payee: str, whole: int, nonce: int) -> str:
    data = bytes.fromhex(f"a9059cbb{payee:0>64}{whole * 10**6:064x}")
    return "02" + bytes(rlp.encode([1, nonce, 1, 10**10, 90_000, bytes.fromhex(USDC), 0, data, []])).hex()


def solana_transfer(address: str) -> str:
    payer = Pubkey.from_string(address)
    instruction = transfer({"from_pubkey": payer, "to_pubkey": SOLANA_VENDOR, "lamports": 1_000_000})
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


def _transaction(spent_id: bytes, outputs: list[bytes]) -> bytes:
    only_input = spent_id + bytes(4) + _sized(b"") + struct.pack("<I", 0xFFFFFFFD)
    return struct.pack("<IB", 2, 1) + only_input + _compact_size(len(outputs)) + b"".join(outputs) + bytes(4)


def coin_script(address: str) -> bytes:
    return bytes(ScriptPubKey.from_address(address).script)


def psbt(key: Any, other_outputs: int) -> str:
    """Pays one coin of m/0/7 to the vendor. `other_outputs` enlarges the transaction that created the coin."""
    coin = _output(COIN_SATOSHIS, coin_script(key["child_address"]))
    previous = _transaction(bytes([1] * 32), [coin] + [_output(1_000, BITCOIN_VENDOR)] * other_outputs)
    previous_id = hashlib.sha256(hashlib.sha256(previous).digest()).digest()
    unsigned = _transaction(previous_id, [_output(COIN_SATOSHIS - 1_000, BITCOIN_VENDOR)])
    child = bip32.BIP32KeyData.b58decode(bip32.derive(key["xpub"], "m/0/7")).key
    origin = bytes.fromhex(key["fingerprint"]) + struct.pack("<II", 0, 7)
    if key["scheme"] == "ecdsa-secp256k1":
        fields = {b"\x00": previous, b"\x01": coin, b"\x06" + child: origin}
    else:
        fields = {b"\x01": coin, b"\x16" + child[1:]: b"\x00" + origin, b"\x17": child[1:]}
    maps: list[dict[bytes, bytes]] = [{b"\x00": unsigned}, fields, {}]
    body = b"".join(b"".join(_sized(name) + _sized(value) for name, value in one.items()) + b"\x00" for one in maps)
    return (b"psbt\xff" + body).hex()
