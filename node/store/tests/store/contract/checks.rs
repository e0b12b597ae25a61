//! Checks of peers' messages: bans, pending checks and interrupted checks.

use super::engines;
use crate::helpers::*;
use tally_domain::{Digest, Epoch, UnixMillis};
use tally_ports::store::{BanRow, InterruptedCheck, PendingCheck, Write};

#[test]
fn ban_keeps_its_original_cause() {
    for engine in engines() {
        let s = engine.store();
        let ban =
            |reason: &str| Write::Ban { key: key("hot"), epoch: Epoch(1), peer: node("n2"), check: reason.into() };
        assert_commits(s, ban("consistency check"));
        assert_commits(s, ban("another"));
        let row = BanRow { key: key("hot"), epoch: Epoch(1), peer: node("n2"), check: "consistency check".into() };
        assert_eq!(s.bans().unwrap(), [row]);
    }
}

#[test]
fn lifting_a_ban_clears_it_for_the_key_and_peer_in_any_epoch() {
    for engine in engines() {
        let s = engine.store();
        let ban = |key_name: &str, epoch, peer: &str| Write::Ban {
            key: key(key_name),
            epoch,
            peer: node(peer),
            check: "check".into(),
        };
        for (key_name, epoch, peer) in [("hot", 1, "n2"), ("hot", 2, "n2"), ("hot", 1, "n3"), ("cold", 1, "n2")] {
            assert_commits(s, ban(key_name, Epoch(epoch), peer));
        }
        assert_commits(s, Write::LiftBan { key: key("hot"), peer: node("n2") });
        let left: Vec<_> = s.bans().unwrap().into_iter().map(|ban| (ban.key, ban.peer)).collect();
        assert_eq!(left, [(key("cold"), node("n2")), (key("hot"), node("n3"))]);
    }
}

#[test]
fn interrupted_checks_are_counted_by_key_and_peer_and_never_expire() {
    for engine in engines() {
        let s = engine.store();
        let interrupt =
            |peer: &str, at| Write::CheckInterrupted { key: key("hot"), peer: node(peer), at: UnixMillis(at) };
        let later = 10 * 365 * 24 * 60 * 60 * 1_000;
        for (peer, at) in [("n2", 5), ("n3", 5), ("n2", later)] {
            assert_commits(s, interrupt(peer, at));
        }
        let row = |peer: &str, times, at| InterruptedCheck {
            key: key("hot"),
            peer: node(peer),
            count: times,
            last_at: UnixMillis(at),
        };
        assert_eq!(s.interrupted_checks().unwrap(), [row("n2", 2, later), row("n3", 1, 5)]);
        // Neither a lifted ban nor a clock that was set back lowers a count.
        assert_commits(s, Write::LiftBan { key: key("hot"), peer: node("n2") });
        assert_commits(s, interrupt("n2", 1));
        assert_eq!(s.interrupted_checks().unwrap(), [row("n2", 3, 1), row("n3", 1, 5)]);
    }
}

#[test]
fn s_3_16_a_check_is_pending_until_it_is_done() {
    for engine in engines() {
        let s = engine.store();
        let session = |n: u8| Digest([n; 32]);
        let check = |n, peers: &[&str]| PendingCheck {
            session: session(n),
            key: key("hot"),
            epoch: Epoch(2),
            peers: peers.iter().map(|p| node(p)).collect(),
        };
        for row in [check(1, &["n2", "n3"]), check(2, &[])] {
            let PendingCheck { session, key, epoch, peers } = row;
            assert_commits(s, Write::CheckPending { session, key, epoch, peers });
        }
        assert_eq!(s.pending_checks().unwrap(), [check(1, &["n2", "n3"]), check(2, &[])]);
        assert_commits(s, Write::CheckDone { session: session(1) });
        assert_commits(s, Write::CheckDone { session: session(1) });
        assert_eq!(s.pending_checks().unwrap(), [check(2, &[])]);
    }
}
