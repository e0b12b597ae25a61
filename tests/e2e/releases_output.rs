//! Compatibility of `tally --json` output. Every field that the last release's CLI prints against its own nodes must
//! also appear against current nodes. The current CLI must print it against both.

use crate::harness::cluster::Cluster;
use crate::harness::programs;
use crate::harness::released::{Fixtures, program};
use crate::harness::requests::usdc;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

/// Exit code, arguments, standard input.
type Call = (i32, &'static str, &'static str);

/// The calls to compare. Created objects have the run's name in their names.
const CALLS: &[Call] = &[
    (0, "key create k-{run} --scheme ed25519 --threshold 2 --of 3", ""),
    (0, "key list", ""),
    (0, "key show hot", ""),
    (0, "key show jwt", ""),
    (1, "key show nobody", ""),
    (0, "key address hot --path m/0/1", ""),
    (0, "key export jwt --format jwk", ""),
    (0, "key csr jwt --subject CN=payments", ""),
    (0, "freeze --key k-{run}", ""),
    (0, "unfreeze --key k-{run}", ""),
    (0, "key refresh k-{run}", ""),
    (0, "key reshare k-{run} --threshold 3 --nodes node-1,node-2,node-3 --dry-run", ""),
    (0, "key retire k-{run} --yes", ""),
    (0, "key destroy k-{run} --yes", ""),
    (0, "sign fast --message text", ""),
    (3, "batch hot too-much", ""),
    (1, "sign hot --message text", ""),
    (3, "sign hot --evm-tx too-much", ""),
    (4, "sign board --message text --valid-for 1h", ""),
    (2, "sign hot", ""),
    (0, "wrap create w-{run}", ""),
    (0, "wrap rotate w-{run}", ""),
    (0, "wrap disable w-{run} --version 1", ""),
    (0, "wrap enable w-{run} --version 1", ""),
    (0, "wrap show w-{run}", ""),
    (0, "wrap list", ""),
    (0, "wrap generate vault --context app=ledger", ""),
    (0, "wrap wrap vault --context app=ledger --in text --out wrapped-{run}", ""),
    (0, "wrap rewrap vault --context app=ledger --in wrapped-{run}", ""),
    (0, "wrap unwrap vault --context app=ledger --in wrapped-{run} --plaintext-out plain-{run}", ""),
    (0, "domain create d-{run}", ""),
    (0, "domain show d-{run}", ""),
    (0, "domain list", ""),
    (0, "domain suspend d-{run}", ""),
    (0, "domain resume d-{run}", ""),
    (0, "token create --domain fast-cards", "4111111111111111"),
    (0, "token search --domain fast-cards", "4111111111111111"),
    (0, "token show --domain fast-cards {token}", ""),
    (0, "token reveal --domain fast-cards {token} --full --purpose refund", ""),
    (0, "token suspend --domain fast-cards {token}", ""),
    (0, "token resume --domain fast-cards {token}", ""),
    (0, "approvals", ""),
    (0, "request list --limit 500", ""),
    (0, "request show {request}", ""),
    (0, "report --since 1d", ""),
    (0, "events --since beginning", ""),
    (0, "request proof {request} --out proof-{run} --proof-wait 2m", ""),
    (0, "audit proof proof-{run} --bundle first.bundle", ""),
    (0, "policy explain {request}", ""),
    (0, "policy show --active", ""),
    (0, "policy history", ""),
    (0, "policy limits", ""),
    (3, "policy simulate hot --evm-tx too-much", ""),
    (0, "policy replay policy", ""),
    (0, "audit export --out logs-{run}", ""),
    (0, "audit verify --bundle first.bundle logs-{run}", ""),
    (0, "node status", ""),
    (0, "hsm status", ""),
    (1, "recovery status", ""),
];

/// Calls that contact no node, and so need to run only once. `{drafted}` is a bundle that the release's CLI has
/// written.
const OFFLINE_CALLS: [Call; 6] = [
    (0, "policy check policy", ""),
    (0, "policy show policy", ""),
    (0, "policy init p-{run}", ""),
    (0, "policy check {drafted}", ""),
    (0, "policy test {drafted}", ""),
    (0, "man man-{run}", ""),
];

/// For each call, the paths of the JSON members and the types of their values.
pub type Output = BTreeMap<&'static str, BTreeSet<String>>;

/// Runs each call, and returns the shape of its output.
fn output(
    calls: &[Call],
    program: &Path,
    (label, phase): (&str, &str),
    cluster: &Cluster,
    created: &Fixtures,
) -> Output {
    let dir = cluster.dir.path();
    let run = format!("{label}-{phase}");
    let drafted = format!("p-old-{phase}");
    std::fs::write(dir.join("text"), "said by a program").unwrap();
    std::fs::write(dir.join("too-much"), hex::encode(usdc(1, 9, 5_000_000_000))).unwrap();
    let mut output = Output::new();
    let mut wrong = Vec::new();
    for (exit, call, input) in calls.iter().copied() {
        let args = call.replace("{run}", &run).replace("{drafted}", &drafted);
        let args = args.replace("{token}", created.cards[0].1.as_str()).replace("{request}", &created.request);
        let mut command = Command::new(program);
        command.arg("--json").args(args.split(' ')).current_dir(dir).env("TALLY_PROFILE", "payouts-1/profile.toml");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // A program that reads nothing may have ended.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        let done = child.wait_with_output().unwrap();
        let text = String::from_utf8(done.stdout).unwrap();
        let output_text = String::from_utf8_lossy(&done.stderr);
        if done.status.code() != Some(exit) {
            wrong.push(format!("{run}: {args}: {:?}, not {exit}: {text}{output_text}", done.status.code()));
        }
        let mut members = BTreeSet::new();
        // `tally events` prints one document on each line.
        for document in serde_json::Deserializer::from_str(&text).into_iter::<Value>() {
            read(&document.unwrap(), "", &mut members);
        }
        output.insert(call, members);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    output
}

fn read(value: &Value, path: &str, members: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => return,
        Value::Bool(_) => "a truth",
        Value::Number(_) => "a number",
        Value::String(_) => "text",
        Value::Array(all) => {
            all.iter().for_each(|one| read(one, &format!("{path}[]"), members));
            "a list"
        }
        Value::Object(all) => {
            // Record a member's presence even if its value is null.
            members.extend(all.keys().map(|name| format!("{path}.{name} is there")));
            all.iter().for_each(|(name, one)| read(one, &format!("{path}.{name}"), members));
            "an object"
        }
    };
    members.insert(format!("{path} is {kind}"));
}

/// Runs both CLIs and compares their output with `released`. If that is `None`, the baseline is the released CLI's
/// output against the running nodes.
pub fn assert_compatible(cluster: &Cluster, created: &Fixtures, phase: &str, released: Option<&Output>) -> Output {
    let calls = if released.is_some() { CALLS.to_vec() } else { [CALLS, &OFFLINE_CALLS].concat() };
    let old = output(&calls, &program("tally"), ("old", phase), cluster, created);
    let new = output(&calls, &programs::path("tally"), ("new", phase), cluster, created);
    let released = released.unwrap_or(&old);
    for (label, now) in [("the release's program", &old), ("today's program", &new)] {
        for (call, members) in now {
            let gone: Vec<_> = released[call].difference(members).collect();
            assert!(gone.is_empty(), "{phase}: {label} no longer prints, for `{call}`: {gone:#?}");
        }
    }
    old
}
