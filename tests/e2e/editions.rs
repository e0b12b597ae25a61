//! A bundle with a newer edition is accepted once every node is known to support it. Also tests the changes in edition
//! 2.

mod older_peers;
mod prices;

use crate::harness::admins::{self, *};
use crate::harness::approvers::poll_request;
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::signing::export_logs;
use tally_audit_verify::verify::verify_together;
use tally_chains::{Eip1559, eip1559_unsigned, erc20_transfer_input, parse_evm_address};
use tally_client::{Client, RequestParams};
use tally_domain::Reason;

/// The edit that moves a bundle to edition 2.
const TO_EDITION_2: (&str, &str, &str) = ("bundle.toml", "version = 2", "version = 2\nedition = 2");

/// Three nodes under a signed bundle of edition 1. Does not start them.
fn prepare_edition_one() -> (Cluster, TestBundle) {
    let cluster = Cluster::prepare(3).with_edition(1);
    let first = sign_first(&cluster, 30 * DAY_MS);
    (cluster, first)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newer_edition_activates_only_when_every_node_reports_support() {
    let (mut cluster, first) = prepare_edition_one();
    cluster.launch(0, &[]);
    cluster.launch(1, &[]);
    cluster.wait_serving(0).await;
    cluster.wait_serving(1).await;
    let newer = first.next(2, TO_EDITION_2, &[ALICE, BOB]);
    let refused = admins::propose(&cluster.at(0), &newer).await.unwrap_err();
    let refused = refused.refused().unwrap();
    assert_eq!(refused.reason, Reason::BundleEdition);
    assert!(refused.metadata["not_heard_of"].contains("node-3"), "{refused:?}");
    assert_eq!(cluster.at(0).policy_history().await.unwrap().len(), 1, "it is not written down");

    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    let newest = Some(tally_domain::Edition::NEWEST.number());
    let all_read_it = async |c: Client| c.node().await.ok().filter(|n| n.peers.iter().all(|p| p.edition == newest));
    poll_request(&cluster, 0, "it knows the editions of its peers", all_read_it).await;
    let proposed = admins::propose(&cluster.at(0), &newer).await.unwrap();
    assert_eq!(proposed.proposal.state, "waiting", "a change of edition loosens");
    for i in 0..3 {
        wait_active(&cluster, i, &newer).await;
    }
}

const DAILY_LIMIT: &str = "[[limit]]\nid = \"day\"\nkey = \"hot\"\nasset = \"USDC\"\nmax = \"100\"\nper = \"24h\"\n";

/// A transfer of `whole_usdc` USDC with the given gas price.
fn usdc_transfer(nonce: u64, whole_usdc: u128, gwei: u128) -> RequestParams {
    use crate::harness::cluster::{USDC, VENDOR};
    let payload = eip1559_unsigned(&Eip1559 {
        chain_id: 1,
        nonce,
        max_priority_fee_per_gas: 1_000_000_000,
        max_fee_per_gas: gwei * 1_000_000_000,
        gas_limit: 60_000,
        to: Some(parse_evm_address(USDC).unwrap()),
        value: amount(0),
        input: erc20_transfer_input(parse_evm_address(VENDOR).unwrap(), amount(whole_usdc * 1_000_000)),
    });
    RequestParams::sign_evm(key("hot"), "eip155:1", payload)
}

/// An authorization for `whole_usdc` USDC that anyone can submit (EIP-3009).
fn usdc_authorization(nonce: u8, whole_usdc: u64) -> RequestParams {
    use crate::harness::cluster::{USDC, VENDOR};
    let member = |(kind, name): (&str, &str)| serde_json::json!({ "type": kind, "name": name });
    let members = [
        ("address", "from"),
        ("address", "to"),
        ("uint256", "value"),
        ("uint256", "validAfter"),
        ("uint256", "validBefore"),
        ("bytes32", "nonce"),
    ];
    let document = serde_json::json!({
        "types": { "TransferWithAuthorization": members.map(member) },
        "domain": { "name": "USD Coin", "version": "2", "chainId": 1, "verifyingContract": USDC },
        "message": {
            "from": VENDOR, "to": VENDOR, "value": whole_usdc * 1_000_000, "validAfter": 0, "validBefore": 2_000_000_000,
            "nonce": format!("0x{nonce:064x}"),
        },
    });
    RequestParams::sign_typed_data(key("hot"), "eip155:1", document.to_string().into_bytes())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_payment_is_charged_to_a_limit_once_at_its_largest_amount() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(DAILY_LIMIT) });
    let policy = cluster.dir.path().join("policy");
    std::fs::write(policy.join("bundle.toml"), "version = 1\nedition = 2\n").unwrap();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    create_hot(&cluster.client("payouts-1")).await;
    // Replace a stuck transaction through different nodes: first with higher fees, then with a larger and a smaller
    // amount.
    for (leader, whole_usdc, gwei) in [(0, 60, 20), (1, 60, 25), (2, 60, 30), (0, 60, 40), (1, 90, 50), (2, 10, 60)] {
        sign(&cluster.at(leader), usdc_transfer(7, whole_usdc, gwei))
            .await
            .unwrap_or_else(|e| panic!("{whole_usdc} at {gwei}: {e}"));
    }
    for i in 0..3 {
        assert_eq!(cluster.at(i).limits().await.unwrap().limits[0].lines[0].used(), 90_000_000);
    }
    let next = cluster.client("payouts-1").seal(usdc_transfer(8, 11, 20)).unwrap();
    let simulated = cluster.at(0).simulate(&next, None).await.unwrap();
    assert_eq!(simulated.charges[0].stands.map(|s| (s.taken, s.full)), Some((90_000_000, true)));
    assert_eq!(reason(cluster.at(0).sign(&next).await), Reason::VelocityLimit);
    // Two requests for the same authorization are charged once. A new nonce is a separate payment.
    for leader in [1, 2] {
        sign(&cluster.at(leader), usdc_authorization(1, 10)).await.unwrap_or_else(|e| panic!("at {leader}: {e}"));
    }
    assert_eq!(reason(sign(&cluster.at(0), usdc_authorization(2, 1)).await), Reason::VelocityLimit);
    verify_together(tally_node::load_bundle(&policy).unwrap().roster(), &export_logs(&cluster).await).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_used_up_limit_keeps_its_count_when_the_edition_rises_and_a_chain_joins_and_leaves() {
    const BNB_CHAIN: &str = "[[asset]]\nsymbol = 'BNB'\nchain = 'eip155:56'\ndecimals = 18\n[[asset]]\nsymbol = 'USDC'\n\
        chain = 'eip155:56'\ncontract = '0x8ac76a51cc950d9822d68b83fe1ad97b32cd580d'\ndecimals = 18\n";
    let spec = ClusterSpec { signers: 3, witnesses: 0, limits: Some(DAILY_LIMIT) };
    let mut cluster = Cluster::prepare_with(spec).with_edition(3);
    let first = sign_first(&cluster, 30 * DAY_MS);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    create_hot(&cluster.client("payouts-1")).await;
    sign(&cluster.at(0), usdc_transfer(0, 97, 20)).await.unwrap();
    let newest = Some(tally_domain::Edition::NEWEST.number());
    let all_read_it = async |c: Client| c.node().await.ok().filter(|n| n.peers.iter().all(|p| p.edition == newest));
    poll_request(&cluster, 0, "it knows the editions of its peers", all_read_it).await;
    assert!(warns_of_its_edition(&cluster).await);

    let assets = String::from_utf8(first.files["assets.toml"].clone()).unwrap();
    let with_chain = format!("{assets}\n{BNB_CHAIN}");
    let raised = first.next(2, ("bundle.toml", "edition = 3", "edition = 4"), &[ALICE, BOB]);
    let joined = raised.next(3, ("assets.toml", &assets, &with_chain), &[ALICE, BOB]);
    let left = joined.next(4, ("assets.toml", &with_chain, &assets), &[ALICE, BOB]);
    for (nonce, bundle) in [(1, &raised), (2, &joined), (3, &left)] {
        admins::propose(&cluster.at(0), bundle).await.unwrap();
        for i in 0..3 {
            wait_active(&cluster, i, bundle).await;
        }
        cluster.kill(2);
        cluster.launch(2, &[]);
        cluster.wait_all_serving().await;
        // Each bundle leaves exactly one USDC less.
        let too_much = usdc_transfer(10 + nonce, 5 - u128::from(nonce), 20);
        assert_eq!(reason(sign(&cluster.at(2), too_much).await), Reason::VelocityLimit);
        sign(&cluster.at(2), usdc_transfer(nonce, 1, 20)).await.unwrap();
    }
    assert_eq!(reason(sign(&cluster.at(0), usdc_transfer(4, 1, 20)).await), Reason::VelocityLimit);
    assert!(!warns_of_its_edition(&cluster).await, "no later edition corrects a defect of edition 4");
    verify_logs(&cluster, &[&first, &raised, &joined, &left]).await;
}

async fn warns_of_its_edition(cluster: &Cluster) -> bool {
    let findings = cluster.at(0).node_status().await.unwrap().health.unwrap().findings;
    findings.iter().any(|finding| finding.kind.as_str() == "old_edition")
}
