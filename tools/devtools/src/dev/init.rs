//! `tally dev init`: everything that a cluster on this machine needs, in one directory.

use super::builder::{self, NodeEntry};
use super::files::{self, Mode};
use super::{behaviour, cluster, console, recovery, softhsm};
use anyhow::Context as _;
use serde_json::json;
use std::path::{Path, PathBuf};
use tally_cli_support::authority::{Authority, CertSubject, DAYS_MAX};
use tally_cli_support::bundle;
use tally_cli_support::disk::make_dir;
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::keyfile::{self, Scheme};
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::pem;
use tally_cli_support::programs::identity;
use tally_domain::dsse::SigningKey;
use tally_domain::roster::NodeRole;
use tally_policy::VALIDITY_MAX_MS;

/// The default port of the first node.
pub const BASE_PORT: u16 = 7101;

/// The smallest number of signers that tolerates one unreachable node.
pub const SIGNERS: u8 = 3;

/// With two witnesses, velocity limits also tolerate one unreachable signer, because the quorum is four of five voters.
pub const WITNESSES: u8 = 2;

/// `tally dev init`
#[derive(Debug, clap::Args)]
pub struct Init {
    /// The directory for the cluster, which must be new or empty.
    #[arg(long)]
    pub dir: PathBuf,
    /// The number of signer nodes.
    #[arg(long, default_value_t = SIGNERS, value_parser = clap::value_parser!(u8).range(2..=16))]
    pub nodes: u8,
    /// The number of additional witness nodes.
    ///
    /// A witness votes when a velocity limit applies, but holds no share of any key.
    #[arg(long, default_value_t = WITNESSES, value_parser = clap::value_parser!(u8).range(0..=8))]
    pub witnesses: u8,
    /// The port of the first node on 127.0.0.1, or 0 to pick free ports.
    ///
    /// The other nodes use the following ports. Each console listens on its node's port plus 100.
    #[arg(long, default_value_t = BASE_PORT)]
    pub base_port: u16,
    /// The path of `tallyd`. Defaults to the one next to this program, or else the one on the PATH.
    #[arg(long)]
    pub tallyd: Option<PathBuf>,
}

