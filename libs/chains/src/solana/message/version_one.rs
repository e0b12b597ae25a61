//! Parses messages of version 1 (SIMD-0385). Their signatures follow the message, their fee settings are fields and not
//! instructions, and they have no lookup tables.

use super::{Cursor, Instruction, KEY_BYTES, Key, Message, SIGNATURE_BYTES, VERSIONED};

const VERSION_BYTE: u8 = VERSIONED + 1;

/// The bounds beyond which validators refuse a transaction. The size includes the signatures.
pub(in crate::solana) const MAX_BYTES: usize = 4096;
pub(in crate::solana) const SIGNERS_MAX: usize = 12;
pub(in crate::solana) const ACCOUNTS_MAX: usize = 64;
pub(in crate::solana) const INSTRUCTIONS_MAX: usize = 64;

/// Each bit of the configuration mask stands for four bytes of values, in this order.
const PRIORITY_FEE: u32 = 0b11;
const COMPUTE_UNIT_LIMIT: u32 = 1 << 2;
const LOADED_DATA_LIMIT: u32 = 1 << 3;
const HEAP_SIZE: u32 = 1 << 4;
const VALUE_BYTES: usize = 4;

/// A requested heap is a multiple of the step, within the range.
const HEAP_STEP_BYTES: u32 = 1024;
const HEAP_BYTES: std::ops::RangeInclusive<u32> = 32 * 1024..=256 * 1024;

/// The settings that decide the fee. An absent one is zero.
#[derive(Clone, Copy)]
pub(in crate::solana) struct Config {
    /// The whole priority fee in lamports, not a price per compute unit.
    pub(in crate::solana) priority_fee: u64,
    pub(in crate::solana) compute_unit_limit: u32,
}

/// Bytes with the shape of a message. Validators may still refuse them.
pub(in crate::solana) struct Unchecked<'a> {
    bytes: &'a [u8],
    signers: usize,
    mask: u32,
    values: &'a [u8],
    accounts: &'a [Key],
    /// Each instruction's program, as an index into `accounts`, with its account indices and its data.
    instructions: Vec<(u8, &'a [u8], &'a [u8])>,
}

/// Whether the bytes have the shape of a message. Bytes of that shape have no other use, valid or not.
pub(super) fn is_message(bytes: &[u8]) -> bool {
    split(bytes).is_some_and(|(_, signatures)| signatures.is_empty())
}

/// Splits a transaction into its message and its signatures. A message alone has none.
pub(in crate::solana) fn split(bytes: &[u8]) -> Option<(Unchecked<'_>, &[u8])> {
    let mut rest = Cursor(bytes.strip_prefix(&[VERSION_BYTE])?);
    let header = rest.header()?;
    let mask = u32::from_le_bytes(*rest.take(4)?.first_chunk()?);
    let _blockhash = rest.take(KEY_BYTES)?;
    let instruction_count = usize::from(rest.byte()?);
    let account_count = usize::from(rest.byte()?);
    header.validate(account_count)?;

    let (accounts, _) = rest.take(account_count * KEY_BYTES)?.as_chunks();
    let values = rest.take(usize::try_from(mask.count_ones()).ok()? * VALUE_BYTES)?;

    let (headers, _) = rest.take(instruction_count * 4)?.as_chunks::<4>();
    let mut instructions = Vec::new();
    for [program, indices, low, high] in headers.iter().copied() {
        instructions.push((program, rest.take(indices.into())?, rest.take(u16::from_le_bytes([low, high]).into())?));
    }

    let signers = usize::from(header.signers);
    let signatures = rest.0;
    let bytes = bytes.get(..bytes.len() - signatures.len())?;
    let is_whole = [0, signers * SIGNATURE_BYTES].contains(&signatures.len());
    let message = Unchecked { bytes, signers, mask, values, accounts, instructions };
    (is_whole && bytes.len() + signers * SIGNATURE_BYTES <= MAX_BYTES).then_some((message, signatures))
}

impl<'a> Unchecked<'a> {
    /// Returns `None` if validators would refuse the message, or if it has a setting that this release does not know.
    pub(in crate::solana) fn check(self) -> Option<Message<'a>> {
        let Self { bytes, signers, mask, values, accounts, instructions } = self;
        (signers <= SIGNERS_MAX && accounts.len() <= ACCOUNTS_MAX && instructions.len() <= INSTRUCTIONS_MAX)
            .then_some(())?;

        let instruction = |(program, indices, data): (u8, &'a [u8], &'a [u8])| {
            // The first account pays the fee and cannot be a program.
            let program = accounts.get(usize::from(program)).filter(|_| program != 0)?;
            let has_accounts = indices.iter().all(|index| usize::from(*index) < accounts.len());
            has_accounts.then_some(Instruction { program, accounts: indices, data })
        };
        let instructions = instructions.into_iter().map(instruction).collect::<Option<_>>()?;

        let config = Some(config(mask, Cursor(values))?);
        Some(Message { bytes, signers: accounts.get(..signers)?, accounts, instructions, has_tables: false, config })
    }
}

fn config(mask: u32, mut values: Cursor<'_>) -> Option<Config> {
    // A setting that Solana adds later could be another fee.
    (mask & !(PRIORITY_FEE | COMPUTE_UNIT_LIMIT | LOADED_DATA_LIMIT | HEAP_SIZE) == 0).then_some(())?;

    let priority_fee = match mask & PRIORITY_FEE {
        0 => 0,
        PRIORITY_FEE => u64::from_le_bytes(*values.take(2 * VALUE_BYTES)?.first_chunk()?),
        _ => return None,
    };
    let mut value = |bit: u32, default: u32| match mask & bit {
        0 => Some(default),
        _ => Some(u32::from_le_bytes(*values.take(VALUE_BYTES)?.first_chunk()?)),
    };
    let compute_unit_limit = value(COMPUTE_UNIT_LIMIT, 0)?;
    let _loaded_data_limit = value(LOADED_DATA_LIMIT, 0)?;
    let heap = value(HEAP_SIZE, *HEAP_BYTES.start())?;

    (HEAP_BYTES.contains(&heap) && heap % HEAP_STEP_BYTES == 0).then_some(Config { priority_fee, compute_unit_limit })
}
