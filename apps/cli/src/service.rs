//! `tally service add`: sets up a client, its key, its agent and its rule, by running the commands for each part.
//!
//! Each step first looks at the service's folder and at the nodes, and does only what is missing. The command can
//! therefore be repeated after an interruption, and after the steps of the CA and the admins.

mod folder;
mod line;
mod rollout;
mod rotate;
mod session;
mod successor;
mod template;

pub use successor::without_version;
pub use template::Spec;

use crate::cert::holder::{ENROLMENT_FILE, PROFILE, TlsIdentity};
use folder::Folder;
use line::Line;
use rollout::Change;
use serde_json::json;
use session::Session;
use std::path::{Path, PathBuf};
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::output::{CommandOutput, Printer, UsageError, field};
use tally_cli_support::profile::ProfileArg;
use tally_devtools::dev::local::LocalCluster;
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::roster::NodeRole;
use tally_domain::{NodeName, Reason};
use tally_policy::{Bundle, Files};
use template::Template;

const EVM_SCHEME: &str = "ecdsa-secp256k1";

const AGENT_CONFIG: &str = "agent.toml";

/// The file in which the command expects the certificate from the CA.
const ISSUED_CERT: &str = "issued.pem";

/// `tally service ...`
#[derive(Debug, clap::Subcommand)]
pub enum Service {
    /// Add a service: its client, its key, its agent's configuration, and a draft bundle with a narrow rule.
    ///
    /// The profile must be permitted to create keys, and the service joins its tenant. On a development cluster, the
    /// command also issues the certificate and activates the bundle. On any other cluster, it prints the steps of the
    /// CA and the admins. Run the same command again to continue.
    Add(Box<Add>),
    /// Prepare the next version of a signing key: the key, a draft with its rules and limits, and the agent's lines.
    ///
    /// The new key is named NAME.vN, and has the scheme, purpose and home node of the present version. On a development
    /// cluster, the command also activates the bundle. On any other cluster, it prints the steps of the admins. Run the
    /// same command again to continue. Nothing signs with the new key until an agent lists it.
    Rotate(rotate::Rotate),
}

/// `tally service add`
#[derive(Debug, clap::Args)]
pub struct Add {
    #[command(flatten)]
    spec: Spec,
    /// The folder for the service's files. Defaults to NAME.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// For jwt and artifacts: the scheme of the new key, as for `tally key create`. Defaults to ecdsa-p256.
    #[arg(long, conflicts_with = "key")]
    scheme: Option<String>,
    /// The home node of the new HSM key, KEK or token domain. Defaults to the first responding node with a full HSM.
    #[arg(long, value_name = "NODE", conflicts_with = "key")]
    home: Option<NodeName>,
    /// Check the options and show the rule, without creating or writing anything.
    #[arg(long)]
    dry_run: bool,
}

/// A key, KEK or token domain that the nodes have.
struct Resource {
    /// Only a signing key has one.
    public_key: Option<Vec<u8>>,
}

/// What all steps work with.
struct Setup<'a> {
    spec: &'a Spec,
    folder: Folder,
    session: Session<'a>,
}

impl Service {
    pub async fn run(self, profile: &ProfileArg, out: Printer) -> anyhow::Result<CommandOutput> {
        let add = match self {
            Self::Add(add) => add,
            Self::Rotate(rotate) => return rotate.run(&Session::begin(profile, out)?).await,
        };
        add.spec.check_options()?;
        let session = Session::begin(profile, out)?;
        let dir = add.dir.clone().unwrap_or_else(|| add.spec.name.as_str().into());
        let folder = Folder::open(dir, &add.spec, &session.client)?;
        add.run(&Setup { spec: &add.spec, folder, session }).await
    }
}

