//! Applies a write batch to the journal's rows. Checks each write against the store's [rules], and makes the edits that
//! they allow.

use super::RequestKey;
use super::rows::{Rows, attempt_key, has_ended, request_key};
use tally_domain::activation::BundleName;
use tally_domain::key::KeyState;
use tally_domain::key::end::RetirementState;
use tally_domain::reservation::{Claimant, Reservations};
use tally_domain::{Digest, KeyName, NodeName, Tenant, UnixMillis};
use tally_ports::store::rules::{self, ActiveBundle, Edit, FRONTIER_INTERVAL, StoredAttempt};
use tally_ports::store::{
    ApprovalWrite, AttemptId, AttemptRow, AttemptState, BanRow, BundleRow, BundleWrite, CheckpointRow, Committed,
    Conflict, EXPIRED_RETAINED_MAX, FreezeState, FreezeWrite, HsmKeyRow, KekVersionRow, KekWrite, KeyRow, PeerHead,
    PendingCheck, RequestRow, RequestState, ReserveId, RetirementRow, RetirementWrite, StoreError, UnfreezeRow,
    VetoRow, Write, WriteBatch,
};

const ROW_EXISTS: &str = "the rules have found the row";

impl Rows {
    /// Applies a write batch atomically.
    pub fn commit(&mut self, batch: WriteBatch) -> Result<Committed, StoreError> {
        // No write touches the audit log, which is too long to copy for each write batch.
        let entries = std::mem::take(&mut self.entries);
        let mut next = self.clone();
        let first_entry = entries.len() as u64;
        next.log_size = first_entry + batch.log_entries.len() as u64;
        let applied = batch.writes.iter().try_for_each(|write| next.apply(write, first_entry));
        if applied.is_ok() {
            *self = next;
        }
        self.entries = entries;
        applied?;
        self.entries.extend(batch.log_entries);
        Ok(Committed { first_entry })
    }

    fn apply(&mut self, write: &Write, first_entry: u64) -> Result<(), StoreError> {
        for edit in rules::edits(self, write)? {
            match edit {
                Edit::Store => self.store(write.clone(), first_entry)?,
                Edit::ReplaceIntent(reserved_id) => {
                    let key = (reserved_id.tenant.clone(), reserved_id.request);
                    self.set_state(&key, RequestState::Received, reserved_id.at).reserved_id = reserved_id.clone();
                    self.retention.first_entries.insert(key, first_entry);
                }
                Edit::PutTombstone(tombstone) => {
                    let key = (tombstone.reserved_id.tenant.clone(), tombstone.reserved_id.request);
                    self.retention.tombstones.insert(key, *tombstone);
                }
                Edit::DeleteRequest(request) => self.delete_request(&request_key(request)),
                Edit::Expiry(edit) => self.retention.apply_expiry(edit),
                Edit::SetRefusal { request, reason, at } => {
                    let state = reason.map_or(RequestState::Received, |code| RequestState::Refused(code.into()));
                    self.set_state(&request_key(request), state, at);
                }
                Edit::PutKey(name, row) => _ = self.keys.insert(name.clone(), row),
                Edit::PutEpoch(row) => _ = self.epochs.insert((row.record.name.clone(), row.record.epoch), *row),
                Edit::DeleteEpoch(name, epoch) => _ = self.epochs.remove(&(name.clone(), epoch)),
                Edit::ResetInterrupted(key) => self.interrupted.retain(|(row_key, _), _| row_key != key),
                Edit::ClearPending(request) => _ = self.pending.remove(&request_key(request)),
                Edit::PutInherited(inherited) => {
                    _ = self.inherited.insert((inherited.tenant.clone(), inherited.request), inherited)
                }
                Edit::CountInterrupted(row) => _ = self.interrupted.insert((row.key.clone(), row.peer.clone()), row),
            }
        }
        Ok(())
    }

