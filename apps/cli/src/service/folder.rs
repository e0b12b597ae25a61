//! A service's folder: a client's files, and a record of the options that it was created with.

use super::line::Line;
use super::session::Session;
use super::template::Spec;
use crate::cert::holder::{ENROLMENT_FILE, ProfileToml, read_settings};
use crate::enrolment::{Enrolment, Entry};
use anyhow::Context as _;
use std::path::{Path, PathBuf};
use tally_cli_support::authority;
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::output::UsageError;
use tally_cli_support::pem::CertChain;
use tally_client::{Client, Profile};
use tally_domain::ClientId;
use tally_policy::Bundle;

const RECORD: &str = "service.toml";

/// The folder, which may not exist yet.
pub struct Folder {
    dir: PathBuf,
    id: ClientId,
    record: toml::Table,
}

impl Folder {
    /// Fails if the folder holds anything but an earlier run of the same command.
    pub fn open(dir: PathBuf, spec: &Spec, client: &Client) -> anyhow::Result<Self> {
        let mut record = toml::Table::try_from(spec)?;
        record.insert("cluster".into(), client.profile().cluster.as_str().into());
        record.insert("tenant".into(), client.profile().tenant.as_str().into());
        let folder = Self { dir, id: spec.name.as_str().parse()?, record };
        let dir = folder.dir.display();
        if !folder.exists() {
            disk::must_be_new(&folder.dir).map_err(|error| UsageError(format!("{error} with --dir")))?;
        } else if read_settings::<toml::Table>(&folder.file(RECORD))? != folder.record {
            return Err(UsageError(format!(
                "{dir} was set up with other options, which are in {dir}/{RECORD}; repeat those, and change the \
                 service's rule by editing a draft"
            ))
            .into());
        }
        Ok(folder)
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub fn exists(&self) -> bool {
        self.file(RECORD).exists()
    }

    /// Creates the client, unless it exists. It gets the endpoints and the CAs of the caller's profile.
    pub(super) async fn create(&self, session: &Session<'_>) -> anyhow::Result<()> {
        create_once(&self.dir, async |dir| {
            let Profile { cluster, tenant, endpoints, .. } = session.client.profile();
            let init = Line::new(&format!("client init --cluster={cluster} --tenant={tenant} --id={}", self.id));
            init.option("--endpoint", endpoints.join(",")).arg(dir).run(session).await?;
            let profile = session.profile.path()?;
            let trusted = profile.with_file_name("").join(read_settings::<ProfileToml>(profile)?.tls.ca);
            disk::create(&dir.join(authority::CERT), CertChain::read(&trusted)?.text()?, Mode::Public)?;
            // The folder holds private keys, and may be inside a Git repository.
            disk::create(&dir.join(".gitignore"), "*\n", Mode::Public)?;
            disk::create(&dir.join(RECORD), self.record.to_string(), Mode::Public)
        })
        .await
    }

    /// The public keys that the admins confirm with the service's owner.
    pub fn key_lines(&self) -> anyhow::Result<Vec<String>> {
        Ok(self.entry()?.lines())
    }

    /// Whether the roster lists this client. Fails if it lists another client under the same name.
    pub fn is_enrolled_in(&self, bundle: &Bundle) -> anyhow::Result<bool> {
        let Some(listed) = bundle.roster().client(&self.id) else { return Ok(false) };
        if self.exists() && matches!(self.entry()?, Entry::Client(own) if own.intent_key == listed.intent_key) {
            return Ok(true);
        }
        let advice = "choose another name, or name that service's folder with --dir";
        Err(UsageError(format!("the roster has a client {} already; {advice}", self.id)).into())
    }

    fn entry(&self) -> anyhow::Result<Entry> {
        Ok(Enrolment::read(&self.file(ENROLMENT_FILE))?.entry)
    }
}

/// Fills a directory under a temporary name and renames it, so that an interruption leaves it complete or absent.
pub async fn create_once(dir: &Path, fill: impl AsyncFnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
    if dir.exists() {
        return Ok(());
    }
    let failed = || format!("cannot create {}", dir.display());
    let parent = std::path::absolute(dir).with_context(failed)?.with_file_name("");
    std::fs::create_dir_all(&parent).with_context(failed)?;
    let temporary = tempfile::tempdir_in(parent).with_context(failed)?;
    let staged = temporary.path().join("new");
    disk::make_dir(&staged)?;
    fill(&staged).await?;
    std::fs::rename(staged, dir).and_then(|()| disk::sync_parent_dir(dir)).with_context(failed)
}
