//! The data that a new machine accepts from its sync sources, and the harm that a malicious source can do.

use super::{WINDOW_MS, activate, limited, n, replace, run_only, submit};
use crate::{THREE_OF_FIVE, TWO_OF_THREE};
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::cell::RefCell;
use tally_domain::approval::Verdict;
use tally_domain::inherited::{InheritedRequest, RejectionOrCancellation};
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_domain::reservation::horizon_ms;
use tally_domain::{
    ApproverName, Digest, Epoch, Incarnation, KeyName, NodeName, Reason, RequestId, Scope, Tenant, Threshold,
};
use tally_signer::boot::UncertifiedBootKey;
use tally_signer::state_sync::page::{KeyEntry, Page};
use tally_sim::world::identity;
use tally_sim::{Cluster, Faults, Genesis};

/// A key record as sent in state sync, signed by the original machines of all its participants.
fn certified(record: &KeyRecord) -> KeyEntry {
    let sign = |node: &NodeName| {
        let boot = UncertifiedBootKey::new(record.cluster.clone(), node.clone(), Incarnation(1), &[1; 32]);
        let identity_key = identity(node);
        let signature = identity_key.sign(&boot.to_sign());
        let boot = boot.certify(identity_key.verifying_key().to_string(), signature);
        record.sign(boot.key(), boot.cert())
    };
    let certificate = KeyCertificate { signed_records: record.participants.iter().map(sign).collect() }.encode_to_vec();
    KeyEntry { name: record.name.to_string(), record: record.to_bytes(), certificate, intent: Vec::new() }
}

/// Returns the records that the new node 3 accepts if these sync sources send these entries in place of the key.
fn accepted_records(genesis: &Genesis, reported: &[(u8, Option<&KeyEntry>)]) -> Vec<Vec<u8>> {
    let mut cluster = Cluster::new(genesis, 1, Faults::NONE);
    for (sync_source, name) in reported.iter().map(|(sync_source, name)| (n(*sync_source), name.cloned())) {
        cluster.falsify_pages(&sync_source, move |page| {
            page.names = page.names.iter().flat_map(|_| name.clone()).collect()
        });
    }
    replace(&mut cluster, 3);
    cluster.journal(&n(3)).keys().map(|(_, key)| key.record).collect()
}

#[test]
fn malicious_node_with_the_lost_hsm_cannot_plant_or_hide_a_key_record() {
    let record = &TWO_OF_THREE.created.record;
    let forged = KeyRecord {
        epoch: Epoch(9),
        threshold: Threshold::new(2, 2).unwrap(),
        participants: vec![n(1), n(3)],
        public_shares: record.public_shares[..2].to_vec(),
        ..record.clone()
    };
    let unsigned = KeyEntry { record: forged.to_bytes(), ..certified(record) };
    let invented = certified(&KeyRecord { name: KeyName::parse("other").unwrap(), ..forged.clone() });
    for entry in [None, Some(&unsigned), Some(&invented)] {
        assert_eq!(accepted_records(&TWO_OF_THREE, &[(1, entry)]), [record.to_bytes()]);
    }
    // If two sources contradict each other, neither record is accepted.
    assert!(accepted_records(&TWO_OF_THREE, &[(1, Some(&certified(&forged)))]).is_empty());
}

#[test]
fn key_record_of_an_older_epoch_is_rejected() {
    let next = |genesis: &Genesis| certified(&KeyRecord { epoch: Epoch(2), ..genesis.created.record.clone() });
    let new = next(&THREE_OF_FIVE);
    assert_eq!(accepted_records(&THREE_OF_FIVE, &[2, 4, 5].map(|sync_source| (sync_source, Some(&new)))), [new.record]);
    assert!(accepted_records(&TWO_OF_THREE, &[(2, Some(&next(&TWO_OF_THREE)))]).is_empty());
}

#[test]
fn malicious_sync_source_blocks_a_limit_for_at_most_one_window() {
    let genesis = limited(0, 18);
    let mut cluster = Cluster::new(&genesis, 1, Faults::NONE);
    submit(&mut cluster, &[2, 1, 3], &genesis.world.message_request(1, "nine byte")).unwrap();
    cluster.falsify_pages(&n(1), |page| {
        page.reservations.iter_mut().for_each(|reservation| reservation.last_ms = u64::MAX);
        page.buckets.iter_mut().for_each(|bucket| bucket.pruned_before_ms = u64::MAX);
    });
    replace(&mut cluster, 3);
    cluster.install_share(&n(3), &genesis);
    assert!(submit(&mut cluster, &[2, 1, 3], &genesis.world.message_request(2, "nine byte")).is_err());
    cluster.skip_to(cluster.now().plus(horizon_ms(WINDOW_MS) + 10_000));
    submit(&mut cluster, &[2, 1, 3], &genesis.world.message_request(3, "all eighteen bytes")).unwrap();
}