    fn store(&mut self, write: Write, first_entry: u64) -> Result<(), StoreError> {
        match write {
            Write::ReserveId(reserved_id) => self.reserve(reserved_id, first_entry),
            Write::Archive(write) => self.store_archive(write),
            Write::FreeId { tenant, request } => _ = self.requests.remove(&(tenant, request)),
            // The rules turn these into other edits.
            Write::Refuse { .. } | Write::CheckInterrupted { .. } | Write::PutKey { .. } | Write::Epoch(..) => {}
            Write::Complete { tenant, request, result, at } | Write::Finalize { tenant, request, result, at, .. } => {
                self.set_state(&(tenant, request), RequestState::Completed(result), at);
            }
            Write::Vote { attempt, message, body } => {
                let stored = self.set_attempt(&attempt, AttemptState::Voted(message.clone()));
                stored.message = Some(message);
                stored.row.vote_body = Some(body);
            }
            Write::Release { attempt, partial, certificate } => {
                self.set_attempt(&attempt, AttemptState::Released { partial, certificate });
            }
            Write::Abandon { attempt, message } => _ = self.set_attempt(&attempt, AttemptState::Abandoned(message)),
            Write::ReserveBudget { tenant, claimant: by, reservations } => {
                self.store_reservations(tenant, &by, &reservations)?
            }
            Write::SpendPresignature(presignature) => _ = self.spent.insert(presignature, self.log_size),
            Write::IndexContent(id) => {
                if self.contents.get(&id).is_none_or(|entry| *entry < self.retention.marks.first_stored) {
                    self.contents.insert(id, first_entry);
                }
            }
            Write::NameBucket(named) => _ = self.bucket_names.entry(named.bucket).or_insert(named),
            Write::PutPendingKey { name, request, record, sealed_share, at: updated_at } => {
                let state = KeyState::Pending;
                self.keys.insert(name, KeyRow { record, request, sealed_share, state, certificate: None, updated_at });
            }
            Write::KeepPendingKey { name, record } => drop(self.kept_keys.insert(name, record)),
            Write::ActivateKey { name, certificate, at, .. } => {
                let key = self.keys.get_mut(&name).expect(ROW_EXISTS);
                key.state = KeyState::Active;
                key.certificate = Some(certificate);
                key.updated_at = at;
            }
            Write::PutHsmKey { name, record, intent, .. } => {
                self.hsm_keys.insert(name, HsmKeyRow { record, intent, certificate: None });
            }
            Write::ActivateHsmKey { name, certificate, .. } => {
                self.hsm_keys.get_mut(&name).expect(ROW_EXISTS).certificate = Some(certificate);
            }
            Write::Retirement(key, write) => self.store_retirement(key, write),
            Write::Kek(write) => self.store_kek(write),
            // A token domain's home node works alone, so no schedule can affect it.
            Write::Vault(_) => return Err(StoreError::Unavailable { detail: "the journal has no vault".into() }),
            Write::Freeze(write) => self.store_freeze(write),
            Write::StateSync(write) => self.store_state_sync(write),
            Write::Approval(write) => self.store_approval(write),
            Write::Bundle(write) => self.store_bundle(write),
            Write::Ban { key, epoch, peer, check: what } => {
                self.bans.entry((key.clone(), epoch, peer.clone())).or_insert(BanRow { key, epoch, peer, check: what });
            }
            Write::LiftBan { key, peer } => self.bans.retain(|_, ban| ban.key != key || ban.peer != peer),
            Write::CheckPending { session, key, epoch, peers } => {
                self.checks.insert(session, PendingCheck { session, key, epoch, peers });
            }
            Write::CheckDone { session } => _ = self.checks.remove(&session),
            Write::Incarnation(next) => _ = self.incarnations.insert(None, next),
            Write::PeerIncarnation { node, incarnation } => _ = self.incarnations.insert(Some(node), incarnation),
            Write::PeerHead { node, size, root } => {
                let head = self.peer_head_mut(node);
                head.size = size;
                head.root = root;
            }
            Write::PeerState { node, state: peer_record } => _ = self.peer_records.insert(node, peer_record),
            // Simulated nodes have no sinks.
            Write::TreeHashes(_) | Write::Sink(_) | Write::Evidence(_) => {}
            Write::FencePeer { node } => self.peer_head_mut(node).fenced = true,
            Write::AcceptPeer { node } => self.forget_peer(node),
            Write::Checkpoint { size, note, frontier } => self.store_checkpoint(CheckpointRow { size, note, frontier }),
        }
        Ok(())
    }

