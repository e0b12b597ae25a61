//! Fuzzes the message bodies that nodes and approvers sign. Each must have exactly one encoding.

use crate::target::Verdict;
use crate::world::{self, NOW};
use std::collections::BTreeSet;
use tally_domain::activation::{BundleName, BundleVeto, BundleVote};
use tally_domain::approval::{self, Approval};
use tally_domain::balances::{Balance, Balances};
use tally_domain::cancel::Cancellation;
use tally_domain::dsse::{Envelope, VerifyingKey};
use tally_domain::freeze::{Freeze, Unfreeze};
use tally_domain::key::KeyRecord;
use tally_domain::key::end::{KeyRetirement, RetirementVote};
use tally_domain::limit::{BucketId, Charge};
use tally_domain::outcome::{Outcome, Progress};
use tally_domain::restored::{Acceptance, Start};
use tally_domain::vote::VoteBody;
use tally_domain::{
    Action, ApproverName, Attempt, BucketReservation, ClientId, Digest, Epoch, ExactPurpose, FreezeId, FreezeName,
    HsmKeyRecord, HsmScheme, Incarnation, Interval, LimitId, Material, PublicKey, Purpose, RequestId, Reservations,
    Scheme, Scope, Threshold,
};
use tally_ports::hsm::{KekId, KeyCheckValue};
use tally_ports::store::{ReserveId, Tombstone, TombstoneOutcome};
use tally_signer::tombstones;

pub const DICTIONARY: &[&str] = &["node-1", "node-2", "acme", "test", "*", "\u{0}\u{0}\u{0}\u{0}"];

type Reader = fn(&[u8]) -> Option<Vec<u8>>;

/// Append new parsers at the end, because the last release's examples refer to them by index.
const READERS: [(&str, Reader); 11] = [
    ("vote", |b| VoteBody::from_bytes(b).ok().map(|vote| vote.to_bytes())),
    ("claims", |b| Reservations::from_bytes(b).ok().map(|claims| check_and_encode(&claims))),
    ("record", |b| KeyRecord::from_bytes(b).ok().map(|record| record.to_bytes())),
    ("hsm-record", |b| HsmKeyRecord::from_bytes(b).ok().map(|record| record.to_bytes())),
    ("freeze", |b| Freeze::from_bytes(b).ok().map(|freeze| freeze.to_bytes())),
    ("approval", |b| {
        let envelope = Envelope { payload: b.to_vec(), payload_type: String::new(), signatures: vec![] };
        Approval::read_unverified(&envelope).ok().map(|read| read.to_bytes_with_reason(&Approval::reason(&envelope)))
    }),
    ("cancellation", |b| {
        let envelope = Envelope { payload: b.to_vec(), payload_type: String::new(), signatures: vec![] };
        Cancellation::read_unverified(&envelope).ok().map(|cancellation| cancellation.to_bytes())
    }),
    ("acceptance", |b| Acceptance::from_bytes(b).ok().map(|acceptance| acceptance.to_bytes())),
    ("outcome", |b| {
        let envelope = Envelope { payload: b.to_vec(), payload_type: String::new(), signatures: vec![] };
        Outcome::read_unverified(&envelope).map(|outcome| outcome.to_bytes())
    }),
    ("tombstone", |b| tombstones::decode(b).as_ref().map(tombstones::encode)),
    ("balances", |b| {
        let envelope = Envelope { payload: b.to_vec(), payload_type: String::new(), signatures: vec![] };
        Balances::read_unverified(&envelope).map(|summary| summary.to_bytes())
    }),
];

/// Checks that parsed reservations have disjoint ranges within their limit buckets, and sums that do not overflow.
fn check_and_encode(reservations: &Reservations) -> Vec<u8> {
    for bucket in reservations.buckets() {
        assert!(bucket.amount() <= bucket.max(), "the reservation exceeds the bucket's maximum");
        let ranges = bucket.intervals();
        assert!(ranges.iter().all(|i| i.from() < i.to() && i.to() <= bucket.max()));
        assert!(ranges.windows(2).all(|w| !w[0].overlaps(w[1])), "reserved ranges overlap");
    }
    reservations.to_bytes()
}

