//! The data that a new machine accepts from its sync sources, and the harm that a malicious source can do.

use super::{WINDOW_MS, activate, ask, limited, n, only, replace};
use crate::{THREE_OF_FIVE, TWO_OF_THREE};
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::cell::RefCell;
use tally_domain::approval::Verdict;
use tally_domain::bound::{BoundRequest, Objection};
use tally_domain::claim::horizon_ms;
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_domain::{
    Digest, Epoch, Incarnation, KeyName, NodeName, PersonName, Reason, RequestId, Scope, Tenant, Threshold,
};
use tally_signer::boot::Uncertified;
use tally_signer::hand_over::page::{Name, Page};
use tally_sim::world::identity;
use tally_sim::{Cluster, Faults, Genesis};

/// A key record as sent in state sync, signed by the original machines of all its participants.
fn certified(record: &KeyRecord) -> Name {
    let sign = |node: &NodeName| {
        let (boot, token) =
            (Uncertified::new(record.cluster.clone(), node.clone(), Incarnation(1), &[1; 32]), identity(node));
        let signature = token.sign(&boot.to_sign());
        let boot = boot.certified(token.verifying_key().to_string(), signature);
        record.sign(boot.key(), boot.cert())
    };
    let certificate = KeyCertificate { statements: record.participants.iter().map(sign).collect() }.encode_to_vec();
    Name { name: record.name.to_string(), record: record.to_bytes(), certificate, intent: Vec::new() }
}

