//! `tally audit verify --state` on the exports of a real cluster.

use crate::cancelled::tally_json;
use crate::harness::admins::{self, ALICE, CAROL, RESTRICTIVE, TestBundle, wait_active};
use crate::harness::cluster::Cluster;
use crate::harness::requests::{create_fast, message_params, sign};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use tally_audit_verify::verify::{Coverage, EXPORT_SLACK_MS};
use tally_auditor::{Audit, LogFile, Observer, Phase, TrustedBundle};
use tally_domain::NodeName;
use tally_policy::SignedBundle;

const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

struct Auditor {
    cluster: Cluster,
    first: TestBundle,
}

impl Auditor {
    fn path(&self, name: &str) -> String {
        self.cluster.dir.path().join(name).display().to_string()
    }

    async fn sign_and_export(&self, name: &str) {
        let client = self.cluster.client("payouts-1");
        for n in 0..3 {
            sign(&client.rotated(n), message_params(&format!("{name} {n}"))).await.unwrap();
        }
        assert_eq!(tally_json(&self.cluster, &["audit", "export", "--out", &self.path(name)]).0, Some(0));
    }

    /// Makes a folder that has each node's log from the given export.
    fn combine(&self, name: &str, exports: &[&str]) {
        for (node, export) in NODES.iter().zip(exports) {
            fs::create_dir_all(self.path(&format!("{name}/{node}"))).unwrap();
            for file in ["entries.bin", "checkpoint.txt"] {
                let path = |folder: &str| self.path(&format!("{folder}/{node}/{file}"));
                fs::copy(path(export), path(name)).unwrap();
            }
        }
    }

    fn verify(&self, logs: &str, bundle: &str, state: Option<&str>) -> (Option<i32>, Value) {
        let logs = self.path(logs);
        let bundle = self.path(bundle);
        let state = state.map(|state| self.path(state));
        let mut args = vec!["audit", "verify", &logs, "--bundle", &bundle];
        args.extend(state.iter().flat_map(|state| ["--state", state]));
        tally_json(&self.cluster, &args)
    }

    fn assert_resumes(&self, logs: &str, state: &str) -> Option<i32> {
        let full = self.verify(logs, "first.bundle", None);
        assert_eq!(self.verify(logs, "first.bundle", Some(state)), full, "{logs}");
        full.0
    }

    fn assert_refused(&self, bundle: &str, state: &str, why: &str) {
        let (code, output) = self.verify("late", bundle, Some(state));
        assert!(code == Some(2) && output.to_string().contains(why), "{output}");
    }

    fn open<'a>(&self, observer: &'a dyn Observer) -> Audit<'a> {
        let trusted = TrustedBundle::Signed(SignedBundle::from_bytes(&self.first.bytes()).unwrap());
        Audit::new(trusted, Some(Path::new(&self.path("state"))), observer).unwrap()
    }

    fn logs(&self, export: &str) -> Vec<LogFile> {
        let log = |node| {
            let path = PathBuf::from(self.path(&format!("{export}/{node}/entries.bin")));
            let checkpoint = fs::read_to_string(path.with_file_name("checkpoint.txt")).unwrap();
            LogFile { node: NodeName::parse(node).unwrap(), file: fs::File::open(&path).unwrap(), path, checkpoint }
        };
        NODES.map(log).into()
    }

    fn bytes(&self, export: &str) -> u64 {
        self.logs(export).iter().map(|log| log.file.metadata().unwrap().len()).sum()
    }
}

/// Copies the state's files in the middle of an audit, which leaves what `kill -9` would leave.
struct Crashes {
    state: String,
    to_verify: Mutex<Option<u64>>,
}

impl Crashes {
    fn copy(&self, name: &str) {
        for suffix in ["", "-journal"] {
            fs::copy(format!("{}{suffix}", self.state), format!("{}.{name}{suffix}", self.state)).unwrap();
        }
    }
}

impl Observer for Crashes {
    fn begin(&self, phase: Phase, total_bytes: u64) {
        if phase == Phase::Verifying {
            *self.to_verify.lock().unwrap() = Some(total_bytes);
            self.copy("before");
        }
    }