/// The first byte selects the parser for the rest.
pub fn body(bytes: &[u8]) -> Verdict {
    let Some((selector, bytes)) = bytes.split_first() else { return Verdict::from_message("nothing") };
    let Some((name, read)) = READERS.get(usize::from(*selector)) else { return Verdict::from_message("none of them") };
    match read(bytes) {
        Some(reencoded) => {
            assert_eq!(reencoded, bytes, "{name}: re-encoding differs");
            Verdict::Accepted((*name).into())
        }
        None => Verdict::Refused((*name).into()),
    }
}

fn tombstone() -> Tombstone {
    let Cancellation { tenant, client, request_id: request, intent_digest, key, action, .. } = cancellation();
    let reserved_id = ReserveId { tenant, request, intent_digest, client, key, action, at: NOW, expirable_since: None };
    Tombstone {
        reserved_id,
        outcome: TombstoneOutcome::Completed,
        inherited: true,
        first_entry: None,
        result_entry: None,
    }
}

fn reservations() -> Reservations {
    let bucket = |n: u8, ranges: &[(u128, u128)]| {
        let ranges: Vec<_> = ranges.iter().map(|(from, to)| Interval::new(*from, *to).unwrap()).collect();
        let amount = ranges.iter().map(|i| i.units()).sum();
        let limit = LimitId::parse("a-day").unwrap();
        let charge = Charge { limit, bucket: BucketId(Digest([n; 32])), max: 1_000, window_ms: 60_000, amount };
        BucketReservation::new(&charge, ranges).unwrap()
    };
    Reservations::new(NOW, vec![bucket(1, &[(0, 5), (7, 9)]), bucket(2, &[(999, 1_000)])]).unwrap()
}

/// A vote of a session of these nodes.
pub fn vote(signers: &[u8]) -> VoteBody {
    VoteBody {
        tenant: world::tenant(),
        request_id: RequestId([7; 16]),
        intent_digest: Digest([1; 32]),
        attempt: Attempt(1),
        signers: signers.iter().map(|i| world::node(*i)).collect(),
        digest: Digest([2; 32]),
        nonce_binding: Digest([3; 32]),
        session: Digest([4; 32]),
        bundle: Digest([5; 32]),
        rule: "payouts".into(),
        reservations: None,
        approvals: vec![Digest([6; 32])],
        exclusion_key: None,
    }
}

pub fn freeze() -> Freeze {
    Freeze {
        cluster: world::cluster(),
        scope: Scope::Key(world::key_name()),
        id: FreezeId([5; 16]),
        intent: Digest([1; 32]),
        time: NOW,
    }
}

pub fn unfreeze() -> Unfreeze {
    let lifts = BTreeSet::from([1, 2].map(|i| FreezeName { by: world::node(i), id: FreezeId([5; 16]) }));
    Unfreeze { cluster: world::cluster(), intent: Digest([1; 32]), lifts }
}

pub fn retirement_vote() -> RetirementVote {
    let KeyRecord { cluster, name: key, tenant, request_id, .. } = record();
    RetirementVote {
        cluster,
        key,
        record: Digest([2; 32]),
        stage: KeyRetirement::Destroy,
        tenant,
        request_id,
        intent: Digest([1; 32]),
    }
}

fn bundle_name() -> BundleName {
    BundleName { version: 2, digest: Digest([8; 32]) }
}

pub fn bundle_vote() -> BundleVote {
    BundleVote {
        cluster: world::cluster(),
        previous: Digest([7; 32]),
        bundle: bundle_name(),
        excluded: [].into(),
        round: 0,
    }
}

pub fn bundle_veto() -> BundleVeto {
    BundleVeto { cluster: world::cluster(), bundle: bundle_name(), intent: Digest([1; 32]), time: NOW }
}

pub fn record() -> KeyRecord {
    KeyRecord {
        cluster: world::cluster(),
        name: world::key_name(),
        tenant: world::tenant(),
        request_id: RequestId([7; 16]),
        scheme: Scheme::Ed25519,
        purpose: Purpose::Message,
        threshold: Threshold::new(2, 2).unwrap(),
        epoch: Epoch(1),
        participants: vec![world::node(1), world::node(2)],
        public_key: vec![2; 32],
        public_shares: vec![vec![3; 32]; 2],
        imported: false,
        chain_code: Digest([4; 32]),
        transcript: Digest([5; 32]),
    }
}

