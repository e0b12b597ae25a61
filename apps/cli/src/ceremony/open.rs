//! `tally ceremony open`.

use super::{cluster, next, sign, usage};
use anyhow::{Context as _, ensure};
use std::path::PathBuf;
use tally_ceremony::Script;
use tally_ceremony::cast::Cast;
use tally_ceremony::file::{self, Body, Mode};
use tally_ceremony::record::PersonKey;
use tally_ceremony::script::ADMINISTRATOR;
use tally_ceremony::verify::check_adoption;
use tally_cli_support::ceremony::{Folder, read_script, read_source};
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::profile::ProfileArg;
use tally_cli_support::{clock, keyfile};
use tally_client::{Client, KeyBacking};
use tally_domain::roster::NodeRole;
use tally_domain::{Digest, KeyName, KeySpec, NodeName};
use tally_policy::Bundle;

/// `tally ceremony open`
#[derive(Debug, clap::Args)]
pub struct Open {
    /// The folder for the run's transcript, which must be new or empty.
    dir: PathBuf,
    /// The script.
    #[arg(long, value_name = "FILE")]
    script: PathBuf,
    /// The participants file, with each person's public key and roles.
    #[arg(long, value_name = "FILE")]
    people: PathBuf,
    /// The name of the key that the ceremony creates, imports, adopts or tests.
    #[arg(long, value_name = "KEY_NAME")]
    name: KeyName,
    /// The administrator's private key file.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Open a rehearsal, whose records are not valid in a real run. It needs a development cluster.
    #[arg(long)]
    rehearsal: bool,
}

impl Open {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let script = read_script(&self.script)?;
        let cast = read_source(&self.people, Cast::parse)?;
        let key = keyfile::read(&self.key)?;
        let mode = if self.rehearsal { Mode::Rehearsal } else { Mode::Real };
        if !Folder::is_unused(&self.dir)? {
            let folder = Folder::read(&self.dir)?;
            let run = &folder.run;
            let opening = &folder.run.opening.body;
            let is_same = run.script == script && run.mode == mode && opening.key == self.name;
            let is_same = is_same && opening.people == cast.people && opening.seats == cast.seats;
            ensure!(is_same, UsageError(format!("{} holds another run; choose a new folder", self.dir.display())));
            return Ok(next::after(&folder, vec!["this run is already open".into()]));
        }
        let client = profile.client()?;
        let bundle = cluster::bundle(&client).await?;
        // A rehearsal creates a key like a real run does.
        let is_development = bundle.roster().cluster.as_str() == tally_devtools::rehearsal::CLUSTER;
        ensure!(
            is_development || !self.rehearsal,
            UsageError("a rehearsal needs the cluster of `tally ceremony rehearse`".into())
        );
        let nodes = self.holders(&client, &script, &bundle).await?;
        let warning = self.check_entry(&script, &bundle)?;
        let own_key = PersonKey::from(key.verifying_key());
        let is_administrator = |name| cast.seats.iter().any(|seat| seat.role == ADMINISTRATOR && seat.person == name);
        let signer =
            cast.people.iter().find(|person| person.key == own_key && is_administrator(person.name.clone())).cloned();
        let target = (client.profile().tenant.clone(), self.name.clone(), nodes);
        let opening = cast.opening(&script, &bundle, target, Digest(cluster::random()?), clock::now());
        let body = Body::Opening(Box::new(opening.map_err(usage).with_context(|| self.people.display().to_string())?));
        let signer =
            signer.ok_or_else(|| UsageError(format!("{} is not the administrator's key", self.key.display())))?;
        let envelope = file::sign(&body.envelope(mode), &key);
        let folder = Folder::create(&self.dir, (file::name(&body, &envelope, &signer), file::encode(&envelope)))?;
        let mut lines = sign::describe(&folder.run, &body);
        lines.extend(warning);
        Ok(next::after(&folder, lines))
    }

    /// The nodes that hold the key's shares, or will.
    async fn holders(&self, client: &Client, script: &Script, bundle: &Bundle) -> anyhow::Result<Vec<NodeName>> {
        let name = &self.name;
        let existing = cluster::key(client, name).await?.map(|details| details.key);
        if script.adds_key() {
            let is_free = existing.is_none_or(|key| key.state == "pending");
            let advice = "choose another name, or use the script `adopt` if the key's run was never closed";
            ensure!(is_free, UsageError(format!("the cluster already has a key {name}; {advice}")));
            let signers = bundle.roster().nodes.iter().filter(|node| node.role == NodeRole::Signer);
            return Ok(signers.map(|node| node.name.clone()).collect());
        }
        let key = existing.ok_or_else(|| {
            UsageError(format!("the script is for an existing key, but the cluster has no key {name}"))
        })?;
        let KeyBacking::Threshold { scheme, threshold, participants, .. } = key.backing else {
            return Err(UsageError(format!("{name} is in an HSM, and ceremonies are for threshold keys")).into());
        };
        ensure!(
            KeySpec { scheme, threshold, purpose: key.purpose } == script.key,
            UsageError(format!(
                "the script is for another kind of key ({}); compare its [key] with `tally key show {name}`",
                script.describe_key()
            ))
        );
        Ok(participants)
    }

    /// Refuses a run that `ceremonies.toml` would not accept. Returns a warning if that file lacks the key.
    fn check_entry(&self, script: &Script, bundle: &Bundle) -> Result<Option<String>, UsageError> {
        let name = &self.name;
        let digest = script.digest;
        if script.adopts_key() {
            check_adoption(name, bundle).map_err(usage)?;
        }
        match bundle.ceremony(name) {
            _ if !script.releases_key() => Ok(None),
            Some(entry) if entry.script == digest => Ok(None),
            Some(entry) => Err(UsageError(format!(
                "ceremonies.toml names the script {} for {name}, but this one is {digest}",
                entry.script
            ))),
            None => Ok(Some(format!(
                "The bundle's ceremonies.toml does not name {name}, so the key can sign before the closing. To prevent \
                 that, the admins add these lines before the key step:\n\
                 [[key]]\nname = \"{name}\"\nscript = \"{digest}\""
            ))),
        }
    }
}