    fn advance(&self, _: u64) {
        if self.to_verify.lock().unwrap().is_some() {
            self.copy("during");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_audit_prints_what_a_full_one_prints() {
    let (cluster, first) = admins::start().await;
    let second = first.next(2, RESTRICTIVE, &[ALICE, CAROL]);
    let a = Auditor { cluster, first };
    fs::write(a.path("second.bundle"), second.bytes()).unwrap();
    create_fast(&a.cluster.client("payouts-1")).await;
    a.sign_and_export("early").await;
    admins::propose(&a.cluster.at(0), &second).await.unwrap();
    for node in 0..3 {
        wait_active(&a.cluster, node, &second).await;
    }
    a.sign_and_export("late").await;
    assert_eq!(a.assert_resumes("early", "state"), Some(0));

    // Neither a damaged copy nor a missing log spoils the state.
    let saved = fs::read(a.path("state")).unwrap();
    a.combine("damaged", &["late"; 3]);
    let mut entries = fs::read(a.path("damaged/node-1/entries.bin")).unwrap();
    *entries.last_mut().unwrap() ^= 1;
    fs::write(a.path("damaged/node-1/entries.bin"), entries).unwrap();
    a.combine("two", &["late"; 2]);
    assert_eq!(["damaged", "two"].map(|logs| a.assert_resumes(logs, "state")), [Some(1); 2]);
    // A run that the state cannot record does not pass.
    let partial = "tally audit verify two --bundle first.bundle --partial";
    a.cluster.run_json(0, partial);
    assert!(a.cluster.run_json(1, &format!("{partial} --state state")).to_string().contains("this export lacks"));
    assert!(fs::read(a.path("state")).unwrap() == saved);

    a.combine("uneven", &["early", "late", "early"]);
    a.assert_resumes("uneven", "state");
    let crashes = Crashes { state: a.path("state"), to_verify: Mutex::default() };
    let audit = a.open(&crashes);
    let logs = tally_auditor::scan(a.logs("late"), &()).unwrap();
    a.assert_refused("first.bundle", "state", "another audit");
    audit.run(&logs, Coverage::All, EXPORT_SLACK_MS, |outcome| outcome.map(drop)).unwrap().unwrap();
    assert_eq!(*crashes.to_verify.lock().unwrap(), Some(a.bytes("late") - a.bytes("uneven")), "only the new entries");
    let full = a.verify("late", "second.bundle", None);
    for state in ["state.before", "state.during", "state"] {
        assert_eq!(a.verify("late", "first.bundle", Some(state)), full, "{state}");
    }

    // A change of audited entries is one more finding than a full audit has.
    let findings = |logs, state| a.verify(logs, "first.bundle", state).1["findings"].as_array().unwrap().clone();
    let is_rewritten = |finding: &Value| finding.as_str().unwrap().contains("that an earlier audit saw");
    let found = findings("damaged", Some("state"));
    assert!(is_rewritten(&found[0]) && found[1..] == findings("damaged", None), "{found:?}");
    assert_eq!(findings("early", Some("state")).iter().map(is_rewritten).collect::<Vec<_>>(), [true; 3]);

    a.assert_refused("second.bundle", "state", "pass the same bundle");
    a.assert_refused("first.bundle", "second.bundle", "another kind of file");
    let change = |sql| rusqlite::Connection::open(a.path("state")).unwrap().execute_batch(sql).unwrap();
    change("UPDATE item SET value = zeroblob(length(value))");
    assert!(a.verify("late", "first.bundle", Some("state")).1["error"].to_string().contains("damaged"));
    for later_or_unknown in ["UPDATE audit SET verifier = '999.0.0/1'", "UPDATE audit SET verifier = '0.1'"] {
        change(later_or_unknown);
        a.assert_refused("first.bundle", "state", "written by version");
    }

    // The state of an earlier version is rebuilt, and a crash during that forgets no log.
    change("UPDATE audit SET verifier = '0.0.1/1'");
    a.assert_refused("second.bundle", "state", "pass the same bundle");
    let crashes = Crashes { state: a.path("state"), to_verify: Mutex::default() };
    a.open(&crashes).run(&logs, Coverage::All, EXPORT_SLACK_MS, |outcome| outcome.map(drop)).unwrap().unwrap();
    assert_eq!(*crashes.to_verify.lock().unwrap(), Some(a.bytes("late")), "all entries");
    for state in ["state.before", "state.during", "state"] {
        assert_eq!(findings("early", Some(state)).iter().map(is_rewritten).collect::<Vec<_>>(), [true; 3], "{state}");
        assert_eq!(a.verify("late", "first.bundle", Some(state)), full, "{state}");
    }

    fs::write(a.path("late/node-2/export.unfinished"), "").unwrap();
    a.assert_refused("first.bundle", "new", "was interrupted");
}
