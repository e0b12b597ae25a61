"""Builds the unsigned transactions of exchange.py. Coins and accounts are made up."""

import hashlib
import json
import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import eth_abi
from btclib.hashes import hash160
from btclib.script import Witness
from btclib.tx import OutPoint, Tx, TxIn, TxOut
from btclib.var_bytes import serialize as sized
from btclib_wallet import bip32
from eth_utils import function_signature_to_4byte_selector
from solders import system_program
from solders.address_lookup_table_account import AddressLookupTableAccount
from solders.hash import Hash
from solders.instruction import AccountMeta, Instruction
from solders.keypair import Keypair
from solders.message import MessageV0, to_bytes_versioned
from solders.pubkey import Pubkey
from solders.token import ID as TOKEN
from solders.token.associated import get_associated_token_address

# Bitcoin


@dataclass
class Script:
    """An output script, and the fields that a PSBT has for it as an input or output."""

    script: bytes
    origins: Mapping[bytes, bytes] = field(default_factory=dict)
    redeem_script: bytes = b""
    witness_script: bytes = b""
    is_finalised: bool = False

    def fields(self, redeem: int, witness: int, origin: int) -> dict[bytes, bytes]:
        scripts = {bytes([redeem]): self.redeem_script, bytes([witness]): self.witness_script}
        origins = {bytes([origin]) + key: path for key, path in self.origins.items()}
        return {name: value for name, value in scripts.items() if value} | origins


def _origin(xpub: str, branch: int, index: int) -> tuple[bytes, bytes]:
    root, child = (bip32.BIP32KeyData.b58decode(key).key for key in (xpub, bip32.derive(xpub, [branch, index])))
    return child, hash160(root)[:4] + struct.pack("<II", branch, index)


def segwit(xpub: str, branch: int, index: int) -> Script:
    key, path = _origin(xpub, branch, index)
    return Script(b"\x00\x14" + hash160(key), {key: path})


def nested_segwit(xpub: str, branch: int, index: int) -> Script:
    inner = segwit(xpub, branch, index)
    return Script(b"\xa9\x14" + hash160(inner.script) + b"\x87", inner.origins, redeem_script=inner.script)


def two_of_three(xpub: str, branch: int, index: int) -> Script:
    others = [bip32.xpub_from_xprv(bip32.rootxprv_from_seed(bytes([seed]) * 32)) for seed in (21, 22)]
    origins = dict(sorted(_origin(signer, branch, index) for signer in (xpub, *others)))
    script = b"\x52" + b"".join(map(sized, origins)) + b"\x53\xae"
    return Script(b"\x00\x20" + hashlib.sha256(script).digest(), origins, witness_script=script)


def customer(number: int) -> Script:
    return Script(b"\x00\x14" + hash160(number.to_bytes(4)))


def psbt(inputs: Sequence[tuple[Script, int]], outputs: Sequence[tuple[Script, int]], version: int = 2) -> bytes:
    spent, maps = [], []
    for number, (coin, satoshis) in enumerate(inputs, 1):
        parent = Tx(2, 0, [TxIn(OutPoint(number.to_bytes(32), 0))], [TxOut(satoshis, coin.script)])
        spent.append(TxIn(OutPoint(parent.id, 0), sequence=0xFFFFFFFD))
        utxo = {b"\x00": parent.serialize(include_witness=False), b"\x01": parent.vout[0].serialize()}
        witness = {b"\x08": Witness([bytes(71), bytes(33)]).serialize()} if coin.is_finalised else {}
        maps.append(utxo | coin.fields(4, 5, 6) | witness)
    unsigned = Tx(version, 0, spent, [TxOut(satoshis, payee.script) for payee, satoshis in outputs])
    maps = [{b"\x00": unsigned.serialize(include_witness=False)}, *maps, *(to.fields(0, 1, 2) for to, _ in outputs)]
    return b"psbt\xff" + b"".join(b"".join(sized(k) + sized(v) for k, v in one.items()) + b"\x00" for one in maps)


