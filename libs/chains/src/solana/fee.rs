//! The most that the network charges for a Solana transaction. The bound holds for opaque transactions too.

use super::address::{COMPUTE_BUDGET, PRECOMPILES, SYSTEM};
use super::message::version_one::Config;
use super::message::{Instruction, Message};

/// The fee for each signature.
const SIGNATURE_LAMPORTS: u128 = 5_000;

const MICRO_LAMPORTS: u128 = 1_000_000;

/// Default compute units per instruction when the transaction sets no limit, for built-in programs (SIMD-0170) and for
/// others. The last constant is the maximum per transaction.
const BUILT_IN_UNITS: u32 = 3_000;
const INSTRUCTION_UNITS: u32 = 200_000;
const UNITS_MAX: u32 = 1_400_000;

/// The first data byte of `SetComputeUnitLimit` and of `SetComputeUnitPrice`.
const SET_LIMIT: u8 = 2;
const SET_PRICE: u8 = 3;

pub(super) struct Fee {
    pub(super) lamports: u64,
    /// The price of a compute unit in micro-lamports.
    pub(super) rate: u64,
}

impl Fee {
    pub(super) fn of(message: &Message<'_>) -> Self {
        let (priority, rate) = message.config.map_or_else(|| from_instructions(message), from_config);
        let precompiles = message.instructions.iter().filter(|one| PRECOMPILES.contains(one.program));
        let verified: u128 = precompiles.filter_map(|one| one.data.first()).map(|count| u128::from(*count)).sum();
        let lamports = priority + SIGNATURE_LAMPORTS * (message.signers.len() as u128 + verified);
        Self { lamports: u64::try_from(lamports).unwrap_or(u64::MAX), rate }
    }
}

/// The priority fee and the price of a compute unit in version 1, where validators ignore Compute Budget instructions.
fn from_config(Config { priority_fee, compute_unit_limit }: Config) -> (u128, u64) {
    let priority = u128::from(priority_fee);
    let rate = (priority * MICRO_LAMPORTS).div_ceil(compute_unit_limit.clamp(1, UNITS_MAX).into());
    (priority, u64::try_from(rate).unwrap_or(u64::MAX))
}

/// The priority fee and the price of a compute unit in earlier versions.
fn from_instructions(message: &Message<'_>) -> (u128, u64) {
    let default_units = |one: &Instruction<'_>| {
        if [SYSTEM, COMPUTE_BUDGET].contains(one.program) { BUILT_IN_UNITS } else { INSTRUCTION_UNITS }
    };
    let limit = settings(message, SET_LIMIT).map(u32::from_le_bytes).max();
    let units = limit.unwrap_or_else(|| message.instructions.iter().map(default_units).sum()).min(UNITS_MAX);
    let rate = settings(message, SET_PRICE).map(u64::from_le_bytes).max().unwrap_or(0);
    ((u128::from(rate) * u128::from(units)).div_ceil(MICRO_LAMPORTS), rate)
}

/// The values of one Compute Budget setting. Validators ignore bytes after the value.
fn settings<const N: usize>(message: &Message<'_>, setting: u8) -> impl Iterator<Item = [u8; N]> {
    let budget = message.instructions.iter().filter(|one| *one.program == COMPUTE_BUDGET);
    budget.filter_map(move |one| one.data.strip_prefix(&[setting])?.first_chunk().copied())
}
