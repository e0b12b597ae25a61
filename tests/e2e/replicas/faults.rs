//! Owners and their database are killed, paused and cut off while payments under a limit, cards and events are under
//! way.

use super::{DB, make_cards};
use crate::harness::cards::{self, nth_card};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::replicas::{self, Replica, client_at, owner};
use crate::harness::requests::*;
use crate::harness::sinks::{self, Receiver, from_the_beginning};
use crate::harness::wait::{wait_for, wait_until};
use crate::harness::{ports, vault};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;
use tally_client::{Client, RequestParams, Signed, SignedIntent};
use tally_domain::Reason;
use tally_domain::token::CardToken;
use tally_store_replica::testing::{Postgres, Relay, url};
use tally_tokenization::Call;

/// The limit in whole USDC. Each payment is 1 USDC.
const LIMIT: usize = 30;

/// So many payments may be signed before each fault, so that the limit is reached only after the last.
const BETWEEN_FAULTS: u64 = 4;

/// The rate of the load: one card in this time.
const CARD_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Progress {
    payments_allowed: AtomicU64,
    payments: AtomicU64,
    cards: AtomicU64,
    stop: AtomicBool,
}

/// Pays until the limit refuses. Each request is sent again until it has an answer.
async fn pay_until_limit(client: Client, progress: &Progress) -> Vec<(SignedIntent, Signed)> {
    let mut paid = Vec::new();
    for nonce in 0..=LIMIT as u64 {
        wait_until("the next fault", async || nonce < progress.payments_allowed.load(SeqCst)).await;
        let intent = client.sign_intent(pay(nonce, 1)).unwrap();
        let outcome = wait_for("an answer", async || match client.sign(&intent).await {
            Ok(signed) => Some(Some(signed)),
            Err(error) if error.refused().is_some_and(|r| r.reason == Reason::VelocityLimit) => Some(None),
            Err(_) => None,
        });
        let Some(signed) = outcome.await else { return paid };
        paid.push((intent, signed));
        progress.payments.fetch_add(1, SeqCst);
    }
    panic!("the limit is overrun");
}

async fn tokenize_until_stopped(clients: Vec<Client>, progress: &Progress) -> Vec<CardToken> {
    let mut tokens = Vec::new();
    let mut turns = clients.iter().cycle();
    let mut pace = tokio::time::interval(CARD_INTERVAL);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !progress.stop.load(SeqCst) {
        pace.tick().await;
        let (id, card) = cards::bind_card(&clients[0], &nth_card(tokens.len() as u64), None);
        let params = RequestParams::tokens(key("cards"), "", Call::Tokenize { card: card.commitment() }).request_id(id);
        let intent = clients[0].seal(params).unwrap();
        let stored =
            wait_for("a replica keeps the card", async || turns.next().unwrap().tokenize(&intent, &card).await.ok());
        tokens.push(stored.await.token);
        progress.cards.fetch_add(1, SeqCst);
    }
    tokens
}

/// Waits until a card and a payment have succeeded, and returns while more payments are in flight.
async fn wait_for_progress(progress: &Progress) {
    let cards = progress.cards.load(SeqCst);
    let payments = progress.payments.load(SeqCst);
    wait_until("a card is kept", async || progress.cards.load(SeqCst) > cards).await;
    progress.payments_allowed.store(payments + BETWEEN_FAULTS, SeqCst);
    wait_until("a payment is signed", async || progress.payments.load(SeqCst) > payments).await;
}

