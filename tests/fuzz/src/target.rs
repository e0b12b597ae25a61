//! The targets by name.

use crate::{
    agent, archive, backups, batches, bodies, bundle, callers, cards, certificates, config, ecdsa_rounds,
    ecdsa_sessions, evm, frames, intent, jwts, late_rounds, log, payment, proofs, responses, rounds, routes, rows, rpc,
    sealed, sessions, signed, strings, tpm, typed_data, wallets, witness,
};
use std::fmt::Debug;

/// A fuzz target: one decoder, or a group of related decoders.
#[derive(Clone, Copy)]
pub struct Target {
    /// The name used in commands, and for the target's directory in `corpus/`.
    pub name: &'static str,
    /// Decodes the input, and panics if a property is violated.
    pub run: fn(&[u8]) -> Verdict,
    /// Valid inputs, from which mutation starts.
    pub examples: fn() -> Vec<Vec<u8>>,
    /// A dictionary for mutations: strings that the decoder looks for and that random changes would not produce.
    pub dictionary: &'static [&'static str],
}

/// The outcome for an input, with a label. An input with a new label is worth mutating further.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Verdict {
    Accepted(String),
    Refused(String),
}

/// The maximum length of a verdict label.
const LABEL_MAX: usize = 80;

impl Verdict {
    /// Builds a verdict from a result. Values are stripped from errors, to keep the number of labels small.
    pub fn from_result<T, E: Debug>(result: Result<T, E>, label: impl FnOnce(&T) -> String) -> Self {
        match result {
            Ok(value) => Self::Accepted(label(&value)),
            Err(error) => Self::refused(&error),
        }
    }

    /// Refused, for this reason.
    pub fn refused(why: &impl Debug) -> Self {
        Self::Refused(strip_values(&format!("{why:?}"), '"'))
    }

    /// Builds a rejection from a message that quotes values in backticks.
    pub fn from_message(message: &str) -> Self {
        Self::Refused(strip_values(message, '`'))
    }

    pub fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted(_))
    }
}

/// Strips quoted text and digits, leaving the part of a message that does not depend on values.
fn strip_values(text: &str, quote: char) -> String {
    let mut label = String::new();
    let mut quoted = false;
    let mut escaped = false;
    for c in text.chars() {
        quoted ^= c == quote && !escaped;
        escaped = c == '\\' && !escaped;
        if !quoted && !c.is_ascii_digit() && label.len() < LABEL_MAX {
            label.push(c);
        }
    }
    label
}

