//! Has the release's `tally` pack and sign the bundles of a recording. The harness would use the current code.

use super::record::{command_line, output};
use crate::harness::admins::{self, ALICE, BOB, DAY_MS, TestBundle};
use crate::harness::certs::write_secret;
use crate::harness::cluster::Cluster;
use crate::harness::recorded::replace;
use crate::harness::{programs, released};
use tally_policy::Files;

/// The options with which enough admins sign.
pub const ADMINS: &str = "--key alice.key --key bob.key";

/// Writes the admins' keys and `first.bundle`, and pins it at every node.
pub fn sign_first(cluster: &Cluster, age_ms: u64) -> TestBundle {
    for (file, seed) in [("alice.key", ALICE), ("bob.key", BOB)] {
        write_secret(&cluster.file(file), format!("ed25519:{}\n", hex::encode([seed; 32])).as_bytes());
    }

    let template = admins::sign_first(cluster, DAY_MS);
    std::fs::remove_file(cluster.file("first.bundle")).unwrap();
    let first = sign(cluster, &template.files, 1, age_ms, ADMINS);

    for node in &cluster.nodes {
        replace(&node.dir.join("node.toml"), &template.digest().to_string(), &first.digest().to_string());
    }
    first
}

/// Writes the bundle with this version, as if the admins had signed it `age_ms` ago.
pub fn sign(cluster: &Cluster, files: &Files, version: u64, age_ms: u64, options: &str) -> TestBundle {
    let draft = tempfile::tempdir().unwrap();
    let files = tally_policy_tools::renewal::files(files.clone(), version).unwrap();
    tally_cli_support::bundle::create(draft.path(), &files).unwrap();

    let out = file_name(version);
    let mut command = command_line(cluster, &format!("tally policy sign --out {out} {options}"));
    command.arg(draft.path());
    if version > 1 {
        command.args(["--previous", &file_name(version - 1)]);
    }
    command.env("LD_PRELOAD", programs::libfaketime());
    command.env("FAKETIME", format!("-{}", age_ms / 1_000)).env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    output(&mut command);

    let signed = TestBundle::read(&cluster.file(&out));
    assert_eq!(signed.bundle.edition().number(), released::edition());
    signed
}

fn file_name(version: u64) -> String {
    if version == 1 { "first.bundle".into() } else { format!("{version}.bundle") }
}
