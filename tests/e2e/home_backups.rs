//! A home node is lost with its data directory and HSM, and its keys and cards are restored on a new machine.

mod restore;

use crate::harness::admins;
use crate::harness::cards::{self, *};
use crate::harness::cluster::Cluster;
use crate::harness::custody::{medium, parts};
use crate::harness::orders::{create_hsm, in_hsm_of, key, reason, sign};
use crate::harness::sinks;
use crate::harness::vault::{self, bytes, create_kek, ledger, open_with, opened, wrap};
use crate::harness::wait::{wait_for, wait_until};
use crate::harness::watch::number;
use crate::standby::{give_standby, index_keys, standby_alone};
use crate::wrap_life::{destroyed, dies_at};
use tally_client::{BackupItem, BackupsInfo, Client, Order};
use tally_domain::ports::hsm::VaultHsm as _;
use tally_domain::token::{Reuse, Token};
use tally_domain::{Digest, HsmScheme, KekChange, KekNumber, PublicKey, Purpose, Reason, SecretBytes};
use tally_node::timings::Task;
use tally_tokenization::spec::{Keeping, Mode};
use tally_tokenization::{DomainChange, DomainSpec};

/// Enough cards for more than one backup page.
const CARDS: u64 = 1_100;

/// Data held by clients that depends on the home node's keys.
struct Kept {
    /// Card tokens in `cards`, indexed as by [`nth_card`].
    tokens: Vec<Token>,
    /// The canary's card tokens in `twice`, `by-subject` and `one-way`.
    canaries: Vec<Token>,
    /// Blobs wrapped by versions 1, 2 and 3 of `vault`.
    blobs: Vec<Vec<u8>>,
    signing: Vec<(String, PublicKey)>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_home_node_is_restored_with_its_cards_keks_and_hsm_keys() {
    let (mut cluster, first) = admins::start().await;
    let mut kept = older_keys_say_what_mends_them(&mut cluster).await;
    fill(&cluster, &mut kept).await;
    nothing_is_answered_or_wrapped_without_its_backup(&mut cluster, &mut kept).await;

    // The machine is lost right after these answers.
    let client = cluster.client("payouts-1");
    reveal(&client, "twice", &kept.canaries[0]).await.unwrap();
    set_suspended(&client, "cards", &kept.tokens[2], true).await.unwrap();
    delete(&client, "cards", &kept.tokens[1]).await.unwrap();
    let next = cluster.seat_machine(0, "signer", &first).await;
    restore::the_medium_proves_itself_offline(&cluster);

    cluster.back_up(0);
    give_standby(&cluster);
    restore::goes_through_bad_files_and_crashes(&mut cluster).await;
    start(&mut cluster).await;
    all_is_back(&cluster.client("payouts-1"), &kept).await;
    admins::logs_verify(&cluster, &[&first, &next]).await;
    sinks::assert_told(&cluster, 0, &["backup.restored"]).await;
    the_new_machine_takes_over(&mut cluster, &kept).await;

    // A third machine, restored before its first start, includes the second machine's changes.
    let last = cluster.seat_machine(0, "signer", &next).await;
    cluster.back_up(0);
    restore::grant(&cluster);
    restore::run(&cluster, true);
    start(&mut cluster).await;
    let client = cluster.client("payouts-1");
    assert_eq!(reveal(&client, "cards", &kept.tokens[4]).await.unwrap(), nth_card(4));
    assert_eq!(reason(reveal(&client, "cards", &kept.tokens[3]).await), Reason::TokenShredded);
    assert_eq!(opened(&client, "vault", &kept.blobs[2]).await, b"three");
    admins::logs_verify(&cluster, &[&first, &next, &last]).await;
    restore::copies_move_to_a_new_recovery_key(&mut cluster).await;
}

async fn start(cluster: &mut Cluster) {
    cluster.launch(0, &[]);
    cluster.all_serving().await;
    cluster.has_learnt(0).await;
}

fn item<'a>(backups: &'a BackupsInfo, name: &str) -> Option<&'a BackupItem> {
    backups.items.iter().find(|item| item.name == name)
}

async fn says(cluster: &Cluster, name: &str, state: &str, why: &str) {
    let fits = |item: &BackupItem| item.state == state && item.why.clone().unwrap_or_default().contains(why);
    cluster.backups_are(0, |backups| item(backups, name).is_some_and(fits)).await;
}

