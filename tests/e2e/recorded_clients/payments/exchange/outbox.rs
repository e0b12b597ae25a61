//! An outbox in the middle of a sweep and of a funded withdrawal, and an older copy of it.
//!
//! The sender derives the payment IDs of sweeps, gas and fundings, and their request IDs from those. The cluster has
//! signed one of each, and the chain does not show them, so only their IDs keep the older copy from making them again.

use super::wallet::{APPROVAL, CAPITAL, KEY, SMALL, SWEPT, TREASURY, UNITS, WITH_GAS, WITHOUT_GAS, Wallet};
use crate::harness::anvil::{Anvil, CHAIN};
use crate::harness::approvers::seed_of;
use crate::harness::cluster::{KillOnDrop, VENDOR};
use crate::harness::processor::append;
use crate::harness::wait::wait_blocking;
use crate::recorded_clients::payments::chain;
use crate::recorded_clients::payments::sender::{Transactions, signed_requests, text, transactions};
use crate::recorded_clients::site::Site;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::{self, File};

const RULES: &str = r#"
@id("own-addresses")
permit (principal in Group::"payouts", action in [Action::"consolidate", Action::"fund_deposit"],
        resource == Key::"exchange");

@id("small-withdrawals")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"exchange")
when { context.tx.asset == "USDC" && context.tx.amount.lessThanOrEqual(decimal("10")) };

@id("large-withdrawals") @approvals("1 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"exchange")
when { context.tx.asset == "USDC" && context.tx.amount.greaterThan(decimal("1000")) };
"#;

/// Each name is that of an outbox's folder and of its configuration.
const LIVE: &str = "outbox";
const RESTORED: &str = "restored-outbox";

/// The timeouts only turn a hang into a failure.
const SWEEP: &str = "sweep --timeout 2m";
const PAY: &str = "pay --asset USDC --timeout 2m";
const RUN: &str = "run --until-idle";

/// The amounts, in USDC.
const DEPOSIT: u64 = 200;
const SMALL_WITHDRAWAL: u64 = 5;
const LARGE_WITHDRAWAL: u64 = 2_000;

/// The payment IDs of the open steps at [`WITH_GAS`] and [`WITHOUT_GAS`].
const OPEN_SWEEP: &str = "sweep:m.0.2:0";
const OPEN_GAS: &str = "gas:m.0.3:0";

/// The request ID of each payment ID.
pub type Requests = BTreeMap<String, String>;

pub fn prepare(site: &Site) {
    append(&site.cluster.file("policy/policy.cedar"), RULES);
    site.write_key("approver.key", seed_of("bob"));

    for outbox in [LIVE, RESTORED] {
        // A higher fee would be a further request, so `bump_after` is longer than any test.
        let config = format!(
            r#"profile = "payouts-1/profile.toml"
state = "{outbox}/send.db"
key = "{KEY}"
chain = "eip155:{CHAIN}"
max_fee = "0.01"
bump_after = "1h"
interval = "100ms"
approval_paths = ["{APPROVAL}"]
fund_approvals = true
sweep = {{ thresholds = {{ USDC = "100" }}, max_gas_price = "50" }}
"#
        );
        site.write(&format!("{outbox}.toml"), &(config + chain::SETTINGS));
        fs::create_dir(site.cluster.file(outbox)).unwrap();
    }
}

/// Sweeps one deposit, and pays a withdrawal to another customer's deposit address.
pub async fn record_finished(site: &Site, anvil: &Anvil, wallet: &Wallet) {
    wallet.deposit(anvil, SWEPT, DEPOSIT).await;
    site.run(0, &send(LIVE, SWEEP));

    let withdrawal = format!("{PAY} --id small --amount {SMALL_WITHDRAWAL} --to {}", wallet.address(SMALL));
    site.run(0, &send(LIVE, &withdrawal));
}

pub async fn record_open(site: &Site, anvil: &Anvil, wallet: &Wallet) -> Requests {
    let pending = site.run(4, &send(LIVE, &format!("{PAY} --id large --amount {LARGE_WITHDRAWAL} --to {VENDOR}")));
    copy_outbox(site);

    // The sender stores the approved signature, and queues a funding in each asset.
    site.run(0, &format!("tally approve {} --key approver.key --yes", text(&pending["request_id"])));
    site.crash_at("send-request.before", &send(LIVE, RUN));

    anvil.fund(wallet.address(WITH_GAS), DEPOSIT * UNITS).await;
    wallet.deposit(anvil, WITHOUT_GAS, DEPOSIT).await;
    queue_next_step(site);
    queue_next_step(site);

    // A pass requests only one step of a sweep, so it takes two. The outbox stores one of the four signatures.
    site.crash_at("send-signed.before", &send(LIVE, RUN));
    site.crash_at("send-signed.after", &send(LIVE, RUN));
    requests(&payments(site, LIVE))
}

fn copy_outbox(site: &Site) {
    for file in fs::read_dir(site.cluster.file(LIVE)).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), site.cluster.file(RESTORED).join(file.file_name())).unwrap();
    }
}

