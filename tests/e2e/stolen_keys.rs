//! Follows docs/runbooks/stolen-keys.md. An auditor and a client lose access immediately, even on an open connection
//! and watch stream.

use crate::harness::admins::{self, *};
use crate::harness::approvers::poll_request;
use crate::harness::certs::write_secret;
use crate::harness::cluster::{Cluster, bundle_toml};
use crate::harness::programs;
use crate::harness::requests::*;
use crate::streams::Watcher;
use serde_json::Value;
use std::process::Command;
use tally_domain::Reason;

/// An admin's working directory. `policy/` holds the files of the active bundle, and `active.bundle` is its signed
/// form.
struct AdminDir<'a>(&'a Cluster);

impl AdminDir<'_> {
    fn of<'a>(cluster: &'a Cluster, first: &TestBundle) -> AdminDir<'a> {
        let dir = cluster.dir.path();
        std::fs::copy(dir.join("first.bundle"), dir.join("active.bundle")).unwrap();
        std::fs::write(dir.join("policy/roster.toml"), &first.files["roster.toml"]).unwrap();
        for (name, seed) in [("alice.key", ALICE), ("carol.key", CAROL)] {
            write_secret(&dir.join(name), format!("ed25519:{}\n", hex::encode([seed; 32])).as_bytes());
        }
        AdminDir(cluster)
    }

    fn tally(&self, args: &str) -> Value {
        let program = programs::path("tally");
        let mut command = Command::new(program);
        command.current_dir(self.0.dir.path()).env("TALLY_PROFILE", self.0.dir.path().join("payouts-1/profile.toml"));
        let output = command.args(args.split(' ')).arg("--json").output().unwrap();
        assert!(output.status.success(), "{args}: {}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Edits the file, then signs and proposes the bundle as the manual describes. Returns the diff and the result of
    /// the proposal.
    fn change(&self, version: u64, file: &str, from: &str, to: &str) -> (Value, Value) {
        let dir = self.0.dir.path();
        let text = std::fs::read_to_string(dir.join("policy").join(file)).unwrap();
        assert!(text.contains(from), "{file} has no {from}:\n{text}");
        std::fs::write(dir.join("policy").join(file), text.replace(from, to)).unwrap();
        std::fs::write(dir.join("policy/bundle.toml"), bundle_toml(version)).unwrap();
        let mut diff = self.tally("policy diff ACTIVE policy");
        let review = diff.as_object_mut().unwrap().remove("review").unwrap();
        self.tally("policy sign policy --previous active.bundle --key alice.key --out next.bundle");
        let signed = self.tally("policy sign policy --previous active.bundle --key carol.key --out next.bundle");
        assert_eq!((&signed["missing"], &signed["diff"]), (&0.into(), &diff));
        let proposed = self.tally("policy propose next.bundle");
        assert_eq!((&signed["review"], &proposed["review"]), (&review, &review));
        std::fs::rename(dir.join("next.bundle"), dir.join("active.bundle")).unwrap();
        (diff, proposed)
    }
}

/// A client's entry in `roster.toml`.
pub fn entry_of(roster: &str, client: &str) -> String {
    let entry = roster.split("[[client]]").find(|entry| entry.contains(&format!("id = \"{client}\""))).unwrap();
    format!("[[client]]{}", entry.split("[[admin]]").next().unwrap())
}

/// The changes of a diff as `item: words`.
fn diff_lines(diff: &Value) -> Vec<String> {
    let text = |change: &Value, field: &str| change[field].as_str().unwrap().to_owned();
    let changes = diff["changes"].as_array().unwrap().iter();
    changes.map(|change| format!("{}: {}", text(change, "item"), text(change, "words"))).collect()
}

async fn wait_active(cluster: &Cluster, version: u64) {
    for i in 0..3 {
        let has_it = async |c: tally_client::Client| (c.policy().await.unwrap().version == version).then_some(());
        poll_request(cluster, i, &format!("activates version {version}"), has_it).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stolen_client_or_auditor_credentials_are_revoked_immediately() {
    let (cluster, first) = admins::start().await;
    let admin_dir = AdminDir::of(&cluster, &first);
    create_fast(&cluster.at(0)).await;
    // Adding an auditor is time-locked, because an auditor can read all logs.
    let (_, proposed) = admin_dir.change(2, "roster.toml", "groups = []", "groups = [\"auditors\"]");
    assert_eq!(proposed["state"], "waiting", "{proposed}");
    wait_active(&cluster, 2).await;
    let thief = cluster.client_at("reader", 1);
    let size = thief.checkpoint().await.unwrap().size;
    thief.read_log(size, |_| ()).await.unwrap();
    let watcher = Watcher::start(&thief, "").await;

    // The client loses access to the audit logs on its open connection, but keeps ordinary tenant access.
    let (diff, proposed) = admin_dir.change(3, "roster.toml", "groups = [\"auditors\"]", "groups = []");
    assert_eq!(diff_lines(&diff), ["reader: the client leaves group auditors"]);
    assert_eq!((&diff["at_once"], &proposed["state"]), (&true.into(), &"active".into()), "{proposed}");
    wait_active(&cluster, 3).await;
    assert_eq!(reason(thief.checkpoint().await), Reason::Acl);
    assert_eq!(reason(thief.read_log(size, |_| ()).await), Reason::Acl);
    let seen = cluster.at(1).seal(message_params("still watched")).unwrap();
    cluster.at(1).sign(&seen).await.unwrap();
    watcher.until(|reported| reported.iter().any(|request| request.request_id == seen.request_id())).await;

    // Removing the client ends its watch stream, and its calls are rejected.
    let roster = std::fs::read_to_string(cluster.dir.path().join("policy/roster.toml")).unwrap();
    let entry = entry_of(&roster, "reader");
    let (diff, proposed) = admin_dir.change(4, "roster.toml", &entry, "");
    assert_eq!(diff_lines(&diff), ["reader: the client is removed (tenant acme, groups none)"]);
    assert_eq!((&diff["at_once"], &proposed["state"]), (&true.into(), &"active".into()), "{proposed}");
    assert_eq!(reason(watcher.wait_closed().await), Reason::UnknownClient);
    wait_active(&cluster, 4).await;
    assert_eq!(reason(thief.policy().await), Reason::UnknownClient);

    // A client that may freeze and veto loses its other rights immediately. Its full removal is time-locked, and it
    // cannot veto that.
    let stop = "@id(\"stop-payouts-2\")\nforbid (principal == Client::\"payouts-2\", action, resource)\n\
                unless { action in [Action::\"freeze\", Action::\"veto_policy\"] };\n\n@id(\"raw\")";
    let stolen = cluster.client("payouts-2");
    sign(&stolen, message_params("before")).await.unwrap();
    let (_, proposed) = admin_dir.change(5, "policy.cedar", "@id(\"raw\")", stop);
    assert_eq!(proposed["state"], "active", "{proposed}");
    wait_active(&cluster, 5).await;
    assert_eq!(reason(sign(&stolen, message_params("after")).await), Reason::PolicyDenied);
    let roster = std::fs::read_to_string(cluster.dir.path().join("policy/roster.toml")).unwrap();
    let entry = entry_of(&roster, "payouts-2");
    let keys = entry.lines().find(|line| line.starts_with("tls_spki_sha256")).unwrap();
    let (diff, proposed) = admin_dir.change(6, "roster.toml", keys, "tls_spki_sha256 = []");
    assert_eq!((&diff["at_once"], &proposed["state"]), (&false.into(), &"waiting".into()), "{proposed}");
    assert_eq!(diff["split"]["stop"][0]["client"], "payouts-2");
    let name = stolen.policy_history().await.unwrap().into_iter().find(|p| p.name.version == 6).unwrap().name;
    let veto = stolen.seal(tally_client::RequestParams::veto_policy(name).unwrap()).unwrap();
    assert_eq!(reason(stolen.veto(&veto).await), Reason::PolicyDenied);
    wait_active(&cluster, 6).await;
    assert_eq!(reason(stolen.policy().await), Reason::UnknownClient);
    // The audit logs record all of this and pass verification.
    admin_dir.tally("audit export --out logs");
    admin_dir.tally("audit verify logs --bundle first.bundle");
}