    fn reserve(&mut self, reserved_id: ReserveId, first_entry: u64) {
        let position = self.requests.values().map(|row| row.position).max().unwrap_or(0) + 1;
        let key = (reserved_id.tenant.clone(), reserved_id.request);
        self.retention.first_entries.insert(key.clone(), first_entry);
        self.requests.insert(
            key,
            RequestRow { updated_at: reserved_id.at, reserved_id, state: RequestState::Received, position },
        );
    }

    fn set_state(&mut self, key: &RequestKey, state: RequestState, at: UnixMillis) -> &mut RequestRow {
        let row = self.requests.get_mut(key).expect(ROW_EXISTS);
        row.state = state;
        row.updated_at = at;
        row
    }

    fn set_attempt(&mut self, id: &AttemptId, state: AttemptState) -> &mut StoredAttempt {
        let row = AttemptRow { attempt: id.attempt, vote_body: None, state: state.clone() };
        let known = self.attempts.entry(attempt_key(id)).and_modify(|stored| stored.row.state = state);
        known.or_insert(StoredAttempt { message: None, row })
    }

    fn store_reservations(
        &mut self,
        tenant: Tenant,
        by: &Claimant,
        reservations: &Reservations,
    ) -> Result<(), Conflict> {
        for reservation in reservations.buckets() {
            let ledger = self.buckets.entry(reservation.bucket()).or_default();
            let voted = rules::check_reservation(ledger, by, reservation, reservations.issued_at())?;
            ledger.record(voted, reservation.window_ms());
        }
        let key = (tenant, by.request);
        if self.requests.contains_key(&key) {
            self.voted.insert(key);
        }
        Ok(())
    }

    fn peer_head_mut(&mut self, peer: NodeName) -> &mut PeerHead {
        self.peer_heads.entry(peer).or_insert(PeerHead { size: 0, root: Digest([0; 32]), fenced: false })
    }

    fn forget_peer(&mut self, peer: NodeName) {
        self.peer_heads.remove(&peer);
        self.peer_records.remove(&peer);
        self.incarnations.remove(&Some(peer));
    }

    fn store_checkpoint(&mut self, row: CheckpointRow) {
        self.old_checkpoints.entry(row.size / FRONTIER_INTERVAL).or_insert_with(|| row.clone());
        self.checkpoint = Some(row);
    }

    fn store_retirement(&mut self, key: KeyName, write: RetirementWrite) {
        match write {
            RetirementWrite::Certified { stage: end, certificate } => {
                self.retirements
                    .insert(key.clone(), RetirementRow { key, state: end.state_once_certified(), certificate });
            }
            RetirementWrite::Destroyable => {}
            RetirementWrite::EraseShare => _ = self.keys.entry(key).and_modify(|row| row.sealed_share.clear()),
            RetirementWrite::Erased => {
                self.retirements.get_mut(&key).expect(ROW_EXISTS).state = RetirementState::Destroyed
            }
        }
    }

    fn store_kek(&mut self, write: KekWrite) {
        match write {
            KekWrite::Put { kek, version, wrapped_for_standby: transfer } => {
                self.keks.insert(
                    (kek.clone(), version.number),
                    KekVersionRow { kek, version, wrapped_for_standby: transfer, wraps: 0 },
                );
            }
            KekWrite::Change { kek, number, to, .. } => {
                self.keks.get_mut(&(kek, number)).expect(ROW_EXISTS).version.state = to;
            }
            KekWrite::Use { kek, number, .. } => self.keks.get_mut(&(kek, number)).expect(ROW_EXISTS).wraps += 1,
        }
    }

