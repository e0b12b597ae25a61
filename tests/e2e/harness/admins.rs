//! Clusters whose policy is signed: two of three admins, and a first bundle that every node pins.

use super::approvers::poll_request;
use super::cluster::{Cluster, bundle_toml_with};
use crate::signing::export_logs;
use std::path::Path;
use tally_audit_verify::verify::{BundleFacts, Bundles, Report, TrustedInputs, verify_together};
use tally_client::{Client, ClientError, Proposed, RequestParams};
use tally_devtools::dev::builder;
use tally_domain::activation::BundleName;
use tally_domain::dsse::SigningKey;
use tally_domain::{Digest, UnixMillis};
use tally_policy::{Bundle, Files, SignedBundle, Trust, Validity, changes, is_restrictive};

pub const DAY_MS: u64 = 24 * 3_600_000;

/// The time lock of a permissive bundle, unless a test sets another. A test that acts during the time lock needs
/// [`super::states::LONG_S`].
const DELAY_S: u64 = 3;

pub const ALICE: u8 = 101;
pub const BOB: u8 = 102;
pub const CAROL: u8 = 103;

pub fn admin(seed: u8) -> SigningKey {
    SigningKey::ed25519(&[seed; 32])
}

pub fn now() -> UnixMillis {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    UnixMillis(u64::try_from(since.as_millis()).unwrap())
}

/// A signed bundle, with the data needed to build and verify its successor.
pub struct TestBundle {
    pub envelope: SignedBundle,
    pub bundle: Bundle,
    pub files: Files,
}

impl TestBundle {
    pub fn read(file: &Path) -> Self {
        Self::of(SignedBundle::from_bytes(&std::fs::read(file).unwrap()).unwrap())
    }

    pub fn of(envelope: SignedBundle) -> Self {
        let files = envelope.files().unwrap();
        let bundle = envelope.verify(Trust::PreviouslyVerified(envelope.digest()), now()).unwrap();
        Self { envelope, bundle, files }
    }

    pub fn bytes(&self) -> Vec<u8> {
        self.envelope.to_bytes()
    }

    pub fn digest(&self) -> Digest {
        self.envelope.digest()
    }

    /// Builds a successor with the given version and one text replacement, signed by `signers`.
    pub fn next(&self, version: u64, (file, from, to): (&str, &str, &str), signers: &[u8]) -> Self {
        self.next_within(version, (file, from, to), signers, 30 * DAY_MS)
    }

    pub fn next_within(
        &self,
        version: u64,
        (file, from, to): (&str, &str, &str),
        signers: &[u8],
        valid_ms: u64,
    ) -> Self {
        let mut files = self.files.clone();
        let settings = bundle_toml_with(version, self.bundle.edition(), self.bundle.ecdsa_engine());
        files.insert("bundle.toml".into(), settings.into_bytes());
        let text = String::from_utf8(files[file].clone()).unwrap();
        assert!(text.contains(from), "{file} has no {from}");
        files.insert(file.into(), text.replace(from, to).into_bytes());
        let keys: Vec<_> = signers.iter().copied().map(admin).collect();
        Self::of(builder::sign_bundle(&files, Some(&self.bundle), valid_ms, &keys).unwrap())
    }
}

pub fn validity(ms: u64) -> Validity {
    let not_before = now();
    Validity { not_before, not_after: not_before.plus(ms) }
}

/// A restrictive policy edit. `PERMISSIVE` is a permissive one.
pub const RESTRICTIVE: (&str, &str, &str) = (
    "policy.cedar",
    "@id(\"raw\")",
    "@id(\"no-large\") forbid (principal, action == Action::\"sign_message\", resource) when { context.message.bytes > 64 };\n@id(\"raw\")",
);
pub const PERMISSIVE: (&str, &str, &str) = ("policy.cedar", "decimal(\"1000\")", "decimal(\"5000\")");
pub const NO_CHANGE: (&str, &str, &str) = ("policy.cedar", "@id(\"raw\")", "@id(\"raw\")");

/// Three nodes under a signed first bundle; nothing runs.
pub fn prepare() -> (Cluster, TestBundle) {
    prepare_within(30 * DAY_MS)
}

pub fn prepare_within(valid_ms: u64) -> (Cluster, TestBundle) {
    let cluster = Cluster::prepare(3);
    let first = sign_first(&cluster, valid_ms);
    (cluster, first)
}

