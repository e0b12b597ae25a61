//! `policy/examples/daily-total` under seeded, concurrent payments in two assets, through all leaders, while the price
//! of ether changes. The checker values the signed payments with its own arithmetic.
//!
//! `TALLY_DAILY_TOTAL_SEED` selects another history. Even seeds raise the price, and odd ones lower it.

use crate::harness::admins::{self, ALICE, BOB, DAY_MS, TestBundle};
use crate::harness::approvers::submit_approval;
use crate::harness::cluster::{Cluster, VENDOR};
use crate::harness::examples::{self, pay_usdc};
use crate::harness::requests::{amount, create_hot, key, reason};
use crate::harness::wait::wait_for;
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tally_chains::{Eip1559, eip1559_unsigned, parse_evm_address};
use tally_client::{RequestParams, RequestState, SignedIntent};
use tally_domain::Reason;

/// The checker counts in units of 10^-18 dollars, so it never rounds.
const DOLLAR: u128 = 10_u128.pow(18);
const MICRO: u128 = DOLLAR / 1_000_000;
const UNAPPROVED_MAX: u128 = 50_000 * DOLLAR;
const TOTAL_MAX: u128 = 500_000 * DOLLAR;
const FIRST_PRICE: u128 = 3_000;

#[derive(Debug, Clone, Copy)]
enum Funds {
    Wei(u128),
    MicroUsdc(u128),
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Approval {
    NotAsked,
    /// The client asks, and only one person approves.
    Incomplete,
    Given,
}

#[derive(Debug)]
struct Payment {
    nonce: u64,
    funds: Funds,
    approval: Approval,
    leader: usize,
}

impl Payment {
    fn random(rng: &mut StdRng, nonce: u64, approval: Approval) -> Self {
        let budget = if approval == Approval::Given { TOTAL_MAX } else { UNAPPROVED_MAX };
        let value = rng.random_range(budget / 20..budget / 8);
        let funds = if rng.random() { Funds::Wei(value / FIRST_PRICE) } else { Funds::MicroUsdc(value / MICRO) };
        Self { nonce, funds, approval, leader: rng.random_range(0..3) }
    }

    fn params(&self) -> RequestParams {
        let params = match self.funds {
            Funds::MicroUsdc(micro) => pay_usdc(VENDOR, self.nonce, micro),
            Funds::Wei(wei) => {
                let tx = Eip1559 {
                    chain_id: 1,
                    nonce: self.nonce,
                    max_priority_fee_per_gas: 1,
                    max_fee_per_gas: 1_000_000_000,
                    gas_limit: 21_000,
                    to: Some(parse_evm_address(VENDOR).unwrap()),
                    value: amount(wei),
                    input: Vec::new(),
                };
                RequestParams::sign_evm(key("hot"), "eip155:1", eip1559_unsigned(&tx))
            }
        };
        if self.approval == Approval::NotAsked { params } else { params.ask_approval() }
    }

