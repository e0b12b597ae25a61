"""Verifies Bitcoin results, and derives keys and addresses. Needs `tigertally[bitcoin]`."""

import functools
from collections.abc import Callable, Sequence

from btclib import b32
from btclib.exceptions import BTClibException
from btclib.key import PubKeyData
from btclib.script.witness import Witness
from btclib_wallet import bip322
from btclib_wallet.bip32 import BIP32KeyData, derive_
from btclib_wallet.psbt import Psbt

from ._psbt import Spend
from ._public_keys import compressed, secp256k1_point
from .errors import UsageError
from .intent import checked_path
from .results import Signed

# An input has at most 16 keys. The bound limits the derivations that a node can cause.
_KEYS_PER_INPUT_MAX = 16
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

    # The inputs of a sweep share their parent keys.
    @functools.cache
    def child(path: tuple[int, ...]) -> BIP32KeyData:
        return derive_(child(path[:-1]), [path[-1]]) if path else xpub

    return lambda path: child(tuple(checked_path(path))).key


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
        # The paths are only hints: a key counts if the pinned root derives it, below the requested account.
        paths = set(signed.paths[: _KEYS_PER_INPUT_MAX * len(asked.inputs)])
        spend = Spend(asked, {derive(path) for path in paths if path[: len(account)] == tuple(account)})
        final = signed.final_transaction
        return spend.is_signed_in(signed.signed_payload) and (not final or spend.is_completed_by(final))

    return check


def message_check(message: bytes, address: str) -> Callable[[Signed], bool]:
    try:
        b32.witness_from_address(address)
    except (BTClibException, ValueError):
        raise UsageError(f"`{address}` is not a P2WPKH or P2TR address; see `tally key address`") from None
    return lambda signed: bip322.verify(message, address, bip322.Sig(Witness.parse(signed.signed_payload)))