    fn store_freeze(&mut self, write: FreezeWrite) {
        match write {
            FreezeWrite::Put { name, scope, message, .. } => {
                self.freezes.insert(name, FreezeState::InForce { scope, message });
            }
            FreezeWrite::Lift { intent, lifts, certificate, .. } => {
                self.freezes.extend(lifts.into_iter().map(|name| (name, FreezeState::Lifted)));
                self.unfreezes.entry(intent).or_insert(UnfreezeRow { intent, certificate });
            }
            FreezeWrite::NotFrozen { .. } => {}
        }
    }

    fn store_approval(&mut self, write: ApprovalWrite) {
        match write {
            ApprovalWrite::MarkPending(new) => {
                let row = self.pending.entry((new.tenant.clone(), new.request)).or_insert_with(|| new.clone());
                row.bundle = new.bundle;
                row.summary_digest = new.summary_digest;
                row.at = new.at;
                row.expires_at = row.expires_at.min(new.expires_at);
            }
            ApprovalWrite::Put(row) => {
                let verdicts = self.verdicts.entry((row.tenant.clone(), row.request)).or_default();
                verdicts.insert((row.approver.clone(), row.verdict.number()), row);
            }
            ApprovalWrite::Cancel(row) => _ = self.cancellations.insert((row.tenant.clone(), row.request), row),
            ApprovalWrite::End { tenant, request, at } => {
                self.pending.entry((tenant.clone(), request)).and_modify(|row| row.at = at);
                if let Some(too_old) = self.ended(&tenant).get(EXPIRED_RETAINED_MAX as usize).map(|row| row.at) {
                    self.pending.retain(|_, row| row.tenant != tenant || !has_ended(row) || row.at > too_old);
                }
            }
            ApprovalWrite::NotRejected { .. } => {}
        }
    }

    fn store_bundle(&mut self, write: BundleWrite) {
        match write {
            BundleWrite::Begin { bundle, envelope, at } => {
                self.active_bundle = Some(ActiveBundle { name: bundle, signed: envelope.is_some() });
                if let Some(envelope) = envelope {
                    self.bundle_row(bundle, None, envelope, at);
                }
            }
            BundleWrite::Propose { bundle, previous, envelope, restrictive, at, vote_due_at: due } => {
                let row = self.bundle_row(bundle, Some(previous), envelope, at);
                row.restrictive = restrictive;
                row.vote_due_at = due;
            }
            BundleWrite::Vote { previous, bundle, message, .. } => {
                self.bundle_votes.insert(previous, (bundle.digest, message));
            }
            BundleWrite::Round { previous, row } => {
                let key = (previous, row.round.bundle.digest, row.kind, row.proof.is_some());
                if self.bundle_rounds.get(&key).is_none_or(|stored| stored.round < row.round) {
                    self.bundle_rounds.insert(key, row);
                }
            }
            BundleWrite::Discard { version } => drop(self.bundles.remove(&version)),
            BundleWrite::Veto { bundle, vetoed_by: by, message, .. } => {
                self.vetoes.entry((bundle.digest, by.clone())).or_insert(VetoRow { bundle, vetoed_by: by, message });
            }
            BundleWrite::Activate { bundle, previous, envelope, certificate, at } => {
                self.bundles.retain(|version, (row, _)| *version != bundle.version || row.bundle == bundle);
                self.bundle_row(bundle, Some(previous), envelope, at).activated = Some((certificate, at));
                self.active_bundle = Some(ActiveBundle { name: bundle, signed: true });
            }
            BundleWrite::StillActive { .. } => {}
        }
    }

    /// Returns the row for a bundle's version, creating it if necessary.
    fn bundle_row(
        &mut self,
        bundle: BundleName,
        previous: Option<Digest>,
        envelope: Vec<u8>,
        at: UnixMillis,
    ) -> &mut BundleRow {
        let new = BundleRow {
            bundle,
            previous,
            first_seen: at,
            vote_due_at: at,
            restrictive: false,
            vote: None,
            activated: None,
        };
        &mut self.bundles.entry(bundle.version).or_insert((new, envelope)).0
    }
}
