//! The facts of an opaque Solana transaction. Approvers sign its description, so the wording of each edition is fixed.

use super::address::{ASSOCIATED_TOKEN, COMPUTE_BUDGET, SYSTEM, TOKEN, TOKEN_2022, address};
use super::effect::{self, Effect};
use super::fault::OpaqueCause;
use super::fee::Fee;
use super::message::{Instruction, Key, Message};
use super::names;
use super::owners::OwnAddresses;
use crate::chain::Context;
use tally_domain::EditionRule;
use tally_domain::facts::{Expiry, OpaqueFacts};

/// The most sentences about accounts and amounts in a description. It is also part of a denial's metadata, which
/// gRPC limits to 8 KiB.
const DETAILS_MAX: usize = 8;

pub(super) fn facts(
    context: Context<'_>,
    message: &Message<'_>,
    own: &OwnAddresses<'_>,
    cause: OpaqueCause,
) -> OpaqueFacts {
    let describe = |(index, instruction)| effect::of(context.edition, message, own, index, instruction);
    let effects: Vec<_> = message.instructions.iter().enumerate().map(describe).collect();
    let (program, description, expiry) = if context.edition.has(EditionRule::OpaqueInstructions) {
        let has_nonce = message.has_durable_nonce();
        let expiry = if has_nonce { Expiry::Never } else { Expiry::Blockhash };
        (only_program(message, usize::from(has_nonce)), description(message, &effects, cause), expiry)
    } else {
        match cause {
            OpaqueCause::Instruction(index) => {
                let description = message.instructions.get(index).map(|one| edition_two_description(message, one));
                (only_program(message, 0), description.unwrap_or_default(), Expiry::Never)
            }
            OpaqueCause::Other(why) => (None, why, Expiry::Never),
        }
    };
    let fee = if own.pays_fee(message) { Fee::of(message).lamports } else { 0 };
    OpaqueFacts {
        instructions: effects.into_iter().map(|effect| effect.name).collect(),
        fee_max: u128::from(fee).into(),
        expiry,
        ..OpaqueFacts::new(context.network.chain(), program.map(|key| address(&key)).unwrap_or_default(), description)
    }
}

/// The program of all instructions apart from the first `skipped` and those of Compute Budget, if they have only one. A
/// rule that names it thus permits no other.
fn only_program(message: &Message<'_>, skipped: usize) -> Option<Key> {
    let programs = message.instructions.iter().skip(skipped).map(|one| *one.program);
    let mut programs = programs.filter(|program| *program != COMPUTE_BUDGET);
    programs.next().filter(|first| programs.all(|program| program == *first))
}

fn description(message: &Message<'_>, effects: &[Effect], cause: OpaqueCause) -> String {
    let mut parts = vec![match cause {
        OpaqueCause::Other(why) => why,
        OpaqueCause::Instruction(index) => {
            let number = index + 1;
            let name = effects.get(index).map_or("", |effect| &effect.name);
            match message.instructions.get(index).and_then(names::named) {
                Some(_) => format!("nodes do not decode instruction {number}, {name}"),
                None => {
                    format!("instruction {number} calls the program {name}, which may do anything with its signers")
                }
            }
        }
    }];
    parts.extend(sentences(effects));
    // The approval text reserves the semicolon for its own parts.
    parts.join(". ")
}

fn sentences(effects: &[Effect]) -> Vec<String> {
    let numbered = effects.iter().zip(1_usize..);
    let mut details = numbered.flat_map(|(effect, number)| effect.details.iter().map(move |detail| (number, detail)));
    let shown = details.by_ref().take(DETAILS_MAX);
    let mut sentences: Vec<_> = shown.map(|(number, detail)| format!("Instruction {number} {detail}")).collect();
    sentences.extend(
        details.next().map(|(number, _)| format!("Accounts and amounts are NOT SHOWN from instruction {number} on")),
    );
    sentences
}

fn edition_two_description(message: &Message<'_>, instruction: &Instruction<'_>) -> String {
    /// The position of the token program among the accounts of `AssociatedToken.Create`.
    const TOKEN_PROGRAM: usize = 5;
    let is_for_token_2022 = message.accounts_of(instruction).nth(TOKEN_PROGRAM) == Some(Some(TOKEN_2022));
    let token_2022 = "a call for Token-2022, whose mints can take fees, call programs and take tokens back";
    let program = match *instruction.program {
        TOKEN_2022 => return token_2022.into(),
        ASSOCIATED_TOKEN if is_for_token_2022 => return token_2022.into(),
        ASSOCIATED_TOKEN => "Associated Token Account",
        SYSTEM => "System",
        TOKEN => "Token",
        COMPUTE_BUDGET => "Compute Budget",
        other => return format!("a call of the program {}, which may do anything with its signers", address(&other)),
    };
    format!("instruction {} of the {program} program", instruction.data.first().copied().unwrap_or(0))
}
