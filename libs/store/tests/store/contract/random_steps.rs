//! Both engines apply the same random write batches, and must produce the same outcomes and rows. Names and values come
//! from small sets, so that writes collide.

use super::engines;
use crate::helpers::*;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::HashSet;
use tally_domain::activation::BundleName;
use tally_domain::approval::Verdict;
use tally_domain::claim::Claimant;
use tally_domain::detached::ContentId;
use tally_domain::key::end::KeyEnd;
use tally_domain::ports::hsm::{KekId, KeyCheckValue};
use tally_domain::ports::store::*;
use tally_domain::*;

const SEEDS: u64 = 12;
const STEPS: u64 = 400;
const REQUESTS: u64 = 4;
const TENANTS: [&str; 2] = ["acme", "globex"];
const KEYS: [&str; 3] = ["cold", "hot", "warm"];
const NODES: [&str; 2] = ["n2", "n3"];
/// The number of [`Conflict`] variants. The write batches must trigger them all.
const CONFLICTS: usize = 22;

#[test]
fn both_engines_give_the_same_results_and_rows_for_random_write_batches() {
    let mut met = HashSet::new();
    for seed in 0..SEEDS {
        let both = engines();
        let [sqlite, journal] = both.each_ref().map(|engine| engine.store());
        let mut draw = Draw { rng: StdRng::seed_from_u64(seed), now: UnixMillis(1_000_000) };
        for n in 0..STEPS {
            let writes: Vec<_> = (0..draw.of([1, 1, 2, 3])).map(|_| draw.write()).collect();
            let step = || Step { writes: writes.clone(), leaves: vec![n.to_be_bytes().to_vec()] };
            let verdict = wait(sqlite.commit(step()));
            assert_eq!(verdict, wait(journal.commit(step())), "seed {seed}, step {n}: {writes:?}");
            if let Err(StoreError::Conflict(conflict)) = verdict {
                met.insert(std::mem::discriminant(&conflict));
            }
            if n % 5 == 4 {
                assert_same_rows(sqlite, journal, &format!("seed {seed}, step {n}"));
            }
        }
    }
    assert_eq!(met.len(), CONFLICTS, "{met:?}");
}

fn assert_same_rows(a: &dyn Store, b: &dyn Store, when: &str) {
    macro_rules! same {
        ($($read:ident($($argument:expr),*)),+) => {
            $(assert_eq!(a.$read($($argument),*).unwrap(), b.$read($($argument),*).unwrap(), "{when}");)+
        };
    }
    for tenant in &TENANTS.map(|name| Tenant::parse(name).unwrap()) {
        same!(requests(tenant, None, 99), requests(tenant, Some(5), 2), ended_waiting(tenant));
        for id in &(0..REQUESTS).map(request).collect::<Vec<_>>() {
            same!(request(tenant, id), attempts(tenant, id), waiting(tenant, id));
            same!(approvals(tenant, id), cancellation(tenant, id));
        }
    }
    for name in &KEYS.map(key) {
        same!(key(name), hsm_key(name), kek_versions(Some(name)));
    }
    for peer in &NODES.map(node) {
        same!(peer_incarnation(peer), peer_head(peer), peer_kept(peer));
    }
    for row in a.bundles().unwrap() {
        same!(bundle(&row.bundle.digest));
    }
    let size = a.log_size().unwrap();
    same!(line(&line(0)), line(&line(1)), named_lines(1), named_lines(9), all_waiting());
    same!(keys(), hsm_keys(), kek_versions(None), freezes(), unfreezes(), active_bundle(), bundles(), vetoes());
    same!(key_ends(), bans(), pending_checks(), interrupted_checks(), incarnation());
    same!(content_leaf(&ContentId(Digest::of(&[1]))), content_leaf(&ContentId(Digest::of(&[2]))));
    same!(log_size(), leaves(size.saturating_sub(5), 9), checkpoint(), old_frontier(25_000));
}

fn line(n: u8) -> LineId {
    LineId(Digest([n; 32]))
}

struct Draw {
    rng: StdRng,
    now: UnixMillis,
}

impl Draw {
    fn below(&mut self, end: u64) -> u64 {
        self.rng.random_range(0..end)
    }

    fn of<T: Copy, const N: usize>(&mut self, values: [T; N]) -> T {
        values[self.rng.random_range(0..N)]
    }

    fn bytes(&mut self) -> Vec<u8> {
        vec![self.of([1, 1, 2])]
    }

