"""The daily work of an exchange on Solana. What the nodes decode is compared with what Solana's runtime does."""

import base64
import struct
from collections.abc import Sequence

from command import approved, refused, saved, tally
from solders import system_program as system
from solders.account import Account
from solders.address_lookup_table_account import AddressLookupTableAccount
from solders.compute_budget import set_compute_unit_price
from solders.hash import Hash
from solders.instruction import AccountMeta, Instruction
from solders.keypair import Keypair
from solders.message import Message, MessageV0, to_bytes_versioned
from solders.pubkey import Pubkey
from solders.signature import Signature
from solders.sysvar import CLOCK, RENT, STAKE_HISTORY
from solders.token import ID as TOKEN
from solders.token.associated import get_associated_token_address
from solders.token.state import Mint
from solders.transaction import Transaction, VersionedTransaction
from solders.transaction_metadata import TransactionMetadata
from svm import (
    SOL,
    SPONSOR,
    STRANGER,
    TOKEN_2022,
    USDC,
    VENDOR,
    balance,
    built,
    chain,
    create,
    deposit,
    fund,
    hot,
    lamports,
    send,
    sign,
    sol,
    token_transfer,
    tokens_of,
    usdc,
)

PYUSD = Pubkey.from_string("2b1kV6DkPAnxd5ixfnxCpjxmKwqjjaYmCZfHsFu24GXo")
WRAPPED = Pubkey.from_string("So11111111111111111111111111111111111111112")
STAKE = Pubkey.from_string("Stake11111111111111111111111111111111111111")
MEMO_V1 = Pubkey.from_string("Memo1UhkJRfHyvLMcVucJwxXeuD728EqVDDwQDxFMNo")
MEMO_V4 = Pubkey.from_string("Memo4c2pN8afCj432Lb7RMVKi9PbQnnW7ewFFaV3oAH")
CUSTOMER = Keypair.from_seed(bytes([7] * 32))
NONCE = Pubkey.create_with_seed(hot, "nonce", system.ID)
FEE, TOKEN_RENT = 5_000, 203_928
BOTH = ("--signer", "m", "--signer", "m/0/7")


def in_sol(amount: int) -> str:
    """Lamports as a summary writes them."""
    return f"{amount / SOL:.9f}".rstrip("0").rstrip(".") + " SOL"


def writable(account: Pubkey) -> AccountMeta:
    """An account that the instruction changes."""
    return AccountMeta(account, False, True)


def readable(account: Pubkey, *, signs: bool = False) -> AccountMeta:
    """An account that the instruction only reads."""
    return AccountMeta(account, signs, False)


def units(account: Pubkey) -> int:
    """The balance of a token account of either program."""
    found = chain.get_account(account)
    assert found
    return int.from_bytes(found.data[64:72], "little")


def close(account: Pubkey, to: Pubkey, owner: Pubkey) -> Instruction:
    """CloseAccount."""
    return Instruction(TOKEN, b"\x09", [writable(account), writable(to), readable(owner, signs=True)])


def shows(message: Message | MessageV0, parts: Sequence[str], *options: str, code: int = 0) -> None:
    """Checks what the nodes say about a transaction."""
    answer = tally(
        "policy", "simulate", "solana", "--solana-tx", saved(to_bytes_versioned(message)), *options, code=code
    )
    assert all(part in f"{answer['facts']}\n" for part in parts), (parts, answer)


def executed(instructions: Sequence[Instruction], parts: Sequence[str], *options: str) -> int:
    """Checks the summary, then signs and executes the transaction. Returns the lamports that the root key lost."""
    message, before = built(instructions), lamports(hot)
    shows(message, parts, *options)
    send(sign(message, *options))
    return before - lamports(hot)


def with_nonce(*instructions: Instruction) -> Message:
    """A transaction that can wait for approvers."""
    account = chain.get_account(NONCE)
    assert account
    chain.expire_blockhash()
    advance = system.advance_nonce_account({"nonce_pubkey": NONCE, "authorized_pubkey": hot})
    return built([advance, *instructions], blockhash=Hash(account.data[40:72]))


def by_the_sponsor(*instructions: Instruction) -> None:
    """Executes instructions that prepare the chain."""
    outcome = chain.send_transaction(
        Transaction([SPONSOR], built(instructions, SPONSOR.pubkey()), chain.latest_blockhash())
    )
    assert isinstance(outcome, TransactionMetadata), outcome


