//! Membership changes: which are allowed, which operator consents they need, and how `roster.toml` is edited.

use crate::common::bundle::{bundle, example, example_with};
use tally_domain::NodeName;
use tally_domain::dsse::SigningKey;
use tally_domain::quorum::{
    BadNodeAssignment, BadRosterChange, NodeAssignment, RosterChange, Tolerance, can_replace_lost_node,
    check_successor, consents, required_consenters, sync_sources,
};
use tally_domain::roster::{NodeRole, RosterNode};
use tally_policy::{BundleVerifyError, node_change, read_roster};
use tally_policy_tools::{with_nodes, with_nodes_and_voting};

fn name(seat: u8) -> NodeName {
    NodeName::parse(&format!("node-{seat}")).unwrap()
}

/// Machines 3, 13 and 23 are node-3. Nodes after that are witnesses.
fn machine(id: u8) -> RosterNode {
    let role = if id % 10 <= 3 { NodeRole::Signer } else { NodeRole::Witness };
    let voter = RosterNode::voter(name(id % 10), role, SigningKey::ed25519(&[id; 32]).verifying_key());
    RosterNode { address: format!("host-{id}:7001"), tls_spki_sha256: format!("{id:064x}"), ..voter }
}

fn next_roster(text: &str, ids: &[u8]) -> String {
    with_nodes(text, &ids.iter().map(|id| machine(*id)).collect::<Vec<_>>(), &[]).unwrap()
}

fn initial_roster(ids: &[u8]) -> String {
    let entry = |RosterNode { name, role, address, identity, tls_spki_sha256, .. }| {
        format!(
            "# of {name}\n[[node]]\ntls_spki_sha256 = '{tls_spki_sha256}'\nidentity = '{identity}'\nrole = '{}'\n\
             address = '{address}'\nname = '{name}'\n",
            role.as_str()
        )
    };
    format!("cluster = 'test'\n{}", ids.iter().map(|id| entry(machine(*id))).collect::<String>())
}

fn follows(before: &str, after: &str) -> Result<RosterChange, BadRosterChange> {
    check_successor(&read_roster(before).unwrap(), &read_roster(after).unwrap())
}

#[test]
fn roster_change_must_retain_enough_nodes_and_not_reuse_removed_names_or_keys() {
    let last = |steps: &[&[u8]]| {
        let before =
            steps[1..steps.len() - 1].iter().fold(initial_roster(steps[0]), |text, ids| next_roster(&text, ids));
        follows(&before, &next_roster(&before, steps[steps.len() - 1])).err()
    };
    assert_eq!(last(&[&[1, 2, 3], &[1, 2, 13], &[1, 12, 13]]), None);
    assert_eq!(last(&[&[1, 2, 3], &[1, 2], &[1, 2, 4]]), None);
    assert_eq!(last(&[&[1, 2, 3, 4, 5], &[1, 2, 13, 14, 5]]), None);
    assert_eq!(last(&[&[1, 2, 3], &[1, 12, 13]]), Some(BadRosterChange::TooFewStay { stay: 1, needed: 2 }));
    assert_eq!(
        last(&[&[1, 2, 3, 4], &[1, 2, 3], &[1, 2, 13]]),
        Some(BadRosterChange::TooFewStay { stay: 2, needed: 3 })
    );
    assert!(!can_replace_lost_node(&read_roster(&next_roster(&initial_roster(&[1, 2, 3, 4]), &[1, 2, 3])).unwrap()));
    assert_eq!(last(&[&[1, 2, 3], &[1, 2], &[1, 2, 13]]), Some(BadRosterChange::NameReused(name(3))));
    assert_eq!(last(&[&[1, 2, 3], &[1, 2, 13], &[1, 2, 3]]), Some(BadRosterChange::KeyReused(name(3))));
    let first = initial_roster(&[1, 2, 3]);
    let second = next_roster(&initial_roster(&[1, 2, 3]), &[1, 2, 13]);
    assert_eq!(follows(&first, &initial_roster(&[1, 2, 13])), Err(BadRosterChange::History));
    assert_eq!(follows(&second, &initial_roster(&[1, 2, 13])), Err(BadRosterChange::History));
    assert_eq!(follows(&second, &second.replace("faulty = 1", "faulty = 0")), Err(BadRosterChange::History));
    assert_eq!(follows(&first, &initial_roster(&[2, 1, 3])), Err(BadRosterChange::Order));
    let [old, new] = [3, 13].map(|id| machine(id).tls_spki_sha256);
    assert_eq!(follows(&first, &second.replace(&new, &old)), Err(BadRosterChange::KeyReused(name(3))));
    assert_eq!(follows(&first, &first.replace(&old, &new)), Err(BadRosterChange::NoTlsKeyKept(name(3))));
}

