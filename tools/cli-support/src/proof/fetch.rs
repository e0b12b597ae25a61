//! Fetches a proof and stores it, for `tally sign --proof` and `tally request proof`.

use super::{intent_path, read_intent, witnessed};
use crate::crosscheck::all_signatures;
use crate::disk::{self, Mode};
use crate::formatting::shell_quote;
use crate::input;
use crate::output::{CommandOutput, Progress, UsageError, error_chain, field};
use crate::witness::read_policy;
use anyhow::ensure;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_audit::proof::Proof;
use tally_audit_verify::proof::{SignedRequest, parse_proof, read_unauthenticated};
use tally_audit_verify::witness::{Quorum, WitnessPolicy};
use tally_client::{Client, ClientError, Code, ProofOptions, Refused, Signed, SignedIntent};
use tally_domain::next_step::{Actor, NextStep};
use tally_domain::reason::ExactReason;
use tally_domain::{Refusal, RequestId};

/// The default wait for cosignatures. It outlasts the restart of a log witness.
const COSIGNATURE_WAIT_MS: u64 = 2 * 60 * 1_000;

/// The cosignatures that a proof must have.
#[derive(Debug, Default, PartialEq, Eq, clap::Args)]
pub struct ProofWait {
    /// Wait until this many log witnesses have cosigned the proof's checkpoint.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(..100))]
    cosignatures: Option<u32>,
    /// Wait until the proof's cosignatures satisfy this C2SP tlog-policy file.
    #[arg(long, value_name = "FILE")]
    witness_policy: Option<PathBuf>,
    /// How long to keep asking for the proof, such as 30s.
    ///
    /// Defaults to 2m if cosignatures are required. Otherwise, each node is asked once.
    #[arg(long, value_parser = input::span, value_name = "DURATION")]
    proof_wait: Option<u64>,
}

/// The place for a proof and its intent, which has been checked to be free and writable.
pub struct ProofFiles {
    path: PathBuf,
    wait: ProofWait,
    policy: Option<WitnessPolicy>,
    /// The intent that an earlier attempt has stored there.
    stored_intent: Option<SignedIntent>,
}

/// A proof that is consistent and belongs to the request.
struct Fetched {
    proof: Proof,
    request: SignedRequest,
    intent: Option<Vec<u8>>,
}

impl ProofFiles {
    /// Checks everything that can be checked before the request `id` is signed.
    pub fn prepare(path: PathBuf, wait: ProofWait, id: Option<RequestId>) -> anyhow::Result<Self> {
        let is_file = path != Path::new("-") && !path.to_string_lossy().ends_with('/');
        ensure!(is_file, UsageError("a proof needs a file name, because its intent is stored beside it".into()));
        disk::must_be_new(&path)?;
        let intent = intent_path(&path);
        let stored_intent = intent.is_file().then(|| read_intent(&intent).ok()).flatten();
        let stored_intent = stored_intent.filter(|stored| Some(stored.request_id()) == id);
        let probe = if stored_intent.is_some() { &path } else { &intent };
        disk::must_be_new(probe)?;
        std::fs::File::create_new(probe)
            .and_then(|_| std::fs::remove_file(probe))
            .map_err(|e| UsageError(format!("cannot write {}: {e}", path.display())))?;
        let policy = wait.witness_policy.as_deref().map(read_policy).transpose()?;
        Ok(Self { path, wait, policy, stored_intent })
    }

    /// Whether the proof or its intent would be stored at `other`.
    pub fn uses(&self, other: &Path) -> bool {
        let absolute = |path: &Path| std::path::absolute(path).ok();
        [absolute(&self.path), absolute(&intent_path(&self.path))].contains(&absolute(other))
    }

    /// Stores the proof of a new signature. It reports a failure as a success with a warning, because a caller that
    /// takes a signed payment for a failed one pays twice.
    pub async fn save_after_signing(
        mut self,
        client: &Client,
        intent: &SignedIntent,
        signed: &Signed,
    ) -> CommandOutput {
        let id = intent.request_id();
        let _progress = Progress::start(&format!("request {id} is signed; fetching its proof"), None);
        let saved = async {
            // First, because a later `tally request proof` cannot fetch detached content.
            if self.stored_intent.as_ref() != Some(intent) {
                disk::create(&intent_path(&self.path), intent.to_bytes(), Mode::Secret)?;
                self.stored_intent = Some(intent.clone());
            }
            self.store(self.fetch(client, id, Some(signed)).await?, None)
        };
        let saved = saved.await;
        saved.unwrap_or_else(|error| {
            let error = error_chain(&error);
            let step = NextStep::new(Actor::You, "fetch the proof later; the request is signed, so do not repeat it");
            CommandOutput::success(
                field("proof", format!("NOT SAVED: {error}")),
                json!({ "saved": false, "error": error }),
            )
            .next_steps([step.command(self.fetch_command(id))])
        })
    }

    /// Runs `tally request proof`.
    pub async fn save(self, client: &Client, id: RequestId) -> anyhow::Result<CommandOutput> {
        let _progress = Progress::start("fetching the proof", None);
        self.store(self.fetch(client, id, None).await?, Some(format!("saved the proof of request {id}")))
    }

