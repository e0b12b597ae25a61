"""Solana's runtime (LiteSVM), the addresses of the cluster's key `solana`, and builders for common instructions."""

import base64
import struct
from collections.abc import Sequence

from command import Answer, saved, tally
from solders import system_program as system
from solders.account import Account
from solders.hash import Hash
from solders.instruction import AccountMeta, Instruction
from solders.keypair import Keypair
from solders.litesvm import LiteSVM
from solders.message import Message, MessageV0, MessageV1
from solders.pubkey import Pubkey
from solders.rent import Rent
from solders.signature import Signature
from solders.token import ID as TOKEN
from solders.token.associated import get_associated_token_address
from solders.token.state import Mint, TokenAccount, TokenAccountState
from solders.transaction import VersionedTransaction
from solders.transaction_metadata import TransactionMetadata

VENDOR = Pubkey.from_string("FVen3X669xLzsi6N2V91DoiyzHzg1uAgqiT8jZ9nS96Z")
USDC = Pubkey.from_string("EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v")
ASSOCIATED = Pubkey.from_string("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL")
TOKEN_2022 = Pubkey.from_string("TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb")
MEMO = Pubkey.from_string("MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr")
SPONSOR, STRANGER = Keypair.from_seed(bytes([9] * 32)), Keypair.from_seed(bytes([8] * 32)).pubkey()
SOL = 1_000_000_000

chain = LiteSVM()
# The price of the last step of SIMD-0437, which wallets.rs also gives the key.
chain.set_rent(Rent(696, 1.0, 50))
hot = Pubkey.from_string(tally("key", "address", "solana", "--chain", "solana")["address"])
deposit = Pubkey.from_string(
    tally("key", "addresses", "solana", "--from", "7", "--count", "1")["addresses"][0]["address"]
)


def tokens_of(owner: Pubkey) -> Pubkey:
    """The associated account, by the official derivation."""
    return get_associated_token_address(owner, USDC)


def balance(owner: Pubkey) -> int:
    """Whole USDC."""
    account = chain.get_account(tokens_of(owner))
    return TokenAccount.from_bytes(account.data).amount // 10**6 if account else 0


def lamports(owner: Pubkey) -> int:
    """SOL in its smallest unit."""
    return chain.get_balance(owner) or 0


def sol(source: Pubkey, amount: int, to: Pubkey = VENDOR) -> Instruction:
    """Pays SOL."""
    return system.transfer({"from_pubkey": source, "to_pubkey": to, "lamports": amount})


def token_transfer(
    source: Pubkey, owner: Pubkey, data: bytes, mint: Pubkey = USDC, program: Pubkey = TOKEN
) -> Instruction:
    """A checked transfer between the associated accounts of two owners."""
    debited, credited = (get_associated_token_address(one, mint, program) for one in (source, owner))
    accounts = [(debited, False, True), (mint, False, False), (credited, False, True), (source, True, False)]
    return Instruction(program, data, [AccountMeta(*account) for account in accounts])


def usdc(source: Pubkey, owner: Pubkey, whole: int) -> Instruction:
    """TransferChecked."""
    return token_transfer(source, owner, struct.pack("<BQB", 12, whole * 10**6, 6))


def create(owner: Pubkey, mint: Pubkey = USDC, program: Pubkey = TOKEN, payer: Pubkey = hot) -> Instruction:
    """CreateIdempotent."""
    read = [AccountMeta(account, False, False) for account in (owner, mint, system.ID, program)]
    created = AccountMeta(get_associated_token_address(owner, mint, program), False, True)
    return Instruction(ASSOCIATED, b"\x01", [AccountMeta(payer, True, True), created, *read])


def built(instructions: Sequence[Instruction], payer: Pubkey = hot, blockhash: Hash | None = None) -> Message:
    """A legacy message."""
    return Message.new_with_blockhash(instructions, payer, blockhash or chain.latest_blockhash())


def sign(message: Message | MessageV0 | MessageV1, *more: str, code: int = 0, key: str = "solana") -> Answer:
    """Asks for our signatures, with the transaction as wallets hand it over."""
    unsigned = VersionedTransaction.populate(message, [Signature.default()] * message.header.num_required_signatures)
    return tally("sign", key, "--solana-tx", saved(base64.b64encode(bytes(unsigned))), *more, code=code)


def send(signed: Answer) -> None:
    """Executes it."""
    outcome = chain.send_transaction(VersionedTransaction.from_bytes(base64.b64decode(signed["transaction"])))
    assert isinstance(outcome, TransactionMetadata), outcome
    assert signed["complete"] and str(outcome.signature()) == signed["transaction_id"]


def fund(*holders: Pubkey) -> None:
    """Creates USDC, and gives each holder 10,000. The root key and the sponsor get 10 SOL."""
    chain.set_account(USDC, Account(SOL, bytes(Mint(None, 10**12, 6, True, None)), TOKEN))
    for holder in holders:
        held = TokenAccount(USDC, holder, 10_000 * 10**6, None, TokenAccountState.Initialized, None, 0, None)
        chain.set_account(tokens_of(holder), Account(chain.minimum_balance_for_rent_exemption(165), bytes(held), TOKEN))
    for funded in (hot, SPONSOR.pubkey()):
        chain.airdrop(funded, 10 * SOL)
