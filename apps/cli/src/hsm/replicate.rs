//! `tally hsm replicate`: copies KEKs to standby HSMs.
//!
//! A standby HSM is a second HSM of the same node. A check value is a short fingerprint of a KEK version, with which
//! the node confirms that both HSMs hold the same key.

use serde_json::{Value, json};
use tally_cli_support::output::{CommandOutput, Progress, UsageError, field};
use tally_client::{Client, ClientError, Exit, KekInfo, KekVersionInfo, RequestParams};
use tally_domain::{KekChange, KeyName};

/// The states in which a version has key material to replicate.
const LIVE_STATES: [&str; 3] = ["enabled", "disabled", "pending-destruction"];

/// Replicate KEKs to the standby HSM of their home node.
///
/// Each version is wrapped under the key that the two HSMs share, and the check values (short fingerprints) of the two
/// copies are compared. Versions that the standby already holds are not changed.
///
/// New versions are replicated automatically. This command confirms that, and records it in the audit log. Versions
/// that were created before the node had a standby stay on the primary HSM only.
///
/// Exits with code 0 only if every version that can be copied is on the standby, and the version that each KEK
/// currently wraps with is among them.
#[derive(Debug, clap::Args)]
pub struct Replicate {
    /// The name of the KEK to replicate. By default, all KEKs are replicated.
    kek: Option<KeyName>,
    /// Show which versions would be replicated, without copying them.
    #[arg(long)]
    dry_run: bool,
}

/// The result of replicating one version.
enum Outcome {
    /// The version is in both HSMs, with this check value.
    Replicated(String),
    /// The version would be replicated, but this is a dry run.
    Planned,
    /// The version cannot be transferred to the standby.
    PrimaryOnly,
    Failed(ClientError),
}

impl Replicate {
    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let keks = match &self.kek {
            Some(name) => vec![client.kek(name).await?],
            None => client.keks().await?,
        };
        let versions: Vec<_> = keks.iter().flat_map(live_versions).collect();
        if versions.is_empty() {
            return Err(UsageError("there is no version of a KEK to replicate".into()).into());
        }
        let progress = (!self.dry_run).then(|| Progress::start("replicating", None));
        let mut lines = Vec::new();
        let mut rows = Vec::new();
        let mut exit = Exit::Done;
        for (kek, version) in versions {
            let outcome = match (version.replicable, self.dry_run) {
                (false, _) => Outcome::PrimaryOnly,
                (true, true) => Outcome::Planned,
                (true, false) => replicate_version(client, kek, version).await,
            };
            match &outcome {
                Outcome::Failed(error) => exit = error.exit(),
                Outcome::PrimaryOnly if is_current_version(kek, version) && exit == Exit::Done => exit = Exit::Other,
                _ => {}
            }
            let (line, row) = to_line_and_json(kek, version, &outcome);
            lines.push(line);
            rows.push(row);
        }
        drop(progress);
        Ok(CommandOutput::with_exit(exit, lines.join("\n"), json!({ "dry_run": self.dry_run, "versions": rows })))
    }
}

fn live_versions(kek: &KekInfo) -> impl Iterator<Item = (&KekInfo, &KekVersionInfo)> {
    kek.versions.iter().filter(|v| LIVE_STATES.contains(&v.state.as_str())).map(move |v| (kek, v))
}

/// Returns whether this is the version that the KEK currently wraps with.
fn is_current_version(kek: &KekInfo, version: &KekVersionInfo) -> bool {
    let newest = kek.versions.iter().rev().find(|v| v.state == "enabled");
    newest.is_some_and(|newest| newest.number == version.number)
}

async fn replicate_version(client: &Client, kek: &KekInfo, version: &KekVersionInfo) -> Outcome {
    let params = RequestParams::change_kek(kek.name.clone(), KekChange::Replicate(version.number)).note("replicate");
    let changed = match client.sign_intent(params) {
        Ok(intent) => client.change_kek(&intent).await,
        Err(error) => Err(error),
    };
    changed.map_or_else(Outcome::Failed, |changed| Outcome::Replicated(changed.version.check_value))
}

fn to_line_and_json(kek: &KekInfo, version: &KekVersionInfo, outcome: &Outcome) -> (String, Value) {
    let home = &kek.home;
    let (status, text) = match outcome {
        Outcome::Replicated(check_value) => {
            ("replicated", format!("in both HSMs of {home}, check value {check_value}"))
        }
        Outcome::Planned => ("would be replicated", format!("to the standby HSM of {home}")),
        Outcome::PrimaryOnly => {
            let why = "created without a standby HSM; once the node has one, rotate the KEK and rewrap";
            ("primary only", format!("in only one HSM of {home}: {why}"))
        }
        Outcome::Failed(error) => ("not replicated", error.to_string()),
    };
    let reason = match outcome {
        Outcome::Failed(error) => error.refused().map(|refused| refused.reason.as_str()),
        _ => None,
    };
    let row = json!({
        "kek": kek.name.as_str(), "version": version.number.0, "home": home.as_str(), "outcome": status,
        "check_value": version.check_value, "wraps_with_it": is_current_version(kek, version), "reason": reason,
    });
    (field(&format!("{} version {}", kek.name, version.number), format!("{status}: {text}")), row)
}
