//! Parses the wire format of a Solana message, the signed part of a transaction. It follows the structural checks that
//! validators make before they interpret any instruction (`solana-message`: `deserialize` and `sanitize`).

pub(super) mod version_one;

/// This bit is set in the first byte of a versioned message. In a legacy message, that byte is the number of signers.
const VERSIONED: u8 = 0x80;

/// Maximum size of a legacy or version 0 transaction, including signatures: one packet (`PACKET_DATA_SIZE`).
pub(super) const TRANSACTION_MAX_BYTES: usize = 1232;

pub(super) const SIGNATURE_BYTES: usize = 64;
const KEY_BYTES: usize = 32;

/// An account's address: a public key, or a hash.
pub(super) type Key = [u8; KEY_BYTES];

/// A message of any version.
pub(super) struct Message<'a> {
    /// The whole message, which is the signing input.
    pub(super) bytes: &'a [u8],
    /// A prefix of `accounts`. The first signer pays the fee.
    pub(super) signers: &'a [Key],
    pub(super) accounts: &'a [Key],
    pub(super) instructions: Vec<Instruction<'a>>,
    /// Whether further accounts are looked up in tables on the chain.
    pub(super) has_tables: bool,
    /// The settings of version 1. Earlier versions have instructions of the Compute Budget program instead.
    pub(super) config: Option<version_one::Config>,
}

/// The address of the System program.
pub(super) const SYSTEM: Key = [0; KEY_BYTES];

/// One call of a program.
pub(super) struct Instruction<'a> {
    pub(super) program: &'a Key,
    /// Indices into the message's accounts, followed by the accounts from address lookup tables.
    pub(super) accounts: &'a [u8],
    pub(super) data: &'a [u8],
}

/// Whether validators would take these bytes for the message of a transaction.
pub(super) fn is_transaction(content: &[u8]) -> bool {
    Message::read(content).is_some() || version_one::is_message(content)
}

impl<'a> Message<'a> {
    /// Reads a whole legacy message, or one of version 0, which also has tables.
    pub(super) fn read(bytes: &'a [u8]) -> Option<Self> {
        let (mut rest, is_versioned) = match bytes.split_first()? {
            (&VERSIONED, rest) => (Cursor(rest), true),
            (first, _) => (first & VERSIONED == 0).then_some((Cursor(bytes), false))?,
        };
        let header = rest.header()?;
        // One byte says how many signatures come before the message.
        (1 + usize::from(header.signers) * SIGNATURE_BYTES + bytes.len() <= TRANSACTION_MAX_BYTES).then_some(())?;
        let count = rest.compact_u16()?;
        header.validate(count)?;
        let (accounts, _) = rest.take(count * KEY_BYTES)?.as_chunks();
        let _blockhash = rest.take(KEY_BYTES)?;
        let mut instructions = Vec::new();
        for _ in 0..rest.compact_u16()? {
            // The first account pays the fee and cannot be a program.
            let program = rest.byte().filter(|index| *index != 0).and_then(|index| accounts.get(usize::from(index)))?;
            instructions.push(Instruction {
                program,
                accounts: rest.length_prefixed()?,
                data: rest.length_prefixed()?,
            });
        }
        let tables = if is_versioned { rest.compact_u16()? } else { 0 };
        let mut looked_up = 0;
        for _ in 0..tables {
            rest.take(KEY_BYTES)?;
            looked_up += rest.length_prefixed()?.len() + rest.length_prefixed()?.len();
        }
        let mut account_indices = instructions.iter().flat_map(|instruction| instruction.accounts);
        (account_indices.all(|index| usize::from(*index) < count + looked_up) && rest.0.is_empty()).then_some(())?;
        let signers = accounts.get(..header.signers.into())?;
        Some(Self { bytes, signers, accounts, instructions, has_tables: tables > 0, config: None })
    }

    /// The accounts of an instruction, in order. One from a lookup table is `None`, because only the chain knows it.
    pub(super) fn accounts_of(&self, instruction: &Instruction<'_>) -> impl Iterator<Item = Option<Key>> {
        instruction.accounts.iter().map(|index| self.accounts.get(usize::from(*index)).copied())
    }

    /// Whether validators take the blockhash for a durable nonce: the first instruction is `AdvanceNonceAccount`. They
    /// ignore any further data and accounts of that instruction.
    pub(super) fn has_durable_nonce(&self) -> bool {
        self.instructions.first().is_some_and(|first| *first.program == SYSTEM && first.data.starts_with(&[4, 0, 0, 0]))
    }
}

/// How many accounts sign, and how many are only read.
struct Header {
    signers: u8,
    readonly_signed: u8,
    readonly_unsigned: u8,
}

impl Header {
    /// Checks that the header's counts do not exceed the number of accounts, and that a writable signer exists to pay
    /// the fee.
    fn validate(&self, accounts: usize) -> Option<()> {
        let min_accounts = usize::from(self.signers) + usize::from(self.readonly_unsigned);
        (self.readonly_signed < self.signers && min_accounts <= accounts).then_some(())
    }
}

/// The unread bytes.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1)?.first().copied()
    }

    fn header(&mut self) -> Option<Header> {
        let [signers, readonly_signed, readonly_unsigned] = *self.take(3)?.first_chunk()?;
        Some(Header { signers, readonly_signed, readonly_unsigned })
    }

    /// A number up to 65,535 in one to three bytes, seven bits each, the lowest first, in its shortest form.
    fn compact_u16(&mut self) -> Option<usize> {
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

    /// Reads length-prefixed bytes.
    fn length_prefixed(&mut self) -> Option<&'a [u8]> {
        let count = self.compact_u16()?;
        self.take(count)
    }
}
