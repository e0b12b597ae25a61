//! A stress test (the "storm"): three leaders, many callers, demand far above a velocity limit, and nodes paused and
//! killed at random. The total signed must never exceed the limit. Afterwards, the unreserved budget must still be
//! usable.

mod home_node;

use crate::harness::cluster::{Cluster, ClusterSpec, TENANT};
use crate::harness::requests::*;
use crate::signing::export_logs;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tally_audit::event::{Event, EventBody};
use tally_client::{Client, LimitInfo, RequestParams, RequestState, together};
use tally_domain::{Interval, KeyName, KeySpec, Purpose, Reason, RequestId, Scheme, Threshold};
use tokio::task::JoinSet;

/// The duration of the storm, unless `TALLY_STORM_SECONDS` overrides it.
const SECONDS: u64 = 18;

const CALLERS: u64 = 64;

/// The limit in USDC per second of the storm. At full speed the nodes sign faster than this, so the limit is reached.
const LIMIT_PER_SECOND: u128 = 60;

/// The demand on the hot key, as a multiple of the limit. The demand on the cold key is under a third of the limit, so
/// its bucket has budget left even with the maximum of three reservations per request.
const DEMAND_FACTOR: u128 = 10;

/// A caller's timeout for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);

/// The largest [`StopCondition::overtime_factor`]. Callers ask for up to 64 USDC, and the policy permits up to 1,000.
const OVERTIME_FACTOR_MAX: u64 = 15;

const MICRO: u128 = 1_000_000;

/// The key and amount of each request, in whole USDC.
type RequestAmounts = Mutex<BTreeMap<RequestId, (KeyName, u128)>>;

/// How many times more than `TIMES` is asked before the storm gives up waiting for the limit to refuse a request.
const GIVE_UP_FACTOR: u128 = 20;

/// The condition that ends the storm: its time is up, enough was requested, and the limit has denied a request. Time
/// alone is not enough, because a busy machine is slow.
struct StopCondition {
    requested: RequestAmounts,
    hot: KeyName,
    enough: u128,
    until: Instant,
    /// After `until`, requests for the hot key are this many times larger. Otherwise a slow machine would need
    /// far longer than the storm's time to reach the limit of a long storm.
    overtime_factor: u64,
    /// How many requests the limit has refused.
    refused: AtomicU64,
}

impl StopCondition {
    fn is_met(&self) -> bool {
        if Instant::now() < self.until {
            return false;
        }
        let requested = sum(&self.requested.lock().unwrap(), &self.hot);
        let is_reached = self.refused.load(Ordering::Relaxed) > 0 || requested >= GIVE_UP_FACTOR * self.enough;
        is_reached && requested >= self.enough
    }

    /// The amount of a request, in whole USDC.
    fn amount(&self, name: &KeyName, number: u64) -> u128 {
        let factor = if *name == self.hot && Instant::now() >= self.until { self.overtime_factor } else { 1 };
        u128::from((5 + number * 37 % 60) * factor)
    }

    /// Records a request, unless the total requested with its key would exceed `max_total`.
    fn record_request(&self, request: RequestId, name: &KeyName, whole: u128, max_total: u128) -> bool {
        let mut requested = self.requested.lock().unwrap();
        let fits = sum(&requested, name) + whole <= max_total;
        if fits {
            requested.insert(request, (name.clone(), whole));
        }
        fits
    }
}

