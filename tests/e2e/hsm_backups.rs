//! A home node is lost with its data directory and HSM, and its keys and cards are restored on a new machine.

mod limited_hsm;
mod old_disk;
pub mod restore;

use crate::harness::admins;
use crate::harness::cards::{self, *};
use crate::harness::cluster::{Cluster, NODE_1};
use crate::harness::custody::{backup_dir, recovery_share_args};
use crate::harness::requests::{create_hsm, in_hsm_of, key, reason, sign};
use crate::harness::sinks;
use crate::harness::telemetry::metric_value;
use crate::harness::vault::{self, bytes, create_kek, ledger, unwrap_blob, unwrap_with, wrap};
use crate::harness::wait::{wait_for, wait_until};
use crate::kek_lifecycle::{crash_at, wait_destroyed};
use crate::standby::{add_standby, connect_to_standby, index_keys};
use tally_client::{BackupItem, BackupsInfo, Client, RequestParams};
use tally_domain::token::{CardToken, Reuse};
use tally_domain::{HsmPublicKey, HsmScheme, KekChange, KekNumber, Purpose, Reason, SecretBytes};
use tally_node::timings::Task;
use tally_ports::hsm::VaultHsm as _;
use tally_tokenization::spec::{Mode, Reversibility};
use tally_tokenization::{DomainChange, DomainSpec};

/// Enough cards for more than one backup page.
const CARDS: u64 = 1_100;

/// Data held by clients that depends on the home node's keys.
struct ClientData {
    /// Card tokens in `cards`, indexed as by [`nth_card`].
    tokens: Vec<CardToken>,
    /// The canary's card tokens in `twice`, `by-subject` and `one-way`.
    canaries: Vec<CardToken>,
    /// Blobs wrapped by versions 1, 2 and 3 of `vault`.
    blobs: Vec<Vec<u8>>,
    signing: Vec<(String, HsmPublicKey)>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_home_node_is_restored_with_its_cards_keks_and_hsm_keys() {
    let (mut cluster, first) = admins::start().await;
    let mut data = older_keys_report_their_remedy(&mut cluster).await;
    fill(&cluster, &mut data).await;
    nothing_is_answered_or_wrapped_without_its_backup(&mut cluster, &mut data).await;

    // The machine is lost right after these answers.
    let client = cluster.client("payouts-1");
    reveal(&client, "twice", &data.canaries[0]).await.unwrap();
    set_suspended(&client, "cards", &data.tokens[2], true).await.unwrap();
    delete(&client, "cards", &data.tokens[1]).await.unwrap();
    let next = cluster.enrol_machine(0, "signer", &first).await;
    restore::backup_dir_verifies_offline(&cluster);

    cluster.enable_backups(0);
    add_standby(&cluster);
    restore::survives_bad_files_and_crashes(&mut cluster).await;
    start(&mut cluster).await;
    assert_all_restored(&cluster.client("payouts-1"), &data).await;
    admins::verify_logs(&cluster, &[&first, &next]).await;
    sinks::assert_emitted(&cluster, 0, &["backup.restored"]).await;
    the_new_machine_takes_over(&mut cluster, &data).await;

    // A third machine, restored before its first start, includes the second machine's changes.
    let last = cluster.enrol_machine(0, "signer", &next).await;
    cluster.enable_backups(0);
    restore::grant(&cluster);
    restore::run(&cluster, true);
    start(&mut cluster).await;
    let client = cluster.client("payouts-1");
    assert_eq!(reveal(&client, "cards", &data.tokens[4]).await.unwrap(), nth_card(4));
    assert_eq!(reason(reveal(&client, "cards", &data.tokens[3]).await), Reason::TokenShredded);
    assert_eq!(unwrap_blob(&client, "vault", &data.blobs[2]).await, b"three");
    admins::verify_logs(&cluster, &[&first, &next, &last]).await;
    restore::copies_move_to_a_new_recovery_key(&mut cluster).await;
}

async fn start(cluster: &mut Cluster) {
    cluster.launch(0, &[]);
    cluster.wait_all_serving().await;
    cluster.wait_synced(0).await;
}

fn item<'a>(backups: &'a BackupsInfo, name: &str) -> Option<&'a BackupItem> {
    backups.items.iter().find(|item| item.name == name)
}

async fn wait_for_backup_state(cluster: &Cluster, name: &str, state: &str, why: &str) {
    let fits = |item: &BackupItem| item.state == state && item.why.clone().unwrap_or_default().contains(why);
    cluster.wait_for_backups(0, |backups| item(backups, name).is_some_and(fits)).await;
}