impl Init {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let addresses = self.create()?;
        let dir = self.dir.display();
        let signers = self.nodes;
        let witnesses = self.witnesses;
        let mut lines = vec![format!("a cluster of {signers} signers and {witnesses} witnesses is in {dir}")];
        lines.extend(addresses.iter().enumerate().map(|(i, a)| field(&format!("node-{}", i + 1), a)));
        lines.push(field("profile", format!("{dir}/client/profile.toml")));
        lines.push(field("policy", format!("{dir}/policy, signed: {dir}/policy.bundle")));
        lines.push(field("admins", format!("{dir}/client/admins (any two sign a bundle)")));
        lines
            .push(field("backups", format!("{dir}/backups, decrypted by any two recovery shares in {dir}/custodians")));
        lines.push(format!("Run it: tally dev up --dir {}", shell_quote(&self.dir)));
        let profile = self.dir.join("client/profile.toml");
        Ok(CommandOutput::success(
            lines.join("\n"),
            json!({ "dir": self.dir, "addresses": addresses, "profile": profile }),
        ))
    }

    /// Creates all files, and returns the nodes' addresses.
    pub fn create(&self) -> anyhow::Result<Vec<String>> {
        self.create_with(|_, _| Ok(()))
    }

    /// As [`Self::create`]. `amend` gets the directory and the addresses, and can change the files before the first
    /// bundle is signed.
    pub fn create_with(
        &self,
        amend: impl FnOnce(&Path, &[String]) -> anyhow::Result<()>,
    ) -> anyhow::Result<Vec<String>> {
        let tallyd = cluster::find_tallyd(self.tallyd.as_deref())?;
        let module = softhsm::module()?;
        let dir = new_dir(&self.dir)?;
        let (addresses, consoles) = self.addresses()?;
        // The directory holds private keys, and may be inside a Git repository.
        files::write(&dir.join(".gitignore"), "*\n", Mode::Public)?;
        let authority = Authority::create(&dir, &files::CLUSTER.parse()?, DAYS_MAX)?;
        let (intent_key, client_spki) = create_client(&dir.join("client"), files::CLIENT, &authority, &addresses)?;

        let mut nodes = Vec::new();
        for (index, address) in addresses.iter().enumerate() {
            let name = format!("node-{}", index + 1);
            let spki_sha256 = node(&dir.join(&name), &name, address, &authority, &module)?;
            recovery::prepare(&dir, &name)?;
            let identity = identity(&tallyd, &dir.join(&name).join("node.toml"))?.to_string();
            let role = if index < usize::from(self.nodes) { NodeRole::Signer } else { NodeRole::Witness };
            nodes.push(NodeEntry { name, role, address: address.clone(), identity, spki_sha256 });
        }
        let admins = create_keys(&dir.join("client/admins"), &files::ADMINS)?;
        let groups = files::groups(&public_keys(&create_keys(&dir.join("client/people"), &files::APPROVERS)?));
        let mut roster = files::roster(&nodes, &intent_key, &client_spki, &public_keys(&admins));
        roster.push_str(&create_reconciler(&dir, &authority, &addresses)?);
        let risk = keyfile::create(&dir.join(files::RISK_KEY), Scheme::Ed25519)?.verifying_key();
        let providers = files::risk_providers(&risk.to_string()) + &behaviour::prepare(&dir)?;
        policy(&dir.join("policy"), &roster, &groups, &providers)?;
        files::write(&dir.join("policy/console.toml"), &console::configure(&dir, &consoles)?, Mode::Public)?;
        amend(&dir, &addresses)?;
        pin_first_bundle(&dir, &nodes, &admins)?;
        write_examples(&dir.join("examples"))?;
        Ok(addresses)
    }

    fn node_count(&self) -> u8 {
        self.nodes.saturating_add(self.witnesses)
    }

    /// Returns the addresses of the nodes and of their consoles.
    fn addresses(&self) -> anyhow::Result<(Vec<String>, Vec<String>)> {
        let count = u16::from(self.node_count());
        let mut all: Vec<String> = if self.base_port == 0 {
            super::ports::find_free_ports(2 * usize::from(count))?
                .iter()
                .map(|port| format!("127.0.0.1:{port}"))
                .collect()
        } else {
            let port_offsets = (0..count).chain(console::PORT_OFFSET..console::PORT_OFFSET + count);
            let ports = port_offsets.map(|i| Some(format!("127.0.0.1:{}", self.base_port.checked_add(i)?)));
            ports.collect::<Option<_>>().ok_or_else(|| UsageError("--base-port is too high".into()))?
        };
        let consoles = all.split_off(count.into());
        Ok((all, consoles))
    }
}

/// Creates the directory if needed, checks that it is empty, and returns its absolute path.
fn new_dir(dir: &Path) -> anyhow::Result<PathBuf> {
    let dir = std::path::absolute(dir).context("cannot determine the current directory")?;
    make_dir(&dir)?;
    let mut entries = std::fs::read_dir(&dir).with_context(|| format!("cannot read {}", dir.display()))?;
    if entries.next().is_some() {
        return Err(UsageError(format!("{} is not empty; give a new directory", dir.display())).into());
    }
    Ok(dir)
}

/// Creates a client's files in `dir`. Returns its public intent key and the hash of its TLS key.
pub(crate) fn create_client(
    dir: &Path,
    id: &str,
    authority: &Authority,
    addresses: &[String],
) -> anyhow::Result<(String, String)> {
    make_dir(dir)?;
    let spki_sha256 = issue_certificate(&dir.join("client"), authority, &CertSubject::Client(id.parse()?))?;
    let intent_key = keyfile::create(&dir.join("intent.key"), Scheme::Ed25519)?;
    files::write(&dir.join("profile.toml"), &files::profile(id, addresses), Mode::Public)?;
    Ok((intent_key.verifying_key().to_string(), spki_sha256))
}

/// Creates the files of the reconciler's client. Returns its entry for the roster.
fn create_reconciler(dir: &Path, authority: &Authority, addresses: &[String]) -> anyhow::Result<String> {
    let id = files::RECONCILER;
    let (intent_key, spki) = create_client(&dir.join(id), id, authority, addresses)?;
    Ok(format!("\n{}", builder::client_entry(id, files::TENANT, &intent_key, &spki, files::RECONCILER_GROUPS)))
}

