//! Derives the policy facts and the required signatures from a Solana transaction. One unsupported instruction makes
//! the whole transaction opaque, because a program can act with the full authority of any signer passed to it.

use super::address::parse_address;
use super::call::{self, Call};
use super::fault::{BadSolana, Undecoded};
use super::message::{Key, Message, version_one};
use super::owners::{OwnAddresses, TokenAccounts};
use super::payments::Payments;
use super::transaction::Transaction;
use super::{opaque, privileges};
use crate::chain::Context;
use crate::{ChainError, Decoded, Job, Jobs, ToSign};
use tally_domain::facts::{Facts, SpendFacts};
use tally_domain::solana::SolanaTransaction;
use tally_domain::{Edition, EditionRule};

pub(crate) fn decode(context: Context<'_>, content: &[u8]) -> Result<Decoded, ChainError> {
    let content = SolanaTransaction::from_bytes(content).map_err(BadSolana::Content)?;
    if context.edition.lacks(EditionRule::SolanaVersionOne) && version_one::split(&content.transaction).is_some() {
        return Err(BadSolana::VersionOne.into());
    }
    let message = Transaction::read(&content.transaction)?.message;
    let own = OwnAddresses::derive(context, &content.signers, &message)?;
    let parse = |all: &[String]| all.iter().map(|text| parse_address(text)).collect::<Result<Vec<_>, _>>();
    let payees = parse(&content.payees)?;
    let mints = parse(&content.mints)?;
    let facts = match spend_facts(context, &message, &own, &payees, &mints) {
        Ok(facts) => Facts::Spend(facts),
        Err(Undecoded::Refused(error)) => return Err(error),
        Err(Undecoded::Opaque(cause)) => Facts::Opaque(opaque::facts(context, &message, &own, cause)),
    };
    let paths = message.signers.iter().filter_map(|signer| own.signing_path(signer).cloned());
    let jobs = paths.map(|path| Job { path, to_sign: ToSign::Message(message.bytes.to_vec()) });
    Ok(Decoded { facts, jobs: Jobs::new(jobs.collect())?, account_nonce: None })
}

fn spend_facts(
    context: Context<'_>,
    message: &Message<'_>,
    own: &OwnAddresses<'_>,
    payees: &[Key],
    mints: &[Key],
) -> Result<SpendFacts, Undecoded> {
    let calls = calls(context.edition, message)?;
    let count = |setting: Call<'_>| calls.iter().filter(|call| **call == setting).count();
    if count(Call::ComputeUnitLimit) > 1 || count(Call::ComputeUnitPrice) > 1 {
        return Err(Undecoded::opaque("it sets its compute unit limit or price twice"));
    }
    let token_accounts = TokenAccounts::prove(context.edition, message, &calls, own, payees, mints)?;
    if context.edition.has(EditionRule::MoreSolanaInstructions) {
        privileges::check(message, &calls, own, &token_accounts)?;
    }
    let payments = Payments { context, message, calls: &calls, own, token_accounts: &token_accounts };
    let facts = payments.facts()?;
    payments.check_all_are_paid(payees)?;
    Ok(facts)
}

/// Decodes every instruction.
fn calls<'a>(edition: Edition, message: &Message<'a>) -> Result<Vec<Call<'a>>, Undecoded> {
    if message.has_tables {
        return Err(Undecoded::opaque(
            "it takes accounts from an address look-up table, which only the chain knows: build it without one",
        ));
    }
    let read = message.instructions.iter().enumerate().map(|(index, instruction)| {
        let accounts: Vec<_> = message.accounts_of(instruction).flatten().collect();
        call::read(edition, instruction, &accounts).ok_or(Undecoded::unsupported(index))
    });
    read.collect()
}
