//! A run's fixtures, called its world: nodes with identities, clients with their keys, a bundle, and signed intents.

use crate::approvers::{self, DESK};
use crate::journal::Journal;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use tally_chains::{Eip1559, eip1559_unsigned};
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::facts::Amount;
use tally_domain::freeze::{FreezeSpec, UnfreezeSpec};
use tally_domain::intent::PAYLOAD_TYPE;
use tally_domain::key::change::ShareChangeParams;
use tally_domain::roster::RosterNode;
use tally_domain::signatures::RawDigest;
use tally_domain::{
    Action, BucketId, Charge, ClientId, ClusterId, ContentKind, DerivationPath, Digest, EcdsaEngine, FreezeName,
    Intent, KeyName, KeySpec, LimitId, NodeName, Purpose, Reason, Refusal, RequestId, Scheme, Scope, Tenant, Threshold,
    UnixMillis,
};
use tally_policy::Bundle;
use tally_signer::admit::SignRequest;

/// The message key.
pub const NOTES: &str = "notes";
/// The transaction key.
pub const HOT: &str = "hot";

/// 2026-11-21T22:55:00Z.
pub const START_OF_TIME: UnixMillis = UnixMillis(1_795_301_700_000);
/// From this time on another rule decides on messages.
pub const NIGHT: UnixMillis = UnixMillis(START_OF_TIME.0 + 5 * 60 * 1_000);

const POLICY: &str = r#"
@id("notes-by-night")
permit (principal in Group::"payouts", action == Action::"sign_message", resource == Key::"notes")
when { context.message.bytes <= 1024 && context.now.hour >= 23 };

@id("notes")
permit (principal in Group::"payouts", action == Action::"sign_message", resource == Key::"notes")
when { context.message.bytes <= 1024 };

@id("asked") @approvals("2 of treasury")
permit (principal in Group::"desks", action == Action::"sign_message", resource == Key::"notes")
when { context.message.bytes <= 1024 };

@id("payouts")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.asset == "ETH" && context.tx.amount.lessThanOrEqual(decimal("1")) };

@id("stop")
permit (principal in Group::"payouts", action == Action::"freeze", resource);

@id("go-on")
permit (principal in Group::"payouts", action == Action::"unfreeze", resource);

@id("make-keys")
permit (principal in Group::"payouts", action == Action::"create_key", resource);
"#;

/// Only for [`World::with_digest_lists`]: adding this rule everywhere would change the bundle digest that the results
/// in `tests/compat/examples` contain.
const RULE_FOR_LISTS: &str = r#"
@id("inputs")
permit (principal in Group::"payouts", action == Action::"sign_raw", resource == Key::"notes");
"#;

const ASSETS: &str = r#"
[[asset]]
symbol = "ETH"
chain = "eip155:1"
decimals = 18
"#;

/// A limit on the bytes of all messages within a window.
#[derive(Debug, Clone, Copy)]
pub struct Limit {
    /// Bytes.
    pub max: u128,
    pub window_ms: u64,
}

/// The parts of a run that change only with the bundle.
pub struct World {
    /// The newest bundle.
    pub bundle: Arc<Bundle>,
    /// The bundles before it, oldest first.
    pub(crate) earlier: Vec<Arc<Bundle>>,
    files: BTreeMap<String, Vec<u8>>,
    /// All nodes that there have been, in the order of the roster: signers, then witnesses.
    pub names: Vec<NodeName>,
    /// How many of them hold shares.
    pub signers: usize,
    pub limit: Option<Limit>,
    /// Whether the key signs lists of raw digests in place of messages.
    signs_lists: bool,
    client: SigningKey,
    desk: SigningKey,
}

impl World {
    /// Creates a cluster with these numbers of signers and witnesses. Its bundle has edition 1, and so the legacy ECDSA
    /// engine.
    pub fn new(signers: u8, witnesses: u8, limit: Option<Limit>) -> Self {
        Self::build(signers, witnesses, limit, false)
    }

    /// A cluster whose Taproot key signs three digests of each message, each with a different child key.
    pub fn with_digest_lists(signers: u8) -> Self {
        Self::build(signers, 0, None, true)
    }