    fn digest(&mut self) -> Digest {
        Digest::of(&self.bytes())
    }

    fn write(&mut self) -> Write {
        self.now = self.now.plus(self.rng.random_range(0..300));
        let (tenant, request) = (Tenant::parse(self.of(TENANTS)).unwrap(), request(self.below(REQUESTS)));
        match self.below(14) {
            0..5 => self.request(tenant, request),
            5 => Write::Approval(self.approval(tenant, request)),
            6 => self.claim(tenant, request),
            7 if self.below(3) == 0 => Write::KeyEnd(key(self.of(KEYS)), self.key_end()),
            7 | 8 => self.key(request),
            9 => Write::Kek(self.kek()),
            10 => Write::Freeze(self.freeze()),
            11 => Write::Bundle(self.bundle()),
            _ => self.peer(),
        }
    }

    fn request(&mut self, tenant: Tenant, request: RequestId) -> Write {
        let attempt = AttemptId { tenant: tenant.clone(), request, attempt: Attempt(self.of([1, 2])) };
        let at = self.now;
        match self.below(22) {
            0..8 => {
                let client = ClientId::parse(self.of(["payouts", "payouts", "desk"])).unwrap();
                let (intent_digest, key, action) = (self.digest(), key(self.of(KEYS)), Action::Sign);
                Write::ReserveId(ReserveId { tenant, request, intent_digest, client, key, action, at })
            }
            8..13 => {
                let reason = self.of(["VALIDITY_TOO_LONG", "VALIDITY_TOO_LONG", "POLICY_DENIED"]).into();
                Write::Refuse { tenant, request, reason, at }
            }
            13 | 14 => Write::Unclaim { tenant, request },
            15 | 16 => Write::Vote { attempt, statement: self.bytes(), body: self.bytes() },
            17..20 => Write::Release { attempt, partial: self.bytes(), certificate: self.bytes() },
            20 => Write::Abandon { attempt, statement: self.bytes() },
            _ => Write::Complete { tenant, request, result: self.bytes(), at },
        }
    }

    fn approval(&mut self, tenant: Tenant, request: RequestId) -> ApprovalWrite {
        let (envelope, at) = (self.bytes(), self.now);
        match self.below(12) {
            0..4 => {
                let (intent, owner, expires_at) = (envelope, node(self.of(NODES)), at.plus(self.below(20_000)));
                let (bundle, summary) = (self.digest(), self.digest());
                ApprovalWrite::Await(WaitingRow { tenant, request, intent, owner, bundle, summary, expires_at, at })
            }
            4..8 => {
                let person = PersonName::parse(self.of(["alice", "bob"])).unwrap();
                let verdict = self.of([Verdict::Approve, Verdict::Reject]);
                ApprovalWrite::Put(ApprovalRow { tenant, request, person, verdict, envelope, at })
            }
            8 | 9 => ApprovalWrite::End { tenant, request, at },
            10 => ApprovalWrite::Cancel(CancellationRow { tenant, request, envelope, at }),
            _ => ApprovalWrite::NotRejected { tenant, request },
        }
    }

    fn claim(&mut self, tenant: Tenant, request: RequestId) -> Write {
        let (line, limit) = (line(self.of([0, 1])), LimitId::parse(self.of(["day", "hour"])).unwrap());
        if self.below(5) == 0 {
            return Write::NameLine(NamedLine { line, limit, by: vec![("key".into(), self.of(KEYS).into())] });
        }
        let (max, amount) = (self.of([8, 30]), self.of([1, 2, 5]));
        let from = self.rng.random_range(0..=max - amount);
        let charge = Charge { limit, line, max, window_ms: 20_000, amount };
        let claim = LineClaim::new(&charge, vec![Interval::new(from, from + amount).unwrap()]).unwrap();
        let by = Claimant::of_intent(&tenant, request, &self.digest());
        Write::Claim { tenant, by, claims: Claims::new(self.now, vec![claim]).unwrap() }
    }

    fn key(&mut self, request: RequestId) -> Write {
        let (name, record, at) = (key(self.of(KEYS)), self.bytes(), self.now);
        match self.below(4) {
            0 => Write::PutPendingKey { name, request, record, sealed_share: self.bytes(), at },
            1 => Write::ActivateKey { name, record, certificate: self.bytes(), at },
            2 => Write::PutHsmKey { name, record, intent: self.bytes(), at },
            _ => Write::ActivateHsmKey { name, record, certificate: self.bytes(), at },
        }
    }

