//! Rotation, pausing, retirement, shredding and deletion of token domain keys, with the node killed at every durable
//! write. Also tests what an old copy of the database reveals afterwards.

use crate::harness::cards::*;
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::processor;
use crate::harness::programs;
use crate::harness::requests::*;
use crate::harness::telemetry;
use crate::harness::vault::verify_audit_logs;
use crate::harness::wait::wait_for;
use std::cell::Cell;
use std::time::Duration;
use tally_client::{Client, DomainInfo, RequestParams};
use tally_domain::token::CardToken;
use tally_domain::{Reason, SecretBytes};
use tally_hsm_adapter::testing::SoftHsmToken;
use tally_hsm_adapter::{Mode, PinSource, RemoteConfig, RemoteHsm, Role};
use tally_node::timings::Task;
use tally_ports::hsm::{Hsm as _, HsmError, SealParams, SealedRow, StrictKey, VaultHsm as _};
use tally_ports::store::tokens::{KekKind, Vault as _};
use tally_store::SqliteStore;
use tally_tokenization::bind::{data_key_aad, row_aad};
use tally_tokenization::pan::Form;
use tally_tokenization::{Call, DomainChange, RotatedKey};

/// Waits until all rotations of the domain have finished and, if `shred` is set, the old keys are destroyed.
pub async fn wait_for_rotations(client: &Client, domain: &str, shred: bool) -> DomainInfo {
    wait_for(&format!("the rotations of {domain} finish"), async || {
        let reported = client.domain(&key(domain)).await.unwrap();
        let moving = reported.rotations.iter().any(|rotation| rotation.state != "finished");
        let left = shred && (reported.doomed_keys > 0 || reported.keys.iter().any(|key| key.state == "previous"));
        (!moving && !left).then_some(reported)
    })
    .await
}

fn keys(domain: &DomainInfo) -> Vec<(&str, u32, &str)> {
    domain.keys.iter().map(|key| (key.key.as_str(), key.version, key.state.as_str())).collect()
}

async fn assert_all_readable(client: &Client, domain: &str, tokens: &[CardToken], cards: &[String]) {
    for at in [0, 1, tokens.len() / 2, tokens.len() - 1] {
        assert_eq!(reveal(client, domain, &tokens[at]).await.unwrap(), cards[at]);
        assert_eq!(search(client, domain, &cards[at]).await.unwrap().tokens, [tokens[at].clone()]);
        assert_eq!(tokenize(client, domain, &cards[at]).await.unwrap().token, tokens[at]);
    }
}

