//! Each write's precondition, met and violated, and the atomicity of write batches.

use super::engines;
use crate::helpers::*;
use tally_domain::key::KeyState;
use tally_domain::{Attempt, ClientId, Digest, Incarnation, Tenant, UnixMillis};
use tally_ports::store::{
    AttemptRow, AttemptState, CheckpointRow, Conflict, RequestState, ReserveId, Store, StoreError, Write, WriteBatch,
};

fn state(s: &dyn Store, n: u64) -> RequestState {
    s.request(&tenant(), &request(n)).unwrap().unwrap().state
}

fn attempt_row(s: &dyn Store, n: u64) -> AttemptRow {
    let mut rows = s.attempts(&tenant(), &request(n)).unwrap();
    assert_eq!(rows.len(), 1);
    rows.remove(0)
}

#[test]
fn s_6_1_request_id_is_permanently_bound_to_one_digest() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, reserve_id(1));
        assert_commits(s, reserve_id(1));
        assert_conflicts(s, Write::ReserveId(id_reservation(1, b"other intent")), Conflict::RequestDigest);
        let row = s.request(&tenant(), &request(1)).unwrap().unwrap();
        assert_eq!(
            (row.reserved_id, row.state, row.updated_at),
            (id_reservation(1, b"intent"), RequestState::Received, UnixMillis(1_001))
        );

        let mut elsewhere = id_reservation(1, b"other intent");
        elsewhere.tenant = Tenant::parse("globex").unwrap();
        assert_commits(s, Write::ReserveId(elsewhere));
        assert_eq!(s.request(&tenant(), &request(2)).unwrap(), None);
    }
}

#[test]
fn s_6_1_same_client_can_reuse_a_request_id_after_validity_too_long() {
    for engine in engines() {
        let s = engine.store();
        let other = |n| Write::ReserveId(ReserveId { at: UnixMillis(6_000), ..id_reservation(n, b"shorter") });
        let from_other_client = |n| {
            let client = ClientId::parse("treasury").unwrap();
            Write::ReserveId(ReserveId { client, ..id_reservation(n, b"shorter") })
        };
        let too_long = |n| {
            assert_commits(s, reserve_id(n));
            assert_commits(s, refuse(n, "VALIDITY_TOO_LONG"));
        };
        too_long(1);
        assert_conflicts(s, from_other_client(1), Conflict::RequestDigest);
        assert_commits(s, other(1));
        let row = s.request(&tenant(), &request(1)).unwrap().unwrap();
        assert_eq!((row.reserved_id.intent_digest, row.state), (Digest::of(b"shorter"), RequestState::Received));
        assert_eq!((row.reserved_id.at, row.updated_at), (UnixMillis(6_000), UnixMillis(6_000)));
        assert_conflicts(s, reserve_id(1), Conflict::RequestDigest);
        // The ID stays bound to the first intent if that was refused for another reason, completed, or voted for under
        // an earlier bundle.
        assert_commits(s, reserve_id(2));
        assert_commits(s, refuse(2, "POLICY_DENIED"));
        too_long(3);
        assert_commits(s, complete(3, b"signature"));
        too_long(4);
        assert_commits(s, vote(4, b"yes"));
        for n in [2, 3, 4] {
            assert_conflicts(s, other(n), Conflict::RequestDigest);
        }
    }
}

#[test]
fn retry_reopens_a_refused_request() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, reserve_id(1));
        assert_commits(s, refuse(1, "VELOCITY_LIMIT"));
        assert_commits(s, reserve_id(1));
        assert_eq!(state(s, 1), RequestState::Received);
        // One write batch has the same effect as two.
        commit(s, vec![reserve_id(1), refuse(1, "VELOCITY_LIMIT")]).unwrap();
        assert_eq!(state(s, 1), RequestState::Refused("VELOCITY_LIMIT".into()));
    }
}

#[test]
fn a_refusal_is_noted_but_never_undoes_a_result() {
    for engine in engines() {
        let s = engine.store();
        assert_conflicts(s, refuse(1, "POLICY_DENIED"), Conflict::NoRequest);
        assert_conflicts(s, complete(1, b"signature"), Conflict::NoRequest);
        assert_commits(s, reserve_id(1));
        assert_commits(s, refuse(1, "POLICY_DENIED"));
        assert_eq!(state(s, 1), RequestState::Refused("POLICY_DENIED".into()));
        assert_commits(s, complete(1, b"signature"));
        assert_commits(s, refuse(1, "EXPIRED"));
        assert_commits(s, reserve_id(1));
        assert_eq!(state(s, 1), RequestState::Completed(b"signature".to_vec()));
    }
}

