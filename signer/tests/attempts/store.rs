//! Shows a model's [`Disk`] to the shipped rules of the store, and asks them whether a write is allowed.

use crate::shipped::{PRESIGNATURE, Shipped, VALID_PARTIAL};
use crate::state::{Change, Disk, Node, Row, Stage};
use crate::world::NOW;
use prost::Message as _;
use tally_domain::activation::BundleName;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::end::RetirementState;
use tally_domain::{Attempt, Digest, FreezeName, Incarnation, KekNumber, KekState, KeyName, NodeName, Reason};
use tally_ports::hsm::KekId;
use tally_ports::store::rules::{
    self, ActiveBundle, Activity, Edit, KeyBlockers, Progress, Read, RequestBlockers, RequestRef, StoredAttempt, Tables,
};
use tally_ports::store::*;
use tally_signer::reservations;
use tally_signer::sign_session::abandon_batch;

impl Disk {
    /// The store after a write that the rules have allowed.
    pub fn with(mut self, change: Change) -> Self {
        match change {
            Change::ReserveId(intent) => self.intent = Some(intent),
            Change::FreeId => self.intent = None,
            Change::Vote(vote) => self.rows[vote.slot()] = Some(Row { vote, stage: Stage::Voted }),
            Change::Release(vote) => self.rows[vote.slot()] = Some(Row { vote, stage: Stage::Released }),
            Change::Promise(vote) => self.rows[vote.slot()] = Some(Row { vote, stage: Stage::Promised }),
            Change::Spend => self.is_presignature_spent = true,
            Change::Complete(vote) => self.result = Some(vote),
            Change::Cancel => self.is_cancelled = true,
        }
        self
    }
}

/// The answer of the store's rules to a write.
#[derive(Clone, Copy)]
pub enum Verdict {
    Store,
    /// The write succeeds, and changes nothing that the model keeps.
    Unchanged,
    Refuse,
}

impl Shipped {
    pub fn judge(&self, node: Node, disk: Disk, change: Change) -> Verdict {
        self.writes.get((node, disk, change), || {
            let write = self.write(node, change);
            let Ok(edits) = rules::edits(&View { shipped: self, node, disk }, &write) else { return Verdict::Refuse };
            let is_known = |edit: &Edit| matches!(edit, Edit::Store | Edit::SetRefusal { .. } | Edit::ClearPending(_));
            assert!(edits.iter().all(is_known), "the model cannot apply {edits:?}");
            if edits.iter().any(|edit| matches!(edit, Edit::Store)) { Verdict::Store } else { Verdict::Unchanged }
        })
    }

    fn write(&self, node: Node, change: Change) -> Write {
        let intent = self.request(0).intent();
        let tenant = intent.tenant.clone();
        let request = intent.request_id;
        let boot = self.boot(node);
        let only_write = |batch: WriteBatch| <[Write; 1]>::try_from(batch.writes).map(|[write]| write).unwrap();
        match change {
            Change::ReserveId(intent) => Write::ReserveId(self.reserved_id(intent)),
            Change::FreeId => Write::FreeId { tenant, request },
            Change::Vote(vote) => only_write(reservations::vote(&self.body(vote), boot, NOW).1),
            Change::Spend => Write::SpendPresignature(PRESIGNATURE),
            Change::Release(vote) => Write::Release {
                attempt: AttemptId { tenant, request, attempt: Attempt(vote.attempt.into()) },
                partial: VALID_PARTIAL.into(),
                certificate: self.certificate(vote).encode_to_vec(),
            },
            Change::Promise(vote) => only_write(abandon_batch(&self.abandonment(vote.attempt), boot, NOW)),
            Change::Complete(vote) => Write::Complete { tenant, request, result: self.body(vote).to_bytes(), at: NOW },
            Change::Cancel => {
                Write::Approval(ApprovalWrite::Cancel(CancellationRow { tenant, request, envelope: vec![], at: NOW }))
            }
        }
    }

    fn reserved_id(&self, intent: u8) -> ReserveId {
        let verified = self.request(intent).verified();
        let intent = verified.intent();
        ReserveId {
            tenant: intent.tenant.clone(),
            request: intent.request_id,
            intent_digest: verified.digest(),
            client: intent.client.clone(),
            key: intent.key.clone(),
            action: intent.action,
            at: NOW,
            expirable_since: None,
        }
    }

