//! `tally policy renew`: fetches the active bundle, signs its renewal, and proposes it once enough admins have signed.

use super::fetch::{Fetch, no_free_version};
use super::known::Histories;
use super::{live, show, sign};
use anyhow::ensure;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use tally_cli_support::bundle::read::{self, LoadedBundle};
use tally_cli_support::formatting::utc;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::{clock, disk};
use tally_client::{Client, ClientError, Exit};
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::time::parse_duration_ms;
use tally_domain::{Reason, UnixMillis};
use tally_policy::renewal::{BACKDATE_MS, check_start, is_supported};
use tally_policy::{Bundle, Files, SignedBundle, versions};
use tally_policy_tools::renewal;

/// `tally policy renew`
#[derive(Debug, clap::Args)]
pub struct Renew {
    /// The file that carries the renewal from one admin to the next. Defaults to renewal-VERSION.bundle.
    ///
    /// If the file exists, the command checks that it changes no rule, and adds your signature.
    file: Option<PathBuf>,
    /// An admin's private key file, which must be readable only by its owner. May be repeated.
    #[arg(long = "key", value_name = "FILE", required_unless_present = "dry_run")]
    keys: Vec<PathBuf>,
    /// Schedule the renewal: a date or time in UTC (2027-01-20, 2027-01-20T09:00:00Z), or a duration from now (20d).
    ///
    /// The start must be before the active bundle expires. Requires bundle edition 3.
    #[arg(long, value_name = "WHEN", value_parser = start)]
    start: Option<UnixMillis>,
    /// The validity period, in days from the start. Defaults to the bundle's `max_validity`.
    #[arg(long)]
    days: Option<u64>,
    /// Renew even if a policy change is pending. That change must then be signed again.
    #[arg(long, conflicts_with = "start")]
    supersede: bool,
    /// Show the renewal, without signing, writing or proposing it.
    #[arg(long)]
    dry_run: bool,
}

fn start(text: &str) -> Result<UnixMillis, &'static str> {
    match UnixMillis::parse_utc(text).or_else(|| Some(clock::now().plus(parse_duration_ms(text)?))) {
        Some(start) if start > clock::now() => Ok(start),
        Some(_) => Err("this time has passed; omit --start to renew now"),
        None => Err("expected a date (2027-01-20), a time in UTC (2027-01-20T09:00:00Z) or a duration (20d)"),
    }
}

impl Renew {
    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let fetched = match Fetch::in_memory(client).await? {
            Ok(fetched) => fetched,
            Err(no_majority) => return Ok(no_majority),
        };
        let active = read::from_bytes(&fetched.signed, "the active bundle")?;
        let version = fetched.next_version;
        let file = self.file.clone().unwrap_or_else(|| format!("renewal-{version}.bundle").into());
        // A forgotten file may have little of its validity period left.
        ensure!(
            self.file.is_some() || !file.exists(),
            "{} holds an unfinished renewal; name it to add your signature, or delete it to start again",
            file.display()
        );
        let is_new = !file.exists();
        let mut signed = if is_new { self.pack(&active, version)? } else { self.open(&file, &active)? };

