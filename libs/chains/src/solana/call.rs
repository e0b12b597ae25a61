//! Decodes one Solana instruction without access to chain state. The instruction data must have exactly the expected
//! length.

use super::address::{ASSOCIATED_TOKEN, COMPUTE_BUDGET, MEMO, MEMO_V1, SYSTEM, TOKEN, TOKEN_2022, address};
use super::message::{Instruction, Key, Message};

/// The effect of an instruction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call<'a> {
    /// Transfers SOL from a plain or nonce account that `by` controls.
    Transfer {
        by: Key,
        to: Key,
        lamports: u64,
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
    /// Transfers SPL tokens. `checked` holds the mint and decimals of a `TransferChecked`, and is `None` for a
    /// `Transfer`.
    TransferTokens {
        by: Key,
        source: Key,
        destination: Key,
        amount: u64,
        checked: Option<(Key, u8)>,
    },
    CreateTokenAccount {
        by: Key,
        account: Key,
        owner: Key,
        mint: Key,
    },
    ComputeUnitLimit(u32),
    ComputeUnitPrice(u64),
    Memo(&'a [u8]),
    /// Sets the heap size or the limit on loaded account data. Neither changes the fee.
    OtherComputeBudget,
}

/// Decodes an instruction of a message without lookup tables. If it is not understood, the error describes it.
pub(super) fn read<'a>(message: &Message<'_>, instruction: &Instruction<'a>) -> Result<Call<'a>, String> {
    let account_keys =
        instruction.accounts.iter().filter_map(|index| message.accounts.get(usize::from(*index)).copied());
    let (accounts, data) = (account_keys.collect::<Vec<_>>(), instruction.data);
    let unknown =
        |program: &str| format!("instruction {} of the {program} program", data.first().copied().unwrap_or(0));
    let token_2022 = "a call for Token-2022, whose mints can take fees, call programs and take tokens back";
    match *instruction.program {
        SYSTEM => system(&accounts, data).ok_or_else(|| unknown("System")),
        TOKEN => token(&accounts, data).ok_or_else(|| unknown("Token")),
        TOKEN_2022 => Err(token_2022.into()),
        ASSOCIATED_TOKEN => match (accounts.as_slice(), data) {
            (&[by, account, owner, mint, SYSTEM, TOKEN, ..], [] | [0 | 1]) => {
                Ok(Call::CreateTokenAccount { by, account, owner, mint })
            }
            ([_, _, _, _, _, TOKEN_2022, ..], _) => Err(token_2022.into()),
            _ => Err(unknown("Associated Token Account")),
        },
        COMPUTE_BUDGET => budget(data).ok_or_else(|| unknown("Compute Budget")),
        MEMO | MEMO_V1 => Ok(Call::Memo(data)),
        program => Err(format!("a call of the program {}, which may do anything with its signers", address(&program))),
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
        (2, &[by, to, ..]) => Call::Transfer { by, to, lamports: amount(data)? },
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
        (5, &[_nonce, to, _blockhashes, _rent, by]) => Call::Transfer { by, to, lamports: amount(data)? },
        (6, &[account, ..]) => Call::InitializeNonce { account, authority: data.try_into().ok()? },
        _ => return None,
    })
}

/// `TokenInstruction`
fn token<'a>(accounts: &[Key], data: &[u8]) -> Option<Call<'a>> {
    Some(match (data, accounts) {
        ([3, units @ ..], &[source, destination, by, ..]) => {
            Call::TransferTokens { by, source, destination, amount: amount(units)?, checked: None }
        }
        ([12, units @ .., decimals], &[source, mint, destination, by, ..]) => {
            Call::TransferTokens { by, source, destination, amount: amount(units)?, checked: Some((mint, *decimals)) }
        }
        _ => return None,
    })
}

/// `ComputeBudgetInstruction`
fn budget<'a>(data: &[u8]) -> Option<Call<'a>> {
    Some(match data {
        [1 | 4, _, _, _, _] => Call::OtherComputeBudget,
        [2, units @ ..] => Call::ComputeUnitLimit(u32::from_le_bytes(units.try_into().ok()?)),
        [3, price @ ..] => Call::ComputeUnitPrice(amount(price)?),
        _ => return None,
    })
}