async fn older_keys_report_their_remedy(cluster: &mut Cluster) -> ClientData {
    let client = cluster.client("payouts-1");
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    let tokens = tokenize_many(&client, "cards", &(0..CARDS).map(nth_card).collect::<Vec<_>>()).await;
    create_kek(&client, "vault", 0).await.unwrap();
    let blobs = vec![wrap(&client, "vault", b"one").await.unwrap().blob];
    wait_for_backup_state(cluster, "cards", "missing", "no [recovery]").await;

    cluster.stop(0);
    cluster.enable_backups(0);
    start(cluster).await;
    wait_for_backup_state(cluster, "vault", "missing", "tally wrap rotate vault").await;
    wait_for_backup_state(cluster, "cards", "missing", "tally domain rotate cards --shred").await;
    cards::change(&cluster.at(0), "cards", DomainChange::Shred).await.unwrap();
    wait_for_backup_state(cluster, "cards", "backed-up", "").await;
    ClientData { tokens, canaries: Vec::new(), blobs, signing: Vec::new() }
}

async fn fill(cluster: &Cluster, data: &mut ClientData) {
    let client = cluster.client("payouts-1");
    let twice = Reversibility::Reversible { mode: Mode::Strict, uses: std::num::NonZeroU32::new(2) };
    for (name, storage_mode, reuse, subject) in [
        ("twice", twice, Reuse::Random, None),
        ("by-subject", hybrid(), Reuse::PerSubject, Some("c-17")),
        ("one-way", Reversibility::OneWay, Reuse::PerDomain, None),
        ("gone", hybrid(), Reuse::PerDomain, None),
    ] {
        create_domain(&client, &DomainSpec { reuse, ..spec(name, storage_mode) }).await.unwrap();
        data.canaries.push(tokenize_for_subject(&client, name, CANARY, subject).await.unwrap().token);
    }
    for scheme in [HsmScheme::EcdsaP256, HsmScheme::EcdsaSecp256k1, HsmScheme::Rsa3072, HsmScheme::Ed25519] {
        let name = scheme.to_string();
        let public = create_hsm(&client, &name, &in_hsm_of(0, scheme, Purpose::Message)).await.unwrap();
        data.signing.extend((scheme != HsmScheme::Ed25519).then_some((name, public.into())));
    }
    for scheme in ["ecdsa-p384", "rsa-2048-pkcs1"] {
        cluster.run_json(0, &format!("tally key create {scheme} --backing hsm --home node-1 --scheme {scheme}"));
        let backing = client.exact_key(&key(scheme)).await.unwrap().key.backing;
        data.signing.push((scheme.into(), backing.hsm_public_key().unwrap().clone()));
    }
    wait_for_backup_state(cluster, "ed25519", "cannot-leave", "successor").await;
    assert_eq!(cluster.backup_files(0, "cards.gone.").len(), 1);
    cards::change(&client, "gone", DomainChange::Delete).await.unwrap();
    cluster.wait_for_backups(0, |_| cluster.backup_files(0, "cards.gone.").is_empty()).await;
    vault::change(&client, "vault", KekChange::Rotate).await.unwrap();
    data.blobs.push(wrap(&client, "vault", b"two").await.unwrap().blob);
}

async fn nothing_is_answered_or_wrapped_without_its_backup(cluster: &mut Cluster, data: &mut ClientData) {
    let there = cluster.file(&backup_dir(0));
    let unreachable = cluster.file("away");
    // The node stores version 3 and dies before backing it up. Then the backup directory disappears.
    crash_at(cluster, NODE_1, "rotate.after", async |client| {
        vault::change(&client, "vault", KekChange::Rotate).await.unwrap_err();
        std::fs::rename(&there, &unreachable).unwrap();
    })
    .await;
    let client = cluster.at(0);
    wait_for_backup_state(cluster, "cards", "missing", "the backup directory is unusable").await;
    let (wrapped, deleted, counted, created) = tokio::join!(
        wrap(&client, "vault", b"three"),
        delete(&client, "cards", &data.tokens[0]),
        reveal(&client, "twice", &data.canaries[0]),
        create_kek(&client, "never", 0)
    );
    assert_eq!([reason(wrapped), reason(deleted), reason(counted), reason(created)], [Reason::BackupFailed; 4]);
    assert_eq!(unwrap_blob(&client, "vault", &data.blobs[1]).await, b"two");
    data.tokens.push(tokenize(&client, "cards", &nth_card(CARDS)).await.unwrap().token);

    let lag = || metric_value(cluster, 0, "tally_home_backup_lag_seconds");
    let before = lag();
    let grown = wait_for("the lag grows by a second", async || Some(lag()).filter(|lag| *lag > before + 1.0)).await;

    // An empty backup directory replaces it and receives a full backup.
    std::fs::create_dir(&there).unwrap();
    wait_for_backup_state(cluster, "cards", "backed-up", "").await;
    wait_until("a complete backup resets the lag", async || lag() < grown).await;
    data.blobs.push(wrap(&client, "vault", b"three").await.unwrap().blob);
    vault::change(&client, "vault", KekChange::Destroy(KekNumber(2), 1)).await.unwrap();
    wait_destroyed(&client, "vault", 2).await;
}

