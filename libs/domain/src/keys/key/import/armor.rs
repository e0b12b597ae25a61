//! The text form of all import files: a protobuf message and a checksum, in Base64 between two marker lines.

use super::BadImport;
use crate::base::digest::Digest;
use crate::base::text;
use crate::request::intent::decode_canonical;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost::Message;

/// Largest file. A request for 16 nodes has about 55 KB at most, and four times that in UTF-32.
pub const FILE_MAX_BYTES: usize = 256 * 1024;

/// The bytes that fill a line of 64 characters.
const LINE_BYTES: usize = 48;

/// One kind of file.
pub(super) struct Armor {
    label: &'static str,
    description: &'static str,
}

pub(super) const REQUEST: Armor =
    Armor { label: "TALLY IMPORT REQUEST", description: "a request file, as written by `tally key import-request`" };

pub(super) const SPLIT: Armor =
    Armor { label: "TALLY SPLIT KEY", description: "a split file, as written by `tally-recover split`" };

pub(super) const HSM_REQUEST: Armor = Armor {
    label: "TALLY HSM IMPORT REQUEST",
    description: "a request file, as written by `tally key import-request --backing hsm`",
};

pub(super) const WRAPPED_KEY: Armor =
    Armor { label: "TALLY WRAPPED KEY", description: "a wrapped key file, as written by `tally-recover wrap`" };

impl Armor {
    /// The checksum reveals damage on the way between machines. It does not protect against tampering.
    pub(super) fn write(&self, message: &impl Message) -> String {
        let mut bytes = message.encode_to_vec();
        bytes.extend(Digest::of(&bytes).0);
        let lines: Vec<_> = bytes.chunks(LINE_BYTES).map(|line| BASE64_STANDARD.encode(line)).collect();
        format!("-----BEGIN {0}-----\n{1}\n-----END {0}-----\n", self.label, lines.join("\n"))
    }

    pub(super) fn read<M: Message + Default>(&self, file: &[u8]) -> Result<M, BadImport> {
        if file.len() > FILE_MAX_BYTES {
            return Err(BadImport::TooLarge);
        }

        let text = text::read(file)?;
        let begin = format!("-----BEGIN {}-----", self.label);
        let (_, rest) = text.split_once(&begin).ok_or(BadImport::OtherFile { expected: self.description })?;

        let decode = || {
            let (body, after) = rest.split_once(&format!("-----END {}-----", self.label))?;
            let bytes = BASE64_STANDARD.decode(body.split_whitespace().collect::<String>()).ok()?;
            let (message, checksum) = bytes.split_last_chunk()?;
            let is_intact = Digest::of(message).0 == *checksum && !after.contains(&begin);
            decode_canonical(message).ok().filter(|_| is_intact)
        };
        decode().ok_or(BadImport::Damaged)
    }
}
