//! The store contents of a node that has performed a wide range of operations.

use crate::world::{self, NOW};
use std::collections::BTreeSet;
use tally_domain::activation::BundleName;
use tally_domain::approval;
use tally_domain::freeze::FreezeName;
use tally_domain::limit::{BucketId, Charge};
use tally_domain::reservation::Claimant;
use tally_domain::token::{
    Bin, Brand, CardToken, DataKeyNumber, Fingerprint, IndexKeyNumber, Last4, Reuse, TokenDomain,
};
use tally_domain::{
    Action, ApproverName, Attempt, BucketReservation, ClientId, Digest, DomainName, Epoch, FreezeId, Incarnation,
    Interval, KekNumber, KekState, KekVersion, KeyName, LimitId, RequestId, Reservations, Scope, Subject,
};
use tally_ports::hsm::{KekId, KeyCheckValue};
use tally_ports::store::tokens::{
    CardFacts, CursorWrite, DomainKek, ImportRow, KekKind, KeyWrite, NewDomain, NewToken, SealedCard, VaultWrite,
    WrappedKey,
};
use tally_ports::store::{
    ApprovalRow, ApprovalWrite, AttemptId, BundleWrite, CancellationRow, FreezeWrite, KekWrite, NamedBucket,
    PendingApprovalRow, ReserveId, Write, WriteBatch,
};
use tally_store::testing::RowIds;

fn request(n: u8) -> RequestId {
    RequestId([n; 16])
}

fn attempt(n: u8) -> AttemptId {
    AttemptId { tenant: world::tenant(), request: request(n), attempt: Attempt(1) }
}

fn reserve_id(n: u8) -> Write {
    Write::ReserveId(ReserveId {
        tenant: world::tenant(),
        request: request(n),
        intent_digest: Digest([n; 32]),
        client: ClientId::parse("payouts").unwrap(),
        key: world::key_name(),
        action: Action::Sign,
        at: NOW,
        expirable_since: None,
    })
}

fn bucket() -> BucketId {
    BucketId(Digest([9; 32]))
}

fn reservation(n: u8, from: u128, to: u128) -> Write {
    let limit = LimitId::parse("a-day").unwrap();
    let charge = Charge { limit, bucket: bucket(), max: 1_000, window_ms: 60_000, amount: to - from };
    let reserved = BucketReservation::new(&charge, vec![Interval::new(from, to).unwrap()]).unwrap();
    let by = Claimant::of_intent(&world::tenant(), request(n), &Digest([0; 32]));
    Write::ReserveBudget {
        tenant: world::tenant(),
        claimant: by,
        reservations: Reservations::new(NOW, vec![reserved]).unwrap(),
    }
}

pub fn domain() -> TokenDomain {
    TokenDomain { tenant: world::tenant(), name: DomainName::parse("cards").unwrap() }
}

fn wrapped() -> WrappedKey {
    WrappedKey { kek: KeyName::parse("kek").unwrap(), kek_version: KekNumber(1), wrapped: vec![7; 40] }
}

fn token(n: u8) -> NewToken {
    NewToken {
        token: CardToken::parse(&format!("tok_{n}")).unwrap(),
        sealed: Some(SealedCard { key: DataKeyNumber(1), iv: [n; 12], ciphertext: vec![n; 32] }),
        fingerprints: vec![(IndexKeyNumber(1), Fingerprint([n; 32]))],
        facts: CardFacts {
            brand: Brand::Visa,
            bin: Bin::parse("41111111").unwrap(),
            last4: Last4::parse("1111").unwrap(),
            digits: 16,
        },
        subject: Some(Subject::parse("c-1").unwrap()),
        expires_at: Some(NOW.plus(86_400_000)),
        uses_left: Some(3),
        bucket: Some(("41111111-1111".into(), 10)),
    }
}

/// The identifiers used to read the state back.
pub fn names() -> RowIds {
    RowIds {
        tenant: world::tenant(),
        requests: (1..=5).map(request).collect(),
        buckets: vec![bucket()],
        peer: world::node(2),
        bundle: Digest([8; 32]),
        domain: domain(),
        subject: Subject::parse("c-1").unwrap(),
        card: (IndexKeyNumber(1), Fingerprint([1; 32])),
        import: request(100),
    }
}

/// The write batches that build the state.
pub fn batches() -> Vec<WriteBatch> {
    let batch = |writes: Vec<Write>| WriteBatch { writes, log_entries: vec![b"leaf".to_vec()] };
    [attempts(), waiting(), keys(), peers(), freezes(), cards()].map(batch).into()
}

fn bytes(text: &str) -> Vec<u8> {
    text.as_bytes().to_vec()
}

fn attempts() -> Vec<Write> {
    let limit = LimitId::parse("a-day").unwrap();
    let by = vec![("context.tx.to".to_owned(), "0x07".to_owned())];
    let tenant = world::tenant();
    vec![
        reserve_id(1),
        Write::Vote { attempt: attempt(1), message: bytes("vote"), body: bytes("body") },
        reservation(1, 0, 100),
        Write::NameBucket(NamedBucket { bucket: bucket(), limit, by }),
        Write::Release { attempt: attempt(1), partial: bytes("partial"), certificate: bytes("certificate") },
        Write::Complete { tenant: tenant.clone(), request: request(1), result: bytes("result"), at: NOW },
        reserve_id(2),
        Write::Vote { attempt: attempt(2), message: bytes("vote"), body: bytes("body") },
        reservation(2, 200, 300),
        Write::Abandon { attempt: attempt(2), message: bytes("abandoned") },
        reserve_id(3),
        Write::Refuse { tenant, request: request(3), reason: "EXPIRED".into(), at: NOW },
    ]
}