/// Creates a TLS key in `STEM.key` and its certificate in `STEM.pem`. Returns the hash of the key.
pub(super) fn issue_certificate(stem: &Path, authority: &Authority, subject: &CertSubject) -> anyhow::Result<String> {
    let key = pem::create_key(&stem.with_extension("key"))?;
    files::write(&stem.with_extension("pem"), &authority.issue_certificate(subject, &key, DAYS_MAX)?, Mode::Public)?;
    Ok(pem::spki_sha256(&key))
}

/// Creates a key for each of the named approvers or admins.
fn create_keys(dir: &Path, names: &[&str]) -> anyhow::Result<Vec<SigningKey>> {
    make_dir(dir)?;
    names.iter().map(|name| keyfile::create(&dir.join(format!("{name}.key")), Scheme::Ed25519)).collect()
}

fn public_keys(keys: &[SigningKey]) -> Vec<String> {
    keys.iter().map(|key| key.verifying_key().to_string()).collect()
}

/// Packs the policy, signs it as the first two admins, and pins it as every node's initial bundle.
fn pin_first_bundle(dir: &Path, nodes: &[NodeEntry], admins: &[SigningKey]) -> anyhow::Result<()> {
    let policy = bundle::files(&dir.join("policy"))?;
    let signed = builder::sign_bundle(&policy, None, VALIDITY_MAX_MS, admins.iter().take(2))?;
    let pinned = builder::policy_section(signed.digest(), "../policy.bundle");
    tally_cli_support::disk::create(&dir.join("policy.bundle"), signed.to_bytes(), Mode::Public)?;
    for node in nodes {
        files::append(&dir.join(&node.name).join("node.toml"), &format!("\n{pinned}"))?;
    }
    Ok(())
}

/// Creates a node's files and software HSM. Returns the hash of its TLS key.
pub(super) fn node(
    dir: &Path,
    name: &str,
    address: &str,
    authority: &Authority,
    module: &Path,
) -> anyhow::Result<String> {
    for sub in ["tokens", "data"] {
        make_dir(&dir.join(sub))?;
    }
    let subject = CertSubject::Node(name.parse()?, vec!["127.0.0.1".into(), "localhost".into()]);
    let spki_sha256 = issue_certificate(&dir.join("node"), authority, &subject)?;
    let conf = dir.join("softhsm2.conf");
    files::write(&conf, &softhsm::configuration(&dir.join("tokens")), Mode::Public)?;
    let hsm = softhsm::init_token(&conf, &format!("tally-{name}"))?;
    files::write(&dir.join("pin"), &hsm.pin, Mode::Secret)?;
    files::write(&dir.join("node.toml"), &files::node(name, address, module, &hsm.serial), Mode::Public)?;
    Ok(spki_sha256)
}

/// Writes three sample transfers: one that is permitted, one that needs approval, and one that is denied.
fn write_examples(dir: &Path) -> anyhow::Result<()> {
    make_dir(dir)?;
    for usdc_amount in [250, 2_500, 5_000] {
        files::write(&dir.join(format!("usdc-{usdc_amount}.json")), &files::usdc_transfer(usdc_amount)?, Mode::Public)?;
    }
    Ok(())
}

fn policy(dir: &Path, roster: &str, groups: &str, sources: &str) -> anyhow::Result<()> {
    make_dir(&dir.join("lists"))?;
    for (name, text) in [
        ("bundle.toml", files::BUNDLE),
        ("policy.cedar", files::POLICY),
        ("assets.toml", files::ASSETS),
        ("limits.toml", files::LIMITS),
        ("networks.toml", files::NETWORKS),
        ("wallets.toml", files::WALLETS),
        ("contracts.toml", files::CONTRACTS),
        ("roster.toml", roster),
        ("groups.toml", groups),
        ("sources.toml", sources),
        ("lists/vendors.txt", files::VENDORS),
    ] {
        files::write(&dir.join(name), text, Mode::Public)?;
    }
    Ok(())
}
