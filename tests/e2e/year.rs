//! Runs a cluster through simulated days without restarting a node. Each day has a payment, an unwrap and a card
//! reveal, and none of them may fail. The staff learn of deadlines only from warnings, and act six days later.
//!
//! `make test` covers one renewal of the bundle and the certificates. `make long RUN=year` covers 400 days.

mod site;

use crate::harness::sinks::Receiver;
use crate::harness::wait::wait_until;
use site::{DAY_MS, Site};
use std::collections::{BTreeMap, BTreeSet};

/// Every deadline must be announced at least this many days in advance.
const NOTICE_DAYS: u64 = 7;
/// How long the staff ignore a warning.
const REACTION_DAYS: u64 = 6;
/// The first recovery drill is after the end of the short run. Warnings prompt the later ones.
const FIRST_DRILL_DAY: u64 = 40;
/// On this day the admins sign a renewal in advance. They then do nothing until `HOLIDAY_END`.
const HOLIDAY_START: u64 = 100;
const HOLIDAY_END: u64 = 130;
/// On this day the admins raise the maximum validity to 120 days.
const LONGER_VALIDITY_DAY: u64 = 180;

/// The work that a warning asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    RenewBundle,
    ReplaceAuthority,
    RenewNodeCertificates,
    RenewClientCertificate,
    Drill,
}

impl Task {
    /// Any finding that is not about a deadline is a false alarm here.
    fn for_finding(finding: &serde_json::Value) -> Self {
        match (finding["kind"].as_str().unwrap(), finding["subject"].as_str().unwrap()) {
            ("bundle_expiry", _) => Self::RenewBundle,
            ("certificate", subject) if subject.contains("authority") => Self::ReplaceAuthority,
            ("certificate", subject) if subject.starts_with("client") => Self::RenewClientCertificate,
            ("certificate", _) => Self::RenewNodeCertificates,
            ("drill", _) => Self::Drill,
            _ => panic!("false alarm: {finding}"),
        }
    }
}

/// The tasks that the status asks for, each with the whole days until its deadline.
fn warnings(site: &Site) -> Vec<(Task, u64)> {
    // The test machine's disk may really be slow or nearly full.
    let findings = site.findings().into_iter();
    let findings = findings.filter(|finding| finding["kind"] != "disk_slow" && finding["kind"] != "disk_space");
    let days_left = |date: &serde_json::Value| date.as_u64().unwrap().saturating_sub(site.now_ms()) / DAY_MS;
    findings.map(|finding| (Task::for_finding(&finding), days_left(&finding["date_ms"]))).collect()
}

async fn perform(site: &mut Site, task: Task) {
    match task {
        Task::RenewBundle => site.renew_bundle(),
        Task::ReplaceAuthority => site.replace_authority().await,
        Task::RenewNodeCertificates => site.renew_node_certificates().await,
        Task::RenewClientCertificate => site.renew_client_certificate(),
        Task::Drill => site.drill(),
    }
    wait_until(&format!("{task:?} ends its warning"), async || warnings(site).iter().all(|(open, _)| *open != task))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_serves_every_day_and_announces_each_deadline_a_week_early() {
    let days = std::env::var("TALLY_YEAR_DAYS").map_or(36, |days| days.parse().unwrap());
    let chat = Receiver::start(None).await;
    let mut site = Site::start(&chat.url("slack")).await;
    let expiry_notices = || chat.deliveries("slack").iter().filter(|post| post.body.contains("expires soon")).count();
    let mut notices_before = 0;
    let mut warned_on = BTreeMap::new();
    let mut done = BTreeSet::new();
    for day in 1..=days {
        site.start_day(day);
        site.do_business();
        match day {
            FIRST_DRILL_DAY => site.drill(),
            HOLIDAY_START => site.schedule_renewal(10),
            LONGER_VALIDITY_DAY => site.raise_max_validity("120d"),
            _ => {}
        }
        site.wait_for_due_bundle().await;
        let open = warnings(&site);
        warned_on.retain(|task, _| open.iter().any(|(open, _)| open == task));
        for (task, days_left) in open {
            if *warned_on.entry(task).or_insert(day) == day {
                assert!(days_left >= NOTICE_DAYS, "day {day}: only {days_left} days of notice for {task:?}");
                println!("day {day}: {task:?} is due in {days_left} days");
            }
        }
        match warned_on.get(&Task::RenewBundle) {
            None => notices_before = expiry_notices(),
            Some(_) => wait_until("the chat announces the expiry", async || expiry_notices() > notices_before).await,
        }
        for (&task, &since) in &warned_on {
            let is_away = task == Task::RenewBundle && (HOLIDAY_START..HOLIDAY_END).contains(&day);
            // A certificate never outlives its authority, and replacing the authority renews all certificates.
            let needs_new_authority = matches!(task, Task::RenewNodeCertificates | Task::RenewClientCertificate)
                && warned_on.contains_key(&Task::ReplaceAuthority);
            if day >= since + REACTION_DAYS && !is_away && !needs_new_authority {
                perform(&mut site, task).await;
                println!("day {day}: {task:?} is done");
                done.insert(task);
            }
        }
    }
    assert!(done.is_superset(&[Task::RenewBundle, Task::RenewNodeCertificates, Task::RenewClientCertificate].into()));
    assert!(days < 400 || done.is_superset(&[Task::ReplaceAuthority, Task::Drill].into()), "{done:?}");
    site.tally("audit export --out exported");
    site.tally("audit verify exported --bundle policy.bundle");
}
