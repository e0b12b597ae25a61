//! KEK versions: each write's precondition, met and violated, and that destruction is irreversible.

use super::engines;
use crate::helpers::*;
use tally_domain::{KekNumber, KekState, KekVersion, UnixMillis};
use tally_ports::hsm::{KekId, KeyCheckValue};
use tally_ports::store::{Conflict, KekWrite, Store, Write};

fn name_keks(s: &dyn Store) {
    for name in ["vault", "other"] {
        let record = name.as_bytes().to_vec();
        let intent = b"intent".to_vec();
        assert_commits(s, Write::PutHsmKey { name: key(name), record, intent, at: UnixMillis(1) });
    }
}

fn version(number: u32, id: u8) -> KekVersion {
    KekVersion {
        number: KekNumber(number),
        id: KekId([id; 16]),
        check_value: KeyCheckValue([id, 0, 1]),
        state: KekState::Enabled,
        created_at: UnixMillis(7),
    }
}

fn put(kek: &str, version: KekVersion) -> Write {
    Write::Kek(KekWrite::Put { kek: key(kek), version, wrapped_for_standby: Some(vec![1, 2]) })
}

fn change(from: KekState, to: KekState) -> Write {
    Write::Kek(KekWrite::Change { kek: key("vault"), number: KekNumber(1), from, to, at: UnixMillis(9) })
}

fn used(number: u32, wrapped: bool) -> Write {
    Write::Kek(KekWrite::Use { kek: key("vault"), number: KekNumber(number), wrapped })
}

fn state(s: &dyn Store) -> KekState {
    s.kek_versions(Some(&key("vault"))).unwrap()[0].version.state
}

#[test]
fn kek_versions_are_consecutive_and_never_share_a_key() {
    for engine in engines() {
        let s = engine.store();
        name_keks(s);
        assert_conflicts(s, put("vault", version(2, 1)), Conflict::KekVersion);
        assert_commits(s, put("vault", version(1, 1)));
        for bad in [version(1, 1), version(1, 2), version(3, 3), version(2, 1)] {
            assert_conflicts(s, put("vault", bad), Conflict::KekVersion);
        }
        assert_conflicts(s, put("other", version(1, 1)), Conflict::KekVersion);
        assert_commits(s, put("vault", version(2, 2)));
        assert_commits(s, put("other", version(1, 3)));
        let rows = s.kek_versions(Some(&key("vault"))).unwrap();
        assert_eq!(rows.iter().map(|r| r.version).collect::<Vec<_>>(), [version(1, 1), version(2, 2)]);
        assert_eq!((rows[0].wrapped_for_standby.as_deref(), rows[0].wraps), (Some(&[1, 2][..]), 0));
        let all = s.kek_versions(None).unwrap();
        assert_eq!(
            all.iter().map(|r| (r.kek.as_str(), r.version.number.0)).collect::<Vec<_>>(),
            [("other", 1), ("vault", 1), ("vault", 2)]
        );
        // A KEK without a name has no versions.
        assert!(commit(s, vec![put("nameless", version(1, 9))]).is_err());
    }
}

#[test]
fn state_change_requires_the_expected_previous_state() {
    for engine in engines() {
        let s = engine.store();
        name_keks(s);
        assert_commits(s, put("vault", version(1, 1)));
        let pending = |at| KekState::PendingDestruction { at: UnixMillis(at) };
        assert_conflicts(s, change(KekState::Disabled, KekState::Enabled), Conflict::KekState);
        assert_commits(s, change(KekState::Enabled, pending(50)));
        assert_eq!(state(s), pending(50));
        // The change expects a different destruction time, as if it had been cancelled and rescheduled since.
        assert_conflicts(s, change(pending(40), KekState::Destroying), Conflict::KekState);
        assert_commits(s, change(pending(50), KekState::Disabled));
        assert_commits(s, change(KekState::Disabled, KekState::Enabled));
        assert_conflicts(s, change(KekState::Disabled, KekState::Enabled), Conflict::KekState);
        assert_eq!(state(s), KekState::Enabled);
    }
}

#[test]
fn no_write_can_undo_a_destruction() {
    for engine in engines() {
        let s = engine.store();
        name_keks(s);
        assert_commits(s, put("vault", version(1, 1)));
        let pending = KekState::PendingDestruction { at: UnixMillis(50) };
        assert_commits(s, change(KekState::Enabled, pending));
        assert_commits(s, change(pending, KekState::Destroying));
        assert!(commit(s, vec![change(KekState::Destroying, KekState::Disabled)]).is_err());
        assert_commits(s, change(KekState::Destroying, KekState::Destroyed));
        assert!(commit(s, vec![change(KekState::Destroyed, KekState::Enabled)]).is_err());
        assert_eq!(state(s), KekState::Destroyed);
        let Some(file) = engine.file() else { continue };
        let c = rusqlite::Connection::open(file).unwrap();
        for sql in ["UPDATE kek_version SET state = 'enabled'", "DELETE FROM kek_version"] {
            assert!(c.execute(sql, []).is_err(), "{sql}");
        }
    }
}

#[test]
fn only_an_enabled_version_is_used_and_its_wraps_are_counted() {
    for engine in engines() {
        let s = engine.store();
        name_keks(s);
        assert_conflicts(s, used(1, true), Conflict::KekState);
        assert_commits(s, put("vault", version(1, 1)));
        for wrapped in [true, false, true] {
            assert_commits(s, used(1, wrapped));
        }
        assert_commits(s, change(KekState::Enabled, KekState::Disabled));
        // The whole write batch is rolled back, so no result is stored without its use being counted.
        let writes = vec![reserve_id(1), used(1, true), complete(1, b"blob")];
        assert!(commit(s, writes).is_err());
        assert!(s.request(&tenant(), &request(1)).unwrap().is_none());
        assert_eq!(s.kek_versions(None).unwrap()[0].wraps, 2);
    }
}
