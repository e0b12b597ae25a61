//! `tally cluster join`: everybody checks their own entry in the cluster file, and all confirm that they have the same
//! file. Together, these two checks make it unnecessary to trust the coordinator.

mod member;

use super::file::ClusterFile;
use super::fingerprint::Fingerprint;
use crate::cert::holder::{CONFIG, PROFILE, ProfileToml, read_settings};
use crate::policy::Fetch;
use crate::setup::join::{run_step, steps_after_pinning};
use crate::setup::packaged;
use crate::setup::pin::{self, Pinned};
use anyhow::{Context as _, ensure};
use member::Member;
use serde_json::json;
use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use tally_cli_support::bundle::read;
use tally_cli_support::output::{CommandOutput, UsageError, error_chain};
use tally_cli_support::pem::CertChain;
use tally_cli_support::profile::ProfileArg;
use tally_cli_support::{authority, clock, disk, input, programs};
use tally_domain::next_step::{Actor, NextStep, is_packaged, start_command};
use tally_policy::Trust;

/// The confirmed fingerprint. It is written last, so it also shows that the command has finished.
const JOINED: &str = "cluster.fingerprint";

/// The trust anchor of `tally audit verify`, and the predecessor of the admins' next bundle.
const FIRST_BUNDLE: &str = "first.bundle";

/// The steps after some members have joined with a file that the others refuse.
const START_AGAIN: &str = "docs/reference/setup-commands.md#start-again";

/// `tally cluster join`
#[derive(Debug, clap::Args)]
pub struct Join {
    /// The signed cluster file. With --certs, the active bundle instead.
    file: PathBuf,
    /// Your directory: that of a node, an admin, a client or the CA. With the package, it defaults to /etc/tigertally.
    dir: Option<PathBuf>,
    /// The fingerprint that every member has confirmed. Never take it from the file or from the coordinator alone.
    #[arg(long)]
    fingerprint: Option<Fingerprint>,
    /// Join a running cluster, with ca.pem and your certificates (NAME.pem) from this directory.
    #[arg(long, value_name = "DIR")]
    certs: Option<PathBuf>,
    /// Check your entry and show the file, without writing anything.
    #[arg(long)]
    dry_run: bool,
    /// The path of `tallyd`. Defaults to the one next to this program, or else the one on the PATH.
    #[arg(long, value_name = "PATH")]
    tallyd: Option<PathBuf>,
}

impl Join {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let dir = std::path::absolute(packaged::dir_or_default(self.dir.as_deref())?)?;
        let file = match &self.certs {
            Some(certs) => running_cluster(read::load(&self.file)?, &certs.join(authority::CERT))?,
            None => ClusterFile::read(&self.file)?,
        };
        let fingerprint = file.fingerprint();
        let summary = file.summary()?.join("\n");
        let mut shown = CommandOutput::success(&summary, file.to_json()?).with_members(json!({ "written": false }));

        let refused = |why: anyhow::Error| UsageError(format!("nothing was written: {}", error_chain(&why)));
        self.fingerprint.map_or(Ok(()), |given| must_match(given, fingerprint)).map_err(refused)?;
        // Keys may have been renewed or sealed since then, and the node may have been stopped for a restore.
        if dir.join(JOINED).try_exists()? {
            let is_same = input::text(&dir.join(JOINED))?.trim() == fingerprint.to_string();
            let advice = format!("if that setup was abandoned before it had keys, see {START_AGAIN}");
            ensure!(is_same, UsageError(format!("{} has joined with another file; {advice}", dir.display())));
            let text =
                "You have already joined with this file; nothing was changed. Start no node that awaits a restore.";
            return Ok(shown.append_if_success(text).with_members(json!({ "started": false })));
        }
        let members = member::check_all(&dir, &file, self.certs.as_deref()).map_err(refused)?;
        let verified = file.signed.verify(Trust::Pinned(file.signed.digest()), clock::now());
        verified.context("enough admins must sign the file, and it must be valid now").map_err(refused)?;
        let only_checks = self.dry_run || members.is_empty();
        if !only_checks && self.fingerprint.is_none() {
            self.ask(&summary, fingerprint).map_err(refused)?;
            shown = CommandOutput::success("The fingerprint is confirmed.", file.to_json()?);
        }
        if members.iter().any(|member| !member.is_admitted) {
            shown = shown.append_if_success("Your client is not admitted yet: that takes a time-locked bundle.");
        }
        if only_checks {
            return Ok(shown.append_if_success(match self.fingerprint {
                Some(_) => "Your own entry is correct, and the fingerprint matches.",
                None => "Your own entry is correct. Confirm the fingerprint with the others.",
            }));
        }