fn waiting() -> Vec<Write> {
    let tenant = world::tenant();
    let waiting = PendingApprovalRow {
        tenant: tenant.clone(),
        request: request(4),
        intent: bytes("intent"),
        leader: world::node(2),
        bundle: bundle().digest,
        summary_digest: Digest([2; 32]),
        expires_at: NOW.plus(60_000),
        at: NOW,
    };
    let approval = ApprovalRow {
        tenant: tenant.clone(),
        request: request(4),
        approver: ApproverName::parse("alice").unwrap(),
        verdict: approval::Verdict::Approve,
        envelope: bytes("approval"),
        at: NOW,
    };
    let cancelled = CancellationRow { tenant, request: request(5), envelope: bytes("cancellation"), at: NOW };
    vec![
        reserve_id(4),
        Write::Approval(ApprovalWrite::MarkPending(waiting)),
        Write::Approval(ApprovalWrite::Put(approval)),
        reserve_id(5),
        Write::Approval(ApprovalWrite::Cancel(cancelled)),
    ]
}

fn keys() -> Vec<Write> {
    let version = KekVersion {
        number: KekNumber(1),
        id: KekId([1; 16]),
        check_value: KeyCheckValue([1, 2, 3]),
        state: KekState::Enabled,
        created_at: NOW,
    };
    let put = |name: KeyName| Write::PutPendingKey {
        name,
        request: request(200),
        record: bytes("record"),
        sealed_share: bytes("sealed"),
        at: NOW,
    };
    let key = world::key_name();
    let kek = KeyName::parse("kek").unwrap();
    vec![
        put(key.clone()),
        Write::ActivateKey { name: key, record: bytes("record"), certificate: bytes("certificate"), at: NOW },
        put(KeyName::parse("pending").unwrap()),
        Write::PutHsmKey { name: kek.clone(), record: bytes("record"), intent: bytes("intent"), at: NOW },
        Write::Kek(KekWrite::Put { kek, version, wrapped_for_standby: Some(bytes("transfer")) }),
    ]
}

fn peers() -> Vec<Write> {
    let key = world::key_name();
    let peer = world::node(2);
    vec![
        Write::Ban { key: key.clone(), epoch: Epoch(1), peer: peer.clone(), check: "a check failed".into() },
        Write::CheckInterrupted { key: key.clone(), peer: peer.clone(), at: NOW },
        Write::CheckPending { session: Digest([3; 32]), key, epoch: Epoch(1), peers: vec![peer.clone()] },
        Write::Incarnation(Incarnation(1)),
        Write::PeerIncarnation { node: peer.clone(), incarnation: Incarnation(3) },
        Write::PeerState { node: peer.clone(), state: bytes("kept") },
        Write::PeerHead { node: peer, size: 7, root: Digest([4; 32]) },
        Write::Checkpoint { size: 1, note: "note".into(), frontier: bytes("frontier") },
    ]
}

fn bundle() -> BundleName {
    BundleName { version: 2, digest: Digest([8; 32]) }
}

fn freezes() -> Vec<Write> {
    let freeze = FreezeName { by: world::node(2), id: FreezeId([5; 16]) };
    let lifted = FreezeName { by: world::node(1), id: FreezeId([6; 16]) };
    vec![
        Write::Freeze(FreezeWrite::Put { name: freeze, scope: Scope::All, message: bytes("freeze"), at: NOW }),
        Write::Freeze(FreezeWrite::Lift {
            intent: Digest([6; 32]),
            lifts: BTreeSet::from([lifted]),
            certificate: bytes("lifted"),
            at: NOW,
        }),
        Write::Bundle(BundleWrite::Begin { bundle: bundle(), envelope: Some(bytes("bundle")), at: NOW }),
    ]
}

fn cards() -> Vec<Write> {
    let sealing = DomainKek { object: KekId([1; 16]), kind: KekKind::Sealing };
    let writes = [
        VaultWrite::PutDomain(NewDomain {
            domain: domain(),
            record: bytes("record"),
            home: world::node(1),
            reuse: Reuse::Random,
            data_key: Some((sealing, wrapped())),
            index_key: [2; 16],
            at: NOW,
        }),
        VaultWrite::PutTokens { domain: domain(), tokens: vec![token(1), token(2)], at: NOW },
        VaultWrite::Suspend { domain: domain(), token: token(2).token, suspended: true },
        VaultWrite::Key(KeyWrite::AddDataKey { domain: domain(), key: wrapped(), shred: false, at: NOW }),
        VaultWrite::Cursor(CursorWrite::Imported(ImportRow {
            domain: domain(),
            import: request(100),
            file_digest: [1; 32],
            lines: 10,
            rejected: 1,
            updated_at: NOW,
        })),
    ];
    writes.map(Write::Vault).into()
}

/// The write batch applied after rows are changed. It uses a card token, votes, and reserves budget in the limit
/// bucket.
pub fn next_batch() -> WriteBatch {
    let writes = vec![
        Write::Vault(VaultWrite::Use { domain: domain(), token: token(1).token, at: NOW }),
        reserve_id(6),
        Write::Vote { attempt: attempt(6), message: b"vote".to_vec(), body: b"body".to_vec() },
        reservation(6, 400, 500),
    ];
    WriteBatch { writes, log_entries: vec![b"another".to_vec()] }
}
