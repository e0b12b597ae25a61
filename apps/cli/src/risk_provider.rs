//! Risk providers. `--risk-provider` fetches their attestations for a request, and
//! `tally risk-provider` acts as a provider.

use anyhow::{Context as _, ensure};
use prost::Message as _;
use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use tally_cli_support::clock::now;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::risk_provider;
use tally_client::{Client, Exit, RequestParams, SignedIntent, VALIDITY_MS, signing_key};
use tally_domain::source::{Attestation, read_request};
use tally_domain::time::INTENT_VALIDITY_MAX_MS;
use tally_domain::{ModelName, RiskProviderName, VerdictName};
use tally_risk_provider::{Ask, DropHolds, REQUEST_MAX_BYTES, Replay, read_settings, serve};

/// The risk providers from which to fetch attestations for a request.
#[derive(Debug, clap::Args)]
pub struct RiskProviderArgs {
    /// A shell command that fetches an attestation from a risk provider. Repeat it for each provider.
    ///
    /// The command reads the request from standard input, and prints the provider's signed attestation.
    #[arg(long = "risk-provider", alias = "source", value_name = "COMMAND")]
    commands: Vec<String>,
}

impl RiskProviderArgs {
    /// Signs an intent that includes the attestations of all risk providers.
    pub fn sign_intent(&self, client: &Client, params: RequestParams) -> anyhow::Result<SignedIntent> {
        risk_provider::sign_intent(client, params, &self.commands, None)
    }

    /// As [`Self::sign_intent`], but keeps a long validity only if the attested request needs approval. Nodes refuse
    /// it otherwise, and the user cannot know the verdict beforehand.
    pub async fn sign_for_any_verdict(&self, client: &Client, params: RequestParams) -> anyhow::Result<SignedIntent> {
        let draft = params.clone().draft(client.profile())?;
        let asked = draft.intent();
        let is_long = asked.expires_at > asked.not_before.plus(INTENT_VALIDITY_MAX_MS);
        if is_long && !self.commands.is_empty() && !asked.asks_for_approval() {
            let short = self.sign_intent(client, params.clone().valid_for(VALIDITY_MS))?;
            // If no node can say, the request is sent as the user wrote it.
            if client.simulate(&short, None).await.is_ok_and(|decision| decision.verdict != "needs-approval") {
                return Ok(short);
            }
        }
        self.sign_intent(client, params)
    }
}

/// `tally risk-provider ...`
#[derive(Debug, clap::Subcommand)]
pub enum RiskProvider {
    /// Run a provider that compares each request with its key's past payments.
    Serve {
        /// The configuration file. It names the profile, so --profile has no effect.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Fetch an attestation from `serve`, and show its reason. Pass this command to --risk-provider.
    Ask(Ask),
    /// Check a file of settings, and print its model version for sources.toml.
    Model {
        /// The settings.
        file: PathBuf,
    },
    /// Show which past payments would have been flagged.
    ///
    /// Baselines follow the verdicts that the payments really had. The command fails if the logs are incomplete.
    Replay(Replay),
    /// Stop counting one client's unused attestations as outflow, after its token was stolen.
    ///
    /// Replace the token and stop the provider first, and run this command as the provider's user. Signed payments
    /// still count, and other clients keep their holds. If several clients have asked about the same transaction, its
    /// hold belongs to the first.
    ///
    /// The attestations stay valid until they expire, and each counts again once its payment is signed. If the client's
    /// keys were stolen too, revoke them first.
    DropHolds(DropHolds),
    /// Read a request from standard input, and print a signed attestation about it.
    ///
    /// The command does not assess the request: it signs the score or verdict that you pass. Use it to test rules, or
    /// call it from a program that makes the assessment.
    Sign(Sign),
}

/// `tally risk-provider sign`
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("says").args(["score", "verdict"]).required(true).multiple(true))]
pub struct Sign {
    /// The name of the risk provider in sources.toml.
    name: RiskProviderName,
    /// The risk provider's private key file, as created by `tally keyfile new`.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// The version of the risk model or screening lists.
    #[arg(long)]
    model: ModelName,
    /// The risk score to attest, as a non-negative integer.
    #[arg(long)]
    score: Option<u32>,
    /// The name of the verdict to attest.
    #[arg(long)]
    verdict: Option<VerdictName>,
    /// The validity period of the attestation, such as 10m. By default, it expires with the request.
    #[arg(long, value_parser = input::span, value_name = "DURATION")]
    valid_for: Option<u64>,
}

impl RiskProvider {
    pub async fn run(self) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Serve { config } => serve(&config).await.map(|()| CommandOutput::empty(Exit::Done)),
            Self::Ask(ask) => answer_request(|request| ask.fetch(request)),
            Self::Model { file } => {
                let model = read_settings(&file)?.model();
                Ok(CommandOutput::success(model.clone(), serde_json::json!({ "model": model })))
            }
            Self::Replay(replay) => replay.run().await,
            Self::DropHolds(command) => command.run(),
            Self::Sign(sign) => answer_request(|request| sign.attest(request)),
        }
    }
}

impl Sign {
    fn attest(self, request: &[u8]) -> anyhow::Result<Vec<u8>> {
        let Self { name: source, key, model, score, verdict, valid_for } = self;
        let key = signing_key(&key)?;
        let intent = read_request(request).ok_or_else(usage)?;
        let expires_at = valid_for.map_or(intent.expires_at, |ms| now().plus(ms));
        let attestation = Attestation { source, subject: intent.subject_digest(), model, score, verdict, expires_at };
        Ok(attestation.sign(&key).encode_to_vec())
    }
}

fn answer_request(attest: impl FnOnce(&[u8]) -> anyhow::Result<Vec<u8>>) -> anyhow::Result<CommandOutput> {
    ensure!(!std::io::stdin().is_terminal(), usage());
    let envelope = attest(&input::read_limited(Path::new("-"), REQUEST_MAX_BYTES as u64)?)?;
    let mut out = std::io::stdout().lock();
    out.write_all(&envelope).and_then(|()| out.flush()).context("cannot write to standard output")?;
    Ok(CommandOutput::empty(Exit::Done))
}

fn usage() -> UsageError {
    let hint = "this command reads a request from standard input; pass the command to `tally sign --risk-provider`";
    UsageError(hint.into())
}
