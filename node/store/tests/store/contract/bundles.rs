//! Policy bundles form one chain. A node votes for only one successor of a bundle, and commits nothing under an
//! inactive one.

use super::engines;
use crate::helpers::*;
use tally_domain::activation::BundleName;
use tally_domain::*;
use tally_ports::store::*;

const AT: UnixMillis = UnixMillis(7);

fn name(version: u64, text: &str) -> BundleName {
    BundleName { version, digest: Digest::of(text.as_bytes()) }
}

fn begin(bundle: BundleName, envelope: Option<&str>) -> Write {
    let envelope = envelope.map(|text| text.as_bytes().to_vec());
    Write::Bundle(BundleWrite::Begin { bundle, envelope, at: AT })
}

fn propose(after: BundleName, bundle: BundleName) -> Write {
    let previous = after.digest;
    let envelope = b"envelope".to_vec();
    Write::Bundle(BundleWrite::Propose {
        bundle,
        previous,
        envelope,
        restrictive: true,
        at: AT,
        vote_due_at: UnixMillis(9),
    })
}

fn vote(after: BundleName, bundle: BundleName) -> Write {
    Write::Bundle(BundleWrite::Vote {
        previous: after.digest,
        bundle,
        message: bundle.digest.0.to_vec(),
        removed_nodes: vec![],
    })
}

fn veto(bundle: BundleName) -> Write {
    Write::Bundle(BundleWrite::Veto { bundle, vetoed_by: node("node-2"), message: b"no".to_vec(), at: AT })
}

fn activate(after: BundleName, bundle: BundleName) -> Write {
    let previous = after.digest;
    let envelope = b"envelope".to_vec();
    let certificate = b"votes".to_vec();
    Write::Bundle(BundleWrite::Activate { bundle, previous, envelope, certificate, at: AT })
}

fn still_active(bundle: BundleName) -> Write {
    Write::Bundle(BundleWrite::StillActive { digest: bundle.digest })
}

#[test]
fn s_2_4_signed_initial_bundle_cannot_be_replaced_by_reinitialising() {
    for mut engine in engines() {
        let s = engine.store();
        let first = name(1, "first");
        let other = name(1, "other");
        // An unsigned policy directory can be replaced freely.
        assert_commits(s, begin(other, None));
        assert_commits(s, begin(first, Some("envelope")));
        assert_conflicts(s, begin(other, None), Conflict::OtherBundle);
        assert_conflicts(s, begin(other, Some("envelope")), Conflict::OtherBundle);
        assert_commits(s, begin(first, Some("envelope")));
        let s = engine.restart();
        assert_eq!(s.active_bundle().unwrap(), Some(first));
        assert_eq!(s.bundle(&first.digest).unwrap().as_deref(), Some(&b"envelope"[..]));
        assert_eq!(s.bundle(&other.digest).unwrap(), None);
        assert_eq!(s.bundles().unwrap().len(), 1);
    }
}

#[test]
fn s_2_3_next_bundle_must_follow_the_active_one_and_have_a_higher_number() {
    for engine in engines() {
        let s = engine.store();
        let first = name(1, "first");
        let second = name(2, "second");
        let third = name(3, "third");
        assert_commits(s, begin(first, Some("envelope")));
        assert_commits(s, propose(first, second));
        assert_conflicts(s, propose(first, name(2, "fork")), Conflict::BundleForked);
        assert_conflicts(s, activate(second, third), Conflict::OtherBundle);
        assert_conflicts(s, activate(first, name(1, "again")), Conflict::Backwards);
        assert_commits(s, activate(first, second));
        assert_eq!(s.active_bundle().unwrap(), Some(second));
        assert_conflicts(s, activate(first, third), Conflict::OtherBundle);
        assert_conflicts(s, activate(second, name(2, "fork")), Conflict::Backwards);
        let rows = s.bundles().unwrap();
        assert_eq!((rows[1].bundle, rows[1].previous, rows[1].restrictive), (second, Some(first.digest), true));
        assert_eq!((rows[1].first_seen, rows[1].vote_due_at), (AT, UnixMillis(9)));
        assert_eq!(rows[1].activated, Some((b"votes".to_vec(), AT)));
    }
}

