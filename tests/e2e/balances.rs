//! The summaries of balances that clients hand to nodes.

use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use tally_domain::balances::{BALANCES_MAX, Balance};
use tally_domain::{Reason, UnixMillis};

fn balance(name: &str, asset: &str, amount: Option<&str>) -> Balance {
    Balance {
        key: key(name),
        chain: "eip155:1".into(),
        asset: asset.into(),
        amount: amount.map(Into::into),
        block: 19_000_000,
        block_time: UnixMillis(1_700_000_000_000),
        addresses: 100,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_keep_the_latest_summary_and_show_it_only_to_its_tenant() {
    let mut cluster = Cluster::prepare(3);
    cluster.set_client_tenant("globex-1", "globex", "[]");
    let mut cluster = cluster.started().await;
    let owner = cluster.client("payouts-1");
    let stranger = cluster.client("globex-1");
    create_hot(&owner).await;

    let largest = (0..BALANCES_MAX).map(|n| balance("hot", &format!("T{n}"), Some("1234567.000001"))).collect();
    assert!(owner.report_balances(largest, UnixMillis(1)).await.unwrap().is_empty());
    assert_eq!(owner.balances().await.unwrap()[0].balances.len(), BALANCES_MAX);
    let latest = vec![balance("hot", "ETH", Some("0.05")), balance("hot", "USDC", None)];
    assert!(owner.report_balances(latest.clone(), UnixMillis(3)).await.unwrap().is_empty());
    owner.report_balances(vec![balance("hot", "ETH", Some("9"))], UnixMillis(2)).await.unwrap();

    let refused = [
        (&stranger, balance("hot", "ETH", Some("1")), UnixMillis(4), Reason::KeyNotFound),
        (&stranger, balance("absent", "ETH", Some("1")), UnixMillis(4), Reason::KeyNotFound),
        (&owner, balance("hot", "4111111111111111", Some("1")), UnixMillis(4), Reason::CardInText),
        (&owner, balance("hot", "ETH", Some("1")), UnixMillis(4_000_000_000_000), Reason::ClockSkew),
    ];
    for (client, balance, at, expected) in refused {
        assert_eq!(reason(client.report_balances(vec![balance], at).await), expected);
    }

    cluster.kill(0);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    for node in 0..3 {
        let summaries = cluster.at(node).balances().await.unwrap();
        assert_eq!(summaries.iter().map(|one| (one.at.0, &one.balances)).collect::<Vec<_>>(), [(3, &latest)]);
        assert_eq!(cluster.client_at("globex-1", node).balances().await.unwrap(), []);
    }
}