    pub fn request_row(&self, disk: &Disk) -> Option<RequestRow> {
        let state = match disk.result {
            Some(vote) => RequestState::Completed(self.body(vote).to_bytes()),
            None if disk.is_cancelled => RequestState::Refused(Reason::Cancelled.as_str().into()),
            None => RequestState::Received,
        };
        Some(RequestRow { reserved_id: self.reserved_id(disk.intent?), state, updated_at: NOW, position: 1 })
    }
}

struct View<'a> {
    shipped: &'a Shipped,
    node: Node,
    disk: Disk,
}

/// Implements the reads of tables that the model does not have. A rule that starts to use one fails the test.
macro_rules! not_modelled {
    ($($name:ident($($argument:ty),*) -> $row:ty;)*) => {
        $(fn $name(&self, $(_: $argument),*) -> Read<$row> {
            panic!("the model has no table for `{}`", stringify!($name))
        })*
    };
}

impl Tables for View<'_> {
    fn request(&self, _: RequestRef<'_>) -> Read<Option<RequestRow>> {
        Ok(self.shipped.request_row(&self.disk))
    }

    fn progress(&self, _: RequestRef<'_>) -> Read<Option<Progress>> {
        let result = self.disk.result.map(|vote| self.shipped.body(vote).to_bytes());
        Ok(self.disk.intent.map(|_| Progress { result, awaited_approval: false }))
    }

    fn activity(&self, _: RequestRef<'_>) -> Read<Activity> {
        Ok(Activity { attempted: self.disk.rows.iter().any(Option::is_some), ..Activity::default() })
    }

    fn request_blockers(&self, _: RequestRef<'_>) -> Read<RequestBlockers> {
        Ok(RequestBlockers { rejected_by: None, cancelled: self.disk.is_cancelled })
    }

    fn attempt(&self, id: &AttemptId) -> Read<Option<StoredAttempt>> {
        Ok(self.disk.rows[id.attempt.0 as usize - 1].map(|row| StoredAttempt {
            message: Some(self.shipped.signed_vote(self.node, row.vote).encode_to_vec()),
            row: self.shipped.attempt_row(self.node, row),
        }))
    }

    fn is_spent(&self, _: &Digest) -> Read<bool> {
        Ok(self.disk.is_presignature_spent)
    }

    fn tombstone(&self, _: RequestRef<'_>) -> Read<Option<Tombstone>> {
        Ok(None)
    }

    fn state_sync(&self) -> Read<Option<StateSyncRow>> {
        Ok(None)
    }

    not_modelled! {
        verdicts(RequestRef<'_>) -> Vec<ApprovalRow>;
        shrink_candidate(RequestRef<'_>) -> Option<ShrinkCandidate>;
        expiry_mark() -> Option<tally_domain::UnixMillis>;
        expirable(tally_domain::UnixMillis, u32) -> Vec<tally_ports::store::ExpiryRow>;
        archive_key() -> Option<Vec<u8>>;
        archive_marks() -> ArchiveMarks;
        segment_containing(u64) -> Option<SegmentRow>;
        log_size() -> u64;
        key(&KeyName) -> Option<KeyRow>;
        key_epochs(&KeyName) -> Vec<EpochRow>;
        hsm_key(&KeyName) -> Option<HsmKeyRow>;
        retirement_state(&KeyName) -> Option<RetirementState>;
        kek_state(&KeyName, KekNumber) -> Option<KekState>;
        last_kek_number(&KeyName) -> Option<KekNumber>;
        has_kek_id(KekId) -> bool;
        has_freeze(&FreezeName) -> bool;
        key_blockers(&KeyName) -> KeyBlockers;
        sync_sources() -> Vec<SyncSourceRow>;
        inherited_request(RequestRef<'_>) -> Option<InheritedRequest>;
        synced_name(&KeyName) -> Vec<SyncedKeyName>;
        active_bundle() -> Option<ActiveBundle>;
        bundle_names() -> Vec<BundleName>;
        bundle_vote(&Digest) -> Option<Digest>;
        vetoed_by(&Digest) -> Vec<NodeName>;
        incarnation(Option<&NodeName>) -> Option<Incarnation>;
        peer_head(&NodeName) -> Option<PeerHead>;
        checkpoint_size() -> Option<u64>;
        interrupted_check(&KeyName, &NodeName) -> Option<InterruptedCheck>;
    }
}
