//! The paper format of a custodian's recovery share: Bech32m (BIP-350), whose checksum detects any four wrong
//! characters.

use crate::error::{RecoveryError, text};
use bech32::primitives::decode::CheckedHrpstring;
use bech32::{Bech32m, Hrp};
use tally_domain::{Digest, SecretBytes};
use zeroize::Zeroizing;

/// The maximum size of a recovery share file: one line, plus a page of comments.
pub const RECOVERY_SHARE_FILE_MAX_BYTES: usize = 16 * 1024;

const HRP: &str = "tallypart";
const ALPHABET: &[u8; 32] = b"qpzry9x8gf2tvdw0s3jn54khce6mua7l";

/// Characters after `tallypart1`: 60 for the key's id, the number and the value, and 6 for the checksum.
const DATA_CHARS: usize = 66;

/// The number of characters in each printed group.
const GROUP_CHARS: usize = 6;

pub struct RecoveryShare {
    pub(crate) short_key_id: u32,
    pub(crate) number: u8,
    pub(crate) value: Zeroizing<[u8; 32]>,
}

impl RecoveryShare {
    /// Parses a recovery share, ignoring case, spaces, hyphens and line breaks. `#` starts a comment. The alphabet has
    /// no `o`, `i`, `1` or `b`, so they are read as the `0`, `l` and `6` that they resemble.
    ///
    /// # Errors
    /// [`RecoveryError::RecoveryShareMistyped`], with the group if a single typo explains it; `RecoveryShareLength`,
    /// `NotARecoveryShare`.
    pub fn parse(file: &[u8]) -> Result<Self, RecoveryError> {
        let text = Zeroizing::new(text(file, RECOVERY_SHARE_FILE_MAX_BYTES)?.into_owned());
        let lines = text.split(['\n', '\r']).filter_map(|line| line.split('#').next());
        let mut normalized = Zeroizing::new(Vec::with_capacity(text.len()));
        normalized.extend(lines.flat_map(str::chars).filter(|c| c.is_alphanumeric()).map(|c| {
            match c.to_ascii_lowercase() {
                'o' => b'0',
                'i' | '1' => b'l',
                'b' => b'6',
                c => u8::try_from(c).unwrap_or(b'?'),
            }
        }));
        let data = normalized.strip_prefix(b"tallypartl").ok_or(RecoveryError::NotARecoveryShare)?;
        if data.len() != DATA_CHARS {
            return Err(RecoveryError::RecoveryShareLength { found: data.len(), expected: DATA_CHARS });
        }
        Self::decode(data).ok_or_else(|| RecoveryError::RecoveryShareMistyped {
            group: find_typo(data).map(|position| position / GROUP_CHARS + 1),
        })
    }

    fn decode(data: &[u8]) -> Option<Self> {
        let encoded = Zeroizing::new([HRP.as_bytes(), b"1", data].concat());
        let checked = CheckedHrpstring::new::<Bech32m>(std::str::from_utf8(&encoded).ok()?).ok()?;
        let mut bytes = Zeroizing::new([0; 37]);
        bytes.iter_mut().zip(checked.byte_iter()).for_each(|(to, byte)| *to = byte);
        let [a, b, c, d, number, value @ ..] = &*bytes;
        Some(Self {
            short_key_id: u32::from_be_bytes([*a, *b, *c, *d]),
            number: *number,
            value: Zeroizing::new(*value),
        })
    }

    /// The line to write down: `tallypart1` and eleven groups.
    ///
    /// # Errors
    /// [`RecoveryError::Library`].
    pub fn to_text(&self) -> Result<SecretBytes, RecoveryError> {
        let mut encoded = Zeroizing::new(String::with_capacity(2 * DATA_CHARS));
        bech32::encode_lower_to_fmt::<Bech32m, String>(&mut encoded, Hrp::parse_unchecked(HRP), &self.bytes())
            .map_err(|_| RecoveryError::Library)?;
        let (prefix, data) = encoded.as_bytes().split_at_checked(HRP.len() + 1).ok_or(RecoveryError::Library)?;
        let groups: Vec<&[u8]> = std::iter::once(prefix).chain(data.chunks(GROUP_CHARS)).collect();
        Ok(SecretBytes::new(groups.join(&b' ')))
    }

    /// The recovery share's number, from 1.
    pub fn number(&self) -> u8 {
        self.number
    }

    /// Whether the recovery share claims to belong to this recovery key.
    pub fn belongs_to(&self, key: Digest) -> bool {
        self.short_key_id == crate::key::short_id(key)
    }

    /// The digest of this recovery share. The key's file stores it, so that a wrong share can be identified.
    pub(crate) fn digest(&self) -> Digest {
        Digest::of(&self.bytes())
    }

    fn bytes(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new([&self.short_key_id.to_be_bytes()[..], &[self.number], &self.value[..]].concat())
    }
}

/// Locates one wrong character, or two swapped ones. BIP-173 advises pointing out the error and not correcting it.
fn find_typo(data: &[u8]) -> Option<usize> {
    let decodes_after = |change: &dyn Fn(&mut [u8])| {
        let mut candidate = Zeroizing::new(data.to_vec());
        change(&mut candidate);
        RecoveryShare::decode(&candidate).is_some()
    };
    (0..data.len()).find(|&position| {
        ALPHABET
            .iter()
            .any(|c| decodes_after(&|candidate| candidate.get_mut(position).into_iter().for_each(|place| *place = *c)))
            || (position + 1 < data.len() && decodes_after(&|candidate| candidate.swap(position, position + 1)))
    })
}
