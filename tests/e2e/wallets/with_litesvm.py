"""Solana's own library builds transactions, we sign them, and Solana's runtime executes them."""

from command import approved, refused, saved, tally
from solders import system_program as system
from solders.address_lookup_table_account import AddressLookupTableAccount
from solders.compute_budget import set_compute_unit_limit, set_compute_unit_price
from solders.hash import Hash
from solders.instruction import Instruction
from solders.message import Message, MessageV0, MessageV1, TransactionConfig, to_bytes_versioned
from solders.pubkey import Pubkey
from solders.signature import Signature
from solders.transaction import VersionedTransaction
from svm import (
    MEMO,
    SOL,
    SPONSOR,
    STRANGER,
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
    usdc,
)


def paid_as_shown(message: Message | MessageV0, sent: int) -> None:
    """The fee that persons are shown is what the runtime takes."""
    shown = tally("policy", "simulate", "solana", "--solana-tx", saved(to_bytes_versioned(message)))
    before = lamports(hot)
    send(sign(message))
    fee = f"{(before - lamports(hot) - sent) / SOL:.9f}".rstrip("0")
    assert f"fee at most {fee} SOL" in str(shown), (fee, shown)


def version_one() -> None:
    """A transaction beyond the size of a packet. LiteSVM omits the priority fee, which SIMD-0385 states in lamports."""
    config = TransactionConfig(priority_fee=70_000, compute_unit_limit=1_400_000, loaded_accounts_data_size_limit=2**22)
    instructions = [sol(hot, 3), Instruction(MEMO, b"invoice 8 " * 130, [])]
    message = MessageV1.try_compile(hot, instructions, chain.latest_blockhash(), config)
    shown = tally("policy", "simulate", "solana", "--solana-tx", saved(to_bytes_versioned(message)))
    assert "fee at most 0.000075 SOL" in str(shown), shown

    before = lamports(VENDOR)
    send(sign(message))
    assert lamports(VENDOR) == before + 3


def payments() -> None:
    """SOL and tokens, in both versions, also from a key in an HSM and at a sponsor's cost."""
    memo = Instruction(MEMO, b"invoice 7", [])
    paid_as_shown(built([set_compute_unit_limit(50_000), set_compute_unit_price(1_234_567), sol(hot, SOL), memo]), SOL)
    instructions = [set_compute_unit_price(1_000), create(VENDOR), usdc(hot, VENDOR, 250)]
    paid_as_shown(MessageV0.try_compile(hot, instructions, [], chain.latest_blockhash()), 0)
    send(sign(built([usdc(hot, VENDOR, 1)]), "--payee", str(VENDOR)))
    send(sign(built([usdc(deposit, hot, 500)]), "--signer", "m", "--signer", "m/0/7"))
    assert (lamports(VENDOR), balance(VENDOR), balance(deposit), balance(hot)) == (SOL, 251, 9_500, 10_249)

    resident = Pubkey.from_string(tally("key", "address", "sol-in-hsm", "--chain", "solana")["address"])
    chain.airdrop(resident, SOL)
    send(sign(built([sol(resident, 5)], resident), key="sol-in-hsm"))

    sponsored = built([sol(hot, 7)], SPONSOR.pubkey())
    assert not sign(sponsored)["complete"]
    half = VersionedTransaction.populate(sponsored, [SPONSOR.sign_message(bytes(sponsored)), Signature.default()])
    send(tally("sign", "solana", "--solana-tx", saved(bytes(half))))


def waiting() -> None:
    """Under a durable nonce a payment outlasts its blockhash while persons approve it."""
    nonce = Pubkey.create_with_seed(hot, "0", system.ID)
    send(sign(built(system.create_nonce_account_with_seed(hot, nonce, hot, "0", hot, 1_447_680))))
    account = chain.get_account(nonce)
    assert account
    large = [create(VENDOR), usdc(hot, VENDOR, 2_500)]
    refused(sign(built(large), code=1), "BLOCKHASH_EXPIRED", "durable nonce")
    advance = system.advance_nonce_account({"nonce_pubkey": nonce, "authorized_pubkey": hot})
    asked = sign(built([advance, *large], blockhash=Hash(account.data[40:72])), "--valid-for", "1h", code=4)
    chain.expire_blockhash()
    send(approved(asked))
    assert balance(VENDOR) == 2_751


def refusals_and_proofs() -> None:
    """What nodes refuse reaches the user with its reason."""
    table = AddressLookupTableAccount(STRANGER, [VENDOR])
    assign = system.assign({"pubkey": hot, "owner": STRANGER})
    cases: list[tuple[Message | MessageV0, list[str], str, str]] = [
        (built([sol(hot, 1), assign]), [], "TX_OPAQUE", "System.Assign"),
        (
            MessageV0.try_compile(hot, [sol(hot, 1)], [table], chain.latest_blockhash()),
            [],
            "TX_OPAQUE",
            "look-up table",
        ),
        (
            built([usdc(hot, STRANGER, 1)]),
            ["--payee", str(VENDOR)],
            "TX_UNSAFE",
            "associated token account of the payee",
        ),
        (built([usdc(hot, VENDOR, 1)]), [], "TX_UNSAFE", "the owner of token account"),
        (built([sol(hot, 1)], STRANGER), [], "TX_UNSAFE", f"fee payer {STRANGER}"),
        (built([set_compute_unit_price(10**12), sol(hot, 1)]), [], "FEE_TOO_HIGH", "lamports"),
    ]
    for message, more, reason, said in cases:
        refused(sign(message, *more, code=3), reason, said)
    refused(sign(built([sol(hot, 1)]), "--network", "solana-devnet", code=1), "CHAIN_MISMATCH", "belongs to solana")
    refused(tally("sign", "solana", "--message", saved(bytes(built([sol(hot, 1)]))), code=1), "KEY_PURPOSE", "")
    proof = tally("sign", "solana", "--solana-message", saved(b"This address is ours."), "--path", "m/0/7")
    logged = tally("request", "proof", proof["request_id"], "--proof-wait", "2m")["file"]
    assert "content" in tally("audit", "proof", logged, "--bundle", "policy")["proven"]
    # The key moves value, but the signature of a message can be a credential.
    tally(
        "--profile",
        "reader/profile.toml",
        "request",
        "proof",
        proof["request_id"],
        "--out",
        "denied",
        "--proof-wait",
        "2m",
        code=3,
    )
    signed = bytes.fromhex(proof["signed_bytes"])
    assert signed.startswith(b"\xffsolana offchain") and Signature.from_string(proof["signature_base58"]).verify(
        deposit, signed
    )


fund(hot, deposit)
payments()
version_one()
waiting()
refusals_and_proofs()
