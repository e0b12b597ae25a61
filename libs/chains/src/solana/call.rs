//! Decodes one Solana instruction without access to chain state. The instruction data must have exactly the expected
//! length.

use super::address::{
    ASSOCIATED_TOKEN, COMPUTE_BUDGET, MEMO, MEMO_V1, MEMO_V1_OF_EDITION_TWO, MEMO_V4, SYSTEM, TOKEN, TOKEN_2022,
};
use super::message::{Instruction, Key};
use tally_domain::{Edition, EditionRule};

/// The effect of an instruction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call<'a> {
    /// Transfers SOL from a plain or nonce account that `by` controls.
    Transfer {
        by: Key,
        to: Key,
        lamports: u64,
        is_from_nonce: bool,
    },
    /// Creates and funds an account of the System program.
    CreateAccount {
        by: Key,
        account: Key,
        lamports: u64,
    },
    InitializeNonce {
        account: Key,
        authority: Key,
    },
    AdvanceNonce {
        account: Key,
        authority: Key,
    },
    TransferTokens(TokenTransfer),
    /// Creates an associated token account, with rent from `by`. `program` is Token or Token-2022.
    CreateTokenAccount {
        by: Key,
        account: Key,
        owner: Key,
        mint: Key,
        program: Key,
    },
    /// Closes a token account, and sends all of its SOL to `to`: the rent, and the balance of wrapped SOL.
    CloseTokenAccount {
        by: Key,
        account: Key,
        to: Key,
    },
    /// Updates the balance of a wrapped SOL account after a transfer of SOL to it.
    SyncNative {
        account: Key,
    },
    ComputeUnitLimit,
    ComputeUnitPrice,
    Memo(&'a [u8]),
    /// Sets the heap size or the limit on loaded account data. Neither changes the fee.
    OtherComputeBudget,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TokenTransfer {
    /// Token or Token-2022.
    pub(super) program: Key,
    pub(super) by: Key,
    pub(super) source: Key,
    pub(super) destination: Key,
    /// The units taken from the source account, including any transfer fee.
    pub(super) amount: u64,
    /// The mint and its decimals. A plain `Transfer` states neither.
    pub(super) checked: Option<(Key, u8)>,
    /// The part of the amount that the mint keeps as its fee, if the instruction states it.
    pub(super) withheld: u64,
}

impl Call<'_> {
    /// The account whose funds or authority the instruction uses.
    pub(super) fn actor(&self) -> Option<&Key> {
        match self {
            Self::Transfer { by, .. }
            | Self::CreateAccount { by, .. }
            | Self::TransferTokens(TokenTransfer { by, .. })
            | Self::CreateTokenAccount { by, .. }
            | Self::CloseTokenAccount { by, .. } => Some(by),
            _ => None,
        }
    }
}

/// Decodes an instruction, or returns `None` if it is not understood. `accounts` are the instruction's accounts.
pub(super) fn read<'a>(edition: Edition, instruction: &Instruction<'a>, accounts: &[Key]) -> Option<Call<'a>> {
    let program = *instruction.program;
    let data = instruction.data;
    let has_more_instructions = edition.has(EditionRule::MoreSolanaInstructions);
    let is_token_program = |program: Key| program == TOKEN || (has_more_instructions && program == TOKEN_2022);
    match program {
        SYSTEM => system(accounts, data),
        _ if is_token_program(program) => token(program, accounts, data)
            .filter(|call| has_more_instructions || matches!(call, Call::TransferTokens(_))),
        ASSOCIATED_TOKEN => match (accounts, data) {
            (&[by, account, owner, mint, SYSTEM, program, ..], [] | [0 | 1]) if is_token_program(program) => {
                Some(Call::CreateTokenAccount { by, account, owner, mint, program })
            }
            _ => None,
        },
        COMPUTE_BUDGET => budget(data),
        MEMO => Some(Call::Memo(data)),
        MEMO_V1 | MEMO_V4 if has_more_instructions => Some(Call::Memo(data)),
        MEMO_V1_OF_EDITION_TWO if !has_more_instructions => Some(Call::Memo(data)),
        _ => None,
    }
}

fn amount(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_le_bytes)
}

/// `SystemInstruction`. Further accounts are not looked at by the program; Solana Pay adds its references there.
fn system<'a>(accounts: &[Key], data: &[u8]) -> Option<Call<'a>> {
    let (kind, data) = data.split_first_chunk()?;
    // Lamports, space and owner. The owner must be the System program, because any other owner could drain the account.
    let funding_lamports = |data: &[u8]| amount(data.strip_suffix(&SYSTEM).filter(|rest| rest.len() == 16)?.get(..8)?);
    Some(match (u32::from_le_bytes(*kind), accounts) {
        (0, &[by, account, ..]) => Call::CreateAccount { by, account, lamports: funding_lamports(data)? },
        (2, &[by, to, ..]) => Call::Transfer { by, to, lamports: amount(data)?, is_from_nonce: false },
        (3, &[by, account, ..]) => {
            // These are preceded by the base key and the length-prefixed seed.
            let (length, rest) = data.get(32..)?.split_at_checked(8)?;
            Call::CreateAccount {
                by,
                account,
                lamports: funding_lamports(rest.get(usize::try_from(amount(length)?).ok()?..)?)?,
            }
        }
        // The program accepts any signer of the instruction as the authority, so no further accounts are allowed.
        (4, &[account, _blockhashes, authority]) if data.is_empty() => Call::AdvanceNonce { account, authority },
        (5, &[_nonce, to, _blockhashes, _rent, by]) => {
            Call::Transfer { by, to, lamports: amount(data)?, is_from_nonce: true }
        }
        (6, &[account, ..]) => Call::InitializeNonce { account, authority: data.try_into().ok()? },
        _ => return None,
    })
}

/// `TokenInstruction`, which Token-2022 extends.
fn token<'a>(program: Key, accounts: &[Key], data: &[u8]) -> Option<Call<'a>> {
    let transfer = |[source, destination, by]: [Key; 3], units: &[u8], checked, withheld| {
        let amount = amount(units)?;
        Some(Call::TransferTokens(TokenTransfer { program, by, source, destination, amount, checked, withheld }))
    };
    match (data, accounts) {
        ([3, units @ ..], &[source, destination, by, ..]) => transfer([source, destination, by], units, None, 0),
        ([12, units @ .., decimals], &[source, mint, destination, by, ..]) => {
            transfer([source, destination, by], units, Some((mint, *decimals)), 0)
        }
        ([26, 1, rest @ ..], &[source, mint, destination, by, ..]) if program == TOKEN_2022 => {
            let (units, rest) = rest.split_at_checked(8)?;
            let (decimals, fee) = rest.split_first()?;
            transfer([source, destination, by], units, Some((mint, *decimals)), amount(fee)?)
        }
        ([9], &[account, to, by, ..]) => Some(Call::CloseTokenAccount { by, account, to }),
        ([17], &[account, ..]) => Some(Call::SyncNative { account }),
        _ => None,
    }
}

/// `ComputeBudgetInstruction`
fn budget<'a>(data: &[u8]) -> Option<Call<'a>> {
    Some(match data {
        [1 | 4, _, _, _, _] => Call::OtherComputeBudget,
        [2, _, _, _, _] => Call::ComputeUnitLimit,
        [3, price @ ..] if price.len() == 8 => Call::ComputeUnitPrice,
        _ => return None,
    })
}
