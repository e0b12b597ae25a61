//! The TPM quotes in the first node's log, and the auditor's pins. Only the recording needs a TPM.

use super::record::save;
use super::{assert_prints, read, saved, write};
use crate::harness::cluster::Cluster;
use crate::harness::tpm::Tpm;

const CONFIG: &str = "node-1/node.toml";
const VERIFY: &str = "tally audit verify logs --bundle first.bundle --tpm-pins";

/// The node has started once without a TPM.
pub fn attach(cluster: &Cluster, tpm: &Tpm) {
    tpm.attach(&cluster.file(CONFIG));
    write(cluster, "pins.toml", tpm.pins(&cluster.file("policy/roster.toml")) + "first_start = 2\n");
}

pub fn record_audit_and_detach(cluster: &Cluster) {
    save(cluster, "attested", &format!("{VERIFY} pins.toml"));

    let config = String::from_utf8(read(cluster, CONFIG)).unwrap();
    let without_tpm: String = config.split_inclusive('\n').filter(|line| !line.starts_with("tpm = ")).collect();
    write(cluster, CONFIG, without_tpm);
}

pub fn quotes_verify(cluster: &Cluster) {
    let report = cluster.run_json(0, &format!("{VERIFY} pins.toml"));
    let attested = &report["tpm_quotes"][0]["attested"];
    assert!(attested.as_u64() > Some(0), "{report}");
    assert_eq!(*attested, saved(cluster, "attested")["tpm_quotes"][0]["attested"]);

    // A register that has measured nothing is zero.
    let pins = String::from_utf8(read(cluster, "pins.toml")).unwrap();
    write(cluster, "other-pins.toml", pins.replace("\n11 = '0", "\n11 = '1"));
    assert_prints(cluster, 1, &format!("{VERIFY} other-pins.toml"), "shows no allowed measurement");
}
