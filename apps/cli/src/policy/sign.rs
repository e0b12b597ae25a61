//! `tally policy sign`: several admins sign one bundle, one after the other.
//!
//! The first admin packs the bundle, which combines its files with a validity period and the digest of the previous
//! bundle. Later admins add their signatures to that file.

mod pair;
mod preflight;

use super::{diff, review, show};
use crate::ceremony::check_transcripts;
use anyhow::{Context as _, bail};
use serde_json::{Value, json};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use tally_cli_support::bundle;
use tally_cli_support::bundle::read;
use tally_cli_support::clock;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::profile::ProfileArg;
use tally_domain::UnixMillis;
use tally_domain::dsse::SigningKey;
use tally_policy::renewal::BACKDATE_MS;
use tally_policy::{Admins, Bundle, Files, SignedBundle, Validity};
use tally_policy_tools::Review;

const DAY_MS: u64 = 24 * 3_600_000;

/// `tally policy sign`
#[derive(Debug, Clone, clap::Args)]
pub struct Sign {
    /// The directory of the bundle.
    dir: PathBuf,
    /// The signed bundle that precedes this one. Omit it for a cluster's first bundle.
    #[arg(long, value_name = "FILE")]
    previous: Option<PathBuf>,
    /// An admin's private key file, which must be readable only by its owner. May be repeated.
    #[arg(long = "key", value_name = "FILE")]
    keys: Vec<PathBuf>,
    /// The file to write the signed bundle to.
    ///
    /// If the file already holds a bundle with the contents of DIR, the signature is added to it.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Split the draft into two bundles, sign both, and write the first to FILE.
    ///
    /// The first bundle has the restrictive changes, and takes effect immediately. The second, in --out, is the whole
    /// draft with the next version number.
    #[arg(long, value_name = "FILE", requires = "previous")]
    split: Option<PathBuf>,
    /// The validity period of the bundle, in days from now. Applies only when this command packs the bundle.
    ///
    /// Defaults to `max_validity` in bundle.toml, or to 30 days if that is not set.
    #[arg(long)]
    days: Option<u64>,
    /// The folder of a key ceremony's transcript, which ceremonies.toml must name. May be repeated.
    ///
    /// This checks the transcript's signatures. `tally ceremony verify` also compares it with the audit logs.
    #[arg(long = "transcript", value_name = "DIR")]
    transcripts: Vec<PathBuf>,
    /// Sign even if a test case fails or cannot be read, or if nobody can unfreeze under the bundle.
    #[arg(long)]
    ignore_review: bool,
    /// Show the bundle that would be signed, without writing anything.
    #[arg(long)]
    dry_run: bool,
}

impl Sign {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        if !self.dry_run && (self.keys.is_empty() || self.out.is_none()) {
            return Err(UsageError("--key and --out are needed, or --dry-run".into()).into());
        }
        let files = bundle::files(&self.dir)?;
        let bundle = bundle::load(&self.dir, &files)?;
        let previous = self.previous.as_deref().map(read::load).transpose()?;
        bundle.check_admins_can_sign(previous.as_ref().map(|read| &read.bundle)).context("nothing was signed")?;
        let warning = match &previous {
            Some(previous) => {
                bundle.check_engine_follows(&previous.bundle).context("nothing was signed")?;
                let bundles = if self.split.is_some() { 2 } else { 1 };
                preflight::check(profile, &previous.bundle, &bundle, bundles).await?
            }
            None => None,
        };
        let ceremonies = check_transcripts(&self.transcripts, previous.as_ref().map(|read| &read.bundle), &bundle)?;
        let review = Review::of_draft(previous.as_ref().map(|read| &read.bundle), &bundle, &files);
        if review.has_failed() {
            self.refuse_unless_ignored("the draft fails its review", &review)?;
        }
        let with_checks = |output: CommandOutput| {
            let output = review::append(output, &review);
            let output = ceremonies.iter().fold(output, |output, line| output.append_if_success(line));
            if ceremonies.is_empty() { output } else { output.with_members(json!({ "ceremonies": ceremonies })) }
        };
        if let (Some(previous), Some(first)) = (&self.previous, &self.split) {
            let output = with_checks(self.run_split(previous, first)?);
            return Ok(warning.iter().fold(output, |output, line| output.append_if_success(line)));
        }
        let draft = tally_policy_tools::BundleSource { bundle: &bundle, files: &files };
        let mut changes = previous.as_ref().map(|previous| diff::describe_draft(previous.source(), draft));
        let previous = previous.map(|read| read.bundle);
        let mut signed = self.load_or_pack(&files, previous.as_ref())?;
        if let Some(previous) = &previous {
            tally_policy::node_change(previous, &bundle).context("no node would accept this bundle")?;
        }
        let admins = previous.as_ref().unwrap_or(&bundle).admins();
        if !self.dry_run {
            for path in &self.keys {
                let key = tally_client::signing_key(path).map_err(|e| UsageError(e.to_string()))?;
                add_signature(&mut signed, &key, admins, path)?;
            }
            if let Some(out) = &self.out {
                write(out, &signed.to_bytes())?;
            }
        }
        changes.iter_mut().for_each(|(lines, _)| lines.extend(warning.clone()));
        let is_complete = has_enough_signatures(&signed, admins)?;
        let step = |out| super::steps::after_signing(&self.dir, self.previous.as_deref(), out, is_complete, &review);
        let output = with_checks(render(&signed, admins, changes)?);
        Ok(output.next_steps(self.out.as_deref().filter(|_| !self.dry_run).map(step)))
    }

    /// Stops the command after a failed review, unless it signs nothing or the admin has chosen to go on.
    fn refuse_unless_ignored(&self, why: &str, review: &Review) -> anyhow::Result<()> {
        if self.dry_run || self.ignore_review {
            return Ok(());
        }
        let findings = review::text(review);
        bail!("nothing was signed: {why}\n{findings}\nCorrect the draft, or add --ignore-review to sign it anyway.")
    }

    /// Returns the bundle that other admins have signed, which must match these files. Packs a new one if there is
    /// none.
    fn load_or_pack(&self, files: &Files, previous: Option<&Bundle>) -> anyhow::Result<SignedBundle> {
        let existing = self.out.as_deref().filter(|out| out.exists());
        let Some(out) = existing else {
            return Ok(SignedBundle::pack(files, previous, validity(files, None, self.days))?);
        };
        let signed = read::signed(out)?;
        if signed.files()? != *files || signed.header().previous != previous.map(Bundle::digest) {
            let out = out.display();
            let dir = self.dir.display();
            bail!(
                "{out} does not match the files in {dir} and the given previous bundle; choose another --out file, \
                 or, to add your signature to it, pass the directory and --previous bundle that it was created from, \
                 and `--split FIRST` if the first admin split the draft"
            );
        }
        Ok(signed)
    }
}

