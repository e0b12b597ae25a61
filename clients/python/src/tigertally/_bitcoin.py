"""Verifies Bitcoin results, and derives keys and addresses. Needs `tigertally[bitcoin]`."""

from collections.abc import Callable, Sequence
from dataclasses import replace

from btclib import b32
from btclib.exceptions import BTClibException
from btclib.key import PubKeyData
from btclib.script.engine import verify_transaction
from btclib.script.taproot import output_pubkey_from_merkle_root_var
from btclib.script.witness import Witness
from btclib.tx import Tx
from btclib_wallet import bip322
from btclib_wallet.bip32 import BIP32KeyData, derive_
from btclib_wallet.psbt import Psbt, PsbtIn, assert_signatures_only, prevouts

from ._public_keys import compressed, secp256k1_point
from .errors import UsageError
from .results import Signed

_SIGHASH_ALL = b"\x01"
_SCHNORR_BYTES = 64
_OUTPUT_KEY_BYTES = 32
_PSBT_MAGIC = b"psbt\xff"

# The test networks share one address prefix.
_NETWORKS = {
    "bip122:000000000019d6689c085ae165831e93": "mainnet",
    "bip122:000000000933ea01ad0ee984209779ba": "testnet",
    "bip122:00000000da84f2bafbbc53dee25a72ae": "testnet",
    "bip122:00000008819873e925422c1ff0f99f7c": "testnet",
    "bip122:0f9188f13cb7b2c71f2a335e3a4fc328": "regtest",
}

Root = Callable[[Sequence[int]], bytes]
"""Returns the compressed public key at a path."""


def root(pinned: str | bytes) -> Root:
    """Reads a root xpub, or the public key of an HSM key, which has no children."""
    if isinstance(pinned, bytes) or "-----BEGIN" in pinned:
        point = compressed(secp256k1_point(pinned))
        return lambda path: b"" if path else point
    try:
        xpub = BIP32KeyData.b58decode(pinned.strip())
    except (BTClibException, ValueError):
        raise UsageError("`xpub` is not an extended public key; see `tally key xpub`") from None
    if xpub.depth or xpub.is_private:
        raise UsageError("`xpub` must be the key's root, which `tally key xpub` prints without `--path`")
    return lambda path: derive_(xpub, list(path)).key


def output_key(internal_key: bytes, merkle_root: bytes = b"") -> bytes:
    """The Taproot output key (BIP-341) of a compressed public key."""
    return output_pubkey_from_merkle_root_var(internal_key[1:], merkle_root)[0]


def address_of(public_key: bytes, chain: str) -> str:
    """The P2TR address of an output key, or the P2WPKH address of an ECDSA key."""
    if len(public_key) == _OUTPUT_KEY_BYTES:
        return b32.p2tr(public_key, _NETWORKS[chain])
    return b32.p2wpkh(PubKeyData(compressed(secp256k1_point(public_key)), _NETWORKS[chain]))


def psbt_check(psbt: bytes, pinned: str | bytes, account: Sequence[int]) -> Callable[[Signed], bool]:
    if not isinstance(psbt, bytes) or not psbt.startswith(_PSBT_MAGIC):
        raise UsageError("`psbt` must be the bytes of a binary PSBT; decode Base64 or hex first")
    try:
        asked, derive = Psbt.parse(psbt), root(pinned)
    except (BTClibException, ValueError) as error:
        raise UsageError(f"the PSBT is not valid: {error}") from None

    def check(signed: Signed) -> bool:
        returned = Psbt.parse(signed.signed_payload)
        # Raises unless the transaction and the amounts are unchanged, and every new signature verifies.
        assert_signatures_only(asked, returned)
        # The paths are only hints: a key counts if the pinned root derives it, below the requested account.
        ours = {derive(path) for path in set(signed.paths) if path[: len(account)] == tuple(account)}
        inputs = zip(asked.inputs, returned.inputs, strict=True)
        if returned.inputs == asked.inputs:
            return False
        if not all(_adds_only_ours(asked, index, before, after, ours) for index, (before, after) in enumerate(inputs)):
            return False
        return not signed.final_transaction or _is_final_form(signed.final_transaction, asked)

    return check


def _adds_only_ours(asked: Psbt, index: int, before: PsbtIn, after: PsbtIn, ours: set[bytes]) -> bool:
    """Whether an input's new signatures are by the given keys, and cover the whole transaction."""
    for key in after.partial_sigs.keys() - before.partial_sigs.keys():
        if key not in ours or not after.partial_sigs[key].endswith(_SIGHASH_ALL):
            return False
    if (signature := after.taproot_key_spend_signature) != before.taproot_key_spend_signature:
        spent = before.witness_utxo or prevouts(asked)[index]
        # A Taproot script is OP_1 and a push of the output key.
        spent_key, merkle_root = spent.script_pub_key.script[2:], before.taproot_merkle_root
        if signature[_SCHNORR_BYTES:] not in (b"", _SIGHASH_ALL):
            return False
        if not any(output_key(key, merkle_root) == spent_key for key in ours):
            return False
    signatures = {
        "partial_sigs": before.partial_sigs,
        "taproot_key_spend_signature": before.taproot_key_spend_signature,
    }
    return replace(after, **signatures) == before  # type: ignore[arg-type]


def _is_final_form(raw: bytes, asked: Psbt) -> bool:
    final = Tx.parse(raw)
    verify_transaction(prevouts(asked), final)
    for spend in final.vin:
        spend.script_sig, spend.script_witness = b"", Witness()
    return final.serialize(include_witness=False) == asked.tx.serialize(include_witness=False)


def message_check(message: bytes, address: str) -> Callable[[Signed], bool]:
    try:
        b32.witness_from_address(address)
    except (BTClibException, ValueError):
        raise UsageError(f"`{address}` is not a P2WPKH or P2TR address; see `tally key address`") from None
    return lambda signed: bip322.verify(message, address, bip322.Sig(Witness.parse(signed.signed_payload)))
