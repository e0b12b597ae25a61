//! Both engines apply the same random write batches, and must produce the same outcomes and rows. Names and values come
//! from small sets, so that writes collide.

use super::engines;
use crate::helpers::*;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::HashSet;
use tally_domain::activation::BundleName;
use tally_domain::approval::Verdict;
use tally_domain::detached::ContentId;
use tally_domain::key::end::KeyRetirement;
use tally_domain::reservation::Claimant;
use tally_domain::*;
use tally_ports::hsm::{KekId, KeyCheckValue};
use tally_ports::store::*;

const SEEDS: u64 = 12;
const BATCHES: u64 = 400;
const REQUESTS: u64 = 4;
const TENANTS: [&str; 2] = ["acme", "globex"];
const KEYS: [&str; 3] = ["cold", "hot", "warm"];
const NODES: [&str; 2] = ["n2", "n3"];
/// The number of [`Conflict`] variants. The write batches must trigger them all.
const CONFLICTS: usize = 22;

#[test]
fn both_engines_give_the_same_results_and_rows_for_random_write_batches() {
    let mut seen_conflicts = HashSet::new();
    for seed in 0..SEEDS {
        let both = engines();
        let [sqlite, journal] = both.each_ref().map(|engine| engine.store());
        let mut generator = WriteGenerator { rng: StdRng::seed_from_u64(seed), now: UnixMillis(1_000_000) };
        for n in 0..BATCHES {
            let writes: Vec<_> = (0..generator.pick([1, 1, 2, 3])).map(|_| generator.write()).collect();
            let batch = || WriteBatch { writes: writes.clone(), log_entries: vec![n.to_be_bytes().to_vec()] };
            let verdict = wait(sqlite.commit(batch()));
            assert_eq!(verdict, wait(journal.commit(batch())), "seed {seed}, step {n}: {writes:?}");
            if let Err(StoreError::Conflict(conflict)) = verdict {
                seen_conflicts.insert(std::mem::discriminant(&conflict));
            }
            if n % 5 == 4 {
                assert_same_rows(sqlite, journal, &format!("seed {seed}, step {n}"));
            }
        }
    }
    assert_eq!(seen_conflicts.len(), CONFLICTS, "{seen_conflicts:?}");
}

/// The journal applies each batch on its own, so this checks what SQLite remembers between the batches of a group.
#[test]
fn groups_of_random_write_batches_give_the_same_results_as_single_ones() {
    const GROUP: u64 = 8;
    for seed in 0..SEEDS {
        let (_dir, sqlite) = replay::store();
        let journal = tally_sim::journal::JournalStore::default();
        let mut generator = WriteGenerator { rng: StdRng::seed_from_u64(seed), now: UnixMillis(1_000_000) };
        for n in 0..BATCHES / GROUP {
            let group: Vec<Vec<_>> =
                (0..GROUP).map(|_| (0..generator.pick([1, 1, 2, 3])).map(|_| generator.write()).collect()).collect();
            let batch = |writes: &Vec<Write>| WriteBatch { writes: writes.clone(), log_entries: vec![vec![n as u8]] };
            for (writes, reply) in group.iter().zip(queue_group(&sqlite, group.iter().map(batch))) {
                assert_eq!(wait(reply), wait(journal.commit(batch(writes))), "seed {seed}, group {n}: {writes:?}");
            }
            assert_same_rows(&sqlite, &journal, &format!("seed {seed}, group {n}"));
        }
    }
}

