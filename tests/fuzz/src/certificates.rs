//! Fuzzes quorum certificates. However the bytes are mutated, a certificate verifies only for a body that all nodes
//! signed.

use crate::target::Verdict;
use crate::{bodies, world};
use prost::Message;
use std::collections::BTreeSet;
use std::sync::LazyLock;
use tally_domain::activation::BundleCertificate;
use tally_domain::boot::SignedMessage;
use tally_domain::evidence::prove_double_vote;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::key::KeyCertificate;
use tally_domain::key::end::RetirementCertificate;
use tally_domain::key::epoch::{EpochCertificate, EpochVote};
use tally_domain::roster::Roster;
use tally_domain::vote::QuorumCertificate;
use tally_domain::{Digest, RequestId};

static ROSTER: LazyLock<Roster> = LazyLock::new(world::roster);

/// Bodies that both nodes have signed.
static SIGNED_BODIES: LazyLock<BTreeSet<Vec<u8>>> = LazyLock::new(|| {
    let limited = bodies::vote_with_reservations();
    BTreeSet::from([
        bodies::vote(&[1, 2]).to_bytes(),
        limited.to_bytes(),
        bodies::record().to_bytes(),
        bodies::hsm_record().to_bytes(),
        bodies::unfreeze().to_bytes(),
        bodies::bundle_vote().to_bytes(),
        bodies::retirement_vote().to_bytes(),
        epoch().to_bytes(),
    ])
});

/// Decodes and verifies a certificate, and returns its body.
type Reader = fn(&[u8]) -> Option<Result<Vec<u8>, String>>;

const READERS: [(&str, Reader); 6] = [
    ("votes", |b| decode_and_verify(b, |c: QuorumCertificate| c.open(&ROSTER).map(|vote| vote.to_bytes()))),
    ("signers", |b| decode_and_verify(b, |c: QuorumCertificate| c.open_signers(&ROSTER).map(|vote| vote.to_bytes()))),
    ("key", |b| decode_and_verify(b, |c: KeyCertificate| c.verify(&ROSTER).map(|record| record.to_bytes()))),
    ("hsm key", |b| decode_and_verify(b, |c: HsmKeyCertificate| c.verify(&ROSTER).map(|record| record.to_bytes()))),
    ("unfreeze", |b| decode_and_verify(b, |c: UnfreezeCertificate| c.verify(&ROSTER).map(|lift| lift.to_bytes()))),
    ("bundle", |b| decode_and_verify(b, |c: BundleCertificate| c.verify(&ROSTER).map(|vote| vote.to_bytes()))),
];

/// Released examples use the selector byte 6 for the double-vote proof, so the next two certificate types use 7 and 8.
const KEY_RETIREMENT: (u8, (&str, Reader)) = (
    7,
    ("key end", |b| decode_and_verify(b, |c: RetirementCertificate| c.verify(&ROSTER).map(|vote| vote.to_bytes()))),
);
const EPOCH: (u8, (&str, Reader)) =
    (8, ("epoch", |b| decode_and_verify(b, |c: EpochCertificate| c.verify(&ROSTER).map(|vote| vote.to_bytes()))));

fn epoch() -> EpochVote {
    EpochVote { record: bodies::record(), request_id: RequestId([9; 16]), intent: Digest([1; 32]) }
}

fn decode_and_verify<C: Message + Default, E: ToString>(
    bytes: &[u8],
    verify: impl FnOnce(C) -> Result<Vec<u8>, E>,
) -> Option<Result<Vec<u8>, String>> {
    Some(verify(C::decode(bytes).ok()?).map_err(|e| e.to_string()))
}

/// The first byte selects the certificate type. Any other value selects the proof that a node has voted twice.
pub fn certificate(bytes: &[u8]) -> Verdict {
    let Some((selector, bytes)) = bytes.split_first() else { return Verdict::from_message("nothing") };
    let later_reader =
        [KEY_RETIREMENT, EPOCH].into_iter().find(|(first, _)| first == selector).map(|(_, reader)| reader);
    let reader = later_reader.or(READERS.get(usize::from(*selector)).copied());
    let Some((name, read)) = reader else { return double_vote_proof(bytes) };
    match read(bytes) {
        None => Verdict::from_message("not protobuf"),
        Some(Ok(body)) => {
            assert!(SIGNED_BODIES.contains(&body), "{name}: not all have signed this");
            Verdict::Accepted((*name).into())
        }
        Some(Err(why)) => Verdict::Refused(format!("{name} {why}")),
    }
}

