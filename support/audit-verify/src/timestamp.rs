//! RFC 3161 time stamps: the request, and the fields of a response that show what was stamped.
//!
//! Nothing here verifies the authority's signature or certificate. `openssl ts -verify` does that.

use tally_audit::witness::TIMESTAMP_MAX_BYTES;
use tally_domain::{Digest, UnixMillis};

/// DER tags.
const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const EXPLICIT_0: u8 = 0xa0;

/// The object identifiers `id-sha256`, `id-signedData` and `id-ct-TSTInfo`.
const SHA256: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x01";
const SIGNED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";
const TST_INFO: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x10\x01\x04";

/// Why a response is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadTimestamp {
    /// It cannot be parsed.
    #[error("the response is not an RFC 3161 time stamp in DER, of at most {} bytes", TIMESTAMP_MAX_BYTES)]
    Form,
    /// Its `PKIStatus` is neither `granted` nor `grantedWithMods`.
    #[error("the time-stamp authority has refused the request, with status {0}")]
    Refused(u8),
    /// It has another message imprint.
    #[error("the time stamp is for other data than the checkpoint")]
    Imprint,
    /// It has another nonce, or none.
    #[error("the time stamp does not have the nonce of the request")]
    Nonce,
}

/// A request for a time stamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    imprint: Digest,
    nonce: [u8; 8],
}

impl Request {
    /// A request to stamp `data`. The nonce is derived from `random`.
    pub fn new(data: &[u8], random: u64) -> Self {
        // With the top bits 01, these eight bytes are the shortest encoding of a positive integer.
        Self { imprint: Digest::of(data), nonce: ((random >> 2) | (1 << 62)).to_be_bytes() }
    }

    /// The `TimeStampReq`. It asks for the authority's certificate, so that a verifier needs only the root.
    pub fn to_der(&self) -> Vec<u8> {
        let version = [INTEGER, 1, 1];
        let algorithm = [[SEQUENCE, 13, OID, 9].as_slice(), SHA256, b"\x05\x00"].concat();
        let imprint = [[SEQUENCE, 49].as_slice(), &algorithm, &[OCTET_STRING, 32], &self.imprint.0].concat();
        let wants_certificate = [BOOLEAN, 1, 0xff];
        [[SEQUENCE, 67].as_slice(), &version, &imprint, &[INTEGER, 8], &self.nonce, &wants_certificate].concat()
    }

    /// Checks the status, imprint and nonce of a response, and returns the time that it states.
    ///
    /// # Errors
    /// [`BadTimestamp`].
    pub fn check(&self, response: &[u8]) -> Result<UnixMillis, BadTimestamp> {
        let info = read(response, &self.imprint)?;
        if info.nonce == Some(self.nonce.as_slice()) { Ok(info.time) } else { Err(BadTimestamp::Nonce) }
    }
}

/// Checks the status of a stored response and that it is about `data`, and returns the time that it states.
///
/// # Errors
/// [`BadTimestamp`].
pub fn stated_time(response: &[u8], data: &[u8]) -> Result<UnixMillis, BadTimestamp> {
    read(response, &Digest::of(data)).map(|info| info.time)
}

/// The fields of a `TSTInfo` that are checked.
struct Info<'a> {
    algorithm: &'a [u8],
    imprint: &'a [u8],
    time: UnixMillis,
    nonce: Option<&'a [u8]>,
}

fn read<'a>(response: &'a [u8], imprint: &Digest) -> Result<Info<'a>, BadTimestamp> {
    let mut file = Der(response);
    let fields = file.take(SEQUENCE).filter(|_| file.0.is_empty() && response.len() <= TIMESTAMP_MAX_BYTES);
    let mut fields = fields.ok_or(BadTimestamp::Form)?;
    match fields.take(SEQUENCE).and_then(|mut status| status.take(INTEGER)) {
        Some(Der([0 | 1])) => {}
        Some(Der([status])) => return Err(BadTimestamp::Refused(*status)),
        _ => return Err(BadTimestamp::Form),
    }
    let info = token_info(fields).ok_or(BadTimestamp::Form)?;
    if info.algorithm == SHA256 && info.imprint == imprint.0 { Ok(info) } else { Err(BadTimestamp::Imprint) }
}

fn token_info(mut response: Der<'_>) -> Option<Info<'_>> {
    let mut signed_data = response.content(SIGNED_DATA)?.take(SEQUENCE)?;
    let _version = signed_data.take(INTEGER)?;
    let _digest_algorithms = signed_data.take(SET)?;
    let mut info = signed_data.content(TST_INFO)?.take(OCTET_STRING)?.take(SEQUENCE)?;
    let _version = info.take(INTEGER)?;
    let _policy = info.take(OID)?;
    let mut message = info.take(SEQUENCE)?;
    let algorithm = message.take(SEQUENCE)?.take(OID)?.0;
    let imprint = message.take(OCTET_STRING)?.0;
    let _serial_number = info.take(INTEGER)?;
    let time = generalized_time(info.take(GENERALIZED_TIME)?.0)?;
    let _accuracy = info.take(SEQUENCE);
    let _ordering = info.take(BOOLEAN);
    Some(Info { algorithm, imprint, time, nonce: info.take(INTEGER).map(|nonce| nonce.0) })
}

/// Reads `YYYYMMDDhhmmss[.s...]Z`.
fn generalized_time(bytes: &[u8]) -> Option<UnixMillis> {
    let text = std::str::from_utf8(bytes).ok()?;
    let date = [text.get(..4)?, text.get(4..6)?, text.get(6..8)?].join("-");
    let time = [text.get(8..10)?, text.get(10..12)?, text.get(12..)?].join(":");
    UnixMillis::parse_utc(&format!("{date}T{time}"))
}

/// The unread elements of a DER value.
struct Der<'a>(&'a [u8]);

impl Der<'_> {
    /// Consumes the next element if it has this tag, and returns its contents.
    fn take(&mut self, tag: u8) -> Option<Self> {
        let (length, rest) = match self.0.strip_prefix(&[tag])? {
            [length @ 0..=0x7f, rest @ ..] | [0x81, length, rest @ ..] => (u16::from(*length), rest),
            [0x82, high, low, rest @ ..] => (u16::from_be_bytes([*high, *low]), rest),
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(length.into())?;
        self.0 = rest;
        Some(Self(contents))
    }

    /// Consumes a CMS `ContentInfo` of this type, and returns its content.
    fn content(&mut self, content_type: &[u8]) -> Option<Self> {
        let mut info = self.take(SEQUENCE)?;
        info.take(OID).filter(|oid| oid.0 == content_type)?;
        info.take(EXPLICIT_0)
    }
}