/// SQLite remembers which rows a new request lacks until a rare write follows, so those are rare here too.
#[test]
fn requests_that_were_looked_up_while_new_give_the_same_results_and_rows() {
    let (_dir, sqlite) = replay::store();
    let journal = tally_sim::journal::JournalStore::default();
    let mut generator = WriteGenerator { rng: StdRng::seed_from_u64(0), now: UnixMillis(1_000_000) };
    let tenants = TENANTS.map(|name| Tenant::parse(name).unwrap());
    for n in 0..BATCHES {
        let id = request(n / 4);
        for tenant in &tenants {
            let rows = |s: &dyn Store| {
                let approval = (s.pending_approval(tenant, &id), s.approvals(tenant, &id), s.cancellation(tenant, &id));
                (approval, s.attempts(tenant, &id), s.request(tenant, &id))
            };
            assert_eq!(rows(&sqlite), rows(&journal), "group {n}");
            let last = journal.attempts(tenant, &id).unwrap().pop().map(|row| row.state);
            assert_eq!(sqlite.has_released(tenant, &id), Ok(matches!(last, Some(AttemptState::Released { .. }))));
        }
        let mut write = || {
            let tenant = tenants[generator.pick([0, 1, 1, 1])].clone();
            match generator.below(16) {
                0 => Write::Approval(generator.approval(tenant, id)),
                _ => generator.request(tenant, id),
            }
        };
        let group = [vec![write()], vec![write(), write()], vec![write()]];
        let batch = |writes: &Vec<Write>| WriteBatch { writes: writes.clone(), log_entries: vec![vec![n as u8]] };
        // `queue_group` takes the write connection, which would make the store forget.
        for (writes, reply) in group.iter().zip(group.each_ref().map(|writes| sqlite.commit(batch(writes)))) {
            assert_eq!(wait(reply), wait(journal.commit(batch(writes))), "group {n}: {writes:?}");
        }
    }
}

fn assert_same_rows(a: &dyn Store, b: &dyn Store, when: &str) {
    macro_rules! same {
        ($($read:ident($($argument:expr),*)),+) => {
            $(assert_eq!(a.$read($($argument),*).unwrap(), b.$read($($argument),*).unwrap(), "{when}");)+
        };
    }
    for tenant in &TENANTS.map(|name| Tenant::parse(name).unwrap()) {
        same!(requests(tenant, None, 99), requests(tenant, Some(5), 2), expired_approvals(tenant));
        for id in &(0..REQUESTS).map(request).collect::<Vec<_>>() {
            same!(request(tenant, id), attempts(tenant, id), pending_approval(tenant, id));
            same!(approvals(tenant, id), cancellation(tenant, id));
        }
    }
    for name in &KEYS.map(key) {
        same!(key(name), hsm_key(name), kek_versions(Some(name)));
    }
    for peer in &NODES.map(node) {
        same!(peer_incarnation(peer), peer_head(peer), peer_state(peer));
    }
    for row in a.bundles().unwrap() {
        same!(bundle(&row.bundle.digest));
    }
    let size = a.log_size().unwrap();
    same!(bucket(&bucket(0)), bucket(&bucket(1)), named_buckets(1), named_buckets(9), pending_approvals());
    same!(keys(), hsm_keys(), kek_versions(None), freezes(), unfreezes(), active_bundle(), bundles(), vetoes());
    same!(key_retirements(), bans(), pending_checks(), interrupted_checks(), incarnation());
    same!(content_entry(&ContentId(Digest::of(&[1]))), content_entry(&ContentId(Digest::of(&[2]))));
    same!(log_size(), log_entries(size.saturating_sub(5), 9), checkpoint(), frontier_at_or_before(25_000));
}

fn bucket(n: u8) -> BucketId {
    BucketId(Digest([n; 32]))
}

struct WriteGenerator {
    rng: StdRng,
    now: UnixMillis,
}

impl WriteGenerator {
    fn below(&mut self, end: u64) -> u64 {
        self.rng.random_range(0..end)
    }

    fn pick<T: Copy, const N: usize>(&mut self, values: [T; N]) -> T {
        values[self.rng.random_range(0..N)]
    }

    fn bytes(&mut self) -> Vec<u8> {
        vec![self.pick([1, 1, 2])]
    }

    fn digest(&mut self) -> Digest {
        Digest::of(&self.bytes())
    }

    fn write(&mut self) -> Write {
        self.now = self.now.plus(self.rng.random_range(0..300));
        let tenant = Tenant::parse(self.pick(TENANTS)).unwrap();
        let request = request(self.below(REQUESTS));
        match self.below(14) {
            0..5 => self.request(tenant, request),
            5 => Write::Approval(self.approval(tenant, request)),
            6 => self.reservation(tenant, request),
            7 if self.below(3) == 0 => Write::Retirement(key(self.pick(KEYS)), self.retirement()),
            7 | 8 => self.key(request),
            9 => Write::Kek(self.kek()),
            10 => Write::Freeze(self.freeze()),
            11 => Write::Bundle(self.bundle()),
            _ => self.peer(),
        }
    }