/// Returns the records that the new node 3 accepts if these sync sources send these entries in place of the key.
fn believed(genesis: &Genesis, told: &[(u8, Option<&Name>)]) -> Vec<Vec<u8>> {
    let mut cluster = Cluster::new(genesis, 1, Faults::NONE);
    for (teller, name) in told.iter().map(|(teller, name)| (n(*teller), name.cloned())) {
        cluster.falsify_pages(&teller, move |page| page.names = page.names.iter().flat_map(|_| name.clone()).collect());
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
    let unsigned = Name { record: forged.to_bytes(), ..certified(record) };
    let invented = certified(&KeyRecord { name: KeyName::parse("other").unwrap(), ..forged.clone() });
    for lie in [None, Some(&unsigned), Some(&invented)] {
        assert_eq!(believed(&TWO_OF_THREE, &[(1, lie)]), [record.to_bytes()]);
    }
    // If two sources contradict each other, neither record is accepted.
    assert!(believed(&TWO_OF_THREE, &[(1, Some(&certified(&forged)))]).is_empty());
}

#[test]
fn key_record_of_an_older_epoch_is_rejected() {
    let next = |genesis: &Genesis| certified(&KeyRecord { epoch: Epoch(2), ..genesis.created.record.clone() });
    let new = next(&THREE_OF_FIVE);
    assert_eq!(believed(&THREE_OF_FIVE, &[2, 4, 5].map(|teller| (teller, Some(&new)))), [new.record]);
    assert!(believed(&TWO_OF_THREE, &[(2, Some(&next(&TWO_OF_THREE)))]).is_empty());
}

#[test]
fn malicious_sync_source_blocks_a_limit_for_at_most_one_window() {
    let genesis = limited(0, 18);
    let mut cluster = Cluster::new(&genesis, 1, Faults::NONE);
    ask(&mut cluster, &[2, 1, 3], &genesis.world.note(1, "nine byte")).unwrap();
    cluster.falsify_pages(&n(1), |page| {
        page.claims.iter_mut().for_each(|claim| claim.last_ms = u64::MAX);
        page.lines.iter_mut().for_each(|line| line.forgotten_ms = u64::MAX);
    });
    replace(&mut cluster, 3);
    cluster.give_share(&n(3), &genesis);
    assert!(ask(&mut cluster, &[2, 1, 3], &genesis.world.note(2, "nine byte")).is_err());
    cluster.skip_to(cluster.now().plus(horizon_ms(WINDOW_MS) + 10_000));
    ask(&mut cluster, &[2, 1, 3], &genesis.world.note(3, "all eighteen bytes")).unwrap();
}

#[test]
fn rejections_and_freezes_survive_replacements_and_a_forged_rejection_names_no_approver() {
    let (world, mut cluster) = (&TWO_OF_THREE.world, Cluster::new(&TWO_OF_THREE, 1, Faults::NONE));
    let (request, tenant) = (world.asked(1, "pay"), Tenant::parse("acme").unwrap());
    assert_eq!(ask(&mut cluster, &[2], &request), Err(Reason::ApprovalsRequired));
    let no = world.says(&TWO_OF_THREE.created.record, &request, ("bob", Verdict::Reject), "bob");
    cluster.say(&n(2), &request, &no);
    cluster.run();
    cluster.freeze(&n(2), &world.freeze(2, &Scope::All));
    cluster.run();
    let objection = Some(Objection { rejected_by: PersonName::parse("bob").ok(), envelope: no.encode_to_vec() });
    let other = BoundRequest::new(tenant.clone(), RequestId([3; 16]), Digest([3; 32]));
    let forged = BoundRequest { objection: objection.clone(), ..other.clone() }.to_bytes();
    cluster.falsify_pages(&n(1), move |page| page.requests = vec![forged.clone()]);
    replace(&mut cluster, 3);
    replace(&mut cluster, 2);
    let new = cluster.journal(&n(2));
    assert_eq!(new.bound(&(tenant.clone(), RequestId([1; 16]))).unwrap().objection, objection);
    assert_eq!(new.bound(&(tenant, other.request)), Some(&other.barred()));
    assert_eq!(ask(&mut cluster, &[2, 1], &world.note(4, "text")), Err(Reason::Frozen));
}

#[test]
fn syncing_node_is_not_a_sync_source_and_clock_skew_delays_state_sync() {
    let mut cluster = Cluster::new(&TWO_OF_THREE, 1, Faults::NONE);
    [4, 5].into_iter().for_each(|joiner| cluster.seat(&n(joiner)).unwrap());
    activate(&mut cluster);
    // Three of the four earlier nodes would be a quorum, but first a signer is missing, and then a signer's clock is
    // wrong.
    assert!(cluster.learn(&n(4)));
    only(&mut cluster, &[1, 2, 4, 5]);
    assert!(!cluster.learn(&n(5)));
    cluster.mend(None);
    cluster.set_ahead(&n(3), 3_600_000);
    assert!(!cluster.learn(&n(5)));
    // The next machine needs four of five sources, and the other witness is unreachable.
    cluster.seat(&n(6)).unwrap();
    activate(&mut cluster);
    only(&mut cluster, &[1, 2, 3, 5, 6]);
    assert!(!cluster.learn(&n(6)));
    assert!(cluster.learn(&n(5)) && cluster.learn(&n(6)));
}

#[test]
fn corrupted_sync_pages_cannot_undo_data_from_an_honest_source() {
    let genesis = limited(0, 18);
    let mut cluster = Cluster::new(&genesis, 1, Faults::NONE);
    let requests = [1, 2].map(|id| genesis.world.note(id, "nine byte"));
    ask(&mut cluster, &[2, 1, 3], &requests[0]).unwrap();
    cluster.seat(&n(3)).unwrap();
    activate(&mut cluster);
    let (empty, rng) = (cluster.copy_of(&n(3)), RefCell::new(StdRng::seed_from_u64(1)));
    cluster.falsify_pages(&n(1), move |page| {
        let (mut bytes, mut rng) = (page.encode_to_vec(), rng.borrow_mut());
        let at = rng.random_range(0..bytes.len() + 200);
        bytes.get_mut(at).into_iter().for_each(|byte| *byte = rng.random());
        *page = Page::decode(bytes.as_slice()).unwrap_or_default();
    });
    let mut learnt = 0;
    for _ in 0..200 {
        cluster.restore(&n(3), empty.clone());
        learnt += u32::from(cluster.learn(&n(3)));
        let new = cluster.journal(&n(3));
        assert!(new.bound(&(Tenant::parse("acme").unwrap(), RequestId([1; 16]))).unwrap().completed);
        assert!(new.keys().all(|(_, key)| key.record == genesis.created.record.to_bytes()));
    }
    assert!((1..200).contains(&learnt), "{learnt}");
    assert_eq!(cluster.history.violations, [""; 0]);
}