        let start = check_start(&active.bundle, &signed, clock::now())?;
        if let Some(unfinished_vote) = self.check_pending(client, &signed, start).await? {
            return Ok(unfinished_vote);
        }
        let admins = active.bundle.admins();
        let mut notes = notes(&active.bundle, &signed);
        if is_new && self.file.is_some() {
            let text = "did not exist, so this starts a NEW renewal; to sign another admin's, check the file name";
            notes.push(field("note", format!("{} {text}", file.display())));
        }
        if self.dry_run {
            return sign::render(&signed, admins, Some((notes, Value::Null)));
        }
        for path in &self.keys {
            let key = tally_client::signing_key(path).map_err(|e| UsageError(e.to_string()))?;
            let count = signed.signers(admins)?.len();
            sign::add_signature(&mut signed, &key, admins, path)?;
            if signed.signers(admins)?.len() == count {
                notes.push(field("note", format!("the owner of {} has already signed this renewal", path.display())));
            }
        }
        let is_complete = sign::has_enough_signatures(&signed, admins)?;
        if !is_complete || self.file.is_some() {
            disk::replace(&file, signed.to_bytes())?;
        }
        if is_complete {
            return propose(client, &signed, &notes).await;
        }
        let quoted = shell_quote(&file);
        let flag = if self.supersede { " --supersede" } else { "" };
        let step = NextStep::new(Actor::AnotherAdmin, "get this file and sign it; the last signature proposes it")
            .command(format!("tally policy renew {quoted} --key ADMIN_KEY{flag}"));
        let written = CommandOutput::success(format!("NOT RENEWED YET: wrote {quoted}"), json!(file.to_string_lossy()));
        let output = sign::render(&signed, admins, Some((notes, Value::Null)))?.with_part("file", written);
        Ok(output.exit_with(Exit::NeedsApproval).next_steps([step]))
    }

    fn files(&self, active: &LoadedBundle, version: u64) -> anyhow::Result<Files> {
        let edit = if self.supersede { renewal::superseding_files } else { renewal::files };
        Ok(edit(active.files.clone(), version)?)
    }

    fn pack(&self, active: &LoadedBundle, version: u64) -> anyhow::Result<SignedBundle> {
        ensure!(
            self.start.is_none() || is_supported(&active.bundle),
            "--start requires bundle edition 3; renew now without it, or first activate a bundle with `edition = 3`"
        );
        let edition = active.bundle.edition();
        ensure!(
            versions::allowed(active.bundle.version(), edition).contains(&version),
            "nothing was signed: {}; `tally policy fetch DIR` writes its draft",
            no_free_version(edition)
        );

        let files = self.files(active, version)?;
        Ok(SignedBundle::pack(&files, Some(&active.bundle), sign::validity(&files, self.start, self.days))?)
    }

    /// Reads another admin's file. An admin who means to renew must never sign a policy change by mistake.
    fn open(&self, file: &Path, active: &LoadedBundle) -> anyhow::Result<SignedBundle> {
        let signed = read::signed(file)?;
        let name = file.display();
        let header = signed.header();
        // Reporting success would hide from a monthly script that it has renewed nothing.
        ensure!(signed.digest() != active.bundle.digest(), "{name} is already active; to renew again, name a new file");
        ensure!(
            header.previous == Some(active.bundle.digest()),
            "{name} is void, because it does not follow the active bundle (version {}); start a new renewal with \
             another file",
            active.bundle.version()
        );
        ensure!(
            signed.files()? == self.files(active, header.version)?,
            "nothing was signed: {name} is not a renewal of the active bundle, or only one of you gave --supersede; \
             `tally policy diff ACTIVE {}` shows its changes",
            shell_quote(file)
        );
        let has_requested_period = header.validity.is_some_and(|validity| {
            let requested = sign::validity(&active.files, self.start.or(Some(validity.not_before)), self.days);
            requested.not_before == validity.not_before && (self.days.is_none() || requested == validity)
        });
        ensure!(
            has_requested_period,
            "{name} already has another validity period; omit --start and --days to sign it, or name a new file"
        );
        Ok(signed)
    }

    /// Fails if the renewal conflicts with another bundle. If a restrictive bundle, such as an earlier renewal, lacks
    /// only votes, resumes its vote and returns the outcome. A second bundle would lack the same votes, and before
    /// edition 3 it could split them.
    async fn check_pending(
        &self,
        client: &Client,
        signed: &SignedBundle,
        start: Option<UnixMillis>,
    ) -> anyhow::Result<Option<CommandOutput>> {
        let histories = Histories::require(client).await?;
        for other in histories.agreed().into_iter().filter(|other| other.name.digest != signed.digest()) {
            let version = other.name.version;
            ensure!(
                version != signed.header().version,
                "nothing was signed: another bundle has taken version {version}; start a new renewal with another file"
            );
            let is_due_later = start.zip(other.due).is_some_and(|(start, due)| start < due);
            let is_discarded = self.supersede && !other.tightens;
            if !matches!(other.state.as_str(), "waiting" | "ready") || is_due_later || is_discarded {
                continue;
            }
            // The nodes are trying to activate it anyway, and only their answer tells whether it has expired.
            if other.state == "ready" && !self.dry_run {
                match client.activate(version).await {
                    Err(error) if self.can_ignore(&error) => continue,
                    Err(_) if !other.tightens => {}
                    outcome => return Ok(Some(live::resumed_output(version, outcome))),
                }
            }
            let due = other.due.map(|due| format!(" (due {})", utc(due))).unwrap_or_default();
            ensure!(
                start.is_none(),
                "nothing was signed: version {version} is pending{due}, and would make this renewal void; schedule \
                 the renewal once that version is active or vetoed"
            );
            ensure!(
                other.tightens,
                "nothing was signed: version {version} is pending{due}, and its expiry date replaces the current one \
                 when it becomes active; wait for it, veto it, or add --supersede to discard it"
            );
        }
        Ok(None)
    }

    /// Whether a bundle that failed to activate has expired, and need not delay the renewal. One that has votes is
    /// better completed, because its voters cannot vote for the renewal.
    fn can_ignore(&self, error: &ClientError) -> bool {
        error.refused().is_some_and(|refused| {
            refused.reason == Reason::BundleExpired || (self.supersede && refused.metadata.contains_key("expired"))
        })
    }
}

/// Proposes the renewal to a second node if most do not have it afterwards. The first may be cut off, or lie.
async fn propose(client: &Client, signed: &SignedBundle, notes: &[String]) -> anyhow::Result<CommandOutput> {
    let propose_to = async |nodes: &Client| {
        let header = show::header_json(signed.header(), &signed.digest().to_string());
        let details = CommandOutput::success(notes.join("\n"), header);
        live::propose_signed(nodes, signed, |output, _| output.with_part("renewal", details)).await
    };
    let outcome = propose_to(client).await;

    let histories = Histories::ask(client).await;
    match histories.last_node() {
        Some(other) if !histories.is_agreed(signed.digest()) => propose_to(other).await,
        _ => outcome,
    }
}

/// Describes what the renewal achieves.
fn notes(active: &Bundle, signed: &SignedBundle) -> Vec<String> {
    let mut lines = vec![field("renews", format!("version {}, with no change to its rules", active.version()))];
    if let Some((old, new)) = active.header().validity.zip(signed.header().validity) {
        lines.push(field("valid until", format!("{} instead of {}", utc(new.not_after), utc(old.not_after))));
        let loses_time = new.not_after.plus(BACKDATE_MS) < old.not_after;
        lines.extend(loses_time.then(|| field("warning", "the renewal expires before the bundle that it replaces")));
    }
    lines
}