#[test]
fn new_machine_finds_its_sync_sources_in_any_later_roster() {
    let sync_quorum = |text: &str, seat| {
        sync_sources(&read_roster(text).unwrap(), &name(seat)).map(|q| (q.voters().len(), q.votes()))
    };
    let second = next_roster(&initial_roster(&[1, 2, 3]), &[1, 2, 13]);
    assert_eq!((sync_quorum(&second, 1), sync_quorum(&second, 3)), (None, Some((2, 2))));
    assert_eq!(
        sync_quorum(&next_roster(&second, &[1, 12, 13]), 3),
        Some((1, 2)),
        "losing a sync source does not lower the quorum"
    );
    assert_eq!(sync_quorum(&next_roster(&second, &[11, 12, 23]), 3), None, "a rebuilt cluster");
}

#[test]
fn new_keys_and_tolerances_need_operator_consent_and_exclude_unrelated_changes() {
    let first = initial_roster(&[1, 2, 3]);
    let required_consents = |before: &str, after: &str| -> Vec<String> {
        assert!(!follows(before, after).unwrap().is_empty());
        consents(&read_roster(before).unwrap(), &read_roster(after).unwrap()).iter().map(ToString::to_string).collect()
    };
    let seat = |id, tls| format!("--accept-node node-3={},{}", machine(id).identity, machine(tls).tls_spki_sha256);
    assert_eq!(required_consents(&first, &next_roster(&first, &[1, 2, 13])), [seat(13, 13)]);
    assert_eq!(required_consents(&first, &next_roster(&first, &[1, 2])), ["--accept-node node-3=none"]);
    assert_eq!(required_consents(&first, &first.replace("host-3", "elsewhere")), [seat(3, 3)]);
    let mut nodes = [1, 2, 3].map(machine);
    let voting =
        |text: &str, faulty, restored| with_nodes_and_voting(text, &nodes, Some(Tolerance { faulty, restored }), &[]);
    let weaker = voting(&first, 1, 0).unwrap();
    assert_eq!(required_consents(&first, &weaker), ["--accept-voting 1 0"]);
    assert_eq!(required_consents(&weaker, &voting(&weaker, 0, 1).unwrap()), ["--accept-voting 0 1"]);
    nodes[2].next_tls_spki_sha256 = Some(machine(13).tls_spki_sha256);
    let both = with_nodes(&first, &nodes, &[]).unwrap();
    assert_eq!((required_consents(&first, &both), required_consents(&both, &first)), (vec![seat(3, 13)], vec![]));

    let needed = |before: &str, after: &str| {
        required_consenters(&read_roster(before).unwrap(), &read_roster(after).unwrap()).votes()
    };
    let four = initial_roster(&[1, 2, 3, 4]);
    assert_eq!(
        [needed(&first, &both), needed(&both, &first), needed(&four, &next_roster(&four, &[1, 2, 3, 4, 5]))],
        [0, 1, 3]
    );
    let signers = four.replace("witness", "signer");
    let demoted = required_consents(&signers, &next_roster(&signers, &[1, 2, 3, 4]));
    assert!(demoted[0].ends_with(",witness") && demoted[1] == "--accept-voting 1 0", "{demoted:?}");

    let old = bundle(&example());
    let nodes = [old.roster().nodes.clone(), vec![machine(9)]].concat();
    let joined = with_nodes(str::from_utf8(&example()["roster.toml"]).unwrap(), &nodes, &[]).unwrap();
    assert_eq!(node_change(&old, &bundle(&example_with("roster.toml", &joined))).unwrap().added, [name(9)].into());
    let more = bundle(&example_with("roster.toml", &joined.replace("\"acme\"", "\"other\"")));
    assert!(matches!(node_change(&old, &more), Err(BundleVerifyError::MixedNodeChange { .. })));
}

#[test]
fn edits_tolerate_editor_formatting_and_corrupt_files_never_crash_the_parsers() {
    let first = initial_roster(&[1, 2, 3, 4]);
    let clean = next_roster(&first, &[11, 2, 3, 5]);
    assert!(clean.contains("# of node-2\n[[node]]\ntls_spki_sha256 = '"), "{clean}");
    for saved in [format!("\u{feff}{first}"), first.replace('\n', "\r\n"), first.trim_end().replace('\n', " # é\n  ")]
    {
        assert_eq!(read_roster(&next_roster(&saved, &[11, 2, 3, 5])).unwrap(), read_roster(&clean).unwrap());
    }
    let keys = format!("{},{}", machine(3).identity, machine(3).tls_spki_sha256);
    let typed = format!(" node-3 = {} \r\n", keys.to_uppercase().replace('0', "0 "));
    assert_eq!(typed.parse::<NodeAssignment>().unwrap().to_string(), format!("node-3={keys}"));
    assert_eq!(format!("node-3={}", machine(3).identity).parse::<NodeAssignment>(), Err(BadNodeAssignment::Form));
    (0..keys.len()).for_each(|end| assert!(format!("node-3={}", &keys[..end]).parse::<NodeAssignment>().is_err()));
    let nodes = [1, 2, 13].map(machine);
    for at in (0..clean.len()).step_by(3) {
        if let Ok(edited) = with_nodes(&[&clean[..at], &clean[at + 1..]].concat(), &nodes, &[]) {
            assert_eq!(read_roster(&edited).unwrap().nodes.len(), 3);
        }
    }
}