# Solana

USDC_MINT = Pubkey.from_string("EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v")
PYUSD_MINT = Pubkey.from_string("2b1kV6DkPAnxd5ixfnxCpjxmKwqjjaYmCZfHsFu24GXo")
TOKEN_2022 = Pubkey.from_string("TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb")
ASSOCIATED_TOKEN = Pubkey.from_string("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL")
STAKE = Pubkey.from_string("Stake11111111111111111111111111111111111111")
CLOCK = Pubkey.from_string("SysvarC1ock11111111111111111111111111111111")


def wallet(seed: int) -> Pubkey:
    return Keypair.from_seed(bytes([seed]) * 32).pubkey()


def _instruction(program: Pubkey, data: bytes, access: str, *accounts: Pubkey) -> Instruction:
    """`access` has a letter for each account: r reads, w writes, s signs, and p signs and writes."""
    metas = [AccountMeta(account, use in "sp", use in "wp") for account, use in zip(accounts, access, strict=True)]
    return Instruction(program, data, metas)


@dataclass
class Token:
    mint: Pubkey = USDC_MINT
    program: Pubkey = TOKEN

    def account(self, owner: Pubkey) -> Pubkey:
        return get_associated_token_address(owner, self.mint, self.program)

    def create(self, payer: Pubkey, owner: Pubkey) -> Instruction:
        accounts = (payer, self.account(owner), owner, self.mint, system_program.ID, self.program)
        return _instruction(ASSOCIATED_TOKEN, b"\x01", "pwrrrr", *accounts)

    def transfer(self, owner: Pubkey, payee: Pubkey) -> Instruction:
        """Pays 40 whole tokens."""
        accounts = (self.account(owner), self.mint, self.account(payee), owner)
        return _instruction(self.program, struct.pack("<BQB", 12, 40 * 10**6, 6), "wrws", *accounts)

    def close(self, owner: Pubkey, rent_to: Pubkey) -> Instruction:
        return _instruction(self.program, b"\x09", "wws", self.account(owner), rent_to, owner)

    def pay(self, owner: Pubkey, payee: Pubkey) -> list[Instruction]:
        return [self.create(owner, payee), self.transfer(owner, payee)]


def sol(payer: Pubkey, payee: Pubkey) -> Instruction:
    return system_program.transfer({"from_pubkey": payer, "to_pubkey": payee, "lamports": 2_000_000})


def advance_nonce(authority: Pubkey) -> Instruction:
    return system_program.advance_nonce_account({"nonce_pubkey": wallet(30), "authorized_pubkey": authority})


def stake(owner: Pubkey) -> list[Instruction]:
    account = Pubkey.create_with_seed(owner, "first", STAKE)
    place = {"from_pubkey": owner, "to_pubkey": account, "base": owner, "seed": "first"}
    size: Any = {"lamports": 5 * 10**9, "space": 200, "owner": STAKE}
    initialize = struct.pack("<I", 0) + bytes(owner) * 2 + bytes(48)
    return [
        system_program.create_account_with_seed(place | size),
        _instruction(STAKE, initialize, "wr", account, wallet(32)),
        _instruction(STAKE, struct.pack("<I", 2), "wrrrrs", account, wallet(33), CLOCK, wallet(34), wallet(35), owner),
    ]


def unstake(owner: Pubkey) -> Instruction:
    return _instruction(STAKE, struct.pack("<I", 5), "wrs", wallet(31), CLOCK, owner)


def change_withdrawer(owner: Pubkey) -> Instruction:
    return _instruction(STAKE, struct.pack("<I32sI", 1, bytes(wallet(36)), 1), "wrs", wallet(31), CLOCK, owner)