    fn build(signers: u8, witnesses: u8, limit: Option<Limit>, signs_lists: bool) -> Self {
        let (client, desk) = client_keys();
        let names: Vec<_> = (1..=signers + witnesses).map(node_name).collect();
        let mut roster = String::from("cluster = \"sim\"\ngroups = [\"payouts\"]\n");
        for (i, name) in names.iter().enumerate() {
            let identity = identity(name).verifying_key();
            let spki = format!("{:02x}", i + 1).repeat(32);
            let role = if i < usize::from(signers) { "signer" } else { "witness" };
            write!(
                roster,
                "[[node]]\nname = \"{name}\"\nrole = \"{role}\"\naddress = \"{name}:1\"\nidentity = \"{identity}\"\n\
                 tls_spki_sha256 = \"{spki}\"\n"
            )
            .expect("writing to a string");
        }
        for (id, key, spki, group) in [("client", &client, "ee", "payouts"), (DESK, &desk, "ef", "desks")] {
            write!(
                roster,
                "[[client]]\nid = \"{id}\"\ntenant = \"acme\"\nintent_key = \"{}\"\n\
                 tls_spki_sha256 = [\"{}\"]\ngroups = [\"{group}\"]\n",
                key.verifying_key(),
                spki.repeat(32)
            )
            .expect("writing to a string");
        }
        let file = |path: &str, text: &str| (path.to_owned(), text.as_bytes().to_vec());
        let files = BTreeMap::from([
            file("policy.cedar", &[POLICY, if signs_lists { RULE_FOR_LISTS } else { "" }].concat()),
            file("assets.toml", ASSETS),
            file("roster.toml", &roster),
            file("groups.toml", &approvers::groups()),
            file("bundle.toml", if signs_lists { "version = 1\nedition = 2\n" } else { "version = 1\n" }),
        ]);
        let bundle = Arc::new(Bundle::load(&files).expect("the simulation's bundle loads"));
        Self {
            bundle,
            earlier: Vec::new(),
            files,
            names,
            signers: usize::from(signers),
            limit,
            signs_lists,
            client,
            desk,
        }
    }

    /// The world whose next bundle has these nodes.
    pub(crate) fn with_next_roster(&self, nodes: &[RosterNode]) -> Self {
        let mut files = self.files.clone();
        let roster = tally_policy_tools::with_nodes(&String::from_utf8_lossy(&files["roster.toml"]), nodes, &[]);
        files.insert("roster.toml".into(), roster.expect("a roster that loads").into());
        self.with_next_bundle(files, self.bundle.ecdsa_engine())
    }

    /// The world whose next bundle selects the native ECDSA engine.
    pub(crate) fn with_next_engine(&self) -> Self {
        self.with_next_bundle(self.files.clone(), EcdsaEngine::Native)
    }

    fn with_next_bundle(&self, mut files: BTreeMap<String, Vec<u8>>, engine: EcdsaEngine) -> Self {
        let bundle = load_bundle(&mut files, self.bundle.version() + 1, engine);
        let joined = bundle.roster().nodes.iter().map(|node| &node.name).filter(|name| !self.names.contains(name));
        let names = self.names.iter().chain(joined).cloned().collect();
        let (client, desk) = client_keys();
        Self { bundle, earlier: self.bundles().cloned().collect(), files, names, client, desk, ..*self }
    }

    /// The same cluster under edition 3, with the native ECDSA engine from the start.
    pub fn with_native_engine(mut self) -> Self {
        Self { bundle: load_bundle(&mut self.files, 1, EcdsaEngine::Native), ..self }
    }

    /// The same cluster under the newest edition, with the native ECDSA engine.
    pub fn with_newest_edition(mut self) -> Self {
        self.files.insert("bundle.toml".into(), format!("version = 1\n{}\n", newest_settings()).into());
        Self { bundle: Arc::new(Bundle::load(&self.files).expect("the simulation's bundle loads")), ..self }
    }

    /// The same cluster, whose client may change shares.
    pub fn with_new_shares(mut self) -> Self {
        let rule = r#"@id("shares") permit (principal, action in [Action::"refresh_key", Action::"repair_key", Action::"reshare_key"], resource);"#;
        self.files.insert("policy.cedar".into(), [POLICY, rule].concat().into());
        Self { bundle: load_bundle(&mut self.files, 1, self.bundle.ecdsa_engine()), ..self }
    }

    /// The same cluster under edition 3, where a request may wait for approval for a week.
    pub fn with_approval_window(mut self) -> Self {
        let policy = POLICY.replace("@approvals", "@approval_window(\"7d\") @approvals");
        self.files.insert("policy.cedar".into(), policy.into());
        self.with_native_engine()
    }

