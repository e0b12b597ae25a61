//! Helpers for compatibility with the last release: its binaries, clusters that it creates, and checks that must pass
//! with either version.

use super::admins::{self, TestBundle};
use super::approvers::{
    board_message, create_board, poll_request, submit_approval, submit_pending, wait_for_signature, wait_for_verdicts,
};
use super::cards::*;
use super::cluster::{Cluster, ClusterSpec};
use super::requests::*;
use super::vault::{create_kek, unwrap_blob, wrap};
use crate::child_keys::{sign_and_verify, tagged_hash};
use crate::freezes::{freeze, key_scope, unfreeze};
use secp256k1::XOnlyPublicKey;
use std::path::PathBuf;
use tally_client::{Client, RequestParams};
use tally_domain::token::CardToken;
use tally_domain::{Digest, Edition, HsmScheme, PublicKey, Purpose, Reason, Scheme};

/// The limit of `policy/limits.toml` in each release's folder, in whole USDC.
pub const LIMIT: u128 = 1_000;

/// The recorded releases, oldest first.
pub const VERSIONS: &str = include_str!("../../compat/versions");

/// The release whose programs are built.
pub fn newest() -> &'static str {
    VERSIONS.lines().next_back().unwrap()
}

/// The newest edition that the last release reads. Each release has added one.
pub fn edition() -> u32 {
    VERSIONS.lines().count().try_into().unwrap()
}

/// The path of a file recorded for a release.
pub fn recorded_path(version: &str, name: &str) -> PathBuf {
    tally_checkout::path("tests/compat").join(version).join(name)
}

/// Permits actions that the usual test rules omit: changing a key's shares, and retiring or destroying a key.
pub const KEY_RULES: &str = r#"
@id("key-life")
permit (principal in Group::"operators",
        action in [Action::"refresh_key", Action::"repair_key", Action::"reshare_key", Action::"retire_key",
                   Action::"destroy_key"], resource);
"#;

/// A binary of the last release. Its `tallyd` starts the `hsmd` and the `tally-helper` in the same folder.
pub fn program(name: &str) -> PathBuf {
    assert!(
        std::env::var_os("TALLY_WITHOUT_RELEASE").is_none(),
        "this test needs the last release; in tests/groups.toml, move it to a group that builds `last-release`"
    );
    let commit = include_str!("../../compat/commit").trim();
    let debug = tally_checkout::programs();
    let path = debug.parent().unwrap().join("released").join(commit).join(name);
    assert!(path.is_file(), "{} is missing; to build it: cargo xtask released", path.display());
    path
}

/// Prepares three nodes of the release, with its policy unsigned, at its newest edition and with the native ECDSA engine.
/// Does not start them. A limit in USD covers the key `hot`, so every asset that this key pays needs a price.
pub fn prepare_unsigned() -> Cluster {
    let read = |name: &str| std::fs::read_to_string(recorded_path(newest(), "policy").join(name)).unwrap();
    let limits = read("limits.toml");
    let cluster = Cluster::prepare_with_program(
        &program("tallyd"),
        ClusterSpec { signers: 3, witnesses: 0, limits: Some(&limits) },
    );
    let policy = cluster.dir.path().join("policy");
    let header = format!("version = 1\nedition = {}\necdsa_engine = \"native\"\n", edition());
    std::fs::write(policy.join("bundle.toml"), header).unwrap();
    std::fs::write(policy.join("policy.cedar"), read("policy.cedar") + KEY_RULES).unwrap();
    for name in ["assets.toml", "prices.toml"] {
        std::fs::write(policy.join(name), read(name)).unwrap();
    }
    cluster.enable_presignatures();
    cluster
}

/// The same under a signed bundle.
pub fn prepare() -> (Cluster, TestBundle) {
    let cluster = prepare_unsigned();
    let first = admins::sign_first(&cluster, 30 * 24 * 3_600_000);
    (cluster, first)
}

/// A successor of a bundle of the release, with the newest edition. The release cannot read it.
pub fn raise_edition(active: &TestBundle) -> TestBundle {
    let from = format!("edition = {}", edition());
    let to = format!("edition = {}", Edition::NEWEST);
    active.next(active.bundle.version() + 1, ("bundle.toml", &from, &to), &[admins::ALICE, admins::BOB])
}

/// Waits until every node knows that its peers run the current code, and so accepts a bundle of any edition.
pub async fn wait_all_updated(cluster: &Cluster) {
    let newest = Some(Edition::NEWEST.number());
    for i in 0..cluster.nodes.len() {
        let all_read_it = async |c: Client| c.node().await.ok().filter(|n| n.peers.iter().all(|p| p.edition == newest));
        poll_request(cluster, i, "its peers support the newest edition", all_read_it).await;
    }
}

/// The keys and data of [`create_fixtures`].
#[derive(Clone)]
pub struct Fixtures {
    pub hot: Vec<u8>,
    pub fast: Vec<u8>,
    pub tap: Vec<u8>,
    pub board: Vec<u8>,
    pub jwt: PublicKey,
    pub wrapped: Vec<u8>,
    pub cards: Vec<(String, CardToken)>,
    /// The ID of a signed request.
    pub request: String,
}