async fn assert_all_restored(client: &Client, data: &ClientData) {
    for n in [3, CARDS / 2, CARDS] {
        let card = nth_card(n);
        let token = &data.tokens[n as usize];
        assert_eq!(reveal(client, "cards", token).await.unwrap(), card);
        assert_eq!(search(client, "cards", &card).await.unwrap().tokens, std::slice::from_ref(token));
    }
    assert!(tokenize_many(client, "cards", &(3..=CARDS).map(nth_card).collect::<Vec<_>>()).await == data.tokens[3..]);
    for (token, why) in data.tokens.iter().zip([Reason::TokenShredded, Reason::TokenShredded, Reason::TokenSuspended]) {
        assert_eq!(reason(reveal(client, "cards", token).await), why);
    }
    assert_eq!(search(client, "cards", &nth_card(1)).await.unwrap().tokens, []);
    assert_eq!(reveal(client, "twice", &data.canaries[0]).await.unwrap(), CANARY);
    assert_eq!(reason(reveal(client, "twice", &data.canaries[0]).await), Reason::TokenUsedUp);
    assert_eq!(tokenize_for_subject(client, "by-subject", CANARY, Some("c-17")).await.unwrap().token, data.canaries[1]);
    assert_eq!(tokenize(client, "one-way", CANARY).await.unwrap().token, data.canaries[2]);
    assert_eq!(reason(tokenize(client, "gone", CANARY).await), Reason::DomainDeleted);

    assert_eq!(unwrap_blob(client, "vault", &data.blobs[2]).await, b"three");
    assert_eq!(reason(bytes(unwrap_with(client, "vault", ledger(), &data.blobs[1]).await)), Reason::KekDestroyed);
    assert_eq!(client.kek(&key("vault")).await.unwrap().versions[2].wraps, 1);
    vault::change(client, "vault", KekChange::Rotate).await.unwrap();
    vault::rewrap(client, "vault", &data.blobs[2], None).await.unwrap();
    for (name, public) in &data.signing {
        let signed = sign(client, RequestParams::sign_message(key(name), b"again".to_vec())).await.unwrap();
        public.verify_message(b"again", &signed.signature).unwrap();
    }
}

async fn the_new_machine_takes_over(cluster: &mut Cluster, data: &ClientData) {
    let all_may_go = |backups: &BackupsInfo| backups.old_count > 0 && backups.old.iter().all(|old| old.keep.is_none());
    cluster.wait_for_backups(0, all_may_go).await;
    delete(&cluster.at(0), "cards", &data.tokens[3]).await.unwrap();
    cluster.stop(0);
    let verify = |file| cluster.run_text(1, &format!("tally backup verify {file} {}", recovery_share_args(0)));
    let reported: Vec<_> = cluster.backup_files(0, "home.").iter().map(verify).collect();
    assert_ne!(reported[0], reported[1], "each machine's manifest is checked as its own");
    restore::grant(cluster);
    assert!(restore::run(cluster, true).contains("restored before"));
    let standby = connect_to_standby(cluster);
    let index = *index_keys(cluster).last().unwrap();
    standby.fingerprints(index, vec![SecretBytes::new(vec![1])]).await.unwrap();
    drop(standby);
    let store = cluster.nodes[0].dir.join("data/tally.db");
    let older = cluster.file("older.db");
    rusqlite::Connection::open(&store).unwrap().execute("VACUUM INTO ?1", [older.to_str()]).unwrap();
    start(cluster).await;
    assert_eq!(reason(reveal(&cluster.at(0), "cards", &data.tokens[3]).await), Reason::TokenShredded);
    wait_for_backup_state(cluster, "cards", "backed-up", "").await;
    // The node reports old files after its keys, and releases the old manifest only when all keys are fully backed up.
    cluster.wait_for_backups(0, all_may_go).await;
    cluster.run_json(0, &format!("tally recovery prune {} --node node-1 --yes", backup_dir(0)));
    cluster.stop(0);
    assert_eq!(cluster.backup_files(0, "home.").len(), 1);

    // An older database does not overwrite the backup, even if the backup's manifest is missing.
    rusqlite::Connection::open(&store).unwrap().execute_batch("PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
    std::fs::copy(older, store).unwrap();
    let manifest = cluster.file(&cluster.backup_files(0, "home.")[0]);
    std::fs::rename(&manifest, cluster.file("aside")).unwrap();
    let files = cluster.backup_files(0, "");
    cluster.launch(0, &[]);
    wait_for_backup_state(cluster, "cards", "missing", "newer than this node's database").await;
    cluster.wait_rounds(0, Task::HsmBackup, 1).await;
    assert_eq!(cluster.backup_files(0, ""), files);
    std::fs::rename(cluster.file("aside"), manifest).unwrap();
    let drilled = cluster.run_text(0, &format!("tally recovery drill {} {}", backup_dir(0), recovery_share_args(0)));
    assert!(drilled.contains("key by-subject") && drilled.contains("NOT backed up: KEK version 1"), "{drilled}");
}