/// A sweeper that cannot get the outbox's lock adds its step, and sends nothing.
fn queue_next_step(site: &Site) {
    let lock = File::open(site.cluster.file(LIVE).join("send.db.lock")).unwrap();
    lock.lock().unwrap();
    site.crash_at("send-sweep.after", &send(LIVE, SWEEP));
}

/// The older copy plans the fundings, the sweep and the gas again, and finds the release's request for each.
pub async fn check_restored(site: &Site, recorded: &Requests) {
    let signed = signed_requests(site).await;
    assert!(recorded.values().all(|request| signed.contains(request)), "{recorded:?} {signed:?}");

    // The withdrawal stays without its funds, so this sender never becomes idle.
    let sender = KillOnDrop(site.command(&send(RESTORED, RUN)).spawn().unwrap());
    wait_blocking("both fundings have ended", || {
        let has_ended = |payment: &&Value| payment["kind"] == "funding" && payment["final"] == true;
        (payments(site, RESTORED).iter().filter(has_ended).count() == 2).then_some(())
    });
    drop(sender);

    // The gas is refused while it is planned, so only the report names its request.
    let round = site.run(1, &send(RESTORED, SWEEP));
    let mut expected = recorded.clone();
    let gas_request = expected.remove(OPEN_GAS).unwrap();
    let gas = round["failed"].as_array().unwrap().iter().find(|failed| failed["path"] == WITHOUT_GAS);
    assert!(gas.is_some_and(|gas| text(&gas["detail"]).contains(&gas_request)), "{round}");

    let restored = payments(site, RESTORED);
    assert_eq!(requests(&restored), expected);
    for payment in restored.iter().filter(|payment| payment["kind"] == "funding" || payment["id"] == OPEN_SWEEP) {
        assert_eq!(payment["reason"], "ALREADY_REQUESTED", "{payment}");
    }
    assert_eq!(signed_requests(site).await, signed, "a step was signed again");
}

/// The recorded outbox lands each open payment under its recorded request, and then sweeps the address that got gas.
pub async fn check_continued(site: &Site, anvil: &Anvil, wallet: &Wallet, recorded: &Requests) -> Transactions {
    let mut signed = signed_requests(site).await;
    let open = payments(site, LIVE).into_iter().filter(|payment| payment["final"] == false);
    let kinds: Vec<_> = open.map(|payment| text(&payment["kind"])).collect();
    assert_eq!(kinds, ["gas", "sweep", "funding", "funding", "payment"]);

    site.run(0, &send(LIVE, &format!("{PAY} --id large --amount {LARGE_WITHDRAWAL} --to {VENDOR}")));
    site.run(0, &send(LIVE, SWEEP));

    let all = payments(site, LIVE);
    assert!(all.iter().all(|payment| payment["state"] == "paid"), "{all:?}");
    let (last_sweep, earlier) = all.split_first().unwrap();
    assert_eq!(last_sweep["from_path"], WITHOUT_GAS);
    assert_eq!(requests(earlier), *recorded);
    signed.insert(text(&last_sweep["request_id"]));
    assert_eq!(signed_requests(site).await, signed);

    assert_moved_once(anvil, wallet).await;
    transactions(&all)
}

async fn assert_moved_once(anvil: &Anvil, wallet: &Wallet) {
    let treasury = CAPITAL + 3 * DEPOSIT - SMALL_WITHDRAWAL - LARGE_WITHDRAWAL;
    assert_eq!(anvil.balance(wallet.address(TREASURY)).await, treasury * UNITS);
    assert_eq!(anvil.balance(VENDOR).await, LARGE_WITHDRAWAL * UNITS);

    // The treasury has paid the small withdrawal, two fundings, and gas for two addresses.
    for (path, count) in [(TREASURY, 5), (APPROVAL, 1), (SWEPT, 1), (WITH_GAS, 1), (WITHOUT_GAS, 1)] {
        let sent = anvil.rpc("eth_getTransactionCount", json!([wallet.address(path), "pending"])).await;
        assert_eq!(sent, format!("{count:#x}"), "{path}");
    }
}

fn send(outbox: &str, arguments: &str) -> String {
    format!("tally send {arguments} --config {outbox}.toml")
}

/// An outbox's payments, newest first.
fn payments(site: &Site, outbox: &str) -> Vec<Value> {
    site.run(0, &send(outbox, "list"))["payments"].as_array().unwrap().clone()
}

fn requests(payments: &[Value]) -> Requests {
    payments.iter().map(|payment| (text(&payment["id"]), text(&payment["request_id"]))).collect()
}
