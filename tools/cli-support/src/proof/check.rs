//! `tally audit proof`: verifies a proof offline.

use super::content::{self, SignedContent};
use super::report::{self, Checked};
use super::{intent_path, read_intent, witnessed};
use crate::bundle::read;
use crate::input;
use crate::output::{CommandOutput, UsageError};
use crate::witness::read_policy;
use anyhow::{Context as _, ensure};
use std::path::PathBuf;
use tally_audit::proof::Proof;
use tally_audit_verify::proof::{PROOF_MAX_BYTES, SignedRequest, parse_proof, verify_proof};
use tally_audit_verify::witness::{Quorum, WitnessPolicy};
use tally_client::SignedIntent;
use tally_domain::detached::CONTENT_MAX_BYTES;
use tally_domain::roster::Roster;
use tally_domain::{ExactAction, Intent, RequestId};
use tally_policy::{BUNDLE_MAX_BYTES, Bundle, read_roster};

/// `tally audit proof`
#[derive(Debug, Default, clap::Args)]
pub struct CheckProof {
    /// The proof, as written by `tally sign --proof` or `tally request proof`.
    file: PathBuf,
    /// A policy bundle that you trust, as a signed file or a directory. It must list the node and the client.
    ///
    /// A bundle also lists the machines that were replaced before it.
    #[arg(long, value_name = "BUNDLE", required_unless_present = "roster", conflicts_with = "roster")]
    bundle: Option<PathBuf>,
    /// The roster.toml of a bundle that you trust, instead of --bundle.
    #[arg(long, value_name = "FILE")]
    roster: Option<PathBuf>,
    /// The signed intent that the entry must name. Defaults to the proof's path followed by `.intent`.
    #[arg(long, value_name = "FILE")]
    intent: Option<PathBuf>,
    /// Check the proof without an intent. This does not prove what was requested, or by whom.
    #[arg(long, conflicts_with_all = ["intent", "content"])]
    without_intent: bool,
    /// The message or payment file that must have been signed, byte for byte.
    #[arg(long, value_name = "FILE")]
    content: Option<PathBuf>,
    /// The request ID that the entry must name.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
    /// A signature that the entry must contain, as `tally sign` prints it. May be repeated.
    #[arg(long, value_parser = hex_bytes, value_name = "HEX")]
    signature: Vec<Box<[u8]>>,
    /// A public key that you expect. Each signature must be by one of these; repeat it for several child keys.
    #[arg(long, value_parser = hex_bytes, value_name = "HEX")]
    public_key: Vec<Box<[u8]>>,
    /// Require the cosignatures of the log witnesses in this C2SP tlog-policy file.
    #[arg(long, value_name = "FILE")]
    witness_policy: Option<PathBuf>,
}

fn hex_bytes(text: &str) -> Result<Box<[u8]>, &'static str> {
    let bytes = hex::decode(text.strip_prefix("0x").unwrap_or(text)).ok().filter(|bytes| !bytes.is_empty());
    bytes.map(Vec::into_boxed_slice).ok_or("expected an even number of hex digits, with or without 0x")
}

/// The contents of the command's files.
struct Inputs {
    proof: Proof,
    roster: Roster,
    intent: Option<SignedIntent>,
    content: Option<Vec<u8>>,
    policy: Option<WitnessPolicy>,
}

