//! The input file, which the import reads twice. An OpenPGP message is decrypted on the way.
//!
//! The first pass records a hash of each block of the file. The second pass compares each block before it uses any of
//! its bytes, so no row of a changed file is sent. The first pass's checks thus also hold for the second, including
//! the integrity check, which `gpg` can make only after it has written all of the plaintext.

use super::gpg::{self, Decryption};
use sha2::{Digest as _, Sha256};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tally_cli_support::output::UsageError;
use tally_domain::Digest;
use zeroize::Zeroizing;

/// The length of a block. The hashes of a file of 1 GiB take 512 KiB.
const BLOCK_BYTES: usize = 64 * 1024;

/// The number of bytes in which the start of an OpenPGP message is looked for. An armored one may follow empty lines.
const START_BYTES: u64 = 4 * 1024;

/// An open input file.
pub struct Source {
    file: Arc<File>,
    /// The offset of the OpenPGP message, if the file is encrypted.
    message_start: Option<u64>,
}

/// The content that the first pass has read.
#[derive(Clone)]
pub struct Seen {
    /// The SHA-256 of the file, or of its OpenPGP message.
    pub digest: Digest,
    blocks: Arc<[Digest]>,
}

/// One pass over the plaintext. Its end is reported only if all checks have passed.
pub enum Pass {
    /// A file that is not encrypted.
    Plain(Box<Blocks>),
    /// The output of `gpg`.
    Decrypted(Box<Decryption<Blocks>>),
}

impl Source {
    /// Determines from its content whether a file is encrypted.
    ///
    /// # Errors
    /// [`UsageError`] if it is a message that `gpg` cannot read, or an I/O error.
    pub fn new(file: File) -> anyhow::Result<Self> {
        let mut start = Zeroizing::new(Vec::with_capacity(2 * START_BYTES as usize));
        (&file).take(START_BYTES).read_to_end(&mut start)?;
        Ok(Self { message_start: gpg::message_start(&start)?.map(|offset| offset as u64), file: Arc::new(file) })
    }

    /// Whether the file is an OpenPGP message.
    pub fn is_encrypted(&self) -> bool {
        self.message_start.is_some()
    }

    /// Starts a pass. `seen` is the result of the first pass, if this is the second. `gpg` is the command without
    /// arguments, and `position` follows the number of bytes read.
    ///
    /// # Errors
    /// [`UsageError`] if `gpg` cannot be started.
    pub fn read(&self, seen: Option<&Seen>, gpg: Command, position: Arc<AtomicU64>) -> Result<Pass, UsageError> {
        let blocks = Blocks {
            file: self.file.clone(),
            offset: self.message_start.unwrap_or(0),
            position,
            expected: seen.map(|seen| seen.blocks.clone()),
            hash: Sha256::new(),
            hashes: Vec::new(),
            block: Zeroizing::new(vec![0; BLOCK_BYTES]),
            unread: 0..0,
            is_last: false,
        };
        Ok(if self.is_encrypted() {
            Pass::Decrypted(Decryption::start(gpg, blocks)?.into())
        } else {
            Pass::Plain(blocks.into())
        })
    }
}

impl Pass {
    /// Reads the rest of the file, and returns what the pass has seen.
    ///
    /// # Errors
    /// [`UsageError`] if the decryption failed, or an I/O error.
    pub fn finish(self) -> anyhow::Result<Seen> {
        let mut blocks = match self {
            Self::Plain(blocks) => *blocks,
            Self::Decrypted(decryption) => decryption.finish()?,
        };
        while blocks.next_block()? {}
        Ok(Seen { digest: Digest(blocks.hash.finalize().into()), blocks: blocks.hashes.into() })
    }
}

impl Read for Pass {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(blocks) => blocks.read(buffer),
            Self::Decrypted(decryption) => decryption.read(buffer),
        }
    }
}

/// Reads the bytes of the file in blocks. The last block is shorter than the others, and may be empty.
pub struct Blocks {
    file: Arc<File>,
    offset: u64,
    position: Arc<AtomicU64>,
    expected: Option<Arc<[Digest]>>,
    hash: Sha256,
    /// The hash of the file up to the end of each block.
    hashes: Vec<Digest>,
    block: Zeroizing<Vec<u8>>,
    unread: std::ops::Range<usize>,
    is_last: bool,
}

impl Blocks {
    /// Reads and checks a block. Returns false if there is none left.
    fn next_block(&mut self) -> io::Result<bool> {
        if self.is_last {
            return Ok(false);
        }
        let mut length = 0;
        while let Some(free) = self.block.get_mut(length..).filter(|free| !free.is_empty()) {
            match self.file.read_at(free, self.offset + length as u64) {
                Ok(0) => break,
                Ok(bytes) => length += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.hash.update(self.block.get(..length).unwrap_or_default());
        let digest = Digest(self.hash.clone().finalize().into());
        if self.expected.as_ref().is_some_and(|expected| expected.get(self.hashes.len()) != Some(&digest)) {
            return Err(io::Error::other(
                "the file changed while it was read; restore it, or import it with new --out and --rejects files",
            ));
        }
        self.hashes.push(digest);
        self.unread = 0..length;
        self.is_last = length < BLOCK_BYTES;
        self.offset += length as u64;
        self.position.store(self.offset, Ordering::Relaxed);
        Ok(true)
    }
}

impl Read for Blocks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() {
            self.next_block()?;
        }
        let bytes = self.block.get(self.unread.clone()).unwrap_or_default().read(buffer)?;
        self.unread.start += bytes;
        Ok(bytes)
    }
}