def deposits() -> None:
    """Funding and sweeping a deposit address are actions of their own."""
    sweep = [usdc(deposit, hot, 10_000), close(tokens_of(deposit), hot, deposit)]
    parts = ["consolidation on", "10000 USDC", "all SOL of a closed token account"]
    assert executed(sweep, parts, *BOTH) == 2 * FEE - TOKEN_RENT
    assert (balance(hot), lamports(tokens_of(deposit))) == (20_000, 0)

    parts = [
        f"0.001 SOL to {deposit}, which FUNDS THE CUSTOMER DEPOSIT ADDRESS m/0/7",
        f"{in_sol(TOKEN_RENT)} to {deposit}",
        f"fee at most {in_sol(FEE)}\n",
    ]
    assert (
        executed([sol(hot, 10**6, deposit), create(deposit)], parts, "--to-path", "m/0/7") == 10**6 + TOKEN_RENT + FEE
    )
    assert (lamports(deposit), lamports(tokens_of(deposit))) == (10**6, TOKEN_RENT)
    refused(sign(built([sol(hot, SOL, deposit)]), "--to-path", "m/0/7", code=3), "VELOCITY_LIMIT", "funding-day")
    refused(
        sign(built([close(tokens_of(hot), deposit, hot)]), "--to-path", "m/0/7", code=3),
        "TX_OPAQUE",
        "amount is unknown",
    )


def rent_and_memos() -> None:
    """Three payments to a new account pay its rent once."""
    payments = [create(VENDOR), usdc(hot, VENDOR, 25)] * 3
    parts = ["3 payments", f"fee at most {in_sol(FEE + TOKEN_RENT)},", "memo: invoice 7"]
    assert executed([*payments, Instruction(MEMO_V1, b"invoice 7", [])], parts) == FEE + TOKEN_RENT
    assert balance(VENDOR) == 75
    # LiteSVM does not have the newest Memo program.
    shows(built([sol(hot, 1), Instruction(MEMO_V4, b"invoice 8", [])]), ["memo: invoice 8"])


def token_2022() -> None:
    """The mint has a fee of 1%, and every extension that enlarges a transferable account."""
    issuer, mint = SPONSOR.pubkey(), [writable(PYUSD)]
    chain.set_account(PYUSD, Account(SOL, bytes(165 + 1 + (4 + 108) + (4 + 64) + (4 + 33)), TOKEN_2022))
    ours, theirs = (get_associated_token_address(owner, PYUSD, TOKEN_2022) for owner in (hot, VENDOR))
    by_the_sponsor(
        Instruction(TOKEN_2022, bytes([26, 0, 0, 0]) + struct.pack("<HQ", 100, 10**9), mint),
        Instruction(TOKEN_2022, bytes([36, 0]) + bytes(issuer) + bytes(32), mint),
        Instruction(TOKEN_2022, bytes([44, 0]) + bytes(issuer), mint),
        Instruction(TOKEN_2022, bytes([20, 6]) + bytes(issuer) + b"\0", mint),
        create(hot, PYUSD, TOKEN_2022, issuer),
        Instruction(TOKEN_2022, struct.pack("<BQ", 7, 10**9), [*mint, writable(ours), readable(issuer, signs=True)]),
    )
    plain = token_transfer(hot, VENDOR, struct.pack("<BQB", 12, 25 * 10**6, 6), PYUSD, TOKEN_2022)
    with_fee = token_transfer(hot, VENDOR, struct.pack("<BBQBQ", 26, 1, 10**8, 6, 10**6), PYUSD, TOKEN_2022)
    bound = FEE + (128 + 195) * 696
    parts = [
        f"25 PYUSD ({PYUSD}) to {VENDOR}",
        f"100 PYUSD ({PYUSD}) to {VENDOR}",
        "the mint keeps 1000000",
        f"fee at most {in_sol(bound)},",
    ]
    # The bound includes the 4 bytes of an account that cannot transfer.
    assert executed([create(VENDOR, PYUSD, TOKEN_2022), plain, with_fee], parts) == bound - 4 * 696
    assert (units(ours), units(theirs)) == (875 * 10**6, 123_750_000)
    unlisted = token_transfer(hot, VENDOR, plain.data, STRANGER, TOKEN_2022)
    refused(sign(built([unlisted]), "--payee", str(VENDOR), code=3), "TX_OPAQUE", "is not in assets.toml")