async fn assert_streamed(client: &Client, domain: &str, tokens: &[CardToken]) {
    let params = RequestParams::tokens(key(domain), "refund", Call::RevealMany { rows_max: 100, form: Form::Full });
    let mut stream = client.reveal_many(&client.sign_intent(params).unwrap()).await.unwrap();
    for _ in 0..10 {
        stream.send(tokens.to_vec()).await.unwrap();
        for row in stream.next().await.unwrap().unwrap() {
            assert_eq!(row.outcome.err().map(|refusal| refusal.reason), None);
        }
    }
    stream.end();
    assert!(stream.next().await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_overlap_a_shredding_get_the_right_answer() {
    let (cluster, _processor) = processor::start(ClusterSpec { signers: 3, witnesses: 0, limits: None }, "").await;
    let client = cluster.at(0);
    for (name, storage_mode) in [("fast-cards", hybrid()), ("safe-cards", strict())] {
        create_domain(&client, &spec(name, storage_mode)).await.unwrap();
        let cards = [nth_card(1), nth_card(2)];
        let tokens = tokenize_many(&client, name, &cards).await;
        let is_over = Cell::new(false);
        let shreddings = async {
            for _ in 0..12 {
                change(&client, name, DomainChange::Shred).await.unwrap();
                wait_for_rotations(&client, name, true).await;
            }
            is_over.set(true);
        };
        let calls = async || {
            while !is_over.get() {
                assert_all_readable(&client, name, &tokens, &cards).await;
            }
        };
        let updates = async |token: &CardToken| {
            let mut revision = 0;
            while !is_over.get() {
                revision = update(&client, name, (token, None), revision, expiring("2040-01")).await.unwrap();
                show(&client, name, token).await.unwrap();
            }
        };
        let streams = async {
            while !is_over.get() {
                assert_streamed(&client, name, &tokens).await;
            }
        };
        tokio::join!(shreddings, calls(), calls(), calls(), updates(&tokens[0]), updates(&tokens[1]), streams);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotating_every_key_leaves_card_tokens_unchanged() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    for (name, storage_mode) in [("fast-cards", hybrid()), ("safe-cards", strict())] {
        create_domain(&client, &spec(name, storage_mode)).await.unwrap();
        let cards: Vec<String> = (0..700).map(nth_card).collect();
        let tokens = tokenize_many(&client, name, &cards).await;
        for rotated in RotatedKey::ALL {
            let early = change(&client, name, DomainChange::Retire(rotated, 1)).await;
            assert_eq!(
                reason(early),
                if rotated == RotatedKey::Kek { Reason::VersionNeeded } else { Reason::VersionState }
            );
            change(&client, name, DomainChange::Rotate(rotated)).await.unwrap();
            wait_for_rotations(&client, name, false).await;
            assert_all_readable(&client, name, &tokens, &cards).await;
        }
        let reported = wait_for_rotations(&client, name, false).await;
        let previous = "previous";
        let current = "current";
        assert_eq!(
            keys(&reported),
            [
                ("kek", 1, previous),
                ("kek", 2, current),
                ("data", 1, previous),
                ("data", 2, current),
                ("index", 1, previous),
                ("index", 2, current),
            ]
        );
        assert_eq!(reported.rotations.iter().map(|r| r.done).collect::<Vec<_>>(), [700, 700]);
        for rotated in [RotatedKey::Data, RotatedKey::Kek, RotatedKey::Index] {
            let current = reason(change(&client, name, DomainChange::Retire(rotated, 2)).await);
            assert!(matches!(current, Reason::VersionState | Reason::VersionNeeded), "{current:?}");
            change(&client, name, DomainChange::Retire(rotated, 1)).await.unwrap();
            assert_eq!(reason(change(&client, name, DomainChange::Retire(rotated, 1)).await), Reason::VersionState);
        }
        let reported = wait_for_rotations(&client, name, true).await;
        assert_eq!(reported.keys.iter().filter(|key| key.state == "destroyed").count(), 3);
        assert_all_readable(&client, name, &tokens, &cards).await;
    }
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shredded_data_key_is_not_repeatedly_requested_from_the_hsm() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    let token = tokenize(&client, "cards", CANARY).await.unwrap().token;
    change(&client, "cards", DomainChange::Shred).await.unwrap();
    wait_for_rotations(&client, "cards", true).await;
    let requested =
        || telemetry::metric_value(&cluster, 0, "tally_hsm_calls_total{operation=\"unwrap\",outcome=\"ok\"}");
    assert_eq!(reveal(&client, "cards", &token).await.unwrap(), CANARY);
    let before = requested();
    assert!(before > 0.0, "the metric must count the unwrapping of the data key");
    cluster.wait_rounds(0, Task::Vault, 2).await;
    assert_eq!(reveal(&client, "cards", &token).await.unwrap(), CANARY);
    assert_eq!(requested(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_rotation_resumes_after_a_kill_at_any_durable_write() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    let cards: Vec<String> = (0..600).map(nth_card).collect();
    let tokens = tokenize_many(&client, "cards", &cards).await;
    for place in
        ["turn.before", "turn.after", "page.before", "page.after", "turned.after", "retire.after", "gone.before"]
    {
        cluster.kill(0);
        cluster.launch(0, &[("TALLY_FAILPOINT", place)]);
        cluster.wait_serving(0).await;
        // The node dies during or after this call.
        let requested = change(&cluster.at(0), "cards", DomainChange::Shred).await;
        cluster.wait_for_crash(0).await;
        cluster.launch(0, &[]);
        cluster.wait_serving(0).await;
        if place == "turn.before" {
            assert!(requested.is_err());
            change(&client, "cards", DomainChange::Shred).await.unwrap();
        }
        let reported = wait_for_rotations(&client, "cards", true).await;
        assert_eq!(reported.keys.iter().filter(|key| key.state == "current").count(), 3, "{place}");
        assert_all_readable(&client, "cards", &tokens, &cards).await;
    }
    // A card is not stored if the node dies before the write.
    cluster.kill(0);
    cluster.launch(0, &[("TALLY_FAILPOINT", "keep.before")]);
    cluster.wait_serving(0).await;
    assert!(tokenize(&cluster.at(0), "cards", CANARY).await.is_err());
    cluster.wait_for_crash(0).await;
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    assert!(tokenize(&client, "cards", CANARY).await.unwrap().created, "nothing was kept that was not answered");
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_rotation_resumes_even_after_a_restart() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    let cards: Vec<String> = (0..600).map(nth_card).collect();
    let tokens = tokenize_many(&client, "cards", &cards).await;
    assert_eq!(reason(change(&client, "cards", DomainChange::Pause(RotatedKey::Data)).await), Reason::RotationState);
    // The pause arrives while the first page is about to be written, and the store must then refuse that page.
    let first_page = cluster.pause_at(0, "page.before");
    change(&client, "cards", DomainChange::Rotate(RotatedKey::Data)).await.unwrap();
    first_page.wait_reached().await;
    change(&client, "cards", DomainChange::Pause(RotatedKey::Data)).await.unwrap();
    drop(first_page);
    let rotation = |reported: DomainInfo| {
        let rotation = reported.rotations.into_iter().find(|r| r.key == "data").unwrap();
        (rotation.state, rotation.done)
    };
    let stays_paused = async |cluster: &Cluster| {
        cluster.wait_rounds(0, Task::Vault, 1).await;
        assert_eq!(rotation(client.domain(&key("cards")).await.unwrap()), ("paused".into(), 0));
    };
    stays_paused(&cluster).await;
    cluster.kill(0);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    stays_paused(&cluster).await;
    assert_eq!(reason(change(&client, "cards", DomainChange::Rotate(RotatedKey::Data)).await), Reason::RotationState);
    assert_all_readable(&client, "cards", &tokens, &cards).await;
    change(&client, "cards", DomainChange::Continue(RotatedKey::Data)).await.unwrap();
    assert_eq!(rotation(wait_for_rotations(&client, "cards", false).await), ("finished".into(), 600));
    assert_eq!(reason(change(&client, "cards", DomainChange::Continue(RotatedKey::Data)).await), Reason::RotationState);
    assert_all_readable(&client, "cards", &tokens, &cards).await;
    verify_audit_logs(&cluster).await;
}

/// Acts as an attacker with an old copy of the database and the node's live HSM. Decrypts a card token's row if the
/// keys still exist.
fn decrypt_from_old_copy(
    hsm: &RemoteHsm,
    copy: &std::path::Path,
    name: &str,
    token: &CardToken,
) -> Result<Option<String>, HsmError> {
    let store = SqliteStore::open(copy).unwrap();
    let domain = spec(name, hybrid()).domain;
    let row = store.token(&domain, token).unwrap().unwrap();
    let sealed = row.sealed.unwrap();
    let data_key = store.data_keys(&domain).unwrap().into_iter().find(|k| k.number == sealed.key).unwrap();
    let wrapped = data_key.wrapped.unwrap();
    let kek = store.domain_keks(&domain).unwrap().into_iter().find(|k| k.number == wrapped.kek_version).unwrap().kek;
    let aad = row_aad(&domain, token, sealed.key).0;
    let digits = match kek.kind {
        KekKind::Sealing => {
            let under = SealParams { kek: kek.object, aad: data_key_aad(&domain, sealed.key).0.to_vec() };
            let key = wait(hsm.unwrap(under, wrapped.wrapped))?;
            decrypt_row(&key, sealed.iv, &aad, sealed.ciphertext)
        }
        KekKind::Wrapping => {
            let strict = StrictKey { kek: kek.object, wrapped: wrapped.wrapped };
            let seal = tally_ports::hsm::RowCiphertext { iv: sealed.iv, ciphertext: sealed.ciphertext };
            let mut rows = wait(hsm.unseal_rows(strict, vec![SealedRow { aad: aad.to_vec(), encrypted: seal }]))?;
            rows.remove(0).map(|row| row.expose().to_vec())
        }
    };
    Ok(digits.map(|digits| String::from_utf8(digits).unwrap()))
}

fn decrypt_row(key: &SecretBytes, iv: [u8; 12], aad: &[u8], mut sealed: Vec<u8>) -> Option<Vec<u8>> {
    use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.expose()).unwrap());
    key.open_in_place(Nonce::assume_unique_for_key(iv), Aad::from(aad), &mut sealed).ok().map(|p| p.to_vec())
}

fn wait<T>(future: tally_ports::Pending<T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(future))
}

/// Connects to the HSM from a separate process, as an attacker would. Each call opens a new connection, because a
/// session retains the keys that it has already unwrapped.
pub fn connect_to_hsm(hsm: &SoftHsmToken) -> RemoteHsm {
    RemoteHsm::connect(hsm_config(hsm)).unwrap()
}

pub fn hsm_config(hsm: &SoftHsmToken) -> RemoteConfig {
    RemoteConfig {
        program: programs::path("hsmd"),
        env: [(hsm.env.0.to_owned(), hsm.env.1.clone())].into(),
        module: hsm.module.clone(),
        token_label: hsm.label.clone(),
        // A recorded cluster does not know its serial numbers.
        token_serial: Some(hsm.serial.clone()).filter(|serial| !serial.is_empty()),
        pin: PinSource::File(hsm.pin_file.clone()),
        workers: 1,
        deadline: Duration::from_secs(5),
        role: Role::Only,
        recoverable: false,
        level: tally_hsm_adapter::Level::Full,
        modifiable_keys: false,
        mode: Mode::Production,
        profile: None,
        log_level: "error".into(),
        log_json: false,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_database_copy_cannot_decrypt_shredded_data_even_with_the_live_hsm() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let copies = tempfile::tempdir().unwrap();
    let domains = [("fast-cards", hybrid()), ("safe-cards", strict()), ("gone-cards", hybrid())];
    let mut given = Vec::new();
    for (name, storage_mode) in domains {
        create_domain(&client, &spec(name, storage_mode)).await.unwrap();
        let deleted = tokenize(&client, name, CANARY).await.unwrap().token;
        given.push((name, deleted, tokenize(&client, name, &nth_card(1)).await.unwrap().token));
    }
    let data = cluster.nodes[0].dir.join("data");
    // Stop the node so that the copy is consistent.
    cluster.stop(0);
    let copy = copies.path().join("old.db");
    std::fs::copy(data.join("tally.db"), &copy).unwrap();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    for (name, deleted, _) in &given {
        delete(&client, name, deleted).await.unwrap();
    }
    let thief = || connect_to_hsm(&cluster.nodes[0].hsm);
    let hsm = tokio::task::block_in_place(thief);
    // After deletion alone, the old copy can still be decrypted. This is why shredding exists.
    for (name, deleted, _) in &given {
        assert_eq!(decrypt_from_old_copy(&hsm, &copy, name, deleted).unwrap().as_deref(), Some(CANARY), "{name}");
    }
    for (name, ..) in &given {
        if *name == "gone-cards" {
            change(&client, name, DomainChange::Delete).await.unwrap();
        } else {
            change(&client, name, DomainChange::Shred).await.unwrap();
            wait_for_rotations(&client, name, true).await;
        }
    }
    drop(hsm);
    let hsm = tokio::task::block_in_place(thief);
    for (name, deleted, retained) in &given {
        for token in [deleted, retained] {
            let outcome = decrypt_from_old_copy(&hsm, &copy, name, token);
            assert!(matches!(outcome, Err(HsmError::KeyNotFound { .. })), "{name}: {outcome:?}");
        }
        let now = reveal(&client, name, retained).await;
        match *name {
            "gone-cards" => assert_eq!(reason(now), Reason::DomainDeleted),
            _ => assert_eq!(now.unwrap(), nth_card(1)),
        }
    }
    let again = create_domain(&client, &spec("gone-cards", hybrid())).await;
    assert_eq!(reason(again), Reason::KeyExists, "its name stays taken");
    verify_audit_logs(&cluster).await;
}