/// Signs the cluster's policy directory, and pins the bundle at every node.
pub fn sign_first(cluster: &Cluster, valid_ms: u64) -> TestBundle {
    let dir = cluster.dir.path().join("policy");
    let mut files = Files::new();
    for file in ["bundle.toml", "assets.toml", "roster.toml", "policy.cedar", "groups.toml", "lists/vendors.txt"] {
        files.insert(file.into(), std::fs::read(dir.join(file)).unwrap());
    }
    for file in [
        "limits.toml",
        "prices.toml",
        "sources.toml",
        "wallets.toml",
        "routes.toml",
        "routes/pay.json",
        "routes/pay-cvv.json",
    ] {
        files.extend(std::fs::read(dir.join(file)).ok().map(|bytes| (file.into(), bytes)));
    }
    let mut roster = "admins_needed = 2\n".to_owned() + &String::from_utf8(files["roster.toml"].clone()).unwrap();
    for (name, seed) in [("alice", ALICE), ("bob", BOB), ("carol", CAROL)] {
        roster += &builder::admin_entry(name, &admin(seed).verifying_key().to_string());
    }
    files.insert("roster.toml".into(), roster.into_bytes());
    let first = TestBundle::of(builder::sign_bundle(&files, None, valid_ms, &[ALICE, BOB].map(admin)).unwrap());
    std::fs::write(cluster.dir.path().join("first.bundle"), first.bytes()).unwrap();
    for node in &cluster.nodes {
        pin(&node.dir.join("node.toml"), &first);
    }
    first
}

pub(super) fn pin(config: &Path, first: &TestBundle) {
    let text = std::fs::read_to_string(config).unwrap().replace("bundle_dir = \"../policy\"\n", "");
    let policy = builder::policy_section(first.digest(), "../first.bundle");
    std::fs::write(config, format!("{text}{policy}delay_max = \"{DELAY_S}s\"\n")).unwrap();
}

/// Sets the time lock of the permissive bundles that the nodes first see after their next start.
pub fn set_delay(cluster: &Cluster, seconds: u64) {
    for config in cluster.nodes.iter().map(|node| node.dir.join("node.toml")) {
        let text = std::fs::read_to_string(&config).unwrap();
        let line = text.lines().find(|line| line.starts_with("delay_max")).unwrap();
        std::fs::write(&config, text.replace(line, &format!("delay_max = \"{seconds}s\""))).unwrap();
    }
}

/// Three nodes that serve under a signed first bundle.
pub async fn start() -> (Cluster, TestBundle) {
    start_with_delay(DELAY_S).await
}

/// The same, with another time lock.
pub async fn start_with_delay(seconds: u64) -> (Cluster, TestBundle) {
    let (mut cluster, first) = prepare();
    set_delay(&cluster, seconds);
    for i in 0..3 {
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    (cluster, first)
}

pub async fn propose(client: &Client, bundle: &TestBundle) -> Result<Proposed, ClientError> {
    client.propose(bundle.bytes()).await
}

pub async fn veto(cluster: &Cluster, i: usize, bundle: &TestBundle) -> Result<(), ClientError> {
    let client = cluster.at(i);
    let name = BundleName { version: bundle.bundle.version(), digest: bundle.digest() };
    client.veto(&client.seal(RequestParams::veto_policy(name).unwrap()).unwrap()).await.map(drop)
}

/// Verifies every node's audit log offline against these bundles. The first bundle is the pinned one.
pub async fn verify_logs(cluster: &Cluster, chain: &[&TestBundle]) -> Vec<Report> {
    let logs = export_logs(cluster).await;
    verify_together(TrustedInputs::from(chain[0].bundle.roster()).with_bundles(&bundles(chain)), &logs).unwrap()
}

pub fn bundles(chain: &[&TestBundle]) -> Bundles {
    let facts = chain.iter().enumerate().map(|(i, signed)| BundleFacts {
        name: BundleName { version: signed.bundle.version(), digest: signed.digest() },
        edition: signed.bundle.edition(),
        roster: signed.bundle.roster().clone(),
        time_lock_ms: signed.bundle.header().time_lock_ms,
        validity: signed.bundle.header().validity.map(|validity| validity.not_before..validity.not_after),
        files_digest: tally_policy::renewal::is_supported(&signed.bundle).then(|| signed.bundle.files_digest()),
        restrictive: i == 0 || is_restrictive(&changes(&chain[i - 1].bundle, &signed.bundle)),
    });
    Bundles::from_pinned(chain[0].digest(), facts)
}

/// Waits until the bundle is active at node `i`.
pub async fn wait_active(cluster: &Cluster, i: usize, bundle: &TestBundle) {
    let is_active = async |c: Client| c.policy().await.ok().filter(|active| active.digest == bundle.digest());
    poll_request(cluster, i, &format!("bundle {} must be active", bundle.bundle.version()), is_active).await;
}

/// The state of a bundle version at node `i`.
pub async fn state(cluster: &Cluster, i: usize, version: u64) -> String {
    let history = cluster.at(i).policy_history().await.unwrap();
    history.iter().find(|p| p.name.version == version).map_or("unknown".into(), |p| p.state.clone())
}