async fn wait_for_takeover(cluster: &Cluster, all: &[Replica], from: usize) -> usize {
    owner(cluster, all, Some(from), 0).await.0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crashes_hangs_and_partitions_cause_no_double_signing_overspending_or_loss() {
    let limits = format!("[[limit]]\nid = \"day\"\nasset = \"USDC\"\nmax = \"{LIMIT}\"\nper = \"24h\"\n");
    // Three voters of three: no payment is signed without the node that has the replicas.
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(&limits) });
    let mut server = Postgres::start(ports::free());
    let receiver = Receiver::start(None).await;
    sinks::configure(&cluster, 0, &receiver.webhook("all", "events = [\"request\"]"));
    let relays = [(); 3].map(|()| Relay::to(server.port));
    let mut all = replicas::prepare(&cluster, &relays.each_ref().map(|relay| url(&[relay.port], DB))).await;
    (1..3).for_each(|i| cluster.launch(i, &[]));
    all.iter_mut().for_each(Replica::launch);
    let (first, _) = owner(&cluster, &all, None, 2).await;
    cluster.wait_serving(1).await;
    cluster.wait_serving(2).await;
    let client = cluster.client("payouts-1");
    let progress = Progress::default();
    let hot = create_hot(&client).await;
    make_cards(&client).await;
    let paying = pay_until_limit(client.clone(), &progress);
    let doors = all.iter().map(|replica| client_at(&cluster, "payouts-1", replica.direct)).chain([cluster.at(0)]);
    let storage_mode = tokenize_until_stopped(doors.collect(), &progress);
    let faults = async {
        wait_for_progress(&progress).await;
        all[first].wipe();
        let second = wait_for_takeover(&cluster, &all, first).await;
        all[first].launch();

        wait_for_progress(&progress).await;
        all[second].signal(Signal::STOP);
        let third = wait_for_takeover(&cluster, &all, second).await;
        wait_for_progress(&progress).await;
        all[second].signal(Signal::CONT);
        all[second].wait_for_log("restarting as a follower").await;

        relays[third].cut_off(true);
        wait_for_takeover(&cluster, &all, third).await;
        all[third].wait_for_log("restarting as a follower").await;
        relays[third].cut_off(false);

        wait_for_progress(&progress).await;
        let timeouts = || all.iter().map(|r| r.log().matches("retrying a journal append").count()).sum::<usize>();
        let before = timeouts();
        server.signal(Signal::STOP);
        wait_until("an append times out", async || timeouts() > before).await;
        server.signal(Signal::CONT);
        wait_for_progress(&progress).await;
        server.kill();
        server.run();

        wait_for_progress(&progress).await;
        progress.payments_allowed.store(u64::MAX, SeqCst);
        progress.stop.store(true, SeqCst);
    };
    let (paid, tokens, ()) = tokio::join!(paying, storage_mode, faults);
    owner(&cluster, &all, None, 2).await;
    nothing_is_lost(&cluster, &receiver, &hot, &paid, &tokens).await;
}

async fn nothing_is_lost(
    cluster: &Cluster,
    receiver: &Receiver,
    hot: &[u8],
    paid: &[(SignedIntent, Signed)],
    tokens: &[CardToken],
) {
    let client = cluster.client("payouts-1");
    // An attempt that a fault interrupted may keep its reservation.
    assert!((LIMIT / 2..=LIMIT).contains(&paid.len()), "{} payments", paid.len());
    for (intent, signed) in paid {
        assert_eq!(recover_public_key(signed), hot);
        for i in 0..3 {
            assert_eq!(client.rotated(i).sign(intent).await.unwrap(), *signed, "a second signature");
        }
    }
    for (n, token) in (0..).zip(tokens) {
        assert_eq!(cards::reveal(&client, "cards", token).await.unwrap(), nth_card(n));
    }
    let logged = sinks::read(cluster, 0, from_the_beginning(&["request"])).await;
    let got: BTreeSet<_> = receiver.receive_until("all", logged.last().unwrap()).await.into_iter().collect();
    assert!(logged.iter().all(|event| got.contains(event)), "an event is lost");
    for i in 0..3 {
        let node = client.only(i).unwrap().node().await.unwrap();
        assert!(!node.recovering && node.peers.iter().all(|peer| !peer.fenced), "node {i}");
    }
    vault::verify_audit_logs(cluster).await;
}