    /// A request that needs approval and is valid for `ms`.
    pub fn request_waiting_for(&self, id: u8, ms: u64) -> Envelope {
        let intent = Intent::read_unverified(&self.message_request_needing_approval(id, "waits")).expect("an intent");
        self.desk.seal(PAYLOAD_TYPE, Intent { expires_at: intent.not_before.plus(ms), ..intent }.to_bytes())
    }

    /// A request for new shares.
    pub(crate) fn new_shares(&self, id: u8, key: &KeyName, params: &ShareChangeParams) -> Envelope {
        let action = params.change.action();
        let kind = ContentKind::ShareOrder;
        self.sign_intent(&Intent { action, kind, content: params.to_bytes(), ..base_intent(id, key.as_str()) })
    }

    /// All bundles, oldest first.
    pub(crate) fn bundles(&self) -> impl Iterator<Item = &Arc<Bundle>> {
        self.earlier.iter().chain([&self.bundle])
    }

    /// The bundle that is active on a disk: the first, unless the disk names another.
    pub(crate) fn active_bundle_on(&self, journal: &Journal) -> &Arc<Bundle> {
        let active = journal.active_bundle();
        self.bundles().find(|bundle| active.is_none_or(|digest| digest == bundle.digest())).expect("a known bundle")
    }

    /// The charges that every node computes for a request: a message takes as many units as it has bytes.
    ///
    /// # Errors
    /// `VELOCITY_LIMIT` when it is longer than the limit by itself.
    pub fn charges(&self, sign_request: &SignRequest) -> Result<Vec<Charge>, Refusal> {
        let Some(Limit { max, window_ms }) = self.limit else { return Ok(Vec::new()) };
        let amount = sign_request.intent().content.len() as u128;
        if amount > max {
            return Err(Reason::VelocityLimit.into());
        }
        let limit = self.limit_id();
        Ok(vec![Charge { bucket: BucketId::of(&limit, &[]), limit, max, window_ms, amount }])
    }

    pub(crate) fn limit_id(&self) -> LimitId {
        LimitId::parse("bytes").expect("a name")
    }

    /// A request to sign a message, which needs nobody's approval.
    pub fn message_request(&self, id: u8, text: &str) -> Envelope {
        if self.signs_lists {
            let raw = |child| RawDigest {
                digest: Digest::of(format!("{text} {child}").as_bytes()),
                path: DerivationPath::new(vec![child]).expect("a short path"),
                merkle_root: (child == 1).then_some(Digest([id; 32])),
            };
            let kind = ContentKind::RawDigests;
            let content = RawDigest::encode_list(&[0, 1, 2].map(raw));
            return self.sign_intent(&Intent { kind, content, purpose: Purpose::Raw, ..base_intent(id, NOTES) });
        }
        let steps = if id.is_multiple_of(2) { Vec::new() } else { vec![0, id.into()] };
        let path = DerivationPath::new(steps).expect("a short path");
        self.sign_intent(&Intent { path, content: text.as_bytes().to_vec(), ..base_intent(id, NOTES) })
    }

    /// A request from the client `desk` to sign a message, which needs approval.
    pub fn message_request_needing_approval(&self, id: u8, text: &str) -> Envelope {
        let client = ClientId::parse(DESK).expect("a name");
        let intent = Intent { client, content: text.as_bytes().to_vec(), ..base_intent(id, NOTES) };
        self.desk.seal(PAYLOAD_TYPE, intent.to_bytes())
    }

    /// A request to sign a transaction with the child key of that index.
    pub fn payout(&self, id: u8, child: u32) -> Envelope {
        let mut amount = [0; 32];
        amount[31] = id;
        let content = eip1559_unsigned(&Eip1559 {
            chain_id: 1,
            nonce: u64::from(id),
            max_priority_fee_per_gas: 1_000_000_000,
            max_fee_per_gas: 13_000_000_000,
            gas_limit: 21_000,
            to: Some([7; 20]),
            value: Amount(amount),
            input: Vec::new(),
        });
        self.sign_intent(&Intent {
            kind: ContentKind::EvmTransaction,
            purpose: Purpose::Transaction,
            chain: "eip155:1".into(),
            path: DerivationPath::new(vec![0, child]).expect("a short path"),
            content,
            ..base_intent(id, HOT)
        })
    }

