//! When a node gives up its pending share for the key of another attempt.

use crate::world::{World, name};
use tally_domain::key::epoch::EpochCertificate;
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_domain::{Digest, Epoch, KeyName, RequestId, Threshold};
use tally_signer::shares::abandoned::LaterAttempt;
use tally_signer::shares::plan::{Report, Reports};

/// The first node's pending record of a 2-of-3 key.
fn pending(world: &World) -> KeyRecord {
    KeyRecord { imported: true, ..world.record(&KeyName::parse("hot").unwrap()) }
}

fn other_attempt(world: &World) -> KeyRecord {
    KeyRecord { request_id: RequestId([201; 16]), transcript: Digest([7; 32]), ..pending(world) }
}

/// The report of a node that has this record active.
fn active(world: &World, record: &KeyRecord) -> Report {
    let signed_records = world.boots.iter().map(|boot| record.sign(boot.key(), boot.cert())).collect();
    let certificate = EpochCertificate { holders: KeyCertificate { signed_records }, votes: Vec::new() };
    Report { certificate: Some(certificate), highest_epoch: record.epoch.0, has_share: true, ..Report::default() }
}

/// The record that the first node adopts, given the reports of the other two.
fn adopted(world: &World, pending: &KeyRecord, second: &Report, third: &Report) -> Option<KeyRecord> {
    let reports = Reports::from([(name(1), second.clone()), (name(2), third.clone())]);
    LaterAttempt::find(pending, &reports, world.bundle.roster()).map(|later| later.record().clone())
}

#[test]
fn another_attempt_that_t_holders_have_active_is_adopted() {
    let world = World::new();
    let retried = KeyRecord { transcript: Digest([7; 32]), ..pending(&world) };
    let refreshed = KeyRecord { epoch: Epoch(2), ..other_attempt(&world) };
    for record in [other_attempt(&world), retried, refreshed] {
        let report = active(&world, &record);
        assert_eq!(adopted(&world, &pending(&world), &report, &report), Some(record));
    }
}

#[test]
fn fewer_than_t_holders_replace_nothing() {
    let world = World::new();
    let pending = pending(&world);
    let report = active(&world, &other_attempt(&world));
    let third_attempt = KeyRecord { transcript: Digest([8; 32]), ..other_attempt(&world) };
    let mut uncertified = report.clone();
    uncertified.certificate.as_mut().unwrap().holders.signed_records.truncate(2);
    for third in [Report::default(), active(&world, &pending), active(&world, &third_attempt), uncertified] {
        assert_eq!(adopted(&world, &pending, &report, &third), None);
    }
}

#[test]
fn only_the_holders_of_the_pending_record_count() {
    let world = World::new();
    let mut pending = KeyRecord { threshold: Threshold::new(2, 2).unwrap(), ..pending(&world) };
    pending.participants.truncate(2);
    pending.public_shares.truncate(2);
    let report = active(&world, &other_attempt(&world));
    assert_eq!(adopted(&world, &pending, &report, &report), None);
}

#[test]
fn the_same_record_its_later_epoch_and_another_name_replace_nothing() {
    let world = World::new();
    let refreshed = KeyRecord { epoch: Epoch(2), transcript: Digest([7; 32]), ..pending(&world) };
    let other_name = world.record(&KeyName::parse("cold").unwrap());
    for record in [pending(&world), refreshed, other_name] {
        let report = active(&world, &record);
        assert_eq!(adopted(&world, &pending(&world), &report, &report), None);
    }
}

/// In state sync, an honest new machine can take an abandoned attempt's certificate from one malicious holder.
#[test]
fn a_holder_without_a_share_does_not_count() {
    let world = World::new();
    let malicious = active(&world, &other_attempt(&world));
    let new_machine = Report { has_share: false, ..malicious.clone() };
    assert_eq!(adopted(&world, &pending(&world), &malicious, &new_machine), None);
}