fn sum(requested: &BTreeMap<RequestId, (KeyName, u128)>, key: &KeyName) -> u128 {
    requested.values().filter(|(name, _)| name == key).map(|(_, whole)| whole).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_storm_stays_within_the_limit_and_leaves_the_remaining_budget_usable() {
    let seconds = std::env::var("TALLY_STORM_SECONDS").ok().map_or(SECONDS, |s| s.parse().unwrap());
    let limit = LIMIT_PER_SECOND * u128::from(seconds);
    let seed = rand::random::<u64>();
    println!("seed {seed}, {seconds} s, {limit} USDC");
    let text = format!(
        "[[limit]]\nid = \"key-usdc-day\"\nasset = \"USDC\"\nmax = \"{limit}\"\nper = \"24h\"\nby = [\"key\"]\n"
    );
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 2, limits: Some(&text) });
    cluster.enable_presignatures();
    cluster.production_timings();
    (0..cluster.nodes.len()).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    let hot = key("hot");
    let cold = key("cold");
    for name in [&hot, &cold] {
        let spec = KeySpec {
            scheme: Scheme::EcdsaSecp256k1,
            threshold: Threshold::new(2, 3).unwrap(),
            purpose: Purpose::Transaction,
        };
        client.create_key(&client.sign_intent(RequestParams::create_key(name.clone(), spec)).unwrap()).await.unwrap();
    }

    let until = Instant::now() + Duration::from_secs(seconds);
    let stop_condition = Arc::new(StopCondition {
        requested: RequestAmounts::default(),
        hot: hot.clone(),
        enough: DEMAND_FACTOR * limit,
        until,
        overtime_factor: (seconds / SECONDS).clamp(1, OVERTIME_FACTOR_MAX),
        refused: AtomicU64::new(0),
    });
    let mut callers = JoinSet::new();
    let numbers = Arc::new(AtomicU64::new(0));
    for caller in 0..CALLERS {
        let client = cluster.client("payouts-1").rotated(usize::try_from(caller % 3).unwrap());
        let (name, max_total) = if caller % 8 == 0 { (cold.clone(), limit * 3 / 10) } else { (hot.clone(), u128::MAX) };
        let stop_condition = stop_condition.clone();
        let numbers = numbers.clone();
        callers.spawn(async move { call(&client, &name, max_total, &numbers, &stop_condition).await });
    }
    inject_faults(&mut cluster, StdRng::seed_from_u64(seed), &stop_condition).await;
    callers.join_all().await;
    let requested = stop_condition.requested.lock().unwrap().clone();
    assert!(stop_condition.refused.load(Ordering::Relaxed) > 0, "the limit was never reached");

    for name in [&hot, &cold] {
        let signed = signed_total(&cluster, &requested, name).await;
        assert!(signed > 0 && signed <= limit, "{signed} of {limit} signed with {name}");
        println!("{name}: {signed} of {limit} signed, {} requests", requested.len());
    }
    let rest = exhaust_budget(&cluster, &cold).await;
    println!("cold: {rest:?} of what was left");
    let released = released_totals(&cluster, &requested).await;
    assert!(released[&hot] <= limit, "{released:?}");
    assert!(released[&cold] + rest.iter().sum::<u128>() / MICRO <= limit, "{released:?} and {rest:?}");
}

/// Sends requests one at a time until the storm ends or `max_total` has been requested with this key.
async fn call(client: &Client, name: &KeyName, max_total: u128, numbers: &AtomicU64, stop_condition: &StopCondition) {
    while !stop_condition.is_met() {
        let number = numbers.fetch_add(1, Ordering::Relaxed);
        let whole = stop_condition.amount(name, number);
        let intent = client
            .sign_intent(RequestParams::sign_evm(name.clone(), "eip155:1", usdc(1, number, whole * MICRO)))
            .unwrap();
        if !stop_condition.record_request(intent.request_id(), name, whole, max_total) {
            break;
        }
        loop {
            match tokio::time::timeout(REQUEST_TIMEOUT, client.sign(&intent)).await {
                Ok(Ok(_)) => break,
                Ok(Err(e)) if e.refused().is_some_and(|r| r.reason == Reason::VelocityLimit) => {
                    stop_condition.refused.fetch_add(1, Ordering::Relaxed);
                    break;
                }
                // The node is unreachable or overloaded, or the outcome is unknown. The cold key retries the same
                // request. The hot key has enough demand without retries, and the test collects the outcomes at the
                // end.
                _ if max_total == u128::MAX || stop_condition.is_met() => break,
                _ => {}
            }
        }
    }
}

