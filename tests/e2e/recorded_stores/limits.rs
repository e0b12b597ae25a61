//! Two partly used limits of the client `payouts-2`. One has inherited its unit, and one counts in dollars at a price.

use super::clock::Clock;
use super::{append, write};
use crate::harness::admins::TestBundle;
use crate::harness::approvers::{submit_approval, submit_pending, wait_for_signature};
use crate::harness::cluster::Cluster;
use crate::harness::requests::{key, sign, usdc};
use tally_client::{Client, RequestParams};
use tally_domain::{Reason, RequestId};

/// Each limit permits [`BUDGET`].
const LIMITS: &str = r#"
[[limit]]
id = "inherited"
client = "payouts-2"
key = "hot"
action = "sign"
asset = "USDC"
max = "400"
per = "24h"

[[limit]]
id = "priced"
client = "payouts-2"
key = "cold"
action = "sign"
currency = "USD"
max = "500"
per = "24h"
unless_approval_asked = true
"#;

const PRICES: &str = "currency = 'USD'\nas_of = '2026-12-01'\n[prices]\nETH = '3_000'\nUSDC = '1.25'\n";

/// The second bundle adds this to `assets.toml`. Without its inherited unit, a limit would then count in 18 decimals.
pub const FINER_ASSET: &str = r#"
[[asset]]
symbol = "BNB"
chain = "eip155:56"
decimals = 18

[[asset]]
symbol = "USDC"
chain = "eip155:56"
contract = "0x8ac76a51cc950d9822d68b83fe1ad97b32cd580d"
decimals = 18
"#;

/// In millionths of USDC. Both are multiples of four, so their values in dollars are not rounded.
const BUDGET: u128 = 400_000_000;
const PAID: u128 = 123_456_788;

/// The node that leads the payments.
pub const LEADER: usize = 1;

/// The payments of `hot` that the release and the current nodes sign.
pub const RECORDED_PAYMENT: RequestId = RequestId([100; 16]);
pub const LATER_PAYMENT: RequestId = RequestId([111; 16]);

pub fn add_to_first_bundle(cluster: &Cluster) {
    append(cluster, "policy/limits.toml", LIMITS);
    write(cluster, "policy/prices.toml", PRICES);
}

fn payer(cluster: &Cluster) -> Client {
    cluster.client_at("payouts-2", LEADER)
}

/// Payments with the same nonce would count only once.
fn payment(name: &str, nonce: u64, micro: u128) -> RequestParams {
    RequestParams::sign_evm(key(name), "eip155:1", usdc(1, nonce, micro))
}

pub async fn record(cluster: &Cluster) {
    let client = payer(cluster);
    sign(&client, payment("hot", 100, PAID).request_id(RECORDED_PAYMENT)).await.unwrap();
    sign(&client, payment("cold", 100, PAID)).await.unwrap();

    // The limit in dollars skips this payment.
    let id = submit_pending(&client, payment("cold", 101, BUDGET).ask_approval()).await.request_id();
    for approver in ["alice", "dora"] {
        submit_approval(&client, id, approver).await.unwrap();
    }
    for i in 0..3 {
        wait_for_signature(cluster, i, id).await;
    }
}

pub fn unit_is_inherited(cluster: &Cluster, file: &str) {
    let signed = TestBundle::read(&cluster.file(file));
    let units = &signed.bundle.header().limit_decimals;
    assert!(units.iter().any(|(id, decimals)| id.as_str() == "inherited" && *decimals == 6), "{file}: {units:?}");
}

pub async fn exactly_the_rest_can_be_paid(cluster: &Cluster, clock: Clock) {
    let client = payer(cluster);
    let other_id = client.new_request_id().unwrap();
    for (limit, name, id) in [("inherited", "hot", LATER_PAYMENT), ("priced", "cold", other_id)] {
        let rest = payment(name, 110, BUDGET - PAID).request_id(id);
        sign(&client, rest.issued_at(clock.now())).await.unwrap();

        let error = sign(&client, payment(name, 111, 1).issued_at(clock.now())).await.unwrap_err();
        let refused = error.refused().unwrap();
        assert_eq!(refused.reason, Reason::VelocityLimit);
        assert_eq!(refused.metadata["limit"], limit);
    }
}