    fn request(&mut self, tenant: Tenant, request: RequestId) -> Write {
        let attempt = AttemptId { tenant: tenant.clone(), request, attempt: Attempt(self.pick([1, 2])) };
        let at = self.now;
        match self.below(22) {
            0..8 => {
                let client = ClientId::parse(self.pick(["payouts", "payouts", "desk"])).unwrap();
                let intent_digest = self.digest();
                let key = key(self.pick(KEYS));
                let action = Action::Sign;
                Write::ReserveId(ReserveId {
                    tenant,
                    request,
                    intent_digest,
                    client,
                    key,
                    action,
                    at,
                    expirable_since: None,
                })
            }
            8..13 => {
                let reason = self.pick(["VALIDITY_TOO_LONG", "VALIDITY_TOO_LONG", "POLICY_DENIED"]).into();
                Write::Refuse { tenant, request, reason, at }
            }
            13 | 14 => Write::FreeId { tenant, request },
            15 | 16 => Write::Vote { attempt, message: self.bytes(), body: self.bytes() },
            17..20 => Write::Release { attempt, partial: self.bytes(), certificate: self.bytes() },
            20 => Write::Abandon { attempt, message: self.bytes() },
            _ => Write::Complete { tenant, request, result: self.bytes(), at },
        }
    }

    fn approval(&mut self, tenant: Tenant, request: RequestId) -> ApprovalWrite {
        let envelope = self.bytes();
        let at = self.now;
        match self.below(12) {
            0..4 => {
                let intent = envelope;
                let owner = node(self.pick(NODES));
                let expires_at = at.plus(self.below(20_000));
                let bundle = self.digest();
                let summary = self.digest();
                ApprovalWrite::MarkPending(PendingApprovalRow {
                    tenant,
                    request,
                    intent,
                    leader: owner,
                    bundle,
                    summary_digest: summary,
                    expires_at,
                    at,
                })
            }
            4..8 => {
                let approver = ApproverName::parse(self.pick(["alice", "bob"])).unwrap();
                let verdict = self.pick([Verdict::Approve, Verdict::Reject]);
                ApprovalWrite::Put(ApprovalRow { tenant, request, approver, verdict, envelope, at })
            }
            8 | 9 => ApprovalWrite::End { tenant, request, at },
            10 => ApprovalWrite::Cancel(CancellationRow { tenant, request, envelope, at }),
            _ => ApprovalWrite::NotRejected { tenant, request },
        }
    }

    fn reservation(&mut self, tenant: Tenant, request: RequestId) -> Write {
        let bucket = bucket(self.pick([0, 1]));
        let limit = LimitId::parse(self.pick(["day", "hour"])).unwrap();
        if self.below(5) == 0 {
            return Write::NameBucket(NamedBucket { bucket, limit, by: vec![("key".into(), self.pick(KEYS).into())] });
        }
        let max = self.pick([8, 30]);
        let amount = self.pick([1, 2, 5]);
        let from = self.rng.random_range(0..=max - amount);
        let charge = Charge { limit, bucket, max, window_ms: 20_000, amount };
        let reservation = BucketReservation::new(&charge, vec![Interval::new(from, from + amount).unwrap()]).unwrap();
        let by = Claimant::of_intent(&tenant, request, &self.digest());
        Write::ReserveBudget {
            tenant,
            claimant: by,
            reservations: Reservations::new(self.now, vec![reservation]).unwrap(),
        }
    }

    fn key(&mut self, request: RequestId) -> Write {
        let name = key(self.pick(KEYS));
        let record = self.bytes();
        let at = self.now;
        match self.below(4) {
            0 => Write::PutPendingKey { name, request, record, sealed_share: self.bytes(), at },
            1 => Write::ActivateKey { name, record, certificate: self.bytes(), at },
            2 => Write::PutHsmKey { name, record, intent: self.bytes(), at },
            _ => Write::ActivateHsmKey { name, record, certificate: self.bytes(), at },
        }
    }