def wrapped_sol() -> None:
    """Wraps SOL, pays with it, and unwraps the rest."""
    chain.set_account(WRAPPED, Account(SOL, bytes(Mint(None, 0, 9, True, None)), TOKEN))
    ours, theirs = (get_associated_token_address(owner, WRAPPED) for owner in (hot, VENDOR))

    def wrap(amount: int, account: Pubkey) -> list[Instruction]:
        return [sol(hot, amount, account), Instruction(TOKEN, b"\x11", [writable(account)])]

    parts = ["pays nobody", "2 SOL kept as change, at m"]
    assert executed([create(hot, WRAPPED), *wrap(2 * SOL, ours)], parts) == 2 * SOL + TOKEN_RENT + FEE
    assert units(ours) == 2 * SOL

    refused(sign(built(wrap(1, theirs)), code=3), "TX_UNSAFE", "--payee")
    payment = token_transfer(hot, VENDOR, struct.pack("<BQB", 12, SOL // 2, 9), WRAPPED)
    instructions = [create(VENDOR, WRAPPED), payment, *wrap(SOL // 4, theirs), close(ours, hot, hot)]
    parts = [
        f"0.5 WSOL ({WRAPPED}) to {VENDOR}",
        f"0.25 SOL to {VENDOR}",
        "all SOL of a closed token account kept as change",
    ]
    assert executed(instructions, parts) == SOL // 4 + FEE - 3 * SOL // 2
    assert (units(theirs), lamports(ours)) == (3 * SOL // 4, 0)


def sponsoring() -> None:
    """The key pays the fee and the rent of a customer's transfer, and nothing else."""
    customer, before = CUSTOMER.pubkey(), (lamports(hot), balance(hot))
    message = built([create(STRANGER), usdc(customer, STRANGER, 25)])
    parts = [
        f"pays the fee for instructions of {customer}",
        f"{in_sol(TOKEN_RENT)} to {STRANGER}",
        f"at most {in_sol(2 * FEE)}\n",
    ]
    shows(message, parts)
    half = VersionedTransaction.populate(message, [Signature.default(), CUSTOMER.sign_message(bytes(message))])
    send(tally("sign", "solana", "--solana-tx", saved(base64.b64encode(bytes(half)))))
    assert (lamports(hot), balance(hot), balance(STRANGER)) == (before[0] - 2 * FEE - TOKEN_RENT, before[1], 25)


def vault() -> None:
    """A payee without a private key needs approval."""
    address = Pubkey.find_program_address([b"vault"], STRANGER)[0]
    asked = sign(
        with_nonce(create(address), usdc(hot, address, 25), sol(hot, 10**6, address)), "--valid-for", "1h", code=4
    )
    send(approved(asked))
    assert (balance(address), lamports(address)) == (25, 10**6)


def staking() -> None:
    """Staking stays opaque, and a rule permits it by the names of its instructions."""
    account, authority = Pubkey.create_with_seed(hot, "stake", STAKE), readable(hot, signs=True)

    def stake(number: int, data: bytes, *accounts: AccountMeta) -> Instruction:
        return Instruction(STAKE, struct.pack("<I", number) + data, [writable(account), *accounts])

    def opened(withdrawer: Pubkey) -> list[Instruction]:
        funding = system.create_account_with_seed(
            {
                "from_pubkey": hot,
                "to_pubkey": account,
                "base": hot,
                "seed": "stake",
                "lamports": 2 * SOL,
                "space": 200,
                "owner": STAKE,
            }
        )
        return [funding, stake(0, bytes(hot) + bytes(withdrawer) + bytes(48), readable(RENT))]

    def withdrawal(to: Pubkey) -> Instruction:
        return stake(4, struct.pack("<Q", SOL), writable(to), readable(CLOCK), readable(STAKE_HISTORY), authority)

    parts = ["instruction 2: Stake.Initialize\n", f"puts 2 SOL into {account}", f"sends 1 SOL from {account} to {hot}"]
    assert executed([*opened(hot), withdrawal(hot)], [*parts, f"fee at most {in_sol(FEE)}"]) == SOL + FEE
    for instructions, name in [
        (opened(STRANGER), "Stake.Initialize(OtherWithdrawer)"),
        (opened(hot)[:1], "(Uninitialized)"),
    ]:
        refused(sign(built(instructions), code=3), "TX_OPAQUE", name)

    refused(sign(built([set_compute_unit_price(10**12), withdrawal(hot)]), code=3), "FEE_TOO_HIGH", "max_fee")

    gift = stake(1, bytes(STRANGER) + struct.pack("<I", 1), readable(CLOCK), authority)
    refused(sign(built([gift]), code=1), "BLOCKHASH_EXPIRED", "durable nonce")
    message = with_nonce(gift)
    shows(
        message,
        ["instruction 2: Stake.Authorize(Withdrawer)", f"makes {STRANGER} the withdrawer", "DOES NOT EXPIRE"],
        code=4,
    )
    send(approved(sign(message, "--valid-for", "1h", code=4)))
    state = chain.get_account(account)
    assert state and state.data[12:76] == bytes(hot) + bytes(STRANGER)


def lookup_table() -> None:
    """A transaction with a lookup table stays opaque, and its instructions are named."""
    table = AddressLookupTableAccount(STRANGER, [USDC])
    message = MessageV0.try_compile(hot, [create(VENDOR), usdc(hot, VENDOR, 25)], [table], chain.latest_blockhash())
    refused(sign(message, code=3), "TX_OPAQUE", "AssociatedToken.CreateIdempotent(OtherOwner), Token.TransferChecked")


fund(hot, deposit, CUSTOMER.pubkey())
send(
    sign(
        built(
            system.create_nonce_account_with_seed(
                hot, NONCE, hot, "nonce", hot, chain.minimum_balance_for_rent_exemption(80)
            )
        )
    )
)
for scenario in (deposits, rent_and_memos, token_2022, wrapped_sol, sponsoring, vault, staking, lookup_table):
    scenario()