    /// A request to make the key of a scheme.
    pub fn create_key_request(&self, scheme: Scheme, threshold: Threshold) -> Envelope {
        let (name, purpose) = match scheme {
            Scheme::EcdsaSecp256k1 => (HOT, Purpose::Transaction),
            Scheme::Taproot if self.signs_lists => (NOTES, Purpose::Raw),
            Scheme::Ed25519 | Scheme::Taproot => (NOTES, Purpose::Message),
        };
        self.sign_intent(&Intent {
            action: Action::CreateKey,
            kind: ContentKind::KeySpec,
            purpose,
            content: KeySpec { scheme, threshold, purpose }.to_bytes(),
            ..base_intent(250, name)
        })
    }

    /// A request to freeze.
    pub fn freeze(&self, id: u8, scope: &Scope) -> Envelope {
        self.sign_intent(&Intent {
            action: Action::Freeze,
            kind: ContentKind::FreezeSpec,
            content: FreezeSpec { scope: scope.clone() }.to_bytes(),
            key: scope.intent_key().expect("a name"),
            ..base_intent(id, NOTES)
        })
    }

    /// A request to lift freezes.
    pub fn unfreeze(&self, id: u8, scope: &Scope, lifts: BTreeSet<FreezeName>) -> Envelope {
        self.sign_intent(&Intent {
            action: Action::Unfreeze,
            kind: ContentKind::UnfreezeSpec,
            content: UnfreezeSpec { scope: scope.clone(), lifts }.to_bytes(),
            key: scope.intent_key().expect("a name"),
            ..base_intent(id, NOTES)
        })
    }

    fn sign_intent(&self, intent: &Intent) -> Envelope {
        self.client.seal(PAYLOAD_TYPE, intent.to_bytes())
    }
}

fn newest_settings() -> String {
    format!("edition = {}\necdsa_engine = \"native\"", tally_domain::Edition::NEWEST)
}

/// Writes `bundle.toml`, with the edition that the engine needs, and loads the files. The newest edition stays.
fn load_bundle(files: &mut BTreeMap<String, Vec<u8>>, version: u64, engine: EcdsaEngine) -> Arc<Bundle> {
    let newest = newest_settings();
    let is_newest = files.get("bundle.toml").is_some_and(|file| String::from_utf8_lossy(file).contains(&newest));
    let settings = match engine {
        EcdsaEngine::Legacy => "edition = 2",
        EcdsaEngine::Native if is_newest => &newest,
        EcdsaEngine::Native => "edition = 3\necdsa_engine = \"native\"",
    };
    files.insert("bundle.toml".into(), format!("version = {version}\n{settings}\n").into());
    Arc::new(Bundle::load(files).expect("the simulation's bundle loads"))
}

fn client_keys() -> (SigningKey, SigningKey) {
    (SigningKey::ed25519(&[200; 32]), SigningKey::ed25519(&[201; 32]))
}

fn base_intent(id: u8, key: &str) -> Intent {
    Intent {
        request_id: RequestId([id; 16]),
        tenant: Tenant::parse("acme").expect("a name"),
        client: ClientId::parse("client").expect("a name"),
        action: Action::Sign,
        key: KeyName::parse(key).expect("a name"),
        path: DerivationPath::default(),
        kind: ContentKind::Message,
        chain: String::new(),
        content: Vec::new(),
        purpose: Purpose::Message,
        not_before: START_OF_TIME.minus(1_000),
        expires_at: START_OF_TIME.plus(9 * 60 * 1_000),
        min_bundle_version: 1,
        detached: None,
        statements: Vec::new(),
        note: String::new(),
        cluster: ClusterId::parse("sim").expect("a name"),
    }
}

/// `node-1` and so on.
pub fn node_name(i: u8) -> NodeName {
    NodeName::parse(&format!("node-{i}")).expect("a name")
}

/// The identity key of a node's original machine. It stands in for the HSM.
pub fn identity(name: &NodeName) -> SigningKey {
    machine_identity(name, 0)
}

/// The identity key of the machine that was added after the bundle with version `machine`.
pub(crate) fn machine_identity(name: &NodeName, machine: u64) -> SigningKey {
    let seed = tally_domain::digest::TaggedHash::new("sim/identity").field(name.as_str().as_bytes());
    SigningKey::ed25519(&if machine == 0 { seed } else { seed.number(machine) }.finish().0)
}