const DOMAINS: [&str; 2] = ["fast-cards", "safe-cards"];

/// Creates a threshold key of each scheme, an HSM key and a KEK at the first node, a wrapped blob, and two token
/// domains with a card each.
pub async fn create_fixtures(client: &Client) -> Fixtures {
    let hot = create_hot(client).await;
    let fast = create_fast(client).await;
    let tap = create(client, "tap", Scheme::Taproot, Purpose::Message).await;
    let board = create_board(client).await;
    let jwt = create_hsm(client, "jwt", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
    create_kek(client, "vault", 0).await.unwrap();
    let wrapped = wrap(client, "vault", b"wrapped by the release").await.unwrap().blob;
    let mut cards = Vec::new();
    for (name, storage_mode) in DOMAINS.into_iter().zip([hybrid(), strict()]) {
        create_domain(client, &spec(name, storage_mode)).await.unwrap();
        cards.push((name.to_owned(), tokenize(client, name, CANARY).await.unwrap().token));
    }
    let intent = client.sign_intent(message_params("the first")).unwrap();
    client.sign(&intent).await.unwrap();
    Fixtures { hot, fast, tap, board, jwt, wrapped, cards, request: intent.request_id().to_string() }
}

/// Signs a message with `fast`, `tap` and `jwt`. None of this counts towards a limit.
pub async fn check_signing(client: &Client, fixtures: &Fixtures, text: &str) {
    verify_ed25519(&fixtures.fast, text.as_bytes(), &sign(client, message_params(text)).await.unwrap().signature);
    let params = |name: &str| RequestParams::sign_message(key(name), text.as_bytes().to_vec());
    let tap = XOnlyPublicKey::from_byte_array(fixtures.tap.clone().try_into().unwrap()).unwrap();
    sign_and_verify(client, params("tap"), tagged_hash("tally/message", text.as_bytes()), &tap).await;
    let signed = sign(client, params("jwt")).await.unwrap();
    fixtures.jwt.verify(&Digest::of(text.as_bytes()).0, &signed.signature).unwrap();
}

/// Signs a payment, which counts towards the limit.
pub async fn check_payment(client: &Client, fixtures: &Fixtures, nonce: u64, whole: u128) {
    assert_eq!(recover_public_key(&sign(client, pay(nonce, whole)).await.unwrap()), fixtures.hot);
}

/// Checks that earlier blobs and cards can still be read, and that wrapping and tokenizing still work.
pub async fn check_stored_data(client: &Client, fixtures: &Fixtures, text: &str) {
    assert_eq!(unwrap_blob(client, "vault", &fixtures.wrapped).await, b"wrapped by the release");
    let blob = wrap(client, "vault", text.as_bytes()).await.unwrap().blob;
    assert_eq!(unwrap_blob(client, "vault", &blob).await, text.as_bytes());
    for (domain, token) in &fixtures.cards {
        assert_eq!(reveal(client, domain, token).await.unwrap(), CANARY);
        let again = tokenize(client, domain, CANARY).await.unwrap();
        assert_eq!((&again.token, again.created), (token, false));
    }
}

/// Submits a request at one node and approves it at the other two. All three must then have the signature.
pub async fn check_approvals(cluster: &Cluster, fixtures: &Fixtures, first: usize, text: &str) {
    let id = submit_pending(&cluster.at(first), board_message(text)).await.request_id();
    let others = [(first + 1) % 3, (first + 2) % 3];
    for (reported, (i, approver)) in others.into_iter().zip(["alice", "bob"]).enumerate() {
        wait_for_verdicts(cluster, i, id, reported).await;
        submit_approval(&cluster.at(i), id, approver).await.unwrap();
    }
    for i in 0..3 {
        verify_ed25519(&fixtures.board, text.as_bytes(), &wait_for_signature(cluster, i, id).await.signature);
    }
}

/// A freeze by one node stops all, and a majority lifts it.
pub async fn check_freezes(cluster: &Cluster, by: usize) {
    let knows = async |i: usize, count: usize| {
        let in_force = async |c: Client| c.freezes().await.ok().filter(|all| all.len() == count);
        poll_request(cluster, i, &format!("it has {count} freezes in force"), in_force).await;
    };
    let frozen = freeze(&cluster.at(by), &key_scope("fast")).await.unwrap();
    for i in 0..3 {
        knows(i, 1).await;
        assert_eq!(reason(sign(&cluster.at(i), message_params("frozen")).await), Reason::Frozen, "node {i}");
    }
    unfreeze(&cluster.at((by + 1) % 3), &key_scope("fast"), &[&frozen]).await.unwrap();
    for i in 0..3 {
        knows(i, 0).await;
    }
    for i in 0..3 {
        sign(&cluster.at(i), message_params("lifted")).await.unwrap();
    }
}