#[test]
fn certified_bundle_overrides_a_competing_proposal() {
    for engine in engines() {
        let s = engine.store();
        let first = name(1, "first");
        let seen = name(2, "seen");
        let voted = name(2, "voted");
        assert_commits(s, begin(first, Some("envelope")));
        assert_commits(s, propose(first, seen));
        assert_commits(s, activate(first, voted));
        let rows = s.bundles().unwrap();
        assert_eq!(rows.iter().map(|r| r.bundle).collect::<Vec<_>>(), [first, voted]);
    }
}

#[test]
fn s_2_3_node_votes_for_one_successor_bundle_and_never_for_a_vetoed_one() {
    for engine in engines() {
        let s = engine.store();
        let first = name(1, "first");
        let second = name(2, "second");
        let third = name(3, "third");
        assert_commits(s, begin(first, Some("envelope")));
        assert_commits(s, propose(first, second));
        assert_commits(s, veto(second));
        assert_conflicts(s, vote(first, second), Conflict::BundleVetoed);
        assert_commits(s, propose(first, third));
        assert_commits(s, vote(first, third));
        assert_commits(s, vote(first, third));
        assert_conflicts(s, vote(first, name(4, "fourth")), Conflict::Voted);
        // A veto that comes too late takes no vote back.
        assert_commits(s, veto(third));
        assert_commits(s, vote(first, third));
        assert_commits(s, activate(first, third));
        assert_conflicts(s, vote(first, name(4, "fourth")), Conflict::OtherBundle);
        assert_commits(s, vote(third, name(4, "fourth")));
        let vetoes = s.vetoes().unwrap();
        assert_eq!(vetoes.len(), 2);
        let row = s.bundles().unwrap().into_iter().find(|row| row.bundle == third).unwrap();
        assert_eq!(row.vote, Some(third.digest.0.to_vec()));
    }
}

#[test]
fn write_batch_rolls_back_when_another_bundle_is_active() {
    for engine in engines() {
        let s = engine.store();
        let first = name(1, "first");
        let second = name(2, "second");
        assert_commits(s, begin(first, Some("envelope")));
        assert_commits(s, still_active(first));
        assert_commits(s, activate(first, second));
        let refused = commit(s, vec![reserve_id(1), still_active(first)]);
        assert_eq!(refused, Err(StoreError::Conflict(Conflict::OtherBundle)));
        assert_eq!(s.requests(&tenant(), None, 9).unwrap(), []);
        assert_commits(s, still_active(second));
    }
}

#[test]
fn rounds_only_rise_and_only_a_proposal_can_be_discarded() {
    use tally_domain::activation::rounds::{Round, VoteKind};
    for mut engine in engines() {
        let s = engine.store();
        let first = name(1, "first");
        let second = name(2, "second");
        let fork = name(2, "fork");
        let row = |number, proof: Option<&[u8]>| RoundRow {
            kind: VoteKind::Repeatable,
            round: Round { number, bundle: second },
            proof: proof.map(Vec::from),
        };
        let answer = |row| Write::Bundle(BundleWrite::Round { previous: first.digest, row });
        let discard = |version| Write::Bundle(BundleWrite::Discard { version });
        for write in [begin(first, Some("first")), propose(first, fork), discard(2), propose(first, second)] {
            assert_commits(s, write);
        }
        for row in [row(1, None), row(2, Some(b"later")), row(3, None), row(1, Some(b"earlier"))] {
            assert_commits(s, answer(row));
        }
        let s = engine.restart();
        assert_eq!(s.rounds(&first.digest).unwrap(), [row(3, None), row(2, Some(b"later"))]);
        assert_commits(s, activate(first, second));
        assert_conflicts(s, answer(row(4, None)), Conflict::OtherBundle);
        assert_conflicts(s, discard(2), Conflict::Backwards);
    }
}