/// The validity period of a new bundle. By default it starts now, and lasts as long as the files allow.
pub fn validity(files: &Files, start: Option<UnixMillis>, days: Option<u64>) -> Validity {
    let not_before = start.unwrap_or_else(|| clock::now().minus(BACKDATE_MS));
    match days {
        Some(days) => Validity { not_before, not_after: not_before.plus(days.saturating_mul(DAY_MS)) },
        None => Validity::longest(files, not_before),
    }
}

pub(super) fn has_enough_signatures(signed: &SignedBundle, admins: &Admins) -> anyhow::Result<bool> {
    let count = signed.signers(admins)?.len();
    Ok(admins.needed().is_some_and(|needed| count >= needed))
}

/// Adds a signature. The key must belong to an admin, and the existing signatures must be valid.
pub(super) fn add_signature(
    signed: &mut SignedBundle,
    key: &SigningKey,
    admins: &Admins,
    path: &Path,
) -> anyhow::Result<()> {
    signed.signers(admins)?;
    signed.sign(key);
    if signed.signers(admins).is_err() {
        let names: Vec<_> = admins.names().into_iter().collect();
        let path = path.display();
        let key = key.verifying_key();
        let names = names.join(", ");
        return Err(UsageError(format!(
            "{path} holds the private key for {key}, which belongs to none of the admins: {names}"
        ))
        .into());
    }
    Ok(())
}

/// Writes the file atomically, so that a reader never sees a partial file.
fn write(out: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let dir = out.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut file =
        tempfile::NamedTempFile::new_in(dir).with_context(|| format!("cannot write to {}", dir.display()))?;
    file.write_all(bytes).with_context(|| format!("cannot write {}", out.display()))?;
    // Nothing in it is secret, and other admins and nodes read it.
    let readable = std::fs::Permissions::from_mode(0o644);
    file.as_file().set_permissions(readable).with_context(|| format!("cannot write {}", out.display()))?;
    file.persist(out).with_context(|| format!("cannot write {}", out.display()))?;
    Ok(())
}

pub(super) fn render(
    signed: &SignedBundle,
    admins: &Admins,
    changes: Option<(Vec<String>, Value)>,
) -> anyhow::Result<CommandOutput> {
    let header = signed.header();
    let digest = signed.digest().to_string();
    let names: Vec<_> = signed.signers(admins)?.into_iter().collect();
    let needed = admins.needed();
    let mut lines = vec![format!("bundle {digest}"), field("version", header.version)];
    lines.extend(show::header_lines(header));
    let missing = needed.map_or(0, |needed| needed.saturating_sub(names.len()));
    lines.push(match (needed, missing) {
        (None, _) => field("signed by", "nobody: the roster names no admins"),
        (_, 0) => field("signed by", format!("{}; that is enough", names.join(", "))),
        (_, missing) if names.is_empty() => field("signed by", format!("nobody; {missing} needed")),
        (_, missing) => field("signed by", format!("{}; {missing} more needed", names.join(", "))),
    });
    let (change_lines, change_json) = changes.unzip();
    lines.extend(change_lines.unwrap_or_else(|| vec!["the first bundle: pin its digest at each node".into()]));
    let json = json!({
        "bundle": show::header_json(header, &digest), "signed_by": names, "missing": missing, "diff": change_json,
    });
    Ok(CommandOutput::success(lines.join("\n"), json))
}