impl CheckProof {
    /// The command without further options.
    pub fn new(file: PathBuf, bundle: PathBuf) -> Self {
        Self { file, bundle: Some(bundle), ..Self::default() }
    }

    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        let bundle = self.bundle.as_deref().map(read::load).transpose()?.map(|loaded| loaded.bundle);
        // Mail programs and editors change line endings, and add or remove white space at the ends of lines.
        let text = super::as_text(&input::read_limited(&self.file, PROOF_MAX_BYTES as u64)?, &self.file)?;
        let text: String = text.trim().lines().flat_map(|line| [line.trim(), "\n"]).collect();
        let checked = match parse_proof(&text) {
            Ok(proof) => self.check(self.read_inputs(proof, bundle.as_ref())?),
            Err(error) => Err(error.into()),
        };
        Ok(match checked {
            Ok(checked) => report::verified(&checked, bundle.as_ref()),
            Err(finding) => report::not_verified(&finding),
        })
    }

    fn read_inputs(&self, proof: Proof, bundle: Option<&Bundle>) -> anyhow::Result<Inputs> {
        let roster = match &self.roster {
            Some(path) => read_roster(&input::as_text(&input::file(path, BUNDLE_MAX_BYTES as u64)?, path)?)
                .map_err(|e| UsageError(format!("{}: {e}", path.display())))?,
            None => bundle.context("pass --bundle or --roster")?.roster().clone(),
        };
        let intent = self.intent.clone().unwrap_or_else(|| intent_path(&self.file));
        ensure!(
            self.without_intent || intent.exists(),
            UsageError(format!(
                "the intent {} does not exist; name its file with --intent, or check only the entry with \
                 --without-intent",
                intent.display()
            ))
        );
        Ok(Inputs {
            proof,
            roster,
            intent: (!self.without_intent).then(|| read_intent(&intent)).transpose()?,
            content: self.content.as_deref().map(|path| input::file(path, CONTENT_MAX_BYTES as u64)).transpose()?,
            policy: self.witness_policy.as_deref().map(read_policy).transpose()?,
        })
    }

    /// An error is a finding about the proof.
    fn check(&self, inputs: Inputs) -> anyhow::Result<Checked> {
        let Inputs { proof, roster, intent, content, policy } = inputs;
        let verified = verify_proof(&proof, &roster)?;
        let request = &verified.request;
        self.compare_with_arguments(request)?;
        let intent = intent.map(|intent| verify_intent(&intent, request, &roster)).transpose()?;
        let content = intent.as_ref().map(|intent| check_content(intent, content, request)).transpose()?.flatten();
        let witnessed = policy.map(|policy| witnessed(&policy, &proof)).transpose()?;
        if let Some(witnessed) = &witnessed {
            ensure!(
                witnessed.quorum != Quorum::NotMet,
                "the checkpoint has {} cosignature(s) of the witness policy's log witnesses, which are not a quorum; \
                 fetch a newer proof with `tally request proof {} --out FILE --witness-policy POLICY`",
                witnessed.cosignatures.len(),
                request.request_id
            );
        }
        let has_given_signature = !self.signature.is_empty();
        let has_given_key = !self.public_key.is_empty();
        Ok(Checked { proof, verified, intent, content, witnessed, has_given_signature, has_given_key })
    }

    fn compare_with_arguments(&self, request: &SignedRequest) -> anyhow::Result<()> {
        let id = request.request_id;
        ensure!(self.request_id.is_none_or(|given| given == id), "the proof is for another request, {id}");
        for (given, number) in self.signature.iter().zip(1..) {
            let is_logged = request.signatures.iter().any(|logged| content::is_signature(logged, given));
            ensure!(is_logged, "the entry of request {id} does not contain --signature number {number}");
        }
        for logged in &request.signatures {
            ensure!(
                self.public_key.is_empty() || self.public_key.iter().any(|given| content::is_public_key(logged, given)),
                "the entry has a signature by another public key, {} at {}",
                hex::encode(&logged.public_key),
                logged.path
            );
        }
        Ok(())
    }
}

fn verify_intent(signed: &SignedIntent, request: &SignedRequest, roster: &Roster) -> anyhow::Result<Intent> {
    let intent = signed.intent();
    ensure!(
        request.names(intent),
        "the entry names another intent: {} of request {}, but the intent file has {} of request {}",
        request.intent_digest,
        request.request_id,
        intent.digest(),
        intent.request_id
    );
    let client = roster.client(&intent.client).filter(|client| client.tenant == intent.tenant);
    ensure!(
        client.is_some_and(|client| client.verify_intent(signed.envelope()).is_ok()),
        "the intent is not signed by a key that the trusted roster lists for the client {}; if the client has changed, \
         pass the bundle that was active at {}",
        intent.client,
        request.logged_at
    );
    Ok(intent.clone())
}

/// Returns `None` if the content is detached, and neither the intent file nor the user supplies it.
fn check_content(
    intent: &Intent,
    given: Option<Vec<u8>>,
    request: &SignedRequest,
) -> anyhow::Result<Option<SignedContent>> {
    const DIFFERS: &str = "the file given with --content differs from the intent's content";
    const NEEDS_INTENT: &str = "the request names receiving paths, so the transaction alone is not its whole content; \
                                give the saved intent file instead of --content";
    match given {
        Some(given) if intent.detached.is_some() && intent.content.is_empty() => {
            // The signed hash also covers the receiving paths, which the transaction's own file lacks.
            let why = if intent.kind == ExactAction::KIND { NEEDS_INTENT } else { DIFFERS };
            content::check(&intent.clone().attach(given).ok().context(why)?, request).map(Some)
        }
        None if intent.detached.is_some() && intent.content.is_empty() => Ok(None),
        given => {
            ensure!(given.is_none_or(|given| given == intent.content || given == intent.payload()), DIFFERS);
            content::check(intent, request).map(Some)
        }
    }
}
