//! The cluster file: the first bundle, the CA and all certificates. Its author, the coordinator, is not trusted.

use super::fingerprint::Fingerprint;
use crate::enrolment::ADMIN_GROUP;
use crate::policy::printable;
use anyhow::{Context as _, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost::Message as _;
use std::collections::BTreeSet;
use std::path::Path;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_cli_support::pem::{CertChain, CertDetails};
use tally_domain::UnixMillis;
use tally_domain::digest::TaggedHash;
use tally_domain::dsse::VerifyingKey;
use tally_domain::roster::RosterClient;
use tally_policy::{BUNDLE_MAX_BYTES, Bundle, SignedBundle, Trust};
use x509_cert::der::pem::{LineEnding, encode_string};

const LABEL: &str = "TALLY CLUSTER V1";

/// The name to which the CA's holder answers.
const CA_NAME: &str = "ca";

/// Fits the largest bundle and its certificates as Base64 in UTF-16.
const FILE_MAX_BYTES: u64 = 3 * BUNDLE_MAX_BYTES as u64;

/// Any other part of a roster, such as earlier voters, would be trusted although the summary does not show it.
const ROSTER_PARTS: [&str; 6] = ["cluster", "groups", "admins_needed", "node", "client", "admin"];

/// A well-formed cluster file. Signatures may be missing, and the certificates are not verified.
pub struct ClusterFile {
    pub signed: SignedBundle,
    pub bundle: Bundle,
    pub ca: CertChain,
    members: Vec<CertChain>,
}

#[derive(prost::Message)]
struct Body {
    #[prost(bytes = "vec", tag = "1")]
    bundle: Vec<u8>,
    /// The CA's certificates, followed by each member's.
    #[prost(message, repeated, tag = "2")]
    chains: Vec<ChainBody>,
}

#[derive(prost::Message)]
struct ChainBody {
    #[prost(bytes = "vec", repeated, tag = "1")]
    certificates: Vec<Vec<u8>>,
}

impl ClusterFile {
    pub fn new(signed: SignedBundle, ca: CertChain, members: Vec<CertChain>) -> anyhow::Result<Self> {
        let bundle = signed.verify(Trust::PreviouslyVerified(signed.digest()), UnixMillis(0))?;
        ensure!(bundle.version() == 1 && bundle.header().previous.is_none(), "the bundle is not a first bundle");
        ensure!(!bundle.roster().nodes.is_empty(), "the roster has no nodes");
        signed.signers(bundle.admins())?;

        // Cedar has no block comments, and no string can span this text, so it is in force wherever it appears.
        let mut files = signed.files()?;
        let rules = String::from_utf8(files.remove("policy.cedar").unwrap_or_default())?;
        ensure!(rules.contains(super::rules::MEMBER_RULES), "it lacks the rules that confine operators and admins");

        // Passkeys and approvers' keys are in nobody's enrolment file, so nobody would notice a swapped one.
        ensure!(bundle.console().is_none(), "console.toml belongs in a later bundle");
        ensure!(!files.contains_key("groups.toml"), "groups.toml belongs in a later bundle");
        let roster = String::from_utf8(files.remove("roster.toml").unwrap_or_default())?;
        for part in toml::from_str::<toml::Table>(&roster)?.keys() {
            ensure!(ROSTER_PARTS.contains(&part.as_str()), "the roster must not have `{part}`");
        }

        let file = Self { signed, bundle, ca, members };
        file.check_names()?;
        Ok(file)
    }

    /// Each name must stand for one member, or a person would answer the roll call for an entry that is not theirs.
    fn check_names(&self) -> anyhow::Result<()> {
        let roster = self.bundle.roster();
        let nodes = roster.nodes.iter().map(|node| node.name.as_str());
        let mut names = BTreeSet::from([CA_NAME]);
        for name in nodes.chain(roster.clients.iter().map(|client| client.id.as_str())) {
            ensure!(names.insert(name), "a member has the name of a node or of the CA: {name}");
        }
        self.bundle.admins().names().into_iter().try_for_each(|name| self.check_only_group(name, ADMIN_GROUP))
    }

    /// What a machine trusts when it joins a running cluster.
    pub fn without_certificates(signed: SignedBundle, bundle: Bundle, ca: CertChain) -> Self {
        Self { signed, bundle, ca, members: Vec::new() }
    }

    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let text = input::as_text(&input::file(path, FILE_MAX_BYTES)?, path)?;
        let invalid = |why| printable(&format!("{} is not a valid cluster file: {why}", path.display()));
        Ok(Self::parse(&text).map_err(|why| UsageError(invalid(why)))?)
    }

    /// Ignores what mail and editors add: text around the block, and white space and quote marks in it.
    fn parse(text: &str) -> anyhow::Result<Self> {
        let (_, rest) = text.split_once(&format!("-----BEGIN {LABEL}-----")).context("its format is unknown")?;
        let (block, rest) = rest.split_once(&format!("-----END {LABEL}-----")).context("it is truncated")?;
        ensure!(!rest.contains(LABEL), "it holds more than one cluster");

        let block = block.replace(|c: char| c.is_whitespace() || c == '>', "");
        let bytes = BASE64_STANDARD.decode(block).context("it is damaged")?;
        let body = Body::decode(bytes.as_slice()).context("it is damaged")?;
        ensure!(body.encode_to_vec() == bytes, "it has unknown parts");

        let mut chains = body.chains.into_iter().map(|body| chain(body.certificates));
        let ca = chains.next().context("it has no CA")??;
        Self::new(SignedBundle::from_bytes(&body.bundle)?, ca, chains.collect::<Result<_, _>>()?)
    }

    pub fn text(&self) -> anyhow::Result<String> {
        let body = Body { bundle: self.signed.to_bytes(), chains: self.chains().collect() };
        Ok(encode_string(LABEL, LineEnding::LF, &body.encode_to_vec())?)
    }

    fn chains(&self) -> impl Iterator<Item = ChainBody> {
        let all = std::iter::once(&self.ca).chain(&self.members);
        all.map(|chain| ChainBody { certificates: chain.certificates.iter().map(|der| der.to_vec()).collect() })
    }

    /// Covers everything except the signatures, so that an admin sees the same value when signing and when joining.
    pub fn fingerprint(&self) -> Fingerprint {
        let hash = TaggedHash::new("tally/v1/cluster-file").field(self.signed.digest().as_bytes());
        Fingerprint(self.chains().fold(hash, |hash, chain| hash.field(&chain.encode_to_vec())).finish())
    }

    pub fn certificate(&self, tls_spki_sha256: &str) -> anyhow::Result<&CertChain> {
        let found = self.members.iter().find(|chain| chain.first_details.spki_sha256 == tls_spki_sha256);
        found.with_context(|| format!("the cluster file has no certificate for the TLS key {tls_spki_sha256}"))
    }

    pub fn missing_signatures(&self) -> anyhow::Result<usize> {
        let needed = self.bundle.admins().needed().context("the cluster file lists no admins")?;
        Ok(needed.saturating_sub(self.signed.signers(self.bundle.admins())?.len()))
    }

    pub fn check_admin(&self, name: &str, key: &VerifyingKey) -> anyhow::Result<()> {
        let listed = self.bundle.admins().keys_by_name().remove(name).unwrap_or_default();
        let is_own = listed.len() == 1 && listed.contains(key.to_string().as_str());
        ensure!(is_own, UsageError(format!("the cluster file omits or changes the admin {name}; do not use it")));
        self.check_only_group(name, ADMIN_GROUP)
    }

    pub fn check_not_admin(&self, name: &str) -> anyhow::Result<()> {
        let is_admin = self.bundle.admins().names().contains(name);
        ensure!(!is_admin, "the file lists an admin {name}, but you have no admin's key; do not use it");
        Ok(())
    }

    /// The rule that confines an operator's or admin's client applies only through its group.
    pub fn check_only_group(&self, id: &str, group: &str) -> anyhow::Result<()> {
        let is_confined = self.bundle.roster().clients.iter().any(|it| it.id.as_str() == id && it.groups == [group]);
        ensure!(is_confined, UsageError(format!("the client {id} is not confined: its only group must be {group}")));
        Ok(())
    }

    pub fn check_client(&self, own: &RosterClient) -> anyhow::Result<()> {
        let id = &own.id;
        let listed = self.bundle.roster().client(id);
        let is_own = listed.is_some_and(|it| *it == RosterClient { groups: it.groups.clone(), ..own.clone() });
        ensure!(is_own, UsageError(format!("the cluster file omits or changes the client {id}; do not use it")));
        Ok(())
    }
}

/// Fails unless every certificate can be parsed, because the summary could not show it.
fn chain(all: Vec<Vec<u8>>) -> anyhow::Result<CertChain> {
    ensure!(all.iter().all(|der| CertDetails::parse(der).is_some()), "a certificate is damaged");
    let first_details = all.first().and_then(|der| CertDetails::parse(der)).context("a certificate is missing")?;
    Ok(CertChain { certificates: all.into_iter().map(Into::into).collect(), first_details })
}