#[test]
fn rejections_and_freezes_survive_replacements_and_a_forged_rejection_names_no_approver() {
    let world = &TWO_OF_THREE.world;
    let mut cluster = Cluster::new(&TWO_OF_THREE, 1, Faults::NONE);
    let request = world.message_request_needing_approval(1, "pay");
    let tenant = Tenant::parse("acme").unwrap();
    assert_eq!(submit(&mut cluster, &[2], &request), Err(Reason::ApprovalsRequired));
    let rejection = world.sign_verdict(&TWO_OF_THREE.created.record, &request, ("bob", Verdict::Reject), "bob");
    cluster.submit_verdict(&n(2), &request, &rejection);
    cluster.run();
    cluster.freeze(&n(2), &world.freeze(2, &Scope::All));
    cluster.run();
    let objection = Some(RejectionOrCancellation {
        rejected_by: ApproverName::parse("bob").ok(),
        envelope: rejection.encode_to_vec(),
    });
    let other = InheritedRequest::new(tenant.clone(), RequestId([3; 16]), Digest([3; 32]));
    let forged = InheritedRequest { objection: objection.clone(), ..other.clone() }.to_bytes();
    cluster.falsify_pages(&n(1), move |page| page.requests = vec![forged.clone()]);
    replace(&mut cluster, 3);
    replace(&mut cluster, 2);
    let new = cluster.journal(&n(2));
    assert_eq!(new.inherited(&(tenant.clone(), RequestId([1; 16]))).unwrap().objection, objection);
    assert_eq!(new.inherited(&(tenant, other.request)), Some(&other.bar_all_intents()));
    assert_eq!(submit(&mut cluster, &[2, 1], &world.message_request(4, "text")), Err(Reason::Frozen));
}

#[test]
fn syncing_node_is_not_a_sync_source_and_clock_skew_delays_state_sync() {
    let mut cluster = Cluster::new(&TWO_OF_THREE, 1, Faults::NONE);
    [4, 5].into_iter().for_each(|joiner| cluster.assign_machine(&n(joiner)).unwrap());
    activate(&mut cluster);
    // Three of the four earlier nodes would be a quorum, but first a signer is missing, and then a signer's clock is
    // wrong.
    assert!(cluster.sync_state(&n(4)));
    run_only(&mut cluster, &[1, 2, 4, 5]);
    assert!(!cluster.sync_state(&n(5)));
    cluster.heal(None);
    cluster.set_clock_ahead(&n(3), 3_600_000);
    assert!(!cluster.sync_state(&n(5)));
    // The next machine needs four of five sources, and the other witness is unreachable.
    cluster.assign_machine(&n(6)).unwrap();
    activate(&mut cluster);
    run_only(&mut cluster, &[1, 2, 3, 5, 6]);
    assert!(!cluster.sync_state(&n(6)));
    assert!(cluster.sync_state(&n(5)) && cluster.sync_state(&n(6)));
}

#[test]
fn corrupted_sync_pages_cannot_undo_data_from_an_honest_source() {
    let genesis = limited(0, 18);
    let mut cluster = Cluster::new(&genesis, 1, Faults::NONE);
    let requests = [1, 2].map(|id| genesis.world.message_request(id, "nine byte"));
    submit(&mut cluster, &[2, 1, 3], &requests[0]).unwrap();
    cluster.assign_machine(&n(3)).unwrap();
    activate(&mut cluster);
    let empty = cluster.copy_disk(&n(3));
    let rng = RefCell::new(StdRng::seed_from_u64(1));
    cluster.falsify_pages(&n(1), move |page| {
        let mut bytes = page.encode_to_vec();
        let mut rng = rng.borrow_mut();
        let at = rng.random_range(0..bytes.len() + 200);
        bytes.get_mut(at).into_iter().for_each(|byte| *byte = rng.random());
        *page = Page::decode(bytes.as_slice()).unwrap_or_default();
    });
    let mut synced = 0;
    for _ in 0..200 {
        cluster.restore(&n(3), empty.clone());
        synced += u32::from(cluster.sync_state(&n(3)));
        let new = cluster.journal(&n(3));
        assert!(new.inherited(&(Tenant::parse("acme").unwrap(), RequestId([1; 16]))).unwrap().completed);
        assert!(new.keys().all(|(_, key)| key.record == genesis.created.record.to_bytes()));
    }
    assert!((1..200).contains(&synced), "{synced}");
    assert_eq!(cluster.history.violations, [""; 0]);
}