async fn older_keys_say_what_mends_them(cluster: &mut Cluster) -> Kept {
    let client = cluster.client("payouts-1");
    make_domain(&client, &spec("cards", hybrid())).await.unwrap();
    let tokens = many(&client, "cards", &(0..CARDS).map(nth_card).collect::<Vec<_>>()).await;
    create_kek(&client, "vault", 0).await.unwrap();
    let blobs = vec![wrap(&client, "vault", b"one").await.unwrap().blob];
    says(cluster, "cards", "missing", "no [recovery]").await;

    cluster.stop(0);
    cluster.back_up(0);
    start(cluster).await;
    says(cluster, "vault", "missing", "tally wrap rotate vault").await;
    says(cluster, "cards", "missing", "tally domain rotate cards --shred").await;
    cards::change(&cluster.at(0), "cards", DomainChange::Shred).await.unwrap();
    says(cluster, "cards", "backed-up", "").await;
    Kept { tokens, canaries: Vec::new(), blobs, signing: Vec::new() }
}

async fn fill(cluster: &Cluster, kept: &mut Kept) {
    let client = cluster.client("payouts-1");
    let twice = Keeping::Reversible { mode: Mode::Strict, uses: std::num::NonZeroU32::new(2) };
    for (name, keeping, reuse, whose) in [
        ("twice", twice, Reuse::Random, None),
        ("by-subject", hybrid(), Reuse::PerSubject, Some("c-17")),
        ("one-way", Keeping::OneWay, Reuse::PerDomain, None),
        ("gone", hybrid(), Reuse::PerDomain, None),
    ] {
        make_domain(&client, &DomainSpec { reuse, ..spec(name, keeping) }).await.unwrap();
        kept.canaries.push(tokenize_of(&client, name, CANARY, whose).await.unwrap().token);
    }
    for scheme in [HsmScheme::EcdsaP256, HsmScheme::EcdsaSecp256k1, HsmScheme::Rsa3072, HsmScheme::Ed25519] {
        let name = scheme.to_string();
        let public = create_hsm(&client, &name, &in_hsm_of(0, scheme, Purpose::Message)).await.unwrap();
        kept.signing.extend((scheme != HsmScheme::Ed25519).then_some((name, public)));
    }
    says(cluster, "ed25519", "cannot-leave", "successor").await;
    assert_eq!(cluster.backup_files(0, "cards.gone.").len(), 1);
    cards::change(&client, "gone", DomainChange::Delete).await.unwrap();
    cluster.backups_are(0, |_| cluster.backup_files(0, "cards.gone.").is_empty()).await;
    vault::change(&client, "vault", KekChange::Rotate).await.unwrap();
    kept.blobs.push(wrap(&client, "vault", b"two").await.unwrap().blob);
}

async fn nothing_is_answered_or_wrapped_without_its_backup(cluster: &mut Cluster, kept: &mut Kept) {
    let (there, away) = (cluster.file(&medium(0)), cluster.file("away"));
    // The node stores version 3 and dies before backing it up. Then the backup directory disappears.
    dies_at(cluster, 0, "rotate.after", async |client| {
        vault::change(&client, "vault", KekChange::Rotate).await.unwrap_err();
        std::fs::rename(&there, &away).unwrap();
    })
    .await;
    let client = cluster.at(0);
    says(cluster, "cards", "missing", "the backup directory is unusable").await;
    let (wrapped, deleted, counted, made) = tokio::join!(
        wrap(&client, "vault", b"three"),
        delete(&client, "cards", &kept.tokens[0]),
        reveal(&client, "twice", &kept.canaries[0]),
        create_kek(&client, "never", 0)
    );
    assert_eq!([reason(wrapped), reason(deleted), reason(counted), reason(made)], [Reason::BackupFailed; 4]);
    assert_eq!(opened(&client, "vault", &kept.blobs[1]).await, b"two");
    kept.tokens.push(tokenize(&client, "cards", &nth_card(CARDS)).await.unwrap().token);

    let lag = || number(cluster, 0, "tally_home_backup_lag_seconds");
    let before = lag();
    let grown = wait_for("the lag grows by a second", async || Some(lag()).filter(|lag| *lag > before + 1.0)).await;

    // An empty backup directory replaces it and receives a full backup.
    std::fs::create_dir(&there).unwrap();
    says(cluster, "cards", "backed-up", "").await;
    wait_until("a complete backup resets the lag", async || lag() < grown).await;
    kept.blobs.push(wrap(&client, "vault", b"three").await.unwrap().blob);
    vault::change(&client, "vault", KekChange::Destroy(KekNumber(2), 1)).await.unwrap();
    destroyed(&client, "vault", 2).await;
}