#[test]
fn a_request_has_one_result() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, reserve_id(1));
        assert_commits(s, complete(1, b"signature"));
        assert_commits(s, complete(1, b"signature"));
        assert_conflicts(s, complete(1, b"another"), Conflict::Completed);
        assert_eq!(state(s, 1), RequestState::Completed(b"signature".to_vec()));
    }
}

#[test]
fn provisional_result_is_replaced_once_and_only_by_its_writer() {
    let finalize = |provisional: &[u8], result: &[u8]| Write::Finalize {
        tenant: tenant(),
        request: request(1),
        provisional: provisional.to_vec(),
        result: result.to_vec(),
        at: UnixMillis(9_001),
    };
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, reserve_id(1));
        assert_conflicts(s, finalize(b"sending", b"paid"), Conflict::Completed);
        assert_commits(s, complete(1, b"sending"));
        assert_conflicts(s, finalize(b"another attempt", b"paid"), Conflict::Completed);
        assert_commits(s, finalize(b"sending", b"paid"));
        assert_commits(s, finalize(b"sending", b"paid"));
        assert_conflicts(s, finalize(b"sending", b"declined"), Conflict::Completed);
        assert_conflicts(s, complete(1, b"sending"), Conflict::Completed);
        assert_eq!(state(s, 1), RequestState::Completed(b"paid".to_vec()));
    }
}

#[test]
fn requests_are_listed_newest_first_and_per_tenant() {
    for engine in engines() {
        let s = engine.store();
        for n in [3, 1, 2] {
            assert_commits(s, reserve_id(n));
        }
        let mut elsewhere = id_reservation(9, b"intent");
        elsewhere.tenant = Tenant::parse("globex").unwrap();
        assert_commits(s, Write::ReserveId(elsewhere));
        let rows = |before, limit| s.requests(&tenant(), before, limit).unwrap();
        let ids =
            |before, limit| -> Vec<_> { rows(before, limit).into_iter().map(|r| r.reserved_id.request).collect() };
        assert_eq!(ids(None, 10), [request(2), request(1), request(3)]);
        assert_eq!(ids(Some(u64::MAX), 10), ids(None, 10));
        let first = rows(None, 1).remove(0);
        assert_commits(s, reserve_id(4));
        assert_eq!(ids(Some(first.position), 1), [request(1)]);
        let last = rows(None, 10).pop().unwrap();
        assert!(ids(None, 0).is_empty() && ids(Some(last.position), 10).is_empty() && ids(Some(0), 10).is_empty());
    }
}

#[test]
fn a_node_votes_once_for_an_attempt() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, vote(1, b"yes"));
        assert_commits(s, vote(1, b"yes"));
        assert_conflicts(s, vote(1, b"other"), Conflict::Voted);
        let row = attempt_row(s, 1);
        assert_eq!(
            row,
            AttemptRow {
                attempt: Attempt(1),
                vote_body: Some(b"body".to_vec()),
                state: AttemptState::Voted(b"yes".to_vec())
            }
        );
    }
}

#[test]
fn a_release_needs_the_vote_and_happens_once() {
    for engine in engines() {
        let s = engine.store();
        assert_conflicts(s, release(1, b"partial"), Conflict::NotVoted);
        assert_commits(s, vote(1, b"yes"));
        assert_commits(s, release(1, b"partial"));
        assert_commits(s, release(1, b"partial"));
        assert_commits(s, vote(1, b"yes"));
        assert_conflicts(s, release(1, b"other"), Conflict::Released);
        assert_conflicts(s, vote(1, b"other"), Conflict::Voted);
        let released = AttemptState::Released { partial: b"partial".to_vec(), certificate: b"certificate".to_vec() };
        assert_eq!(attempt_row(s, 1).state, released);
    }
}

#[test]
fn released_and_abandoned_are_final_and_mutually_exclusive() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, vote(1, b"yes"));
        assert_commits(s, release(1, b"partial"));
        assert_conflicts(s, abandon(1, b"never"), Conflict::Released);

        assert_commits(s, vote(2, b"yes"));
        assert_commits(s, abandon(2, b"never"));
        assert_commits(s, abandon(2, b"never, said again"));
        assert_conflicts(s, release(2, b"partial"), Conflict::Abandoned);
        assert_conflicts(s, vote(2, b"yes"), Conflict::Abandoned);
        let row = attempt_row(s, 2);
        assert_eq!((row.vote_body, row.state), (Some(b"body".to_vec()), AttemptState::Abandoned(b"never".to_vec())));

        assert_commits(s, abandon(3, b"never"));
        assert_conflicts(s, vote(3, b"yes"), Conflict::Abandoned);
        assert_conflicts(s, release(3, b"partial"), Conflict::Abandoned);
        assert_eq!(attempt_row(s, 3).vote_body, None);
    }
}