    /// Returns once the payment is signed, refused by a daily limit, or waits for an approval that never comes.
    async fn submit(self, cluster: &Cluster) -> (Self, SignedIntent) {
        let leader = cluster.client("payouts-1").rotated(self.leader);
        let intent = leader.sign_intent(self.params()).unwrap();
        let mut approvers = match self.approval {
            Approval::NotAsked => vec![],
            Approval::Incomplete => vec!["alice"],
            Approval::Given => vec!["alice", "bob"],
        };
        wait_for(&format!("{self:?} is decided"), async || {
            let Err(error) = leader.sign(&intent).await else {
                assert!(approvers.is_empty(), "{self:?} was signed before its approvals");
                return Some(());
            };
            let refused = error.refused().unwrap_or_else(|| panic!("{self:?}: {error:?}"));
            match (refused.reason, self.approval) {
                (Reason::VelocityLimit, Approval::NotAsked) => assert_ne!(refused.metadata["limit"], "fees-day"),
                (Reason::VelocityLimit, _) => assert_eq!(refused.metadata["limit"], "total-day"),
                (Reason::ApprovalsRequired, Approval::Incomplete) if approvers.is_empty() => {}
                (Reason::ApprovalsRequired, Approval::Incomplete | Approval::Given) => {
                    submit_approval(&leader, intent.request_id(), approvers.pop()?).await.unwrap();
                    return None;
                }
                _ => panic!("{self:?}: {refused:?}"),
            }
            Some(())
        })
        .await;
        (self, intent)
    }
}

/// The value of the payment, if any node has its signature, at the price in the bundle under which the nodes voted.
async fn signed_value(
    cluster: &Cluster,
    (payment, intent): &(Payment, SignedIntent),
    prices: [(&TestBundle, u128); 2],
) -> u128 {
    for node in 0..3 {
        match cluster.at(node).request(intent.request_id()).await.map(|request| request.state) {
            Ok(RequestState::Completed(signed)) => {
                let voted_under = signed.unwrap().certificate.open_signers(prices[0].0.bundle.roster()).unwrap().bundle;
                let (_, price) = prices.iter().find(|(bundle, _)| bundle.digest() == voted_under).unwrap();
                return match payment.funds {
                    Funds::Wei(wei) => wei * price,
                    Funds::MicroUsdc(micro) => micro * MICRO,
                };
            }
            Ok(_) => {}
            unknown => assert_eq!(reason(unknown), Reason::RequestNotFound),
        }
    }
    0
}

async fn run(seed: u64) {
    let cluster = examples::prepare("daily-total");
    let first = admins::sign_first(&cluster, DAY_MS);
    admins::set_delay(&cluster, 1);
    let cluster = cluster.started().await;
    create_hot(&cluster.client("payouts-1")).await;
    let price = if seed.is_multiple_of(2) { 4_321 } else { 2_345 };
    let second = first.next(2, ("prices.toml", "3_000", &price.to_string()), &[ALICE, BOB]);

    let mut rng = StdRng::seed_from_u64(seed);
    let mut nonces = 0..;
    let mut wave = |unapproved: usize, approved: usize| {
        let kinds = [vec![Approval::NotAsked; unapproved], vec![Approval::Given; approved], vec![Approval::Incomplete]];
        let payments = kinds.concat().into_iter().map(|kind| Payment::random(&mut rng, nonces.next().unwrap(), kind));
        join_all(payments.map(|payment| payment.submit(&cluster)))
    };
    let change_price = async {
        admins::propose(&cluster.at(0), &second).await.unwrap();
        join_all((0..3).map(|node| admins::wait_active(&cluster, node, &second))).await
    };
    let mut history = wave(3, 3).await;
    history.extend(tokio::join!(wave(4, 3), change_price).0);
    // The first of these crosses the lower figure, and the second crosses the total.
    history.extend(wave(12, 1).await);
    history.extend(wave(2, 12).await);

    let mut unapproved = 0;
    let mut total = 0;
    for entry in &history {
        let value = signed_value(&cluster, entry, [(&first, FIRST_PRICE), (&second, price)]).await;
        total += value;
        match entry.0.approval {
            Approval::NotAsked => unapproved += value,
            Approval::Incomplete => assert_eq!(value, 0, "seed {seed}: {:?}", entry.0),
            Approval::Given => {}
        }
    }
    println!("seed {seed}: {} USD without approval, {} USD in all", unapproved / DOLLAR, total / DOLLAR);
    // The lower bounds show that the test is not vacuous. Reservations of lost races may use some of the budget.
    assert!((UNAPPROVED_MAX / 2..=UNAPPROVED_MAX).contains(&unapproved));
    assert!((TOTAL_MAX / 2..=TOTAL_MAX).contains(&total));
    examples::assert_audit_passes(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_order_of_concurrent_payments_exceeds_either_daily_figure() {
    for seed in std::env::var("TALLY_DAILY_TOTAL_SEED").map_or(vec![0, 1], |seed| vec![seed.parse().unwrap()]) {
        run(seed).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_does_not_become_pending_under_a_bundle_that_was_just_replaced() {
    let cluster = examples::prepare("daily-total");
    let first = admins::sign_first(&cluster, DAY_MS);
    let cluster = cluster.started().await;
    let node = cluster.at(0);
    create_hot(&cluster.client("payouts-1")).await;
    let second = first.next(2, ("prices.toml", "3_000", "4_000"), &[ALICE, BOB]);
    let intent = node.sign_intent(pay_usdc(VENDOR, 0, 1).ask_approval()).unwrap();
    let pause = cluster.pause_at(0, "await.before");
    let overtake = async {
        pause.wait_reached().await;
        admins::propose(&node, &second).await.unwrap();
        admins::wait_active(&cluster, 0, &second).await;
        drop(pause);
    };
    assert_eq!(reason(tokio::join!(node.sign(&intent), overtake).0), Reason::ApprovalsRequired);
    // The audit reports a decision under a bundle that was no longer active.
    examples::assert_audit_passes(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_approver_reads_which_total_a_payment_passes() {
    let cluster = examples::prepare("daily-total");
    admins::sign_first(&cluster, DAY_MS);
    let cluster = cluster.started().await;
    let node = cluster.at(0);
    create_hot(&node).await;
    node.sign(&node.sign_intent(pay_usdc(VENDOR, 0, 30_000_000_000)).unwrap()).await.unwrap();
    let intent = node.sign_intent(pay_usdc(VENDOR, 1, 25_000_000_000).ask_approval()).unwrap();
    assert_eq!(reason(node.sign(&intent).await), Reason::ApprovalsRequired);

    let shown = cluster.run_text(0, &format!("tally request show {}", intent.request_id()));
    let passed = "It passes the 50000 USD in 24h that limit unapproved-day allows without approval. 30000 USD is used.";
    assert!(shown.contains(passed) && shown.contains("25000.00 USD, at the policy's prices"), "{shown}");
}
