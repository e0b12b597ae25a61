//! `tally reserves prove`: has the statement of each address signed, and writes the proof file.

use super::journal::Journal;
use super::range::Range;
use crate::sign::bip137;
use anyhow::Context as _;
use serde_json::json;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use tally_chain_tools::reserves::{Proof, ProofFile};
use tally_chains::bitcoin::AddressType;
use tally_chains::reserves::{Challenge, Format};
use tally_cli_support::output::{CommandOutput, Printer, Progress, RequestFailure, UsageError, field};
use tally_cli_support::{disk, input};
use tally_client::{Client, ClientError, Exit, RequestParams, Signed, SignedIntent};
use tally_domain::{DerivationPath, KeyName, Network, Reason, RequestId};

/// The requests that are sent together. They finish well within an intent's validity, and approvers can still read
/// their list if all of them are pending approval.
const BATCH_MAX: usize = 100;

/// `tally reserves prove`
#[derive(Debug, clap::Args)]
pub struct Prove {
    /// The name of a key with the purpose `transaction`.
    key: KeyName,
    /// The auditor's challenge: one line of up to 256 printable ASCII characters.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    challenge: String,
    /// The hash of a recent block, which shows that the proof was made after that block.
    #[arg(long, value_name = "HASH")]
    block: Option<String>,
    #[command(flatten)]
    range: Range,
    /// The new proof file. Until it is complete, the progress is kept in FILE.partial.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// The validity period of each request, such as 8h, if the rule requires approvals. Defaults to 5m.
    #[arg(long, value_parser = input::span, value_name = "DURATION")]
    valid_for: Option<u64>,
}

type Address = (DerivationPath, String);

struct Run<'a> {
    args: &'a Prove,
    client: &'a Client,
    challenge: Challenge,
    kind: Option<AddressType>,
    journal: Journal,
    pending: Vec<RequestId>,
}

impl Prove {
    pub(super) async fn run(self, client: &Client, out: Printer) -> anyhow::Result<CommandOutput> {
        disk::must_be_new(&self.out)?;
        let addresses = self.range.addresses(&client.exact_key(&self.key).await?.key)?;
        let challenge = Challenge::new(addresses.chain, &self.challenge, self.block.as_deref());
        let challenge = challenge.map_err(|e| UsageError(e.to_string()))?;
        let journal = Journal::open(disk::with_suffix(&self.out, ".partial"), &challenge)?;
        let mut run = Run { args: &self, client, challenge, kind: addresses.kind, journal, pending: Vec::new() };
        let outcome = run.sign_all(&addresses.all, out).await;
        let proofs: Vec<_> =
            addresses.all.iter().filter_map(|(_, address)| run.journal.proof(address)).cloned().collect();
        let signed = proofs.len();
        let total = addresses.all.len();
        if signed < total {
            run.journal.close(false);
            let state = format!("{signed} of {total} addresses are signed; run the same command again to continue");
            if outcome.is_err() && signed > 0 {
                out.note(&state);
            }
            outcome?;
            let mut lines = vec![format!("NEEDS APPROVAL: {state} after these requests are approved")];
            lines.extend(run.pending.iter().map(|id| field("request", id)));
            let pending: Vec<_> = run.pending.iter().map(ToString::to_string).collect();
            let json = json!({ "complete": false, "signed": signed, "addresses": total, "pending": pending });
            return Ok(CommandOutput::with_exit(Exit::NeedsApproval, lines.join("\n"), json));
        }
        disk::create(&self.out, ProofFile::new(run.challenge, proofs)?.to_json(), disk::Mode::Public)?;
        run.journal.close(true);
        let lines =
            [format!("wrote {}", self.out.display()), field("network", addresses.chain), field("addresses", total)];
        let json = json!({
            "complete": true, "signed": signed, "addresses": total, "file": self.out.to_string_lossy(),
            "chain": addresses.chain.caip2(),
        });
        Ok(CommandOutput::success(lines.join("\n"), json))
    }
}