impl Add {
    async fn run(&self, setup: &Setup<'_>) -> anyhow::Result<CommandOutput> {
        let Setup { spec, folder, .. } = setup;
        let active = setup.session.active_bundle().await?;
        let bundle = Bundle::load(&active.files)?;
        let create = self.creation(&bundle)?;
        let resource = setup.resource().await?;
        if !folder.is_enrolled_in(&bundle)? {
            setup.check_names(&bundle, resource.is_some())?;
            spec.check_draft(&active.files, &setup.session.client.profile().tenant)?;
            setup.session.local.iter().try_for_each(LocalCluster::check_short_time_lock)?;
        }
        if self.dry_run {
            let mut lines = vec!["dry run: nothing was created or written".into()];
            lines.extend(resource.is_none().then(|| field("would run", &create)));
            return Ok(setup.report("dry-run", &lines.join("\n"), &spec.rule()));
        }
        folder.create(&setup.session).await?;
        if resource.is_none()
            && let Err(error) = create.run(&setup.session).await
        {
            let action = "the message above is about the command below; run it as advised, or with another profile, \
                 and then repeat `tally service add`";
            let step = NextStep::new(Actor::AnyOperator, action).command(create.to_string());
            return Ok(CommandOutput::failure(&error).next_steps([step]));
        }
        setup.write_agent_config().await?;
        let mut steps = Vec::from_iter(setup.install_certificate().await?);
        steps.extend(rollout::advance(&setup.session, setup).await?);
        if !steps.is_empty() {
            steps.push(NextStep::new(Actor::You, "after these steps, repeat this `tally service add` command"));
            let lines = [vec![format!("NOT READY: service {} needs the steps below", spec.name)], folder.key_lines()?];
            return Ok(setup.report("waiting", &lines.concat().join("\n"), &spec.rule()).next_steps(steps));
        }
        let start = Line::new("agent --config").arg(folder.file(AGENT_CONFIG));
        let start = NextStep::new(Actor::You, "start the service's agent").command(start.to_string());
        let rules = setup.active_rules().await?;
        Ok(setup.report("ready", &format!("READY service {}", spec.name), &rules).next_steps([start]))
    }

    /// The command that creates the key, KEK or token domain.
    fn creation(&self, bundle: &Bundle) -> Result<Line, UsageError> {
        let name = self.spec.resource();
        let purpose = self.spec.template.purpose();
        let line = match (self.spec.template, &self.scheme) {
            (Template::Jwt | Template::Artifacts, scheme) => {
                Line::new(&format!("key create {name} --backing hsm --purpose {purpose} --scheme"))
                    .arg(scheme.as_deref().unwrap_or("ecdsa-p256"))
            }
            (_, Some(_)) => return Err(UsageError("--scheme applies only to jwt and artifacts".into())),
            (Template::Pay, None) if self.home.is_some() => {
                return Err(UsageError("--home does not apply to pay, which uses a threshold key".into()));
            }
            (Template::Pay, None) => {
                let signers = bundle.roster().nodes.iter().filter(|node| node.role == NodeRole::Signer).count();
                Line::new(&format!("key create {name} --scheme {EVM_SCHEME} --threshold {}", signers / 2 + 1))
            }
            (Template::Wrap, None) => Line::new(&format!("wrap create {name}")),
            (Template::Cards, None) => Line::new(&format!("domain create {name}")),
        };
        Ok(self.home.iter().fold(line, |line, home| line.option("--home", home.as_str())))
    }
}