pub fn hsm_record() -> HsmKeyRecord {
    kek_record()
}

pub fn vote_with_reservations() -> VoteBody {
    VoteBody { reservations: Some(reservations()), ..vote(&[1, 2]) }
}

fn outcome() -> Outcome {
    let Cancellation { cluster, tenant, client, request_id, intent_digest, .. } = cancellation();
    let progress = Progress::Sent;
    let transaction = "0xfeed".into();
    Outcome { cluster, tenant, client, request_id, intent_digest, progress, transaction, at: NOW }
}

fn balances() -> Balances {
    let Cancellation { cluster, tenant, client, key, .. } = cancellation();
    let balance = |asset: &str, amount: Option<&str>| Balance {
        key: key.clone(),
        chain: "eip155:1".into(),
        asset: asset.into(),
        amount: amount.map(Into::into),
        block: 7,
        block_time: NOW,
        addresses: 3,
    };
    Balances { cluster, tenant, client, at: NOW, balances: vec![balance("ETH", Some("0.05")), balance("USDC", None)] }
}

fn cancellation() -> Cancellation {
    Cancellation {
        cluster: world::cluster(),
        tenant: world::tenant(),
        client: ClientId::parse("payouts").unwrap(),
        request_id: RequestId([7; 16]),
        intent_digest: Digest([1; 32]),
        key: world::key_name(),
        action: Action::Sign,
    }
}

fn kek_record() -> HsmKeyRecord {
    HsmKeyRecord {
        cluster: world::cluster(),
        name: world::key_name(),
        tenant: world::tenant(),
        request_id: RequestId([7; 16]),
        purpose: ExactPurpose::Wrap,
        home: world::node(1),
        material: Material::Kek { id: KekId([1; 16]), check_value: KeyCheckValue([1, 2, 3]) },
        imported: false,
    }
}

pub fn public_key() -> PublicKey {
    let VerifyingKey::Ed25519(key) = world::client().verifying_key() else { panic!("an Ed25519 key") };
    PublicKey::from_key(HsmScheme::Ed25519, key.as_bytes()).unwrap()
}

fn approval() -> Approval {
    Approval {
        cluster: world::cluster(),
        tenant: world::tenant(),
        request_id: RequestId([7; 16]),
        intent_digest: Digest([1; 32]),
        summary_digest: Digest([2; 32]),
        bundle: Digest([3; 32]),
        verdict: approval::Verdict::Approve,
        approver: ApproverName::parse("alice").unwrap(),
        expires_at: NOW,
    }
}

fn acceptance() -> Acceptance {
    let start = |n| Start { incarnation: Incarnation(n), boot_key_digest: Digest([9; 32]) };
    Acceptance { node: world::node(2), entries_seen: 7, starts: vec![start(1), start(2)], accepted_at: NOW }
}

/// Examples of every body, each prefixed with its parser's index.
pub fn examples() -> Vec<Vec<u8>> {
    let signing = HsmKeyRecord {
        purpose: ExactPurpose::Message,
        material: Material::Signing(public_key().into()),
        ..kek_record()
    };
    let all = [
        (0, vote(&[1, 2]).to_bytes()),
        (0, vote_with_reservations().to_bytes()),
        (0, VoteBody { exclusion_key: Some(Digest([7; 32])), ..vote_with_reservations() }.to_bytes()),
        (1, reservations().to_bytes()),
        (2, record().to_bytes()),
        (3, kek_record().to_bytes()),
        (3, signing.to_bytes()),
        (4, freeze().to_bytes()),
        (4, Freeze { scope: Scope::All, ..freeze() }.to_bytes()),
        (5, approval().to_bytes()),
        (6, cancellation().to_bytes()),
        (7, acceptance().to_bytes()),
        (8, outcome().to_bytes()),
        (9, tombstones::encode(&tombstone())),
        (10, balances().to_bytes()),
    ];
    all.into_iter().map(|(selector, bytes)| [&[selector], bytes.as_slice()].concat()).collect()
}
