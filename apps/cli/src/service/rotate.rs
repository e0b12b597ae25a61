//! `tally service rotate`: prepares the next version of a signing key. It does only what is missing, so it can be
//! repeated.

use super::line::Line;
use super::rollout::{self, Change};
use super::session::Session;
use super::successor::Successor;
use anyhow::ensure;
use serde_json::json;
use std::path::{Path, PathBuf};
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_client::{Client, ExactBacking, ExactKeyDetails};
use tally_devtools::dev::local::LocalCluster;
use tally_domain::next_step::{Actor, NextStep};
use tally_domain::{KeyName, NodeName, Reason};
use tally_policy::{Bundle, Files};

/// `tally service rotate`
#[derive(Debug, clap::Args)]
pub struct Rotate {
    /// The name under which the agent serves the key.
    name: KeyName,
    /// The agent's configuration, which lists the key's versions. The command does not change it.
    #[arg(long, value_name = "FILE")]
    agent_config: PathBuf,
    /// The folder for the draft. Defaults to the new key's name.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Show the new key, rules and limits, without creating or writing anything.
    #[arg(long)]
    dry_run: bool,
}

/// What all versions of a key have in common.
#[derive(PartialEq, Eq)]
struct Kind {
    scheme: String,
    purpose: String,
    home: NodeName,
}

struct Rotation {
    keys: Successor,
    dir: PathBuf,
}

impl Rotate {
    pub async fn run(&self, session: &Session<'_>) -> anyhow::Result<CommandOutput> {
        let mut versions = tally_agent::key_versions(&self.agent_config, &self.name)?;
        let (old_number, old) = versions.pop_last().unwrap_or((1, self.name.clone()));
        let old = session.client.exact_key(&old).await?;
        let kind = Kind::of(&old)?;
        let (keys, existing) = self.next_key(&session.client, &old, old_number).await?;
        let rotation = Rotation { dir: self.dir.clone().unwrap_or_else(|| keys.new.as_str().into()), keys };
        let Successor { new, number, .. } = &rotation.keys;

        // A rule that cannot be extended is found before the key exists.
        let active = session.active_bundle().await?.files;
        let mut changes = String::new();
        if !rotation.is_in(&Bundle::load(&active)?)? {
            changes = rotation.keys.add_to(active.clone())?.1;
            session.local.iter().try_for_each(LocalCluster::check_short_time_lock)?;
        }
        for path in rotation.keys.other_files(&active) {
            session.out.note(&format!("{path} names {}; the draft does not add {new} to that file", old.key.name));
        }

        let report = |state: &str, headline: String, lines: &[String]| {
            let mut text = vec![headline, field("key", format!("{new}, at {}", kind.home))];
            text.extend(changes.lines().map(|line| format!("  | {line}")));
            let json = json!({
                "state": state, "name": self.name, "key": new, "version": number, "home": kind.home,
                "changes": changes, "agent_lines": lines,
            });
            CommandOutput::success(text.join("\n"), json)
        };
        if self.dry_run {
            return Ok(report("dry-run", "dry run: nothing was created or written".into(), &[]));
        }
        match existing {
            Some(_) => session.out.note(&format!("continuing with the key {new}, which exists already")),
            None => kind.creation(new).run(session).await?,
        }

        let mut steps = rollout::advance(session, &rotation).await?;
        if !steps.is_empty() {
            steps.push(NextStep::new(Actor::You, "after these steps, repeat this `tally service rotate` command"));
            let headline = format!("NOT READY: version {number} of {} needs the steps below", self.name);
            return Ok(report("waiting", headline, &[]).next_steps(steps));
        }
        let lines = [version_line(old_number, &old), version_line(*number, &session.client.exact_key(new).await?)];
        let headline = format!("READY version {number} of {}", self.name);
        Ok(report("ready", headline, &lines).next_steps(self.agent_steps(&kind, new, &lines)))
    }

    /// Chooses the new key's name, and returns the key if an earlier run has created it.
    async fn next_key(
        &self,
        client: &Client,
        old: &ExactKeyDetails,
        mut number: u32,
    ) -> anyhow::Result<(Successor, Option<ExactKeyDetails>)> {
        loop {
            number = number.checked_add(1).ok_or_else(|| UsageError("no higher version is left".into()))?;
            let new = KeyName::parse(&format!("{}.v{number}", self.name))?;
            let existing = match client.exact_key(&new).await {
                Err(error) if error.refused().is_some_and(|refused| refused.reason == Reason::KeyNotFound) => None,
                found => Some(found?),
            };
            // A frozen or retired key may be a version that was withdrawn after an incident.
            let can_continue =
                |key: &ExactKeyDetails| key.key.state == "active" && Kind::of(key).ok() == Kind::of(old).ok();
            if new != old.key.name && existing.as_ref().is_none_or(can_continue) {
                return Ok((Successor { old: old.key.name.clone(), new, number }, existing));
            }
        }
    }

    fn agent_steps(&self, kind: &Kind, new: &KeyName, lines: &[String; 2]) -> Vec<NextStep> {
        let publish = format!(
            "add \"{new}\" to `keys` of each [jwks] table that lists this name, send each agent SIGHUP, and wait until \
             verifiers have the new set"
        );
        let list = format!(
            "list both versions for \"{}\" in each agent's configuration, unless it has the first already; the \
             table's own `public_key`, `certificate` and `kid` move into that one",
            self.name
        );
        let check = Line::new("agent --check --config").arg(&self.agent_config);

        let mut steps = Vec::from_iter((kind.purpose == "jwt").then(|| NextStep::new(Actor::You, publish)));
        steps.push(lines.iter().fold(NextStep::new(Actor::You, list), NextStep::command));
        steps.push(NextStep::new(Actor::You, "check the file, and send each agent SIGHUP").command(check.to_string()));
        steps
    }
}

impl Kind {
    fn of(details: &ExactKeyDetails) -> anyhow::Result<Self> {
        let refusal =
            format!("{} cannot have versions: only HSM signing keys that cannot hold funds can", details.key.name);
        ensure!(tally_agent::can_be_a_version(&details.key), UsageError(refusal.clone()));
        let ExactBacking::Hsm { home, .. } = &details.key.backing else { return Err(UsageError(refusal).into()) };
        Ok(Self { scheme: details.exact_scheme.clone(), purpose: details.exact_purpose.clone(), home: home.clone() })
    }

    /// With one home node for all versions, that node refuses to sign a retry with another of them.
    fn creation(&self, name: &KeyName) -> Line {
        Line::new("key create --backing hsm")
            .option("--scheme", &self.scheme)
            .option("--purpose", &self.purpose)
            .option("--home", self.home.as_str())
            .arg(name.as_str())
    }
}

impl Change for Rotation {
    const CONFIRM: &'static str = "confirm the new key with its owner";

    fn dir(&self) -> &Path {
        &self.dir
    }

    fn is_in(&self, bundle: &Bundle) -> anyhow::Result<bool> {
        Ok(self.keys.is_in(bundle))
    }

    async fn edit(&self, draft: &Path) -> anyhow::Result<Files> {
        Ok(self.keys.add_to(tally_cli_support::bundle::files(draft)?)?.0)
    }
}

fn version_line(number: u32, details: &ExactKeyDetails) -> String {
    let key = &details.key;
    format!("versions.{number} = {{ key = \"{}\", public_key = \"{}\" }}", key.name, hex::encode(&key.public_key))
}
