//! Applies a write batch to the journal's rows. Checks each write against the store's [rules], and makes the edits that
//! they allow.

use super::RequestKey;
use super::rows::{Rows, attempt_key, has_ended, request_key};
use tally_domain::activation::BundleName;
use tally_domain::claim::{Claimant, Claims};
use tally_domain::key::KeyState;
use tally_domain::key::end::EndState;
use tally_domain::ports::store::rules::{self, ActiveBundle, Edit, FRONTIER_EVERY, StoredAttempt};
use tally_domain::ports::store::{
    ApprovalWrite, AttemptId, AttemptRow, AttemptState, BanRow, BundleRow, BundleWrite, CheckpointRow, Committed,
    Conflict, ENDED_MAX, FreezeState, FreezeWrite, HsmKeyRow, KekVersionRow, KekWrite, KeyEndRow, KeyEndWrite, KeyRow,
    PeerHead, PendingCheck, RequestRow, RequestState, ReserveId, Step, StoreError, UnfreezeRow, VetoRow, Write,
};
use tally_domain::{Digest, KeyName, NodeName, Tenant, UnixMillis};

const FOUND: &str = "the rules have found the row";

impl Rows {
    /// Applies a write batch atomically.
    pub fn commit(&mut self, step: Step) -> Result<Committed, StoreError> {
        // No write touches the audit log, which is too long to copy for each write batch.
        let leaves = std::mem::take(&mut self.leaves);
        let (mut next, first_leaf) = (self.clone(), leaves.len() as u64);
        let applied = step.writes.iter().try_for_each(|write| next.apply(write, first_leaf));
        if applied.is_ok() {
            *self = next;
        }
        self.leaves = leaves;
        applied?;
        self.leaves.extend(step.leaves);
        Ok(Committed { first_leaf })
    }

    fn apply(&mut self, write: &Write, first_leaf: u64) -> Result<(), StoreError> {
        for edit in rules::edits(self, write)? {
            match edit {
                Edit::Store => self.store(write.clone(), first_leaf)?,
                Edit::ReplaceIntent(claim) => {
                    let key = (claim.tenant.clone(), claim.request);
                    self.set_state(&key, RequestState::Received, claim.at).claim = claim.clone();
                }
                Edit::SetRefusal { request, reason, at } => {
                    let state = reason.map_or(RequestState::Received, |word| RequestState::Refused(word.into()));
                    self.set_state(&request_key(request), state, at);
                }
                Edit::PutKey(name, row) => _ = self.keys.insert(name.clone(), row),
                Edit::PutEpoch(row) => _ = self.epochs.insert((row.record.name.clone(), row.record.epoch), *row),
                Edit::DeleteEpoch(name, epoch) => _ = self.epochs.remove(&(name.clone(), epoch)),
                Edit::ResetInterrupted(key) => self.interrupted.retain(|(of, _), _| of != key),
                Edit::StopWaiting(request) => _ = self.waiting.remove(&request_key(request)),
                Edit::Bind(bound) => _ = self.bound.insert((bound.tenant.clone(), bound.request), bound),
                Edit::CountInterrupted(row) => _ = self.interrupted.insert((row.key.clone(), row.peer.clone()), row),
            }
        }
        Ok(())
    }