impl Setup<'_> {
    /// Looks up the service's key, KEK or token domain. Fails if it exists but does not suit the template.
    async fn resource(&self) -> anyhow::Result<Option<Resource>> {
        let name = self.spec.resource();
        let found = match self.spec.template {
            Template::Cards => self.session.client.domain(name).await.map(|_| None),
            Template::Wrap => self.session.client.kek(name).await.map(|_| None),
            Template::Jwt | Template::Artifacts | Template::Pay => self.session.client.exact_key(name).await.map(Some),
        };
        let is_absent = |reason| matches!(reason, Reason::KeyNotFound | Reason::DomainNotFound);
        let details = match found {
            Err(error) if self.spec.key.is_none() && error.refused().is_some_and(|r| is_absent(r.reason)) => {
                return Ok(None);
            }
            found => found?,
        };
        let purpose = self.spec.template.purpose();
        if let Some(key) = details.as_ref().filter(|key| key.exact_purpose != purpose || key.key.state != "active") {
            return Err(UsageError(format!(
                "the key {name} exists, is {} and has the purpose {}; the service needs an active key with the purpose \
                 {purpose}",
                key.key.state, key.exact_purpose
            ))
            .into());
        }
        if self.spec.template == Template::Pay && details.as_ref().is_some_and(|key| key.exact_scheme != EVM_SCHEME) {
            return Err(
                UsageError(format!("the key {name} exists, but EVM payments need the scheme {EVM_SCHEME}")).into()
            );
        }
        Ok(Some(Resource { public_key: details.map(|details| details.key.public_key) }))
    }

    /// Refuses a name by which the service would get another's key or rights, or others would get its key.
    fn check_names(&self, bundle: &Bundle, resource_exists: bool) -> Result<(), UsageError> {
        let name = &self.spec.name;
        let has_own_key = self.spec.key.is_none();
        // The folder is created before the key, so a key without a folder is somebody else's.
        if has_own_key && resource_exists && !self.folder.exists() {
            return Err(UsageError(format!(
                "a key or token domain {name} exists already; choose another name, or share it with --key {name}"
            )));
        }
        let kinds: &[&str] = if has_own_key { &["Client", "Key", "Domain"] } else { &["Client"] };
        for entity in kinds.iter().map(|kind| format!("{kind}::\"{name}\"")) {
            if let Some(rule) = bundle.full_rules().iter().find(|rule| rule.text.contains(&entity)) {
                return Err(UsageError(format!("the rule {} names {entity} already; choose another name", rule.id)));
            }
        }
        Ok(())
    }

    async fn write_agent_config(&self) -> anyhow::Result<()> {
        let file = self.folder.file(AGENT_CONFIG);
        if file.exists() {
            return Ok(());
        }
        let unknown = || anyhow::anyhow!("the node does not show the new key yet; run the command again");
        let resource = self.resource().await?.ok_or_else(unknown)?;
        disk::create(&file, self.spec.agent_config(resource.public_key.as_deref()), Mode::Public)
    }

    /// Returns the CA's step if the certificate has not been issued yet.
    async fn install_certificate(&self) -> anyhow::Result<Option<NextStep>> {
        if TlsIdentity::open(self.folder.dir())?.tls.cert.exists() {
            return Ok(None);
        }
        let issued = self.folder.file(ISSUED_CERT);
        if !issued.exists() {
            let issue = Line::new("cert sign")
                .arg(self.folder.file("client.csr"))
                .option("--client", self.spec.name.as_str())
                .option("--authority", self.session.local.as_ref().map_or(Path::new("CA_DIR"), LocalCluster::dir))
                .option("--out", &issued);
            if self.session.local.is_none() {
                let action = format!("issue the certificate, and return it as {}", shell_quote(&issued));
                return Ok(Some(NextStep::new(Actor::Authority, action).command(issue.to_string())));
            }
            issue.run(&self.session).await?;
        }
        Line::new("cert install").arg(self.folder.dir()).arg(issued).run(&self.session).await?;
        Ok(None)
    }

    /// The rules that name the service. The admins may have edited the template's.
    async fn active_rules(&self) -> anyhow::Result<String> {
        let bundle = Bundle::load(&self.session.active_bundle().await?.files)?;
        let client = format!("Client::\"{}\"", self.spec.name);
        let texts = bundle.full_rules().iter().map(|rule| rule.text.trim());
        if !texts.clone().any(|text| self.spec.rule().starts_with(text)) {
            self.session.out.note("the admins have changed or removed the template's rule; see `tally agent --check`");
        }
        Ok(texts.filter(|text| text.contains(&client)).collect::<Vec<_>>().join("\n\n"))
    }

    fn report(&self, state: &str, headline: &str, rule: &str) -> CommandOutput {
        let Self { spec, folder, .. } = self;
        let mut lines = vec![headline.to_owned(), field("folder", folder.dir().display())];
        lines.extend(rule.lines().map(|line| format!("  | {line}")));
        let json = json!({
            "state": state, "service": spec.name, "key": spec.resource(), "rule": rule, "dir": folder.dir(),
            "profile": folder.file(PROFILE), "card_file": folder.file(ENROLMENT_FILE),
            "agent_config": folder.file(AGENT_CONFIG), "development": self.session.local.is_some(),
        });
        CommandOutput::success(lines.join("\n"), json)
    }
}

impl Change for Setup<'_> {
    const CONFIRM: &'static str = "confirm the client's keys with its owner";

    fn dir(&self) -> &Path {
        self.folder.dir()
    }

    fn is_in(&self, bundle: &Bundle) -> anyhow::Result<bool> {
        self.folder.is_enrolled_in(bundle)
    }

    async fn edit(&self, draft: &Path) -> anyhow::Result<Files> {
        Line::new("policy enrol").arg(draft).arg(self.folder.file(ENROLMENT_FILE)).run(&self.session).await?;
        self.spec.add_to(tally_cli_support::bundle::files(draft)?)
    }
}