    fn retirement(&mut self) -> RetirementWrite {
        match self.below(4) {
            0 => RetirementWrite::Certified {
                stage: self.pick([KeyRetirement::Retire, KeyRetirement::Destroy]),
                certificate: self.bytes(),
            },
            1 => RetirementWrite::Destroyable,
            2 => RetirementWrite::EraseShare,
            _ => RetirementWrite::Erased,
        }
    }

    fn kek(&mut self) -> KekWrite {
        use KekState::*;
        let kek = key(self.pick(KEYS));
        let number = KekNumber(self.pick([1, 1, 2]));
        let at = self.now;
        let states = [Enabled, Enabled, Disabled, PendingDestruction { at: UnixMillis(9) }, Destroying, Destroyed];
        match self.below(4) {
            0 => {
                let id = KekId([self.pick([1, 2, 3, 4]); 16]);
                let check_value = KeyCheckValue([1, 2, 3]);
                let version = KekVersion { number, id, check_value, state: Enabled, created_at: at };
                KekWrite::Put { kek, version, wrapped_for_standby: Some(self.bytes()) }
            }
            1 => KekWrite::Use { kek, number, wrapped: self.pick([true, false]) },
            _ => KekWrite::Change { kek, number, from: self.pick(states), to: self.pick(states), at },
        }
    }

    fn freeze(&mut self) -> FreezeWrite {
        let name = FreezeName { by: node(self.pick(NODES)), id: FreezeId([self.pick([1, 2, 3]); 16]) };
        let key = key(self.pick(KEYS));
        let at = self.now;
        match self.below(6) {
            0 => FreezeWrite::Put { name, scope: Scope::All, message: self.bytes(), at },
            1 => FreezeWrite::Put { name, scope: Scope::Key(key), message: self.bytes(), at },
            2 | 3 => FreezeWrite::Lift { intent: self.digest(), lifts: [name].into(), certificate: self.bytes(), at },
            _ => FreezeWrite::NotFrozen { key },
        }
    }

    /// A digest covers the bundle's number and the bundle before it, as a real one does.
    fn bundle(&mut self) -> BundleWrite {
        let version = self.pick([1, 2, 2, 3]);
        let fork = self.pick([0, 0, 1]);
        let bundle = BundleName { version: version.into(), digest: Digest::of(&[version, fork]) };
        let previous = Digest::of(&[version - 1, 0]);
        let envelope = self.bytes();
        let at = self.now;
        match self.below(9) {
            0 => BundleWrite::Begin { bundle, envelope: self.pick([true, false, false]).then_some(envelope), at },
            1 | 2 => {
                BundleWrite::Propose { bundle, previous, envelope, restrictive: fork == 0, at, vote_due_at: at.plus(5) }
            }
            3..6 => BundleWrite::Vote { previous, bundle, message: self.bytes(), removed_nodes: vec![] },
            6 => BundleWrite::Veto { bundle, vetoed_by: node(self.pick(NODES)), message: self.bytes(), at },
            7 => BundleWrite::Activate { bundle, previous, envelope, certificate: self.bytes(), at },
            _ => BundleWrite::StillActive { digest: bundle.digest },
        }
    }

    fn peer(&mut self) -> Write {
        let key = key(self.pick(KEYS));
        let node = node(self.pick(NODES));
        let epoch = Epoch(self.pick([1, 2]));
        let n = self.below(4);
        match self.below(13) {
            0 => Write::Ban { key, epoch, peer: node, check: n.to_string() },
            1 => Write::LiftBan { key, peer: node },
            2 => Write::CheckPending { session: self.digest(), key, epoch, peers: vec![node] },
            3 => Write::CheckDone { session: self.digest() },
            4 => Write::CheckInterrupted { key, peer: node, at: UnixMillis(n) },
            5 => Write::Incarnation(Incarnation(n)),
            6 => Write::PeerIncarnation { node, incarnation: Incarnation(n) },
            7 => Write::PeerHead { node, size: n, root: self.digest() },
            8 => Write::PeerState { node, state: self.bytes() },
            9 => Write::FencePeer { node },
            10 => Write::AcceptPeer { node },
            11 if n == 0 => Write::SpendPresignature(self.digest()),
            11 => Write::IndexContent(ContentId(self.digest())),
            _ => Write::Checkpoint { size: n * 10_000, note: n.to_string(), frontier: self.bytes() },
        }
    }
}