impl Run<'_> {
    async fn sign_all(&mut self, all: &[Address], out: Printer) -> anyhow::Result<()> {
        let missing: Vec<_> = all.iter().filter(|(_, address)| self.journal.proof(address).is_none()).collect();
        if missing.len() < all.len() {
            out.note(&format!("resuming: {} of {} addresses are signed", all.len() - missing.len(), all.len()));
        }
        let (_progress, done) =
            Progress::counted(&format!("signing {} addresses", missing.len()), missing.len() as u64);
        // The first request goes alone, so that a denial is logged once and not a hundred times.
        let Some((first, rest)) = missing.split_at_checked(1) else { return Ok(()) };
        for batch in std::iter::once(first).chain(rest.chunks(BATCH_MAX)) {
            let expired = self.sign_batch(batch, &done).await?;
            self.sign_batch(&expired, &done).await?;
            if self.pending.len() >= BATCH_MAX {
                break;
            }
        }
        Ok(())
    }

    /// Returns the addresses whose requests of an earlier run have expired without their approvals.
    async fn sign_batch<'a>(&mut self, batch: &[&'a Address], done: &AtomicU64) -> anyhow::Result<Vec<&'a Address>> {
        let mut intents = Vec::new();
        let mut is_resent = Vec::new();
        for (path, address) in batch {
            let params = self.params(path, address)?;
            let stored = self.journal.pending(address, self.client.profile());
            let stored = stored.filter(|intent| params.matches_intent(intent));
            is_resent.push(stored.is_some());
            intents.push(stored.map_or_else(|| self.client.sign_intent(params), Ok)?);
        }
        let client = self.client;
        let mut expired = Vec::new();
        let mut failure = None;
        let on_outcome = |index: usize, outcome: Result<Signed, ClientError>| {
            let (Some(address), Some(intent)) = (batch.get(index), intents.get(index)) else { return };
            let is_expired = outcome.as_ref().is_err_and(|e| e.refused().is_some_and(|r| r.reason == Reason::Expired));
            let recorded = if is_expired && is_resent.get(index) == Some(&true) {
                expired.push(*address);
                self.journal.set_pending(&address.1, None)
            } else {
                done.fetch_add(1, Ordering::Relaxed);
                self.record(&address.1, intent, outcome)
            };
            failure = failure.take().or(recorded.err());
        };
        client.batch_sign_each(&intents, on_outcome).await;
        failure.map_or(Ok(expired), Err)
    }

    fn params(&self, path: &DerivationPath, address: &str) -> anyhow::Result<RequestParams> {
        let key = self.args.key.clone();
        let content = self.challenge.content(address);
        let chain = self.challenge.chain();
        let network = || Network::of_chain(&chain.caip2()).context("this program cannot sign for the network");
        let params = match self.challenge.format(address).context("the address is invalid")? {
            Format::Eip712 => RequestParams::sign_typed_data(key, &chain.caip2(), content),
            Format::Bip137 => RequestParams::sign_bip137(key, network()?, content),
            Format::Bip322 => RequestParams::sign_bitcoin_message(key, network()?, content),
            Format::SolanaOffchain => RequestParams::sign_solana_message(key, network()?, content),
        };
        Ok(self.args.valid_for.into_iter().fold(params.path(path.clone()), RequestParams::valid_for))
    }

    fn record(
        &mut self,
        address: &str,
        intent: &SignedIntent,
        outcome: Result<Signed, ClientError>,
    ) -> anyhow::Result<()> {
        match outcome {
            Ok(signed) => {
                let proof =
                    self.signature(address, signed).and_then(|bytes| Proof::new(&self.challenge, address, &bytes));
                self.journal
                    .add_proof(proof.with_context(|| format!("the node's signature is not valid for {address}"))?)
            }
            Err(error) if error.exit() == Exit::NeedsApproval => {
                self.pending.push(intent.request_id());
                self.journal.set_pending(address, Some(intent))
            }
            Err(error) => {
                if !error.is_transient() {
                    self.journal.set_pending(address, None)?;
                }
                Err(RequestFailure { request_id: intent.request_id(), can_retry: false, error }.into())
            }
        }
    }

    fn signature(&self, address: &str, signed: Signed) -> Option<Vec<u8>> {
        match self.challenge.format(address)? {
            Format::Eip712 => signed.ethereum_signature().map(Vec::from),
            Format::Bip137 => bip137::encode(&signed, self.kind?).map(Vec::from),
            Format::Bip322 => Some(signed.signed_payload),
            Format::SolanaOffchain => Some(signed.signature),
        }
    }
}
