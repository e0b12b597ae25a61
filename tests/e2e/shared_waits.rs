//! What a home node's calls wait for: their write batches and peer calls, and never each other.

use crate::forward::{charge, send, store_card};
use crate::harness::cards::{CANARY, create_domain, nth_card, reveal, tokenize};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::processor::{self, DOMAIN, TestProcessor};
use crate::harness::requests::*;
use crate::harness::telemetry;
use crate::harness::vault::{create_kek, verify_audit_logs, wrap};
use crate::harness::wait::wait_until;
use futures_util::{StreamExt as _, stream};
use tally_client::{Client, RequestParams};
use tally_domain::token::CardToken;
use tally_domain::{HsmScheme, Purpose};

const LIMITS: &str = r#"
[[limit]]
id = "wraps"
key = "vault"
count = 100000
per = "24h"

[[limit]]
id = "signatures"
key = "notes"
count = 100000
per = "24h"

[[limit]]
id = "reveals"
domain = "cards"
action = "reveal"
count = 100000
per = "24h"

[[limit]]
id = "forwards"
domain = "cards"
action = "forward"
count = 100000
per = "24h"
"#;

/// The slots of one client.
const CALLERS: usize = 24;

/// Far more calls than a node makes write batches in the background meanwhile, so that division removes those.
const CALLS: usize = 120;

#[derive(Debug, Clone, Copy)]
enum Call {
    Wrap,
    HsmSignature,
    Reveal,
    Forward,
    Tokenize,
}

/// What one call costs the home node, and each other node.
#[derive(Debug, PartialEq, Eq)]
struct Bill {
    home_batches: usize,
    voter_batches: usize,
    vote_requests: usize,
}

struct Site {
    cluster: Cluster,
    client: Client,
    token: CardToken,
    _processor: TestProcessor,
}

impl Site {
    async fn start(limits: Option<&str>) -> Self {
        let (cluster, processor) = processor::start(ClusterSpec { signers: 3, witnesses: 0, limits }, "").await;
        let client = cluster.at(0);
        create_kek(&client, "vault", 0).await.unwrap();
        create_hsm(&client, "notes", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
        create_domain(&client, &processor::domain_spec()).await.unwrap();
        let token = store_card(&client, CANARY).await;
        Self { cluster, client, token, _processor: processor }
    }

    /// Makes `count` calls, with as many at once as one client may have.
    async fn make(&self, call: Call, count: usize) {
        let Self { client, token, .. } = self;
        let one = async |n: usize| match call {
            Call::Wrap => wrap(client, "vault", b"secret").await.map(drop),
            Call::HsmSignature => sign(client, RequestParams::sign_message(key("notes"), vec![1])).await.map(drop),
            Call::Reveal => reveal(client, DOMAIN, token).await.map(drop),
            Call::Forward => send(client, charge(token, "pay", 100 + n as u64)).await.map(drop),
            Call::Tokenize => tokenize(client, DOMAIN, &nth_card(n as u64)).await.map(drop),
        };
        let outcomes = stream::iter(0..count).map(one).buffer_unordered(CALLERS);
        outcomes.for_each(async |outcome| outcome.unwrap()).await;
    }

    fn total(&self, node: usize, series: &str) -> usize {
        let metrics = telemetry::node_metrics(&self.cluster, node);
        let values = metrics.lines().filter(|line| line.starts_with(series)).map(|line| line.rsplit(' ').next());
        values.map(|value| value.unwrap().parse::<usize>().unwrap()).sum()
    }

    fn batches(&self, node: usize) -> usize {
        self.total(node, "tally_commit_seconds_count")
    }

    async fn bill(&self, call: Call) -> Bill {
        // The first call may find a voter that does not know the key yet.
        self.make(call, 1).await;

        let totals = || [self.batches(0), self.batches(1), self.total(1, "tally_calls_total{method=\"Vote\"")];
        let before = totals();
        self.make(call, CALLS).await;
        let after = totals();

        let [home_batches, voter_batches, vote_requests] = [0, 1, 2].map(|i| (after[i] - before[i]) / CALLS);
        Bill { home_batches, voter_batches, vote_requests }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_without_a_limit_involves_no_peer() {
    let site = Site::start(None).await;
    let alone = |home_batches| Bill { home_batches, voter_batches: 0, vote_requests: 0 };
    for call in [Call::Wrap, Call::HsmSignature, Call::Reveal, Call::Tokenize] {
        assert_eq!(site.bill(call).await, alone(1), "{call:?}");
    }
    assert_eq!(site.bill(Call::Tokenize).await, alone(1), "the same cards again");
    assert_eq!(site.bill(Call::Forward).await, alone(2), "one before the card is sent, and one after");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_adds_one_round_of_votes_in_which_all_callers_take_part_at_once() {
    let site = Site::start(Some(LIMITS)).await;
    for (call, home_batches) in [(Call::Wrap, 3), (Call::HsmSignature, 3), (Call::Reveal, 3), (Call::Forward, 4)] {
        assert_eq!(site.bill(call).await, Bill { home_batches, voter_batches: 1, vote_requests: 1 }, "{call:?}");

        // No call learns that its vote is on disk. The others must write theirs all the same.
        let paused = site.cluster.pause_at(0, "vote.after");
        let wanted = site.batches(0) + CALLERS;
        tokio::join!(site.make(call, CALLERS), async {
            wait_until("every call has voted", async || site.batches(0) >= wanted).await;
            drop(paused);
        });
    }
    verify_audit_logs(&site.cluster).await;
}
