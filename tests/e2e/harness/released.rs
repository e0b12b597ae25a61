//! Helpers for compatibility with the last release: its binaries, clusters that it creates, and checks that must pass
//! with either version.

use super::admins::{self, Signed};
use super::cards::*;
use super::cluster::{Cluster, Makeup};
use super::orders::*;
use super::people::{approves, asked, create_board, done, holds, minute, until};
use super::programs;
use super::vault::{create_kek, opened, wrap};
use crate::children::{signs, tagged};
use crate::freezes::{freeze, of_key, unfreeze};
use secp256k1::XOnlyPublicKey;
use std::path::{Path, PathBuf};
use tally_client::{Client, Order};
use tally_domain::token::Token;
use tally_domain::{Digest, HsmScheme, PublicKey, Purpose, Reason, Scheme};

/// The limit of `policy/limits.toml` in each release's folder, in whole USDC.
pub const LIMIT: u128 = 1_000;

/// The recorded releases, oldest first.
pub const VERSIONS: &str = include_str!("../../compat/versions");

/// The release whose programs are built.
pub fn newest() -> &'static str {
    VERSIONS.lines().next_back().unwrap()
}

/// The path of a file recorded for a release.
pub fn recorded(version: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../compat").join(version).join(name)
}

/// Permits actions that the usual test rules omit: changing a key's shares, and retiring or destroying a key.
pub const KEY_RULES: &str = r#"
@id("key-life")
permit (principal in Group::"operators",
        action in [Action::"refresh_key", Action::"repair_key", Action::"reshare_key", Action::"retire_key",
                   Action::"destroy_key"], resource);
"#;

/// A binary of the last release.
pub fn program(name: &str) -> PathBuf {
    let commit = include_str!("../../compat/commit").trim();
    let debug = programs::directory();
    let path = debug.parent().unwrap().join("released").join(commit).join(name);
    assert!(path.is_file(), "{} is missing; to build it: cargo xtask released", path.display());
    path
}

/// A binary of the current build.
pub fn todays(name: &str) -> PathBuf {
    let path = programs::path(name);
    assert!(path.is_file(), "{} is missing; to build it: cargo build --workspace --bins", path.display());
    path
}

/// Prepares three nodes of the release, with its policy unsigned and at edition 2. Does not start them.
pub fn prepare_unsigned() -> Cluster {
    let read = |name: &str| std::fs::read_to_string(recorded(newest(), "policy").join(name)).unwrap();
    let limits = read("limits.toml");
    let cluster = Cluster::prepare_by(&program("tallyd"), Makeup { signers: 3, witnesses: 0, limits: Some(&limits) });
    let policy = cluster.dir.path().join("policy");
    std::fs::write(policy.join("bundle.toml"), "version = 1\nedition = 2\n").unwrap();
    std::fs::write(policy.join("policy.cedar"), read("policy.cedar") + KEY_RULES).unwrap();
    std::fs::write(policy.join("assets.toml"), read("assets.toml")).unwrap();
    cluster.presign();
    cluster
}

/// The same under a signed bundle.
pub fn prepare() -> (Cluster, Signed) {
    let cluster = prepare_unsigned();
    let first = admins::sign_first(&cluster, 30 * 24 * 3_600_000);
    (cluster, first)
}

/// The keys and data that `make` created.
#[derive(Clone)]
pub struct Made {
    pub hot: Vec<u8>,
    pub fast: Vec<u8>,
    pub tap: Vec<u8>,
    pub board: Vec<u8>,
    pub jwt: PublicKey,
    pub wrapped: Vec<u8>,
    pub cards: Vec<(String, Token)>,
    /// The ID of a signed request.
    pub request: String,
}

const DOMAINS: [&str; 2] = ["fast-cards", "safe-cards"];

