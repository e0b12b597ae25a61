"""Checks a signed PSBT against the one that was sent. Needs `tigertally[bitcoin]`.

btclib's own check hashes the whole transaction again for each input, which takes minutes for a large sweep.
"""

from btclib.hashes import hash160
from btclib.script import sig_hash
from btclib.script.engine import verify_transaction
from btclib.script.script_pub_key import is_p2sh, is_p2tr, is_p2wpkh, is_p2wsh
from btclib.script.taproot import output_pubkey_from_merkle_root_var
from btclib.script.witness import Witness
from btclib.tx import Tx
from btclib_wallet.psbt import Psbt, PsbtIn, prevouts
from ecc.ecc import dsa, ssa

_SIGHASH_ALL = bytes([sig_hash.ALL])
_SCHNORR_BYTES = 64
# A witness program follows its version and its length.
_PROGRAM_AT = 2
# Anybody can spend a pay-to-anchor output, with an empty witness.
_ANCHOR = bytes.fromhex("51024e73")
# The bits of PSBT_GLOBAL_TX_MODIFIABLE that a signer clears (BIP-370).
_MODIFIABLE_BITS = 0b11


def output_key(internal_key: bytes, merkle_root: bytes = b"") -> bytes:
    """The Taproot output key (BIP-341) of a compressed public key."""
    return output_pubkey_from_merkle_root_var(internal_key[1:], merkle_root)[0]


class Spend:
    """The caller's PSBT, from which all amounts and scripts are taken, and the compressed keys that may sign it."""

    def __init__(self, asked: Psbt, keys: set[bytes]) -> None:
        self._asked, self._keys, self._tx, self._coins = asked, keys, asked.tx, prevouts(asked)
        self._hashes = sig_hash.PrecomputedTxData(self._tx, self._coins)
        self._by_x = {key[1:]: key for key in keys}
        self._output_keys: dict[bytes, set[bytes]] = {}

    def is_signed_in(self, psbt: bytes) -> bool:
        """Whether `psbt` is the caller's with more signatures, each of them valid and made by one of the keys."""
        returned = Psbt.parse(psbt)
        if returned.inputs == self._asked.inputs:
            return False
        for index, (before, after) in enumerate(zip(self._asked.inputs, returned.inputs, strict=True)):
            if not self._adds_only_ours(index, before, after):
                return False
            after.partial_sigs = before.partial_sigs
            after.taproot_key_spend_signature = before.taproot_key_spend_signature
        if (flags := self._asked.tx_modifiable) and returned.tx_modifiable == flags & ~_MODIFIABLE_BITS:
            returned.tx_modifiable = flags
        return returned == self._asked

    def is_completed_by(self, raw: bytes) -> bool:
        """Whether a raw transaction is the caller's, and can spend its coins."""
        final = Tx.parse(raw)
        verify_transaction(self._coins, final)
        for coin, spend in zip(self._coins, final.vin, strict=True):
            # Consensus allows any witness here, but the network does not relay it.
            if coin.script_pub_key.script == _ANCHOR and spend.script_witness.stack:
                return False
            spend.script_sig, spend.script_witness = b"", Witness()
        return final.serialize(include_witness=False) == self._tx.serialize(include_witness=False)

    def _adds_only_ours(self, index: int, before: PsbtIn, after: PsbtIn) -> bool:
        if not before.partial_sigs.items() <= after.partial_sigs.items():
            return False
        added = after.partial_sigs.items() - before.partial_sigs.items()
        if not all(self._is_ecdsa(index, key, signature) for key, signature in added):
            return False
        signature = after.taproot_key_spend_signature
        return signature == before.taproot_key_spend_signature or self._is_schnorr(index, signature)

    def _is_ecdsa(self, index: int, key: bytes, signature: bytes) -> bool:
        spent, coin = self._asked.inputs[index], self._coins[index]
        script = coin.script_pub_key.script
        if is_p2sh(script):
            # Only P2SH-P2WPKH can be spent without a redeem script in the PSBT.
            script = spent.redeem_script or b"\x00\x14" + hash160(key)
        if is_p2wpkh(script) or is_p2wsh(script):
            code = spent.witness_script if is_p2wsh(script) else b"\x76\xa9\x14" + script[_PROGRAM_AT:] + b"\x88\xac"
            digest = sig_hash.segwit_v0(code, self._tx, index, sig_hash.ALL, coin.value, self._hashes)
        else:
            digest = sig_hash.legacy(script, self._tx, index, sig_hash.ALL)
        return key in self._keys and signature.endswith(_SIGHASH_ALL) and dsa.verify_(digest, key, signature[:-1])

    def _is_schnorr(self, index: int, signature: bytes) -> bool:
        script, suffix = self._coins[index].script_pub_key.script, signature[_SCHNORR_BYTES:]
        key = script[_PROGRAM_AT:]
        # A signature that has no byte for its type covers the whole transaction, as one with SIGHASH_ALL does.
        if not is_p2tr(script) or suffix not in (b"", _SIGHASH_ALL) or not self._owns(self._asked.inputs[index], key):
            return False
        digest = sig_hash.taproot(self._tx, index, self._coins, int.from_bytes(suffix), 0, b"", b"", self._hashes)
        return ssa.verify_(digest, key, signature[:_SCHNORR_BYTES])

    def _owns(self, spent: PsbtIn, key: bytes) -> bool:
        merkle_root = spent.taproot_merkle_root
        if internal := self._by_x.get(spent.taproot_internal_key):
            return output_key(internal, merkle_root) == key
        if merkle_root not in self._output_keys:
            self._output_keys[merkle_root] = {output_key(ours, merkle_root) for ours in self._keys}
        return key in self._output_keys[merkle_root]