    fn store(&mut self, write: Write, first_leaf: u64) -> Result<(), StoreError> {
        match write {
            Write::ReserveId(claim) => self.reserve(claim),
            Write::Unclaim { tenant, request } => _ = self.requests.remove(&(tenant, request)),
            // The rules turn these into other edits.
            Write::Refuse { .. } | Write::CheckInterrupted { .. } | Write::PutKey { .. } | Write::Epoch(..) => {}
            Write::Complete { tenant, request, result, at } => {
                self.set_state(&(tenant, request), RequestState::Completed(result), at);
            }
            Write::Vote { attempt, statement, body } => {
                let stored = self.set_attempt(&attempt, AttemptState::Voted(statement.clone()));
                (stored.statement, stored.row.vote_body) = (Some(statement), Some(body));
            }
            Write::Release { attempt, partial, certificate } => {
                self.set_attempt(&attempt, AttemptState::Released { partial, certificate });
            }
            Write::Abandon { attempt, statement } => _ = self.set_attempt(&attempt, AttemptState::Abandoned(statement)),
            Write::Claim { tenant, by, claims } => self.claim(tenant, &by, &claims)?,
            Write::Spend(presignature) => _ = self.spent.insert(presignature),
            Write::IndexContent(id) => _ = self.contents.entry(id).or_insert(first_leaf),
            Write::NameLine(named) => _ = self.line_names.entry(named.line).or_insert(named),
            Write::PutPendingKey { name, request, record, sealed_share, at: updated_at } => {
                let state = KeyState::Pending;
                self.keys.insert(name, KeyRow { record, request, sealed_share, state, certificate: None, updated_at });
            }
            Write::ActivateKey { name, certificate, at, .. } => {
                let key = self.keys.get_mut(&name).expect(FOUND);
                (key.state, key.certificate, key.updated_at) = (KeyState::Active, Some(certificate), at);
            }
            Write::PutHsmKey { name, record, intent, .. } => {
                self.hsm_keys.insert(name, HsmKeyRow { record, intent, certificate: None });
            }
            Write::ActivateHsmKey { name, certificate, .. } => {
                self.hsm_keys.get_mut(&name).expect(FOUND).certificate = Some(certificate);
            }
            Write::KeyEnd(key, write) => self.store_key_end(key, write),
            Write::Kek(write) => self.store_kek(write),
            // A token domain's home node works alone, so no schedule can affect it.
            Write::Vault(_) => return Err(StoreError::Unavailable { what: "the journal has no vault".into() }),
            Write::Freeze(write) => self.store_freeze(write),
            Write::HandOver(write) => self.store_hand_over(write),
            Write::Approval(write) => self.store_approval(write),
            Write::Bundle(write) => self.store_bundle(write),
            Write::Ban { key, epoch, peer, what } => {
                self.bans.entry((key.clone(), epoch, peer.clone())).or_insert(BanRow { key, epoch, peer, what });
            }
            Write::LiftBan { key, peer } => self.bans.retain(|_, ban| ban.key != key || ban.peer != peer),
            Write::CheckPending { session, key, epoch, peers } => {
                self.checks.insert(session, PendingCheck { session, key, epoch, peers });
            }
            Write::CheckDone { session } => _ = self.checks.remove(&session),
            Write::Incarnation(next) => _ = self.incarnations.insert(None, next),
            Write::PeerIncarnation { node, incarnation } => _ = self.incarnations.insert(Some(node), incarnation),
            Write::PeerHead { node, size, root } => {
                let head = self.head_of(node);
                (head.size, head.root) = (size, root);
            }
            Write::PeerKept { node, kept } => _ = self.peers_kept.insert(node, kept),
            // Simulated nodes have no sinks.
            Write::Sink(_) => {}
            Write::FencePeer { node } => self.head_of(node).fenced = true,
            Write::AcceptPeer { node } => self.forget_peer(node),
            Write::Checkpoint { size, note, frontier } => self.store_checkpoint(CheckpointRow { size, note, frontier }),
        }
        Ok(())
    }

    fn reserve(&mut self, claim: ReserveId) {
        let place = self.requests.values().map(|row| row.place).max().unwrap_or(0) + 1;
        let key = (claim.tenant.clone(), claim.request);
        self.requests.insert(key, RequestRow { updated_at: claim.at, claim, state: RequestState::Received, place });
    }

    fn set_state(&mut self, key: &RequestKey, state: RequestState, at: UnixMillis) -> &mut RequestRow {
        let row = self.requests.get_mut(key).expect(FOUND);
        (row.state, row.updated_at) = (state, at);
        row
    }

    fn set_attempt(&mut self, id: &AttemptId, state: AttemptState) -> &mut StoredAttempt {
        let row = AttemptRow { attempt: id.attempt, vote_body: None, state: state.clone() };
        let known = self.attempts.entry(attempt_key(id)).and_modify(|stored| stored.row.state = state);
        known.or_insert(StoredAttempt { statement: None, row })
    }

    fn claim(&mut self, tenant: Tenant, by: &Claimant, claims: &Claims) -> Result<(), Conflict> {
        for claim in claims.lines() {
            let memory = self.lines.entry(claim.line()).or_default();
            let voted = rules::claim(memory, by, claim, claims.issued_at())?;
            memory.keep(voted, claim.window_ms());
        }
        let key = (tenant, by.request);
        if self.requests.contains_key(&key) {
            self.voted.insert(key);
        }
        Ok(())
    }

