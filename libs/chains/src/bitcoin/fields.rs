//! The types of a PSBT's fields, and the form that each must have (BIP-174, BIP-370, BIP-371). Unknown fields are
//! preserved but not interpreted.

use super::fault::{PsbtFault, PsbtPart};
use super::maps::{Map, compact_size};
use tally_domain::{Phrase, phrase};

pub(super) mod global {
    pub const UNSIGNED_TX: u8 = 0x00;
    pub const XPUB: u8 = 0x01;
    pub const TX_VERSION: u8 = 0x02;
    pub const FALLBACK_LOCKTIME: u8 = 0x03;
    pub const INPUT_COUNT: u8 = 0x04;
    pub const OUTPUT_COUNT: u8 = 0x05;
    pub const TX_MODIFIABLE: u8 = 0x06;
    pub const VERSION: u8 = 0xfb;
    /// A proprietary field of ours (0xfc, the identifier `tally`, subtype 0): the outpoint by which velocity limits
    /// identified the transaction that this one replaces, so that both count as one payment.
    pub const REPLACED_COIN: &[u8] = b"\xfc\x05tally\x00";
}

pub(super) mod input {
    pub const NON_WITNESS_UTXO: u8 = 0x00;
    pub const WITNESS_UTXO: u8 = 0x01;
    pub const PARTIAL_SIG: u8 = 0x02;
    pub const SIGHASH_TYPE: u8 = 0x03;
    pub const REDEEM_SCRIPT: u8 = 0x04;
    pub const WITNESS_SCRIPT: u8 = 0x05;
    pub const BIP32_DERIVATION: u8 = 0x06;
    pub const FINAL_SCRIPTSIG: u8 = 0x07;
    pub const FINAL_SCRIPTWITNESS: u8 = 0x08;
    pub const PREVIOUS_TXID: u8 = 0x0e;
    pub const OUTPUT_INDEX: u8 = 0x0f;
    pub const SEQUENCE: u8 = 0x10;
    pub const REQUIRED_TIME_LOCKTIME: u8 = 0x11;
    pub const REQUIRED_HEIGHT_LOCKTIME: u8 = 0x12;
    pub const TAP_KEY_SIG: u8 = 0x13;
    pub const TAP_SCRIPT_SIG: u8 = 0x14;
    pub const TAP_LEAF_SCRIPT: u8 = 0x15;
    pub const TAP_BIP32_DERIVATION: u8 = 0x16;
    pub const TAP_INTERNAL_KEY: u8 = 0x17;
    pub const TAP_MERKLE_ROOT: u8 = 0x18;
}

pub(super) mod output {
    pub const REDEEM_SCRIPT: u8 = 0x00;
    pub const WITNESS_SCRIPT: u8 = 0x01;
    pub const BIP32_DERIVATION: u8 = 0x02;
    pub const AMOUNT: u8 = 0x03;
    pub const SCRIPT: u8 = 0x04;
    pub const TAP_INTERNAL_KEY: u8 = 0x05;
    pub const TAP_TREE: u8 = 0x06;
    pub const TAP_BIP32_DERIVATION: u8 = 0x07;
}

/// Lock times below this are heights, and the others times.
const LOCKTIME_THRESHOLD: u32 = 500_000_000;

const SILENT_PAYMENTS: Phrase = phrase!("psbt.silent_payments", "silent payments (BIP-375)");
const MUSIG: Phrase = phrase!("psbt.musig", "MuSig2 (BIP-373)");

/// Checks the form of each known field of a map.
pub(super) fn check(part: PsbtPart, map: &Map<'_>, is_v2: bool) -> Result<(), PsbtFault> {
    for (kind, key, value) in map.records() {
        let (is_well_formed, is_v2_only) = match part {
            PsbtPart::Global => check_global(kind, key, value, is_v2)?,
            PsbtPart::Input(_) => check_input(kind, key, value)?,
            PsbtPart::Output(_) => check_output(kind, key, value)?,
        };
        // In version 0, the field types of version 2 count as unknown. The BIP-174 test vectors use one of them, with
        // key data, as an unknown field.
        let is_valid = if is_v2_only && !is_v2 { !key.is_empty() } else { is_well_formed };
        if !is_valid {
            return Err(PsbtFault::Field { kind });
        }
    }
    Ok(())
}

/// Whether a field is well-formed, and whether it exists only in version 2.
type FieldCheck = Result<(bool, bool), PsbtFault>;

