//! The storm for a key in one HSM. Its callers retry until they have an answer, so no budget may be lost either.

use super::{MICRO, REQUEST_TIMEOUT};
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::states::wait_key_active;
use crate::harness::vault::verify_audit_logs;
use crate::harness::wait::wait_until;
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::sync::atomic::{AtomicU64, Ordering};
use tally_client::Client;
use tally_domain::{HsmScheme, Purpose, Reason};

const CALLERS: u64 = 24;
const LIMIT_USDC: u64 = 3_000;
const PAYMENT_MAX_USDC: u64 = 9;
const KILLS: usize = 6;

/// What the callers have seen, which is all that the checker knows.
#[derive(Default)]
struct Tally {
    next_nonce: AtomicU64,
    signed_usdc: AtomicU64,
    finished_callers: AtomicU64,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_callers_use_a_limit_to_its_last_unit_and_never_beyond_while_nodes_are_killed() {
    let seed = rand::random::<u64>();
    println!("seed {seed}");
    let limit = format!("[[limit]]\nid = \"day\"\nasset = \"USDC\"\nmax = \"{LIMIT_USDC}\"\nper = \"24h\"\n");
    let mut cluster = Cluster::start_with_limits(&limit).await;
    let client = cluster.at(0);
    create_hsm(&client, "hot", &in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Transaction)).await.unwrap();
    for i in 0..cluster.nodes.len() {
        wait_key_active(&cluster, i, "hot").await;
    }

    let tally = Tally::default();
    let callers = (1..=CALLERS).map(|caller| spend(&client, StdRng::seed_from_u64(seed ^ caller), &tally));
    tokio::join!(join_all(callers), kill_nodes(&mut cluster, StdRng::seed_from_u64(seed), &tally));

    assert_eq!(tally.signed_usdc.into_inner(), LIMIT_USDC);
    assert_eq!(reason(sign(&client, pay_micro(u64::MAX >> 1, 1)).await), Reason::VelocityLimit);
    verify_audit_logs(&cluster).await;
}

/// Pays random amounts. After each denial it pays less, until the smallest payment is denied.
async fn spend(client: &Client, mut rng: StdRng, tally: &Tally) {
    let mut largest = PAYMENT_MAX_USDC;
    while largest > 0 {
        let whole = rng.random_range(1..=largest);
        let nonce = tally.next_nonce.fetch_add(1, Ordering::Relaxed);
        if is_signed(client, nonce, whole).await {
            tally.signed_usdc.fetch_add(whole, Ordering::Relaxed);
        } else {
            largest = whole - 1;
        }
    }
    tally.finished_callers.fetch_add(1, Ordering::Relaxed);
}

/// Repeats one intent until it is signed or the limit denies it.
async fn is_signed(client: &Client, nonce: u64, whole: u64) -> bool {
    let intent = client.sign_intent(pay_micro(nonce, u128::from(whole) * MICRO)).unwrap();
    loop {
        match tokio::time::timeout(REQUEST_TIMEOUT, client.sign(&intent)).await {
            Ok(Ok(_)) => return true,
            Ok(Err(error)) => match error.refused().map(|refused| refused.reason) {
                Some(Reason::VelocityLimit) => return false,
                Some(Reason::Expired) => panic!("no answer before the intent expired"),
                _ => tokio::task::yield_now().await,
            },
            Err(_timed_out) => {}
        }
    }
}

fn pay_micro(nonce: u64, micro: u128) -> tally_client::RequestParams {
    tally_client::RequestParams::sign_evm(key("hot"), "eip155:1", usdc(1, nonce, micro))
}

/// Kills the home node or two voters at random points of the spending. The last kill meets the limit's end.
async fn kill_nodes(cluster: &mut Cluster, mut rng: StdRng, tally: &Tally) {
    let near_the_end = LIMIT_USDC - CALLERS * PAYMENT_MAX_USDC;
    let mut points = Vec::from_iter((1..KILLS).map(|_| rng.random_range(0..near_the_end)).chain([near_the_end]));
    points.sort_unstable();

    for point in points {
        let is_over = || tally.finished_callers.load(Ordering::Relaxed) == CALLERS;
        wait_until("the next kill is due", async || tally.signed_usdc.load(Ordering::Relaxed) >= point || is_over())
            .await;

        let victims = if rng.random_bool(0.6) { vec![0] } else { vec![rng.random_range(1..3), rng.random_range(3..5)] };
        victims.iter().for_each(|i| cluster.kill(*i));
        for i in victims {
            cluster.launch(i, &[]);
            cluster.wait_serving(i).await;
        }
    }
}