        let output = shown.with_part("installed", self.install(&dir, &file, &members)?);
        disk::replace(&dir.join(JOINED), format!("{fingerprint}\n"))?;
        Ok(output.with_members(json!({ "written": true })))
    }

    fn ask(&self, summary: &str, fingerprint: Fingerprint) -> anyhow::Result<()> {
        ensure!(
            std::io::stdin().is_terminal(),
            "read the file with --dry-run, confirm its fingerprint with the others, and pass it with --fingerprint"
        );
        let who = if self.certs.is_some() { "another operator" } else { "every listed member, and the CA's holder," };
        let question = format!("Has {who} confirmed this fingerprint? Type `yes`, or the one that you heard: ");
        write!(std::io::stderr(), "{summary}\n{question}")?;

        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer).context("cannot read the answer")?;
        match answer.trim() {
            "yes" => Ok(()),
            typed => must_match(typed.parse().ok().context("the fingerprint was not confirmed")?, fingerprint),
        }
    }

    fn install(&self, dir: &Path, file: &ClusterFile, members: &[Member]) -> anyhow::Result<CommandOutput> {
        // The pin comes first, because it fails if the node has another.
        let pinned = dir.join(CONFIG).exists().then(|| pin::write(dir, &file.signed, &file.bundle)).transpose()?;
        members.iter().try_for_each(|member| member.install(file))?;
        if let Some((output, node)) = pinned {
            return self.start(&node, output);
        }

        let first = dir.join(FIRST_BUNDLE);
        if file.bundle.header().previous.is_none() && !first.exists() {
            disk::replace(&first, file.signed.to_bytes())?;
        }
        Ok(CommandOutput::success(format!("{} is ready.", dir.join(PROFILE).display()), json!({ "dir": dir })))
    }

    fn start(&self, node: &Pinned, output: CommandOutput) -> anyhow::Result<CommandOutput> {
        let has_unit = is_packaged(&node.config);
        let report = if has_unit {
            run_step(Command::new("tallyd-admin").arg("--check-config"))?
        } else {
            let tallyd = programs::find("tallyd", "--tallyd", self.tallyd.as_deref())?;
            run_step(Command::new(tallyd).arg("--config").arg(&node.config).arg("--check-config"))?
        };

        // A later machine may await a restore even if no backup is visible: the volume may not be mounted yet.
        let starts = has_unit && !node.has_store && node.is_new_cluster && self.certs.is_none();
        let output = output.append_if_success(&report).with_members(json!({ "started": starts }));
        if node.has_store {
            return Ok(output.append_if_success(&format!(
                "The node was not started, because it already has a store. Start it unless it awaits a restore. If \
                 the store is that of an abandoned setup, see {START_AGAIN}."
            )));
        }

        let profile = if has_unit { "" } else { " --profile PROFILE" };
        let check = NextStep::new(Actor::AnyOperator, "when all nodes run, check them")
            .command(format!("tally cluster check{profile}"));
        if !starts && node.is_new_cluster && !node.has_backups {
            let start = NextStep::new(Actor::Operator(node.name.clone()), "start the node");
            return Ok(output.next_steps([start.command(start_command(&node.config)), check]));
        }
        if !starts {
            return Ok(output.next_steps(steps_after_pinning(node)));
        }
        run_step(Command::new("systemctl").args(["enable", "--now", "tallyd"]))?;
        Ok(output.append_if_success("The unit tallyd is enabled and started.").next_steps([check]))
    }
}

/// `tally cluster fingerprint`, which covers the active bundle and the CA that the profile trusts.
pub async fn active_fingerprint(profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
    let active = match Fetch::in_memory(&profile.client()?).await? {
        Ok(active) => read::from_bytes(&active.signed, "the active bundle")?,
        Err(failure) => return Ok(failure),
    };
    let path = profile.path()?;
    let settings: ProfileToml = read_settings(path)?;

    let version = active.bundle.version();
    let fingerprint = running_cluster(active, &path.with_file_name(settings.tls.ca))?.fingerprint().to_string();
    let text = format!("for a new machine that joins with bundle version {version}\nfingerprint {fingerprint}");
    Ok(CommandOutput::success(text, json!({ "fingerprint": fingerprint, "version": version })))
}

fn running_cluster(active: read::LoadedBundle, ca: &Path) -> anyhow::Result<ClusterFile> {
    let signed = active.signed.ok_or_else(|| UsageError("pass the signed bundle, not its directory".into()))?;
    Ok(ClusterFile::without_certificates(signed, active.bundle, CertChain::read(ca)?))
}

fn must_match(confirmed: Fingerprint, actual: Fingerprint) -> anyhow::Result<()> {
    ensure!(confirmed == actual, "your file has another fingerprint; unless you mistyped it, tell the others to stop");
    Ok(())
}
