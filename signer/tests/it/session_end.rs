//! The end of a failed session at a node whose store refuses every write.

use std::cell::RefCell;
use std::task::{Context, Poll, Waker};
use tally_domain::{Epoch, KeyName, NodeName, PartyIndex, Reason, Refusal, UnixMillis};
use tally_mpc::fault::FailedCheck;
use tally_mpc::{Check, Fault};
use tally_ports::store::{BanRow, Write, WriteBatch};
use tally_signer::session::{self, Failure, SessionExit};

#[derive(Default)]
struct FullDisk {
    notified: RefCell<Vec<NodeName>>,
}

impl SessionExit for &FullDisk {
    fn ban(&self, _: BanRow) {}

    async fn commit_last(&mut self, _: WriteBatch) -> Result<(), Refusal> {
        Err(Reason::Storage.into())
    }

    fn retry_ban_write(&mut self, _: BanRow) {}

    fn send_abort(&self, to: &NodeName) {
        self.notified.borrow_mut().push(to.clone());
    }
}

fn peer() -> NodeName {
    NodeName::parse("node-2").unwrap()
}

/// Ends a session that failed for `reason` and owes `writes`. Returns the members that were sent an abort.
fn notified(reason: Reason, writes: Vec<Write>) -> Vec<NodeName> {
    let batch = WriteBatch { writes, log_entries: Vec::new() };
    let failure = Failure { batch, refusal: reason.into(), culprits: Vec::new(), missing: Vec::new() };
    let disk = FullDisk::default();
    let ending = std::pin::pin!(session::end(&disk, failure, vec![peer()], Vec::new()));
    let Poll::Ready(failed) = ending.poll(&mut Context::from_waker(Waker::noop())) else { panic!("nothing blocks") };
    assert_eq!(failed.refusal.reason, Reason::Storage);
    disk.notified.take()
}

#[test]
fn a_full_disk_is_reported_to_the_other_members() {
    assert_eq!(notified(Reason::Storage, Vec::new()), [peer()]);
}

#[test]
fn s_3_15_no_other_failure_is_reported_before_it_is_on_disk() {
    let key = KeyName::parse("hot").unwrap();
    let ban = Write::Ban { key: key.clone(), epoch: Epoch(1), peer: peer(), check: "a failed check".into() };
    let interruption = Write::CheckInterrupted { key, peer: peer(), at: UnixMillis(1) };
    for owed in [ban, interruption] {
        assert!(notified(Reason::Storage, vec![owed]).is_empty());
    }
    for reason in [Reason::PeerBanned, Reason::ProtocolViolation, Reason::SessionAborted, Reason::Bug] {
        assert!(notified(reason, Vec::new()).is_empty(), "{reason:?}");
    }
}

#[test]
fn s_3_15_only_a_failed_extension_bans_for_all_ecdsa_keys() {
    let covers_all = |what| {
        let check = Fault::Malicious { culprit: PartyIndex::new(2).unwrap(), round: 1, what }.to_string();
        let ban = BanRow { key: KeyName::parse("hot").unwrap(), epoch: Epoch(1), peer: peer(), check };
        session::covers_all_ecdsa_keys(&ban)
    };
    assert!(covers_all(FailedCheck::Ecdsa(Check::Extension)));
    for other in [FailedCheck::Ecdsa(Check::Multiplication), FailedCheck::Multiplication, FailedCheck::Partial] {
        assert!(!covers_all(other), "{other:?}");
    }
}