def solana(payer: Pubkey, instructions: Sequence[Instruction], in_table: Sequence[Pubkey] = ()) -> bytes:
    tables = [AddressLookupTableAccount(wallet(37), list(in_table))]
    return to_bytes_versioned(MessageV0.try_compile(payer, instructions, tables, Hash(bytes([5]) * 32)))


# EVM

USDC = "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48"
DISPERSE = "0xd152f549545093347a162dce210e7293f1452150"
MULTISEND = "0x9641d764fc13c8b624c04430c7356c1c7c8102e2"
ENTRY_POINT = "0x4337084d9e255ff0702461cf8895ce9e3b5ff108"
SAFE, ACCOUNT, NOBODY = "0x" + "5a" * 20, "0x" + "ac" * 20, "0x" + "00" * 20


def payees(count: int) -> list[str]:
    return [f"0x{'c0' * 18}{number:04x}" for number in range(count)]


def _call(name: str, **arguments: tuple[str, Any]) -> bytes:
    types, values = zip(*arguments.values(), strict=True)
    return function_signature_to_4byte_selector(f"{name}({','.join(types)})") + eth_abi.encode(types, values)


def usdc_transfer(payee: str, whole: int) -> bytes:
    return _call("transfer", to=("address", payee), units=("uint256", whole * 10**6))


def evm(to: str, data: bytes = b"", **fields: Any) -> bytes:
    fees = {"gas": 15_000_000 if len(data) > 100 else 90_000, "maxFeePerGas": 2 * 10**9, "maxPriorityFeePerGas": 1}
    return json.dumps({"chainId": 1, "nonce": 3, "to": to, "data": f"0x{data.hex()}"} | fees | fields).encode()


def disperse_usdc(to: Sequence[str], each: int, contract: str = DISPERSE) -> bytes:
    units = [each * 10**6] * len(to)
    return evm(
        contract, _call("disperseToken", token=("address", USDC), to=("address[]", to), units=("uint256[]", units))
    )


def _typed_data(primary: str, domain: dict[str, Any], **members: tuple[str, Any]) -> bytes:
    types = {primary: [{"name": name, "type": kind} for name, (kind, _) in members.items()]}
    message = {name: f"0x{value.hex()}" if isinstance(value, bytes) else value for name, (_, value) in members.items()}
    return json.dumps({"types": types, "primaryType": primary, "domain": domain, "message": message}).encode()


def safe_batch(to: Sequence[str]) -> bytes:
    """A Safe transaction that pays each address 1 USDC through MultiSend."""
    header = b"\x00" + bytes.fromhex(USDC[2:]) + bytes(32) + (68).to_bytes(32)
    data = _call("multiSend", calls=("bytes", b"".join(header + usdc_transfer(payee, 1) for payee in to)))
    zero = ("uint256", 0)
    call = {"to": ("address", MULTISEND), "value": zero, "data": ("bytes", data), "operation": ("uint8", 1)}
    refund = {"gasPrice": zero, "gasToken": ("address", NOBODY), "refundReceiver": ("address", NOBODY)}
    members = call | {"safeTxGas": zero, "baseGas": zero} | refund | {"nonce": ("uint256", 4)}
    return _typed_data("SafeTx", {"chainId": 1, "verifyingContract": SAFE}, **members)


def user_operation(payee: str, whole: int) -> bytes:
    call = _call("execute", to=("address", USDC), value=("uint256", 0), data=("bytes", usdc_transfer(payee, whole)))
    return _typed_data(
        "PackedUserOperation",
        {"name": "ERC4337", "version": "1", "chainId": 1, "verifyingContract": ENTRY_POINT},
        sender=("address", ACCOUNT),
        nonce=("uint256", 2),
        initCode=("bytes", b""),
        callData=("bytes", call),
        accountGasLimits=("bytes32", (90_000).to_bytes(16) * 2),
        preVerificationGas=("uint256", 60_000),
        gasFees=("bytes32", (1).to_bytes(16) + (10**9).to_bytes(16)),
        paymasterAndData=("bytes", b""),
    )