/// All fuzz targets. Those with short names take these inputs:
///
/// - `spec`: the parameters of an operation, as the content of an intent.
/// - `statement`: a node's signed message.
/// - `body`: the payload of a signed message, such as a vote or an approval.
/// - `round`: threshold protocol messages.
/// - `late-round`: edits to such messages in transit, which reach the later rounds.
/// - `ecdsa-round`, `ecdsa-session`: such edits for a signature of the native ECDSA engine, which needs a pairing.
/// - `result`: a signing result that another node reports.
/// - `row`: changes to a node's database.
/// - `answer`, `refusal`: an API response or error, as a client decodes it.
/// - `caller`: a caller's TLS certificate.
/// - `word`: short strings, such as names and durations, and public keys.
/// - `leaf`: an audit log entry.
/// - `frame`, `frame-body`: messages between a node and its PKCS#11 module process.
/// - `channel`: frames from a helper process.
pub const TARGETS: [Target; 67] = [
    Target {
        name: "ceremony-source",
        run: crate::ceremonies::source,
        examples: crate::ceremonies::sources,
        dictionary: crate::ceremonies::DICTIONARY,
    },
    Target {
        name: "ceremony-record",
        run: crate::ceremonies::record,
        examples: crate::ceremonies::records,
        dictionary: crate::ceremonies::DICTIONARY,
    },
    Target { name: "reserves", run: crate::reserves::file, examples: crate::reserves::files, dictionary: &[] },
    Target { name: "intent", run: intent::intent, examples: intent::intents, dictionary: intent::DICTIONARY },
    Target { name: "spec", run: intent::spec, examples: intent::specs, dictionary: intent::DICTIONARY },
    Target { name: "envelope", run: signed::envelope, examples: signed::envelopes, dictionary: signed::DICTIONARY },
    Target { name: "statement", run: signed::statement, examples: signed::statements, dictionary: signed::DICTIONARY },
    Target { name: "body", run: bodies::body, examples: bodies::examples, dictionary: bodies::DICTIONARY },
    Target { name: "wrapped-key", run: sealed::wrapped_key, examples: sealed::wrapped_keys, dictionary: &[] },
    Target { name: "share", run: sealed::share, examples: sealed::shares, dictionary: &[] },
    Target { name: "archive", run: archive::file, examples: archive::files, dictionary: archive::DICTIONARY },
    Target { name: "backup", run: backups::file, examples: backups::files, dictionary: backups::DICTIONARY },
    Target {
        name: "recovery",
        run: backups::recovery_input,
        examples: backups::recovery_inputs,
        dictionary: backups::DICTIONARY,
    },
    Target {
        name: "key-file",
        run: crate::key_files::file,
        examples: crate::key_files::files,
        dictionary: crate::key_files::DICTIONARY,
    },
    Target {
        name: "signing-key",
        run: crate::key_files::signing_key,
        examples: crate::key_files::signing_keys,
        dictionary: crate::key_files::SIGNING_KEY_DICTIONARY,
    },
    Target {
        name: "import-file",
        run: crate::import_files::file,
        examples: crate::import_files::files,
        dictionary: &[],
    },
    Target {
        name: "signing-file",
        run: crate::signing_files::file,
        examples: crate::signing_files::files,
        dictionary: &[],
    },
    Target { name: "round", run: rounds::round, examples: rounds::messages, dictionary: &[] },
    Target { name: "late-round", run: late_rounds::round, examples: late_rounds::runs, dictionary: &[] },
    Target { name: "ecdsa-round", run: ecdsa_rounds::round, examples: ecdsa_rounds::runs, dictionary: &[] },
    Target { name: "ecdsa-session", run: ecdsa_sessions::session, examples: ecdsa_sessions::runs, dictionary: &[] },
    Target { name: "session", run: sessions::session, examples: sessions::sessions, dictionary: &[] },
    Target { name: "result", run: sessions::result, examples: sessions::results, dictionary: &[] },
    Target {
        name: "certificate",
        run: certificates::certificate,
        examples: certificates::certificates,
        dictionary: signed::DICTIONARY,
    },
    Target { name: "row", run: rows::rows, examples: rows::examples, dictionary: rows::DICTIONARY },
    Target { name: "packed-value", run: rows::packed_value, examples: rows::packed_values, dictionary: &[] },
    Target { name: "proof", run: proofs::proof, examples: proofs::proofs, dictionary: proofs::DICTIONARY },
    Target { name: "vault-row", run: rows::stored_card, examples: rows::stored_cards, dictionary: &[] },
    Target { name: "audit", run: sessions::audit_log, examples: sessions::logs, dictionary: signed::DICTIONARY },
    Target {
        name: "answer",
        run: responses::response,
        examples: responses::responses,
        dictionary: responses::DICTIONARY,
    },
    Target {
        name: "refusal",
        run: responses::refusal,
        examples: responses::refusals,
        dictionary: responses::DICTIONARY,
    },
    Target {
        name: "caller",
        run: callers::certificate,
        examples: callers::certificates,
        dictionary: callers::DICTIONARY,
    },
    Target { name: "word", run: strings::parse, examples: strings::examples, dictionary: strings::DICTIONARY },
    Target { name: "leaf", run: log::entry, examples: log::entries, dictionary: signed::DICTIONARY },
    Target { name: "export", run: log::export, examples: log::exports, dictionary: &[] },
    Target {
        name: "checkpoint",
        run: log::checkpoint,
        examples: log::checkpoints,
        dictionary: &["\n\n", "— ", "+", "0"],
    },
    Target { name: "cosigned-note", run: witness::note, examples: witness::notes, dictionary: witness::DICTIONARY },
    Target {
        name: "witness-policy",
        run: witness::policy,
        examples: witness::policies,
        dictionary: witness::DICTIONARY,
    },
    Target { name: "tpm-quote", run: tpm::quote, examples: tpm::quotes, dictionary: &[] },
    Target { name: "tpm-pins", run: tpm::pins, examples: tpm::pin_files, dictionary: &[] },
    Target { name: "time-stamp", run: witness::timestamp, examples: witness::timestamps, dictionary: &[] },
    Target { name: "bundle", run: bundle::archive, examples: bundle::archives, dictionary: bundle::DICTIONARY },
    Target { name: "bundle-file", run: bundle::file, examples: bundle::files, dictionary: bundle::DICTIONARY },
    Target { name: "contract-call", run: bundle::contract_call, examples: bundle::contract_calls, dictionary: &[] },
    Target { name: "evm", run: evm::transaction, examples: evm::transactions, dictionary: &[] },
    Target { name: "evm-batch", run: batches::batch, examples: batches::examples, dictionary: &[] },
    Target { name: "tx-request", run: evm::request, examples: evm::requests, dictionary: rpc::DICTIONARY },
    Target {
        name: "typed-data",
        run: typed_data::document,
        examples: typed_data::documents,
        dictionary: typed_data::DICTIONARY,
    },
    Target { name: "payment", run: payment::file, examples: payment::files, dictionary: payment::DICTIONARY },
    Target {
        name: "bank-statement",
        run: crate::bank_statements::file,
        examples: crate::bank_statements::files,
        dictionary: crate::bank_statements::DICTIONARY,
    },
    Target { name: "agent", run: agent::call, examples: agent::calls, dictionary: agent::DICTIONARY },
    Target { name: "jwt", run: jwts::token, examples: jwts::tokens, dictionary: jwts::DICTIONARY },
    Target { name: "psbt", run: crate::psbts::psbt, examples: crate::psbts::psbts, dictionary: &[] },
    Target { name: "solana", run: wallets::transaction, examples: wallets::transactions, dictionary: &[] },
    Target { name: "tron", run: crate::tron::transaction, examples: crate::tron::transactions, dictionary: &[] },
    Target {
        name: "tron-file",
        run: crate::tron::file,
        examples: crate::tron::files,
        dictionary: crate::tron::DICTIONARY,
    },
    Target { name: "channel", run: crate::channel::stream, examples: crate::channel::streams, dictionary: &[] },
    Target { name: "frame", run: frames::stream, examples: frames::streams, dictionary: &[] },
    Target { name: "frame-body", run: frames::body, examples: frames::bodies, dictionary: &[] },
    Target { name: "json-rpc", run: rpc::call, examples: rpc::calls, dictionary: rpc::DICTIONARY },
    Target {
        name: "rpc-response",
        run: crate::chain_rpc::response,
        examples: crate::chain_rpc::responses,
        dictionary: crate::chain_rpc::DICTIONARY,
    },
    Target {
        name: "mined-bitcoin",
        run: crate::mined_bitcoin::transaction,
        examples: crate::mined_bitcoin::transactions,
        dictionary: &[],
    },
    Target {
        name: "mined-evm",
        run: crate::mined_evm::answer,
        examples: crate::mined_evm::answers,
        dictionary: crate::mined_evm::DICTIONARY,
    },
    Target { name: "card", run: cards::card, examples: cards::cards, dictionary: cards::DICTIONARY },
    Target { name: "card-content", run: cards::content, examples: cards::contents, dictionary: cards::DICTIONARY },
    Target { name: "route", run: routes::route, examples: routes::routes, dictionary: routes::DICTIONARY },
    Target { name: "config", run: config::file, examples: config::files, dictionary: config::DICTIONARY },
];

pub fn find_target(name: &str) -> Option<Target> {
    TARGETS.into_iter().find(|target| target.name == name)
}