/// Reads two votes as a proof of double voting. Node 1 has voted twice, but no input may prove that of node 2. The
/// result must not depend on the order of the votes.
fn double_vote_proof(bytes: &[u8]) -> Verdict {
    let Ok(QuorumCertificate { votes }) = QuorumCertificate::decode(bytes) else {
        return Verdict::from_message("not protobuf");
    };
    let [first, second] = votes.as_slice() else { return Verdict::from_message("not two") };
    let proved = prove_double_vote(first, second, &ROSTER);
    if let Ok((culprit, contradiction)) = &proved {
        assert_eq!(*culprit, world::node(1), "an honest voter is accused of double voting");
        let again = prove_double_vote(second, first, &ROSTER);
        assert_eq!(again.as_ref().map(|(culprit, _)| culprit), Ok(culprit), "one order only: {contradiction:?}");
    }
    Verdict::from_result(proved, |(_, contradiction)| format!("{contradiction:?}"))
}

/// One certificate of each type, signed by both nodes, and two conflicting votes by one node.
pub fn certificates() -> Vec<Vec<u8>> {
    let boots = [1, 2].map(world::boot_key_and_cert);
    let votes = |vote: tally_domain::vote::VoteBody| {
        QuorumCertificate { votes: boots.iter().map(|(key, cert)| vote.sign(key, cert)).collect() }.encode_to_vec()
    };
    let sign_by_all = |sign: &dyn Fn(usize) -> SignedMessage| (0..2).map(sign).collect::<Vec<_>>();
    let record = sign_by_all(&|i| bodies::record().sign(&boots[i].0, &boots[i].1));
    let hsm_record = sign_by_all(&|i| bodies::hsm_record().sign(&boots[i].0, &boots[i].1));
    let unfreeze = sign_by_all(&|i| bodies::unfreeze().sign(&boots[i].0, &boots[i].1));
    let bundle = sign_by_all(&|i| bodies::bundle_vote().sign(&boots[i].0, &boots[i].1));
    let retirement = sign_by_all(&|i| bodies::retirement_vote().sign(&boots[i].0, &boots[i].1));
    let holders = KeyCertificate { signed_records: record.clone() };
    let epoch = EpochCertificate { holders, votes: sign_by_all(&|i| epoch().sign(&boots[i].0, &boots[i].1)) };
    let other_digest_vote = tally_domain::vote::VoteBody { digest: Digest([0x22; 32]), ..bodies::vote(&[1, 2]) };
    let other_request_vote = tally_domain::vote::VoteBody { request_id: RequestId([8; 16]), ..bodies::vote(&[1, 2]) };
    let conflicting_votes = [bodies::vote(&[1, 2]), other_digest_vote].map(|vote| vote.sign(&boots[0].0, &boots[0].1));
    // Not a contradiction: it is another request.
    let honest = [bodies::vote(&[1, 2]), other_request_vote].map(|vote| vote.sign(&boots[1].0, &boots[1].1));
    assert!(prove_double_vote(&honest[0], &honest[1], &ROSTER).is_err());
    let examples = [
        (0, votes(bodies::vote(&[1, 2]))),
        (0, votes(bodies::vote_with_reservations())),
        (1, votes(bodies::vote(&[1, 2]))),
        (2, KeyCertificate { signed_records: record }.encode_to_vec()),
        (3, HsmKeyCertificate { signed_records: hsm_record }.encode_to_vec()),
        (4, UnfreezeCertificate { votes: unfreeze }.encode_to_vec()),
        (5, BundleCertificate { votes: bundle }.encode_to_vec()),
        (6, QuorumCertificate { votes: conflicting_votes.to_vec() }.encode_to_vec()),
        (KEY_RETIREMENT.0, RetirementCertificate { votes: retirement }.encode_to_vec()),
        (EPOCH.0, epoch.encode_to_vec()),
    ];
    examples.into_iter().map(|(selector, bytes)| [&[selector], bytes.as_slice()].concat()).collect()
}
