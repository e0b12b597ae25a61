//! Whether bytes are a transaction of Solana. That chain has no prefix for messages: an Ed25519 signature over these bytes
//! moves what the key's address holds, whatever it was meant for. Only the frame is read, as validators do before they look at
//! what is called (`solana-message`: `deserialize` and `sanitize`; SIMD-0385 for version 1).

use crate::{ChainError, Decoded, ToSign};

/// The first byte of a message with a version has this bit; without it, it is the number of signers.
const VERSIONED: u8 = 0x80;

/// Most bytes of a transaction, signatures included: a packet (`PACKET_DATA_SIZE`), and for version 1 SIMD-0385.
const TRANSACTION_MAX_BYTES: usize = 1232;
const V1_MAX_BYTES: usize = 4096;

const SIGNATURE_BYTES: usize = 64;
const KEY_BYTES: usize = 32;

/// Refuses to have a transaction of Solana signed by Ed25519. The same in every edition: no node should ever have
/// signed one.
pub(crate) fn is_none(decoded: Decoded) -> Result<Decoded, ChainError> {
    let sends = decoded.jobs.iter().any(|job| matches!(&job.to_sign, ToSign::Message(bytes) if is_transaction(bytes)));
    if sends { Err(ChainError::SolanaTransaction) } else { Ok(decoded) }
}

/// Whether validators would take these bytes for the message of a transaction.
fn is_transaction(content: &[u8]) -> bool {
    let rest = Rest(content);
    match content.first() {
        Some(first) if first & VERSIONED == 0 => packet(rest, 0),
        Some(&VERSIONED) => packet(Rest(content.get(1..).unwrap_or_default()), 1),
        Some(0x81) => v1(Rest(content.get(1..).unwrap_or_default())).is_some(),
        Some(_) | None => false,
    }
}

fn packet(rest: Rest<'_>, version_bytes: usize) -> bool {
    let signers = rest.0.first().copied().map_or(0, usize::from);
    // One byte says how many signatures come before the message.
    let whole = 1 + signers * SIGNATURE_BYTES + version_bytes + rest.0.len();
    whole <= TRANSACTION_MAX_BYTES && unversioned(rest, version_bytes > 0).is_some()
}

/// Signers, accounts, blockhash and instructions; with a version also the tables in which further accounts are looked up.
fn unversioned(mut rest: Rest<'_>, has_tables: bool) -> Option<()> {
    let header = rest.header()?;
    let accounts = rest.compact()?;
    header.fits(accounts)?;
    rest.take(accounts * KEY_BYTES + KEY_BYTES)?;
    let mut named = 0;
    for _ in 0..rest.compact()? {
        // The first account pays the fee, and is no program.
        let program = usize::from(rest.byte()?);
        let called = rest.counted()?;
        named = called.iter().copied().map(usize::from).fold(named, usize::max);
        rest.counted()?;
        (program != 0 && program < accounts).then_some(())?;
    }
    let mut looked_up = 0;
    if has_tables {
        for _ in 0..rest.compact()? {
            rest.take(KEY_BYTES)?;
            looked_up += rest.counted()?.len() + rest.counted()?.len();
        }
    }
    (named < accounts + looked_up && rest.0.is_empty()).then_some(())
}

/// SIMD-0385. Which accounts the instructions name is not looked at: such bytes are for nothing else, valid or not.
fn v1(mut rest: Rest<'_>) -> Option<()> {
    let message_bytes = 1 + rest.0.len();
    let header = rest.header()?;
    let settings = u32::from_le_bytes(*rest.take(4)?.first_chunk()?);
    rest.take(KEY_BYTES)?;
    let (instructions, accounts) = (rest.byte()?, usize::from(rest.byte()?));
    header.fits(accounts)?;
    rest.take(accounts * KEY_BYTES + usize::try_from(settings.count_ones()).ok()? * 4)?;
    let mut payloads = 0;
    for _ in 0..instructions {
        let [_program, called, low, high] = *rest.take(4)?.first_chunk()?;
        payloads += usize::from(called) + usize::from(u16::from_le_bytes([low, high]));
    }
    let whole = message_bytes + usize::from(header.signers) * SIGNATURE_BYTES;
    (rest.0.len() == payloads && whole <= V1_MAX_BYTES).then_some(())
}

/// How many accounts sign, and how many are only read.
struct Header {
    signers: u8,
    read_signers: u8,
    read_others: u8,
}

impl Header {
    /// Whether the numbers fit together. The account that pays the fee signs and is written to.
    fn fits(&self, accounts: usize) -> Option<()> {
        let named = usize::from(self.signers) + usize::from(self.read_others);
        (self.read_signers < self.signers && named <= accounts).then_some(())
    }
}

/// What has not been read yet.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1)?.first().copied()
    }

    fn header(&mut self) -> Option<Header> {
        let [signers, read_signers, read_others] = *self.take(3)?.first_chunk()?;
        Some(Header { signers, read_signers, read_others })
    }

    /// A number up to 65,535 in one to three bytes, seven bits each, the lowest first, in its shortest form.
    fn compact(&mut self) -> Option<usize> {
        let mut number = 0;
        for shift in [0, 7, 14] {
            let byte = self.byte()?;
            number |= usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                let is_shortest = byte != 0 || shift == 0;
                return (is_shortest && number <= usize::from(u16::MAX)).then_some(number);
            }
        }
        None
    }

    /// Bytes after their number.
    fn counted(&mut self) -> Option<&'a [u8]> {
        let count = self.compact()?;
        self.take(count)
    }
}