/// Creates a threshold key of each scheme, an HSM key and a KEK at the first node, a wrapped blob, and two token
/// domains with a card each.
pub async fn make(client: &Client) -> Made {
    let hot = create_hot(client).await;
    let fast = create_fast(client).await;
    let tap = create(client, "tap", Scheme::Taproot, Purpose::Message).await;
    let board = create_board(client).await;
    let jwt = create_hsm(client, "jwt", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
    create_kek(client, "vault", 0).await.unwrap();
    let wrapped = wrap(client, "vault", b"wrapped by the release").await.unwrap().blob;
    let mut cards = Vec::new();
    for (name, keeping) in DOMAINS.into_iter().zip([hybrid(), strict()]) {
        make_domain(client, &spec(name, keeping)).await.unwrap();
        cards.push((name.to_owned(), tokenize(client, name, CANARY).await.unwrap().token));
    }
    let intent = client.seal(say("the first")).unwrap();
    client.sign(&intent).await.unwrap();
    Made { hot, fast, tap, board, jwt, wrapped, cards, request: intent.request_id().to_string() }
}

/// Signs a message with `fast`, `tap` and `jwt`. None of this counts towards a limit.
pub async fn signs_all(client: &Client, made: &Made, text: &str) {
    verified_ed25519(&made.fast, text.as_bytes(), &sign(client, say(text)).await.unwrap().signature);
    let order = |name: &str| Order::sign_message(key(name), text.as_bytes().to_vec());
    let tap = XOnlyPublicKey::from_byte_array(made.tap.clone().try_into().unwrap()).unwrap();
    signs(client, order("tap"), tagged("tally/message", text.as_bytes()), &tap).await;
    let signed = sign(client, order("jwt")).await.unwrap();
    made.jwt.verify(&Digest::of(text.as_bytes()).0, &signed.signature).unwrap();
}

/// Signs a payment, which counts towards the limit.
pub async fn pays(client: &Client, made: &Made, nonce: u64, whole: u128) {
    assert_eq!(recovered(&sign(client, pay(nonce, whole)).await.unwrap()), made.hot);
}

/// Checks that earlier blobs and cards can still be read, and that wrapping and tokenizing still work.
pub async fn keeps(client: &Client, made: &Made, text: &str) {
    assert_eq!(opened(client, "vault", &made.wrapped).await, b"wrapped by the release");
    let blob = wrap(client, "vault", text.as_bytes()).await.unwrap().blob;
    assert_eq!(opened(client, "vault", &blob).await, text.as_bytes());
    for (domain, token) in &made.cards {
        assert_eq!(reveal(client, domain, token).await.unwrap(), CANARY);
        let again = tokenize(client, domain, CANARY).await.unwrap();
        assert_eq!((&again.token, again.created), (token, false));
    }
}

/// Submits a request at one node and approves it at the other two. All three must then have the signature.
pub async fn waits_for_persons(cluster: &Cluster, made: &Made, first: usize, text: &str) {
    let id = asked(&cluster.at(first), minute(text)).await.request_id();
    let others = [(first + 1) % 3, (first + 2) % 3];
    for (said, (i, person)) in others.into_iter().zip(["alice", "bob"]).enumerate() {
        holds(cluster, i, id, said).await;
        approves(&cluster.at(i), id, person).await.unwrap();
    }
    for i in 0..3 {
        verified_ed25519(&made.board, text.as_bytes(), &done(cluster, i, id).await.signature);
    }
}

/// A freeze by one node stops all, and a majority lifts it.
pub async fn freezes(cluster: &Cluster, by: usize) {
    let knows = async |i: usize, count: usize| {
        let in_force = async |c: Client| c.freezes().await.ok().filter(|all| all.len() == count);
        until(cluster, i, &format!("it has {count} freezes in force"), in_force).await;
    };
    let frozen = freeze(&cluster.at(by), &of_key("fast")).await.unwrap();
    for i in 0..3 {
        knows(i, 1).await;
        assert_eq!(reason(sign(&cluster.at(i), say("frozen")).await), Reason::Frozen, "node {i}");
    }
    unfreeze(&cluster.at((by + 1) % 3), &of_key("fast"), &[&frozen]).await.unwrap();
    for i in 0..3 {
        knows(i, 0).await;
    }
    for i in 0..3 {
        sign(&cluster.at(i), say("lifted")).await.unwrap();
    }
}
