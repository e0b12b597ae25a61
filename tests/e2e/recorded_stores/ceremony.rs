//! The transcript of the shipped ceremony `new-key`, which creates the key `cold`.

use super::record::{command, command_line, output, save};
use super::{assert_prints, saved, text, write};
use crate::harness::cluster::Cluster;
use crate::harness::custody::{backup_dir, recovery_share_args};
use crate::harness::states::wait_key_active;

/// The recovery shares of each node that have a custodian.
const PARTS: [usize; 2] = [1, 3];

fn operator(node: usize) -> String {
    format!("operator-{}", node + 1)
}

fn custodian(node: usize, part: usize) -> String {
    format!("custodian-{}-{part}", node + 1)
}

pub async fn record(cluster: &Cluster) {
    command(cluster, "tally ceremony init new-key ceremony");
    let people = enrol_people(cluster);
    let all_sign = |record: &str| {
        for person in people.iter().filter(|person| *person != "ada") {
            command(cluster, &format!("tally ceremony sign transcript {record} --key ceremony/{person}.key --yes"));
        }
    };
    let inputs = "--script ceremony/script.toml --people ceremony/people.toml";
    command(cluster, &format!("tally ceremony open transcript {inputs} --name cold --key ceremony/ada.key"));
    all_sign("opening");
    step(cluster, "ada", "begin --field location=office");
    (0..3).for_each(|i| inspect_node(cluster, i));
    step(cluster, "ada", "create");
    for i in 0..3 {
        wait_key_active(cluster, i, "cold").await;
    }
    cluster.wait_for_share_backups().await;
    step(cluster, "ada", "backup");
    (0..3).for_each(|i| drill(cluster, i));
    step(cluster, "ada", "trial");
    command(cluster, "tally ceremony close transcript --key ceremony/ada.key");
    all_sign("closing");
    assert_eq!(save(cluster, "ceremony", "tally ceremony next transcript")["phase"], "closed");
}

/// Writes the participants' keys and `people.toml`. Returns their names.
fn enrol_people(cluster: &Cluster) -> Vec<String> {
    let mut seats = vec![("ada".to_owned(), "administrator".to_owned()), ("wendy".into(), "witness".into())];
    for (i, node) in cluster.nodes.iter().enumerate() {
        seats.push((operator(i), format!("operator:{}", node.name)));
        seats.extend(PARTS.map(|part| (custodian(i, part), format!("custodian:{}", node.name))));
    }
    let mut people = String::new();
    for (name, role) in &seats {
        command(cluster, &format!("tally keyfile new ceremony/{name}.key"));
        let shown = command(cluster, &format!("tally keyfile show ceremony/{name}.key"));
        let key = shown.trim();
        people += &format!("[[person]]\nname = '{name}'\nfull_name = '{name}'\nkey = '{key}'\nroles = ['{role}']\n");
    }
    write(cluster, "ceremony/people.toml", people);
    seats.into_iter().map(|(name, _)| name).collect()
}

#[track_caller]
fn step(cluster: &Cluster, person: &str, arguments: &str) {
    command(cluster, &format!("tally ceremony step transcript {arguments} --key ceremony/{person}.key"));
}

/// The steps of one node before the key is created.
fn inspect_node(cluster: &Cluster, i: usize) {
    let node = &cluster.nodes[i];
    let name = &node.name;
    let program = format!("tally ceremony step transcript program --key ceremony/{}.key --file", operator(i));
    output(command_line(cluster, &program).arg(&node.program));
    let mut doctor = command_line(cluster, &format!("tally hsm doctor --json --hsm-label {}", node.hsm.label));
    doctor.arg("--module").arg(&node.hsm.module).arg("--pin-file").arg(&node.hsm.pin_file);
    write(cluster, "report.json", output(doctor.env(node.hsm.env.0, &node.hsm.env.1)));
    step(cluster, &operator(i), "hsm --file report.json");
    step(cluster, &operator(i), &format!("recovery-key --file {name}.pem"));
    for part in PARTS {
        let check = format!("tally-recover check-share --recovery-key {name}.pem --recovery-share {name}.part-{part}");
        save(cluster, "report", &check);
        step(cluster, &custodian(i, part), "recovery-share --file report.json");
    }
}

fn drill(cluster: &Cluster, i: usize) {
    save(cluster, "report", &format!("tally-recover drill {} {}", backup_dir(i), recovery_share_args(i)));
    step(cluster, &operator(i), "drill --file report.json");
    for part in PARTS {
        step(cluster, &custodian(i, part), &format!("seal --field bag-number=B{i}-{part}"));
    }
}

/// The key's complete entry for `ceremonies.toml`.
pub fn bundle_entry(cluster: &Cluster) -> String {
    text(&saved(cluster, "ceremony"), "ceremonies_toml").into()
}

pub fn transcript_verifies(cluster: &Cluster) {
    let verify = "tally ceremony verify transcript --logs logs --bundle first.bundle";
    assert_prints(cluster, 0, verify, "the drill's report lists the backup file");
    let state = cluster.run_json(0, "tally ceremony next transcript");
    assert_eq!(state["transcript"], text(&saved(cluster, "ceremony"), "transcript"));
}

/// The nodes compute the same identity for the key as the release, whose bundle names it.
pub fn key_is_released(cluster: &Cluster) {
    assert_eq!(cluster.run_json(0, "tally key show cold")["ceremony"], "closed");
}