fn check_global(kind: u8, key: &[u8], value: &[u8], is_v2: bool) -> FieldCheck {
    use global::*;
    let has_length = |bytes| key.is_empty() && value.len() == bytes;
    Ok(match kind {
        UNSIGNED_TX => (key.is_empty() && !is_v2, false),
        XPUB => (key.len() == 78 && is_origin(value), false),
        TX_VERSION | FALLBACK_LOCKTIME => (has_length(4), true),
        INPUT_COUNT | OUTPUT_COUNT => (key.is_empty() && matches!(compact_size(value), Some((_, []))), true),
        TX_MODIFIABLE => (has_length(1), true),
        VERSION => (has_length(4), false),
        0x07 | 0x08 => return Err(PsbtFault::Unsupported { what: SILENT_PAYMENTS }),
        0x09 => {
            return Err(PsbtFault::Unsupported {
                what: phrase!("psbt.message", "a message (BIP-322) in the form of a transaction"),
            });
        }
        _ => (true, false),
    })
}

fn check_input(kind: u8, key: &[u8], value: &[u8]) -> FieldCheck {
    use input::*;
    let has_length = |bytes| key.is_empty() && value.len() == bytes;
    let is_schnorr = matches!(value.len(), 64 | 65);
    let lock_time = number(value).filter(|_| key.is_empty());
    Ok(match kind {
        NON_WITNESS_UTXO | WITNESS_UTXO | REDEEM_SCRIPT | WITNESS_SCRIPT => (key.is_empty(), false),
        FINAL_SCRIPTSIG | FINAL_SCRIPTWITNESS => (key.is_empty(), false),
        PARTIAL_SIG => (is_key(key), false),
        SIGHASH_TYPE => (has_length(4), false),
        BIP32_DERIVATION => (is_key(key) && is_origin(value), false),
        PREVIOUS_TXID => (has_length(32), true),
        OUTPUT_INDEX | SEQUENCE => (has_length(4), true),
        REQUIRED_TIME_LOCKTIME => (matches!(lock_time, Some(LOCKTIME_THRESHOLD..)), true),
        REQUIRED_HEIGHT_LOCKTIME => (matches!(lock_time, Some(1..LOCKTIME_THRESHOLD)), true),
        TAP_KEY_SIG => (key.is_empty() && is_schnorr, false),
        TAP_SCRIPT_SIG => (key.len() == 64 && is_schnorr, false),
        TAP_LEAF_SCRIPT => (key.len() > 32 && key.len() % 32 == 1 && !value.is_empty(), false),
        TAP_BIP32_DERIVATION => (key.len() == 32 && taproot_origin(value).is_some(), false),
        TAP_INTERNAL_KEY | TAP_MERKLE_ROOT => (has_length(32), false),
        0x1a..=0x1c => return Err(PsbtFault::Unsupported { what: MUSIG }),
        0x1d | 0x1e => return Err(PsbtFault::Unsupported { what: SILENT_PAYMENTS }),
        _ => (true, false),
    })
}

fn check_output(kind: u8, key: &[u8], value: &[u8]) -> FieldCheck {
    use output::*;
    Ok(match kind {
        REDEEM_SCRIPT | WITNESS_SCRIPT | TAP_TREE => (key.is_empty(), false),
        BIP32_DERIVATION => (is_key(key) && is_origin(value), false),
        AMOUNT => (key.is_empty() && value.len() == 8, true),
        SCRIPT => (key.is_empty(), true),
        TAP_INTERNAL_KEY => (key.is_empty() && value.len() == 32, false),
        TAP_BIP32_DERIVATION => (key.len() == 32 && taproot_origin(value).is_some(), false),
        0x08 => return Err(PsbtFault::Unsupported { what: MUSIG }),
        0x09 | 0x0a => return Err(PsbtFault::Unsupported { what: SILENT_PAYMENTS }),
        _ => (true, false),
    })
}

/// Four bytes, little-endian.
pub(super) fn number(value: &[u8]) -> Option<u32> {
    value.try_into().ok().map(u32::from_le_bytes)
}

fn is_key(key: &[u8]) -> bool {
    matches!(key.len(), 33 | 65)
}

/// Whether the value is a BIP-32 key origin: a 4-byte fingerprint followed by 4-byte path indices.
fn is_origin(value: &[u8]) -> bool {
    !value.is_empty() && value.len().is_multiple_of(4)
}

/// Returns the fingerprint and path of a Taproot key, which follow the hashes of the script leaves that contain it.
pub(super) fn taproot_origin(value: &[u8]) -> Option<&[u8]> {
    let (leaves, rest) = compact_size(value)?;
    rest.get(leaves.checked_mul(32)?..).filter(|origin| is_origin(origin))
}