    fn head_of(&mut self, peer: NodeName) -> &mut PeerHead {
        self.peer_heads.entry(peer).or_insert(PeerHead { size: 0, root: Digest([0; 32]), fenced: false })
    }

    fn forget_peer(&mut self, peer: NodeName) {
        self.peer_heads.remove(&peer);
        self.peers_kept.remove(&peer);
        self.incarnations.remove(&Some(peer));
    }

    fn store_checkpoint(&mut self, row: CheckpointRow) {
        self.old_checkpoints.entry(row.size / FRONTIER_EVERY).or_insert_with(|| row.clone());
        self.checkpoint = Some(row);
    }

    fn store_key_end(&mut self, key: KeyName, write: KeyEndWrite) {
        match write {
            KeyEndWrite::Certified { end, certificate } => {
                self.key_ends.insert(key.clone(), KeyEndRow { key, state: end.certified(), certificate });
            }
            KeyEndWrite::Destroyable => {}
            KeyEndWrite::EraseShare => _ = self.keys.entry(key).and_modify(|row| row.sealed_share.clear()),
            KeyEndWrite::Erased => self.key_ends.get_mut(&key).expect(FOUND).state = EndState::Destroyed,
        }
    }

    fn store_kek(&mut self, write: KekWrite) {
        match write {
            KekWrite::Put { kek, version, transfer } => {
                self.keks.insert((kek.clone(), version.number), KekVersionRow { kek, version, transfer, wraps: 0 });
            }
            KekWrite::Change { kek, number, to, .. } => {
                self.keks.get_mut(&(kek, number)).expect(FOUND).version.state = to;
            }
            KekWrite::Use { kek, number, .. } => self.keks.get_mut(&(kek, number)).expect(FOUND).wraps += 1,
        }
    }

    fn store_freeze(&mut self, write: FreezeWrite) {
        match write {
            FreezeWrite::Put { name, scope, statement, .. } => {
                self.freezes.insert(name, FreezeState::InForce { scope, statement });
            }
            FreezeWrite::Lift { intent, lifts, certificate, .. } => {
                self.freezes.extend(lifts.into_iter().map(|name| (name, FreezeState::Lifted)));
                self.unfreezes.entry(intent).or_insert(UnfreezeRow { intent, certificate });
            }
            FreezeWrite::Unfrozen { .. } => {}
        }
    }

    fn store_approval(&mut self, write: ApprovalWrite) {
        match write {
            ApprovalWrite::Await(new) => {
                let row = self.waiting.entry((new.tenant.clone(), new.request)).or_insert_with(|| new.clone());
                (row.bundle, row.summary, row.at) = (new.bundle, new.summary, new.at);
            }
            ApprovalWrite::Put(row) => {
                let verdicts = self.verdicts.entry((row.tenant.clone(), row.request)).or_default();
                verdicts.insert((row.person.clone(), row.verdict.number()), row);
            }
            ApprovalWrite::Cancel(row) => _ = self.cancellations.insert((row.tenant.clone(), row.request), row),
            ApprovalWrite::End { tenant, request, at } => {
                self.waiting.entry((tenant.clone(), request)).and_modify(|row| row.at = at);
                if let Some(too_old) = self.ended(&tenant).get(ENDED_MAX as usize).map(|row| row.at) {
                    self.waiting.retain(|_, row| row.tenant != tenant || !has_ended(row) || row.at > too_old);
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
            BundleWrite::Propose { bundle, previous, envelope, tightens, at, due } => {
                let row = self.bundle_row(bundle, Some(previous), envelope, at);
                (row.tightens, row.due) = (tightens, due);
            }
            BundleWrite::Vote { previous, bundle, statement, .. } => {
                self.bundle_votes.insert(previous, (bundle.digest, statement));
            }
            BundleWrite::Veto { bundle, by, statement, .. } => {
                self.vetoes.entry((bundle.digest, by.clone())).or_insert(VetoRow { bundle, by, statement });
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
        let new = BundleRow { bundle, previous, first_seen: at, due: at, tightens: false, vote: None, activated: None };
        &mut self.bundles.entry(bundle.version).or_insert((new, envelope)).0
    }
}
