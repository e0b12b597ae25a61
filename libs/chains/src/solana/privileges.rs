//! Checks that no instruction can use our signature for more than its decoded effect.
//!
//! A signature covers the whole transaction, but a program can use it only in an instruction that lists the signer
//! among its accounts. Another party's instruction therefore cannot act for us unless it lists one of our signers.

use super::address::{TOKEN_2022, address};
use super::call::{Call, TokenTransfer};
use super::fault::Undecoded;
use super::message::{Key, Message};
use super::owners::{OwnAddresses, TokenAccounts};

/// The position of the recipient among the accounts of `System.Transfer` and `CloseAccount`.
const RECIPIENT: usize = 1;

pub(super) fn check(
    message: &Message<'_>,
    calls: &[Call<'_>],
    own: &OwnAddresses<'_>,
    token_accounts: &TokenAccounts,
) -> Result<(), Undecoded> {
    for ((instruction, call), number) in message.instructions.iter().zip(calls).zip(1_usize..) {
        let accounts: Vec<_> = message.accounts_of(instruction).flatten().collect();
        let why = match (call, call.actor()) {
            // The program takes the rent from the payer, and uses no other signature.
            (Call::CreateTokenAccount { .. }, _) | (_, None) => None,
            (_, Some(by)) if own.is_signer(by) => hook_fault(call, &accounts, own),
            (_, Some(by)) => third_party_fault(message, call, by, &accounts, own, token_accounts),
        };
        if let Some(why) = why {
            return Err(Undecoded::opaque(format!("instruction {number} {why}")));
        }
    }
    Ok(())
}

/// A Token-2022 mint may have a *transfer hook*: a program of the issuer that runs on each transfer, with the
/// instruction's further accounts. It never gets the signature of the transfer's authority. Whether it gets those of
/// other accounts depends on the version of Token-2022.
fn hook_fault(call: &Call<'_>, accounts: &[Key], own: &OwnAddresses<'_>) -> Option<String> {
    let Call::TransferTokens(TokenTransfer { program: TOKEN_2022, by, .. }) = call else { return None };
    let signer = accounts.iter().find(|account| *account != by && own.is_signer(account))?;
    Some(format!(
        "passes this key's signer {} to the mint's transfer hook: remove it from the instruction's accounts",
        address(signer)
    ))
}

/// Says why we cannot pay the fee for an instruction of `by`, who is not one of our signers.
fn third_party_fault(
    message: &Message<'_>,
    call: &Call<'_>,
    by: &Key,
    accounts: &[Key],
    own: &OwnAddresses<'_>,
    token_accounts: &TokenAccounts,
) -> Option<String> {
    let party = address(by);
    if let Some(path) = own.path(by) {
        return Some(format!("moves the funds of {party}, this key's address {path}: name it as a signer (--signer)"));
    }
    if !own.pays_fee(message) {
        return Some(format!(
            "moves the funds of {party}, and this key does not pay the fee: if that address is this key's own, name \
             its path (--signer), and otherwise put the instruction into a separate transaction"
        ));
    }
    // `WithdrawNonceAccount` would accept the recipient's signature as that of the nonce's authority.
    let only_credits = matches!(call, Call::Transfer { is_from_nonce: false, .. } | Call::CloseTokenAccount { .. });
    let mut exposed = accounts.iter().enumerate().filter(|(position, _)| !(only_credits && *position == RECIPIENT));
    if let Some((_, signer)) = exposed.find(|(_, account)| own.is_signer(account)) {
        return Some(format!(
            "is by {party}, but could use the signature of this key's address {}: remove that from the instruction's \
             accounts",
            address(signer)
        ));
    }
    let (Call::TransferTokens(TokenTransfer { source, .. }) | Call::CloseTokenAccount { account: source, .. }) = call
    else {
        return None;
    };
    let path = own.path(&token_accounts.get(source)?.owner)?;
    Some(format!("lets {party} take from the token account of this key's address {path}: make the owner its authority"))
}
