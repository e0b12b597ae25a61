//! `tally service rotate`: prepares the next version of a signing key. It does only what is missing, so it can be
//! repeated.

use super::folder::create_once;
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
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::{KeyName, NodeName, Reason};
use tally_policy::{Bundle, Effect, Files, Rule};

/// `tally service rotate`
#[derive(Debug, clap::Args)]
pub struct Rotate {
    /// The name under which the agent serves the key.
    name: KeyName,
    /// The agent's configuration, which lists the key's versions. The command does not change it.
    #[arg(long, value_name = "FILE")]
    agent_config: PathBuf,
    /// Do not extend this rule or limit to the new key, such as a rule that forbids a stolen key. May be repeated.
    #[arg(long, value_name = "ID")]
    without: Vec<String>,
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
        let listed = tally_agent::key_versions(&self.agent_config, &self.name)?.pop_last();
        let (old_number, old) = listed.clone().unwrap_or((1, self.name.clone()));
        let old = session.client.exact_key(&old).await?;
        let kind = Kind::of(&old)?;
        let (keys, existing) = self.next_key(&session.client, &old, old_number).await?;
        let dir = self.dir.clone().unwrap_or_else(|| keys.new.as_str().into());
        // The folder is created before the key, so a key without a folder is somebody else's.
        ensure!(
            existing.is_none() || dir.is_dir(),
            UsageError(format!(
                "a key {} exists already; if it was created for this rotation, name that run's folder with --dir, or \
                 create the folder {}",
                keys.new,
                shell_quote(&dir)
            ))
        );

        // A draft is reused only for the same options.
        let drafts = self.without.iter().fold(dir.clone(), |dir, id| dir.join(format!("without-{id}")));
        let rotation = Rotation { keys, dir: drafts };
        let Successor { new, number, .. } = &rotation.keys;
        let changes = rotation.plan(session).await?;
        let report = |state: &str, headline: String, lines: &[String]| {
            let origin = if existing.is_some() { "exists already" } else { "new" };
            let mut text = vec![headline, field("key", format!("{new}, at {} ({origin})", kind.home))];
            text.extend(changes.lines().map(|line| format!("  | {line}")));
            let json = json!({
                "state": state, "name": self.name, "key": new, "version": number, "home": kind.home,
                "key_existed": existing.is_some(), "changes": changes, "agent_lines": lines,
            });
            CommandOutput::success(text.join("\n"), json)
        };
        if self.dry_run {
            return Ok(report("dry-run", "dry run: nothing was created or written".into(), &[]));
        }

        if existing.is_none() {
            create_once(&dir, async |_| Ok(())).await?;
            kind.creation(new).run(session).await?;
        }
        let mut steps = rollout::advance(session, &rotation).await?;
        if !steps.is_empty() {
            steps.push(NextStep::new(Actor::You, "after these steps, repeat this `tally service rotate` command"));
            let headline = format!("NOT READY: version {number} of {} needs the steps below", self.name);
            return Ok(report("waiting", headline, &[]).next_steps(steps));
        }

        let mut lines = if listed.is_none() { self.version_lines(old_number, &old) } else { Vec::new() };
        lines.extend(self.version_lines(*number, &session.client.exact_key(new).await?));
        let steps = self.agent_steps(&kind, new, listed.is_some(), &lines);
        Ok(report("ready", format!("READY version {number} of {}", self.name), &lines).next_steps(steps))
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
                return Ok((
                    Successor { old: old.key.name.clone(), new, number, without: self.without.clone() },
                    existing,
                ));
            }
        }
    }

    /// A table of its own can be appended to the file, however that lists the other versions.
    fn version_lines(&self, number: u32, details: &ExactKeyDetails) -> Vec<String> {
        vec![
            format!("[keys.\"{}\".versions.{number}]", self.name),
            format!("key = \"{}\"", details.key.name),
            format!("public_key = \"{}\"", hex::encode(&details.key.public_key)),
        ]
    }

    fn agent_steps(&self, kind: &Kind, new: &KeyName, has_versions: bool, lines: &[String]) -> Vec<NextStep> {
        let name = &self.name;
        let publish = format!(
            "add \"{new}\" to `keys` of each [jwks] table that lists \"{name}\", send each agent SIGHUP, and wait for \
             the table's `max_age`"
        );
        let unpin = format!(
            "delete `public_key` from [keys.\"{name}\"] in each agent's file, and move any `certificate` or `kid` to \
             version 1 below"
        );
        let append = NextStep::new(Actor::You, "append these lines to each agent's file");
        let check = Line::new("agent --check --config").arg(&self.agent_config);
        let finish = "when nobody verifies the old version's signatures, remove its table, and retire its key";

        let mut steps = Vec::from_iter((kind.purpose == "jwt").then(|| NextStep::new(Actor::You, publish)));
        steps.extend((!has_versions).then(|| NextStep::new(Actor::You, unpin)));
        steps.push(lines.iter().fold(append, NextStep::command));
        steps.push(NextStep::new(Actor::You, "check the file, and send each agent SIGHUP").command(check.to_string()));
        steps.push(NextStep::new(Actor::You, finish));
        steps
    }
}

impl Rotation {
    /// Returns the rules and limits that the draft adds or changes. A mistake is thus found before the key exists.
    async fn plan(&self, session: &Session<'_>) -> anyhow::Result<String> {
        let Successor { old, new, without, .. } = &self.keys;
        let files = session.active_bundle().await?.files;
        let bundle = Bundle::load(&files)?;
        for id in without {
            let is_rule = bundle.full_rules().iter().any(|rule| rule.id == *id);
            let is_limit = bundle.limits().iter().any(|limit| limit.id.as_str() == id);
            ensure!(is_rule || is_limit, UsageError(format!("--without: the active bundle has no rule or limit {id}")));
        }

        for path in self.keys.other_files(&files) {
            session.out.note(&format!("{path} names {old}; the draft does not add {new} to that file"));
        }
        for Rule { id, .. } in self.keys.missing_rules(&bundle).iter().filter(|rule| rule.effect == Effect::Forbid) {
            session.out.note(&format!("the rule {id} will also forbid {new}; to leave it out, add --without {id}"));
        }
        if self.keys.is_in(&bundle) {
            return Ok(String::new());
        }
        session.local.iter().try_for_each(LocalCluster::check_short_time_lock)?;
        Ok(self.keys.add_to(files)?.1)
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