async fn all_is_back(client: &Client, kept: &Kept) {
    for n in [3, CARDS / 2, CARDS] {
        let (card, token) = (nth_card(n), &kept.tokens[n as usize]);
        assert_eq!(reveal(client, "cards", token).await.unwrap(), card);
        assert_eq!(search(client, "cards", &card).await.unwrap().tokens, std::slice::from_ref(token));
    }
    assert!(many(client, "cards", &(3..=CARDS).map(nth_card).collect::<Vec<_>>()).await == kept.tokens[3..]);
    for (token, why) in kept.tokens.iter().zip([Reason::TokenShredded, Reason::TokenShredded, Reason::TokenSuspended]) {
        assert_eq!(reason(reveal(client, "cards", token).await), why);
    }
    assert_eq!(search(client, "cards", &nth_card(1)).await.unwrap().tokens, []);
    assert_eq!(reveal(client, "twice", &kept.canaries[0]).await.unwrap(), CANARY);
    assert_eq!(reason(reveal(client, "twice", &kept.canaries[0]).await), Reason::TokenUsedUp);
    assert_eq!(tokenize_of(client, "by-subject", CANARY, Some("c-17")).await.unwrap().token, kept.canaries[1]);
    assert_eq!(tokenize(client, "one-way", CANARY).await.unwrap().token, kept.canaries[2]);
    assert_eq!(reason(tokenize(client, "gone", CANARY).await), Reason::DomainDeleted);

    assert_eq!(opened(client, "vault", &kept.blobs[2]).await, b"three");
    assert_eq!(reason(bytes(open_with(client, "vault", ledger(), &kept.blobs[1]).await)), Reason::KekDestroyed);
    assert_eq!(client.kek(&key("vault")).await.unwrap().versions[2].wraps, 1);
    vault::change(client, "vault", KekChange::Rotate).await.unwrap();
    vault::rewrap(client, "vault", &kept.blobs[2], None).await.unwrap();
    for (name, public) in &kept.signing {
        let signed = sign(client, Order::sign_message(key(name), b"again".to_vec())).await.unwrap();
        public.verify(&Digest::of(b"again").0, &signed.signature).unwrap();
    }
}

async fn the_new_machine_takes_over(cluster: &mut Cluster, kept: &Kept) {
    let all_may_go = |backups: &BackupsInfo| backups.old_count > 0 && backups.old.iter().all(|old| old.keep.is_none());
    cluster.backups_are(0, all_may_go).await;
    delete(&cluster.at(0), "cards", &kept.tokens[3]).await.unwrap();
    cluster.stop(0);
    let verify = |file| cluster.printed(1, &format!("tally backup verify {file} {}", parts(0)));
    let said: Vec<_> = cluster.backup_files(0, "home.").iter().map(verify).collect();
    assert_ne!(said[0], said[1], "each machine's manifest is checked as its own");
    restore::grant(cluster);
    assert!(restore::run(cluster, true).contains("restored before"));
    let (standby, index) = (standby_alone(cluster), *index_keys(cluster).last().unwrap());
    standby.fingerprints(index, vec![SecretBytes::new(vec![1])]).await.unwrap();
    drop(standby);
    let (store, older) = (cluster.nodes[0].dir.join("data/tally.db"), cluster.file("older.db"));
    rusqlite::Connection::open(&store).unwrap().execute("VACUUM INTO ?1", [older.to_str()]).unwrap();
    start(cluster).await;
    assert_eq!(reason(reveal(&cluster.at(0), "cards", &kept.tokens[3]).await), Reason::TokenShredded);
    says(cluster, "cards", "backed-up", "").await;
    // The node reports old files after its keys, and releases the old manifest only when all keys are fully backed up.
    cluster.backups_are(0, all_may_go).await;
    cluster.answer(0, &format!("tally recovery prune {} --node node-1 --yes", medium(0)));
    cluster.stop(0);
    assert_eq!(cluster.backup_files(0, "home.").len(), 1);

    // An older database does not overwrite the backup, even if the backup's manifest is missing.
    rusqlite::Connection::open(&store).unwrap().execute_batch("PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
    std::fs::copy(older, store).unwrap();
    let manifest = cluster.file(&cluster.backup_files(0, "home.")[0]);
    std::fs::rename(&manifest, cluster.file("aside")).unwrap();
    let files = cluster.backup_files(0, "");
    cluster.launch(0, &[]);
    says(cluster, "cards", "missing", "newer than this node's database").await;
    cluster.rounds(0, Task::HomeBackup, 1).await;
    assert_eq!(cluster.backup_files(0, ""), files);
    std::fs::rename(cluster.file("aside"), manifest).unwrap();
    let drilled = cluster.printed(0, &format!("tally recovery drill {} {}", medium(0), parts(0)));
    assert!(drilled.contains("key by-subject") && drilled.contains("NOT backed up: KEK version 1"), "{drilled}");
}