    async fn fetch(&self, client: &Client, id: RequestId, signed: Option<&Signed>) -> Result<Fetched, ClientError> {
        let for_policy = u32::from(self.policy.as_ref().is_some_and(WitnessPolicy::requires_cosignatures));
        let required = self.wait.cosignatures.unwrap_or(0).max(for_policy);
        let wait_ms = self.wait.proof_wait.unwrap_or(if required > 0 { COSIGNATURE_WAIT_MS } else { 0 });
        let options = ProofOptions::default().cosignatures(required).wait(Duration::from_millis(wait_ms));
        let is_expected = |Fetched { proof, request, intent }: &Fetched| {
            let logged = request.signatures.iter().map(|logged| logged.signature.as_slice());
            let is_named = |intent: &SignedIntent| request.names(intent.intent());
            (request.request_id, &request.tenant) == (id, &client.profile().tenant)
                && proof.checkpoint.cosignature_count() >= required as usize
                && self.stored_intent.as_ref().is_none_or(is_named)
                && intent
                    .as_ref()
                    .is_none_or(|bytes| SignedIntent::read_unverified(bytes).as_ref().is_some_and(is_named))
                && signed.is_none_or(|signed| all_signatures(signed).iter().map(|one| one.signature).eq(logged))
        };
        let check = |endpoint: &str, answer: tally_client::Proof| {
            let fetched = parse_proof(&answer.text).ok().and_then(|proof| {
                Some(Fetched { request: read_unauthenticated(&proof).ok()?, proof, intent: answer.intent })
            });
            let invalid = || ClientError::Answer { endpoint: endpoint.into(), field: "proof" };
            let fetched = fetched.filter(is_expected).ok_or_else(invalid)?;
            self.check_policy(endpoint, &fetched.proof).map(|()| fetched)
        };
        client.checked_proof(id, options, check).await
    }

    /// Fails as a node does when cosignatures are missing, so that the client keeps asking.
    fn check_policy(&self, endpoint: &str, proof: &Proof) -> Result<(), ClientError> {
        let detail = match self.policy.as_ref().map(|policy| witnessed(policy, proof)) {
            Some(Ok(witnessed)) if witnessed.quorum == Quorum::NotMet => {
                "the cosignatures are not a quorum of the witness policy".into()
            }
            Some(Err(error)) => error_chain(&error),
            Some(Ok(_)) | None => return Ok(()),
        };
        let refusal = Refusal::from(ExactReason::NOT_COSIGNED).with("detail", detail);
        Err(ClientError::Refused(Box::new(Refused {
            endpoint: endpoint.into(),
            reason: refusal.reason,
            code: Code::DeadlineExceeded,
            metadata: refusal.to_metadata(),
            retry_after: None,
        })))
    }

    /// Only the owner may read the files, because a signed message can be a credential.
    fn store(&self, fetched: Fetched, headline: Option<String>) -> anyhow::Result<CommandOutput> {
        let Fetched { proof, request, intent } = fetched;
        let intent_file = (self.stored_intent.is_some() || intent.is_some()).then(|| intent_path(&self.path));
        if let (None, Some(intent)) = (&self.stored_intent, intent) {
            disk::create(&intent_path(&self.path), intent, Mode::Secret)?;
        }
        disk::create(&self.path, proof.to_string(), Mode::Secret)?;

        let file = self.path.display().to_string();
        let node = request.origin.node.as_str();
        let intent_file = intent_file.map(|path| path.display().to_string());
        let cosignatures = proof.checkpoint.cosignature_count();
        let lines = headline.into_iter().chain([
            field("proof", format!("{file} (entry {} of {node}; cosignatures: {cosignatures})", proof.index)),
            field("intent", intent_file.as_deref().unwrap_or("not returned by the node; the requesting client has it")),
        ]);
        let document = json!({
            "saved": true, "request_id": request.request_id.to_string(), "file": file, "intent_file": intent_file,
            "node": node, "index": proof.index, "cosignatures": cosignatures,
        });
        let option = if intent_file.is_some() { "" } else { " --without-intent" };
        let command =
            format!("tally audit proof {} --bundle BUNDLE{option}{}", shell_quote(&self.path), self.policy_option());
        let step = NextStep::new(Actor::You, "verify the proof against a bundle that you trust").command(command);
        Ok(CommandOutput::success(lines.collect::<Vec<_>>().join("\n"), document).next_steps([step]))
    }

    fn fetch_command(&self, id: RequestId) -> String {
        let count = self.wait.cosignatures.map(|count| format!(" --cosignatures {count}")).unwrap_or_default();
        format!("tally request proof {id} --out {}{count}{}", shell_quote(&self.path), self.policy_option())
    }

    fn policy_option(&self) -> String {
        let path = self.wait.witness_policy.as_deref();
        path.map(|path| format!(" --witness-policy {}", shell_quote(path))).unwrap_or_default()
    }
}