fn pending(request_number: u64, record: &[u8]) -> Write {
    Write::PutPendingKey {
        name: key("hot"),
        request: request(request_number),
        record: record.to_vec(),
        sealed_share: b"sealed".to_vec(),
        at: UnixMillis(7),
    }
}

fn activate(record: &[u8]) -> Write {
    Write::ActivateKey { name: key("hot"), record: record.to_vec(), certificate: b"all n".to_vec(), at: UnixMillis(8) }
}

#[test]
fn pending_key_belongs_to_one_request_and_activates_only_with_its_record() {
    for engine in engines() {
        let s = engine.store();
        assert_conflicts(s, activate(b"record"), Conflict::NoKey);
        assert_commits(s, pending(1, b"first try"));
        assert_commits(s, pending(1, b"record"));
        assert_conflicts(s, pending(2, b"record"), Conflict::KeyExists);
        assert_conflicts(s, activate(b"first try"), Conflict::NoKey);
        let row = s.key(&key("hot")).unwrap().unwrap();
        assert_eq!((row.state, row.certificate), (KeyState::Pending, None));

        assert_commits(s, activate(b"record"));
        assert_commits(s, activate(b"record"));
        assert_conflicts(s, activate(b"other"), Conflict::NoKey);
        assert_conflicts(s, pending(1, b"record"), Conflict::KeyExists);
        let row = s.key(&key("hot")).unwrap().unwrap();
        assert_eq!((row.state, row.certificate.as_deref()), (KeyState::Active, Some(&b"all n"[..])));
        assert_eq!(
            (row.request, row.sealed_share.as_slice(), row.updated_at),
            (request(1), &b"sealed"[..], UnixMillis(8))
        );
        assert_eq!(s.keys().unwrap(), [row]);
        assert_eq!(s.key(&key("cold")).unwrap(), None);
    }
}

#[test]
fn a_name_belongs_to_one_hsm_key_or_one_threshold_key() {
    for engine in engines() {
        let s = engine.store();
        let put = |name: &str, record: &[u8]| Write::PutHsmKey {
            name: key(name),
            record: record.to_vec(),
            intent: b"intent".to_vec(),
            at: UnixMillis(1),
        };
        let active = |record: &[u8], certificate: &[u8]| Write::ActivateHsmKey {
            name: key("jwt"),
            record: record.to_vec(),
            certificate: certificate.to_vec(),
            at: UnixMillis(2),
        };
        assert_conflicts(s, active(b"record", b"all"), Conflict::NoKey);
        assert_commits(s, put("jwt", b"record"));
        assert_commits(s, put("jwt", b"record"));
        assert_conflicts(s, put("jwt", b"another"), Conflict::KeyExists);
        assert_eq!(s.hsm_key(&key("jwt")).unwrap().unwrap().certificate, None);
        assert_conflicts(s, active(b"another", b"all"), Conflict::NoKey);
        assert_commits(s, active(b"record", b"all"));
        assert_commits(s, active(b"record", b"all, later"));
        assert_commits(s, put("jwt", b"record"));
        let rows = s.hsm_keys().unwrap();
        assert_eq!((rows.len(), rows[0].certificate.as_deref()), (1, Some(&b"all"[..])));

        // `pending` is of the key `hot`.
        assert_commits(s, pending(1, b"threshold"));
        assert_conflicts(s, put("hot", b"record"), Conflict::KeyExists);
        let taken = Write::PutPendingKey {
            name: key("jwt"),
            request: request(1),
            record: b"threshold".to_vec(),
            sealed_share: b"share".to_vec(),
            at: UnixMillis(1),
        };
        assert_conflicts(s, taken, Conflict::KeyExists);
    }
}

#[test]
fn incarnations_never_decrease() {
    for engine in engines() {
        let s = engine.store();
        assert_eq!(s.incarnation().unwrap(), Incarnation(0));
        for bad in [0, 2, u64::MAX] {
            assert_conflicts(s, Write::Incarnation(Incarnation(bad)), Conflict::Backwards);
        }
        assert_commits(s, Write::Incarnation(Incarnation(1)));
        assert_conflicts(s, Write::Incarnation(Incarnation(1)), Conflict::Backwards);
        assert_commits(s, Write::Incarnation(Incarnation(2)));
        assert_eq!(s.incarnation().unwrap(), Incarnation(2));

        let peer = |n| Write::PeerIncarnation { node: node("n2"), incarnation: Incarnation(n) };
        assert_eq!(s.peer_incarnation(&node("n2")).unwrap(), None);
        for n in [7, 7, u64::MAX] {
            assert_commits(s, peer(n));
        }
        assert_conflicts(s, peer(7), Conflict::Backwards);
        assert_eq!(s.peer_incarnation(&node("n2")).unwrap(), Some(Incarnation(u64::MAX)));
        assert_eq!(s.incarnation().unwrap(), Incarnation(2));
    }
}

