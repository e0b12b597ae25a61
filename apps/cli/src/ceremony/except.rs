//! `tally ceremony except`.

use super::{next, sign, usage};
use std::path::PathBuf;
use tally_ceremony::file::Body;
use tally_ceremony::record::{Person, PersonKey};
use tally_ceremony::run::Proposal;
use tally_cli_support::ceremony::Folder;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::{clock, keyfile};
use tally_domain::ApproverName;

/// `tally ceremony except`
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("action").required(true))]
pub struct Except {
    /// The folder of the run.
    dir: PathBuf,
    /// Repeat this step, and all steps that depend on it. The earlier records stay in the transcript.
    #[arg(long, value_name = "STEP", group = "action")]
    repeat: Option<String>,
    /// Skip this step. The key step, the steps of an import and the drill cannot be skipped.
    #[arg(long, value_name = "STEP", group = "action")]
    skip: Option<String>,
    /// Give all roles of this participant to a newcomer.
    #[arg(long, value_name = "NAME", group = "action", requires_all = ["with", "full_name", "public_key"])]
    replace: Option<ApproverName>,
    /// End the run without success. A key that it has made must be retired, or adopted by a new run.
    #[arg(long, group = "action")]
    abort: bool,
    /// Repeat or skip only this participant's part of the step.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["replace", "abort"])]
    person: Option<ApproverName>,
    /// The newcomer's short name.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["repeat", "skip", "abort"])]
    with: Option<ApproverName>,
    /// The newcomer's full name and position.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["repeat", "skip", "abort"])]
    full_name: Option<String>,
    /// The newcomer's public key or passkey, as in a participants file.
    #[arg(long, value_name = "KEY", conflicts_with_all = ["repeat", "skip", "abort"])]
    public_key: Option<PersonKey>,
    /// The reason, for the transcript.
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Your private key file. Only the administrator can propose --repeat and --skip.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
}

impl Except {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let mut folder = Folder::read(&self.dir)?;
        let key = keyfile::read(&self.key)?;
        let proposer = folder.run.participant_with(&key).map_err(usage)?;
        let newcomer = self.with.zip(self.full_name).zip(self.public_key);
        let newcomer = newcomer.map(|((name, full_name), key)| Box::new(Person { name, full_name, key }));
        let proposal = match (self.repeat, self.skip, self.replace.zip(newcomer)) {
            (Some(step), ..) => Proposal::Repeat(step, self.person),
            (_, Some(step), _) => Proposal::Skip(step, self.person),
            (.., Some((person, newcomer))) => Proposal::Replace(person, newcomer),
            _ if self.abort => Proposal::Abort,
            _ => return Err(UsageError("give --repeat, --skip, --replace or --abort".into()).into()),
        };
        let body = folder.run.draft_exception(proposal, &self.reason, clock::now()).map_err(usage)?;
        if matches!(&body, Body::Exception(exception) if !folder.run.may_propose(proposer, &exception.action)) {
            let rule = "only the administrator can propose to repeat or skip a step, or their own replacement";
            return Err(UsageError(format!("{rule}, and this is the key of {}", proposer.name)).into());
        }
        folder.add(folder.run.seal(&body, &key)?)?;
        Ok(next::after(&folder, sign::describe(&folder.run, &body)))
    }
}
