//! `tally risk-provider replay`: shows which past requests some settings would have flagged.

use crate::config::{Config, read_settings};
use crate::learner::{Learner, Signed};
use crate::payments::mask_cards;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tally_cli_support::output::CommandOutput;
use tally_cli_support::{clock::now, profile};
use tally_risk::{Assessment, History, MEMORY_MS, Verdict};
use tokio::runtime::Handle;

const DAY_MS: u64 = 24 * 3_600_000;

/// `tally risk-provider replay`
#[derive(Debug, clap::Args)]
pub struct Replay {
    /// The provider's configuration file. Its state file is not used, so the provider can keep running.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// The settings to try, instead of those that the configuration names.
    #[arg(long, value_name = "FILE")]
    settings: Option<PathBuf>,
    /// The number of past days to replay. Earlier payments serve as history.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u16).range(1..))]
    days: u16,
}

impl Replay {
    pub async fn run(self) -> anyhow::Result<CommandOutput> {
        tokio::task::spawn_blocking(move || self.replay()).await?
    }

    fn replay(self) -> anyhow::Result<CommandOutput> {
        let folder = tempfile::tempdir()?;
        let mut config = Config::load(&self.config)?;
        config.state = folder.path().join("state");
        let settings = read_settings(self.settings.as_ref().unwrap_or(&config.settings))?;
        let since = now().minus(u64::from(self.days) * DAY_MS);
        let mut learner =
            Learner::open(&config, settings.clone(), profile::client(&config.auditor)?, Handle::current())?;
        while let Some((key, doubt)) = learner.read(since)?.doubts.pop_first() {
            anyhow::ensure!(!learner.logs.is_caught_up(), "cannot replay key {key}: {doubt}");
        }
        let mut all = Vec::new();
        learner.each_new(since.minus(MEMORY_MS), |signed| {
            all.push(signed);
            Ok(())
        })?;
        all.sort_by_key(|signed| signed.at);
        let requests = all.iter().filter(|signed| signed.at >= since).count();

        let mut histories = BTreeMap::new();
        let mut text = String::new();
        let mut flagged = Vec::new();
        for Signed { key, id, at, request, standing } in all {
            let history = histories.entry(key.clone()).or_insert_with(|| History::new(settings.clone()));
            let Assessment { verdict, reason } = history.assess(&request, at);
            history.record(&request, at, standing);
            if at >= since && verdict != Verdict::Usual {
                let reason = mask_cards(&reason);
                text += &format!("{at} {key} {id} {verdict}: {reason}\n");
                flagged.push(json!({
                    "signed_at": at.to_string(), "key": key, "request_id": id.to_string(), "verdict": verdict,
                    "reason": reason,
                }));
            }
        }
        let warnings = learner.warnings();
        text.extend(warnings.iter().map(|warning| format!("warning: {warning}\n")));
        let model = settings.model();
        text += &format!("model {model} flags {} of the {requests} requests signed since {since}", flagged.len());
        let document = json!({
            "model": model, "since": since.to_string(), "requests": requests, "flagged": flagged, "warnings": warnings,
        });
        Ok(CommandOutput::success(text, document))
    }
}