/// Stops random nodes for a while, or kills them and starts them again; leaves all running. The sleeps are the
/// lengths of the faults, and wait for nothing.
async fn inject_faults(cluster: &mut Cluster, mut rng: StdRng, stop_condition: &StopCondition) {
    while !stop_condition.is_met() {
        let victims: BTreeSet<usize> = (0..rng.random_range(1..=3)).map(|_| rng.random_range(0..5)).collect();
        let pause = Duration::from_millis(rng.random_range(100..1_200));
        if rng.random_bool(0.6) {
            victims.iter().for_each(|i| cluster.set_paused(*i, true));
            tokio::time::sleep(pause).await;
            victims.iter().for_each(|i| cluster.set_paused(*i, false));
        } else {
            victims.iter().for_each(|i| cluster.kill(*i));
            tokio::time::sleep(pause).await;
            for i in victims {
                cluster.launch(i, &[]);
                cluster.wait_serving(i).await;
            }
        }
        tokio::time::sleep(Duration::from_millis(rng.random_range(100..800))).await;
    }
}

/// The total signed with a key, according to the nodes' results.
async fn signed_total(cluster: &Cluster, requested: &BTreeMap<RequestId, (KeyName, u128)>, name: &KeyName) -> u128 {
    let mut done = BTreeSet::new();
    for i in 0..3 {
        let client = cluster.at(i);
        let mut page = None;
        loop {
            let response = client.requests(200, page.as_deref()).await.unwrap();
            let completed = response.requests.iter().filter(|r| matches!(r.state, RequestState::Completed(_)));
            done.extend(completed.map(|r| r.request_id));
            page = response.next;
            if page.is_none() {
                break;
            }
        }
    }
    done.iter().filter_map(|id| requested.get(id)).filter(|(n, _)| n == name).map(|(_, whole)| whole).sum()
}

/// The total per key for which any node released a partial signature, according to the audit logs. It is an upper bound
/// on the amount signed.
async fn released_totals(
    cluster: &Cluster,
    requested: &BTreeMap<RequestId, (KeyName, u128)>,
) -> BTreeMap<KeyName, u128> {
    let mut requests = BTreeSet::new();
    for log in export_logs(cluster).await {
        for entry in &log.entries {
            if let EventBody::Released { tenant, request_id, .. } = Event::from_entry(entry).unwrap().body {
                assert_eq!(tenant.as_str(), TENANT);
                requests.insert(request_id);
            }
        }
    }
    let mut sums = BTreeMap::from([(key("hot"), 0), (key("cold"), 0)]);
    for (name, whole) in requests.iter().filter_map(|id| requested.get(id)) {
        *sums.get_mut(name).unwrap() += whole;
    }
    sums
}

/// Requests all unreserved budget of a key's limit bucket. Uses as few requests as the policy and the number of ranges
/// per reservation allow. Returns the amounts signed, in millionths.
async fn exhaust_budget(cluster: &Cluster, name: &KeyName) -> Vec<u128> {
    let client = cluster.client("payouts-1");
    let mut taken = Vec::new();
    for nonce in 1_000_000.. {
        let gaps = gaps(&limit_of(cluster).await, name);
        let micro = gaps.iter().take(8).sum::<u128>().min(1_000 * MICRO);
        if micro == 0 {
            break;
        }
        let intent =
            client.sign_intent(RequestParams::sign_evm(name.clone(), "eip155:1", usdc(1, nonce, micro))).unwrap();
        client.sign(&intent).await.expect("what nobody has taken can be had");
        taken.push(micro);
        assert!(taken.len() < 100, "the line never ends");
    }
    assert!(!taken.is_empty(), "the storm cannot have taken three times what was asked");
    taken
}

async fn limit_of(cluster: &Cluster) -> LimitInfo {
    let mut responses = Vec::new();
    for i in 0..cluster.nodes.len() {
        responses.push(cluster.at(i).limits().await.unwrap());
    }
    together(&responses).remove(0)
}

/// The sizes of the ranges that no node has reserved, largest first.
fn gaps(limit: &LimitInfo, name: &KeyName) -> Vec<u128> {
    let line = limit.lines.iter().find(|line| line.by == [("key".to_owned(), name.to_string())]).unwrap();
    assert!(!line.more);
    let mut free_from = 0;
    let mut gaps = Vec::new();
    for (range, _) in &line.taken {
        gaps.extend(Interval::new(free_from, range.from()).map(Interval::units));
        free_from = range.to();
    }
    gaps.extend(Interval::new(free_from, limit.max).map(Interval::units));
    gaps.sort_unstable_by(|a, b| b.cmp(a));
    gaps
}