#[test]
fn request_id_can_be_released_only_before_any_vote_or_result() {
    for engine in engines() {
        let s = engine.store();
        let release_id = |n| Write::FreeId { tenant: tenant(), request: request(n) };
        assert_commits(s, reserve_id(1));
        assert_commits(s, release_id(1));
        assert_eq!(s.request(&tenant(), &request(1)).unwrap(), None);
        assert_commits(s, reserve_id(2));
        assert_commits(s, vote(2, b"yes"));
        assert_commits(s, release_id(2));
        assert!(s.request(&tenant(), &request(2)).unwrap().is_some());
        assert_commits(s, release_id(9));
    }
}

#[test]
fn peer_log_head_never_shrinks_and_fencing_lasts_until_an_operator_lifts_it() {
    for engine in engines() {
        let s = engine.store();
        let head = |size, root| Write::PeerHead { node: node("n2"), size, root: Digest([root; 32]) };
        assert_commits(s, head(5, 1));
        assert_commits(s, head(5, 1));
        assert_conflicts(s, head(5, 2), Conflict::Backwards);
        assert_conflicts(s, head(4, 1), Conflict::Backwards);
        assert_commits(s, head(6, 3));
        assert_commits(s, Write::FencePeer { node: node("n2") });
        assert_commits(s, head(9, 4));
        let fenced = s.peer_head(&node("n2")).unwrap().unwrap();
        assert_eq!((fenced.size, fenced.fenced), (9, true));
        assert_commits(s, Write::PeerIncarnation { node: node("n2"), incarnation: Incarnation(7) });
        for record in [b"first", b"later"] {
            assert_commits(s, Write::PeerState { node: node("n2"), state: record.to_vec() });
            assert_eq!(s.peer_state(&node("n2")).unwrap(), Some(record.to_vec()));
        }
        assert_commits(s, Write::AcceptPeer { node: node("n2") });
        assert_eq!(s.peer_head(&node("n2")).unwrap(), None);
        assert_eq!(s.peer_incarnation(&node("n2")).unwrap(), None);
        assert_eq!(s.peer_state(&node("n2")).unwrap(), None);
        assert_commits(s, Write::FencePeer { node: node("n3") });
        assert!(s.peer_head(&node("n3")).unwrap().unwrap().fenced);
    }
}

#[test]
fn checkpoint_size_never_decreases() {
    for engine in engines() {
        let s = engine.store();
        let checkpoint = |size, note: &str| Write::Checkpoint { size, note: note.into(), frontier: vec![1, 2] };
        assert_eq!(s.checkpoint().unwrap(), None);
        assert_commits(s, checkpoint(5, "five"));
        assert_commits(s, checkpoint(5, "five, signed again"));
        assert_conflicts(s, checkpoint(4, "four"), Conflict::Backwards);
        let last = CheckpointRow { size: 5, note: "five, signed again".into(), frontier: vec![1, 2] };
        assert_eq!(s.checkpoint().unwrap(), Some(last));
    }
}

#[test]
fn write_batch_is_atomic() {
    for engine in engines() {
        let s = engine.store();
        let entries = || vec![b"one".to_vec(), vec![], b"three".to_vec()];
        let first = wait(s.commit(WriteBatch { writes: vec![reserve_id(1), vote(1, b"yes")], log_entries: entries() }))
            .unwrap();
        assert_eq!(first.first_entry, 0);

        let writes = vec![reserve_id(2), vote(2, b"yes"), vote(1, b"other"), reserve_id(3)];
        let refused = wait(s.commit(WriteBatch { writes, log_entries: entries() }));
        assert_eq!(refused, Err(StoreError::Conflict(Conflict::Voted)));
        assert_eq!(s.request(&tenant(), &request(2)).unwrap(), None);
        assert_eq!(s.request(&tenant(), &request(3)).unwrap(), None);
        assert!(s.attempts(&tenant(), &request(2)).unwrap().is_empty());
        assert_eq!(s.log_size().unwrap(), 3);

        assert_eq!(commit(s, vec![]).unwrap().first_entry, 3);
        let third = wait(s.commit(WriteBatch { writes: vec![], log_entries: vec![b"four".to_vec()] })).unwrap();
        assert_eq!(third.first_entry, 3);
        assert_eq!(s.log_entries(1, 2).unwrap(), [vec![], b"three".to_vec()]);
        assert_eq!(s.log_entries(3, 100).unwrap(), [b"four".to_vec()]);
        assert!(s.log_entries(4, 100).unwrap().is_empty() && s.log_entries(u64::MAX, 1).unwrap().is_empty());
    }
}