    fn key_end(&mut self) -> KeyEndWrite {
        match self.below(4) {
            0 => KeyEndWrite::Certified { end: self.of([KeyEnd::Retire, KeyEnd::Destroy]), certificate: self.bytes() },
            1 => KeyEndWrite::Destroyable,
            2 => KeyEndWrite::EraseShare,
            _ => KeyEndWrite::Erased,
        }
    }

    fn kek(&mut self) -> KekWrite {
        use KekState::*;
        let (kek, number, at) = (key(self.of(KEYS)), KekNumber(self.of([1, 1, 2])), self.now);
        let states = [Enabled, Enabled, Disabled, PendingDestruction { at: UnixMillis(9) }, Destroying, Destroyed];
        match self.below(4) {
            0 => {
                let (id, check_value) = (KekId([self.of([1, 2, 3, 4]); 16]), KeyCheckValue([1, 2, 3]));
                let version = KekVersion { number, id, check_value, state: Enabled, made_at: at };
                KekWrite::Put { kek, version, transfer: Some(self.bytes()) }
            }
            1 => KekWrite::Use { kek, number, wrapped: self.of([true, false]) },
            _ => KekWrite::Change { kek, number, from: self.of(states), to: self.of(states), at },
        }
    }

    fn freeze(&mut self) -> FreezeWrite {
        let name = FreezeName { by: node(self.of(NODES)), id: FreezeId([self.of([1, 2, 3]); 16]) };
        let (key, at) = (key(self.of(KEYS)), self.now);
        match self.below(6) {
            0 => FreezeWrite::Put { name, scope: Scope::All, statement: self.bytes(), at },
            1 => FreezeWrite::Put { name, scope: Scope::Key(key), statement: self.bytes(), at },
            2 | 3 => FreezeWrite::Lift { intent: self.digest(), lifts: [name].into(), certificate: self.bytes(), at },
            _ => FreezeWrite::Unfrozen { key },
        }
    }

    /// A digest covers the bundle's number and the bundle before it, as a real one does.
    fn bundle(&mut self) -> BundleWrite {
        let (version, fork) = (self.of([1, 2, 2, 3]), self.of([0, 0, 1]));
        let bundle = BundleName { version: version.into(), digest: Digest::of(&[version, fork]) };
        let previous = Digest::of(&[version - 1, 0]);
        let (envelope, at) = (self.bytes(), self.now);
        match self.below(9) {
            0 => BundleWrite::Begin { bundle, envelope: self.of([true, false, false]).then_some(envelope), at },
            1 | 2 => BundleWrite::Propose { bundle, previous, envelope, tightens: fork == 0, at, due: at.plus(5) },
            3..6 => BundleWrite::Vote { previous, bundle, statement: self.bytes(), unseated: vec![] },
            6 => BundleWrite::Veto { bundle, by: node(self.of(NODES)), statement: self.bytes(), at },
            7 => BundleWrite::Activate { bundle, previous, envelope, certificate: self.bytes(), at },
            _ => BundleWrite::StillActive { digest: bundle.digest },
        }
    }

    fn peer(&mut self) -> Write {
        let (key, node, epoch) = (key(self.of(KEYS)), node(self.of(NODES)), Epoch(self.of([1, 2])));
        let n = self.below(4);
        match self.below(13) {
            0 => Write::Ban { key, epoch, peer: node, what: n.to_string() },
            1 => Write::LiftBan { key, peer: node },
            2 => Write::CheckPending { session: self.digest(), key, epoch, peers: vec![node] },
            3 => Write::CheckDone { session: self.digest() },
            4 => Write::CheckInterrupted { key, peer: node, at: UnixMillis(n) },
            5 => Write::Incarnation(Incarnation(n)),
            6 => Write::PeerIncarnation { node, incarnation: Incarnation(n) },
            7 => Write::PeerHead { node, size: n, root: self.digest() },
            8 => Write::PeerKept { node, kept: self.bytes() },
            9 => Write::FencePeer { node },
            10 => Write::AcceptPeer { node },
            11 if n == 0 => Write::Spend(self.digest()),
            11 => Write::IndexContent(ContentId(self.digest())),
            _ => Write::Checkpoint { size: n * 10_000, note: n.to_string(), frontier: self.bytes() },
        }
    }
}
