//! Fuzzes intent bodies, and the content of intents for keys, freezes, bundles and cards.

use crate::target::Verdict;
use crate::world;
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use tally_domain::activation::{BundleName, VetoParams};
use tally_domain::detached::ContentRef;
use tally_domain::dsse::content_digest;
use tally_domain::freeze::{FreezeSpec, UnfreezeSpec};
use tally_domain::intent::{Action, BadIntent, ContentKind, PAYLOAD_TYPE};
use tally_domain::key::change::{ShareChange, ShareChangeParams};
use tally_domain::signatures::RawDigest;
use tally_domain::source::Attestation;
use tally_domain::token::{Brand, CardToken, Reuse, TokenDomain};
use tally_domain::{
    DerivationPath, Digest, DomainName, EncryptionContext, Epoch, ExactHsmKeySpec, ExactHsmScheme, ExactPurpose,
    FreezeId, FreezeName, HsmKeySpec, HsmScheme, Intent, KekChange, KekNumber, KekSpec, KeySpec, Purpose, RequestId,
    Scheme, Scope, Threshold, WrapCall, WrapSpec,
};
use tally_tokenization::call::Import;
use tally_tokenization::pan::Form;
use tally_tokenization::spec::{Mode, Reversibility};
use tally_tokenization::{Call, DomainChange, DomainSpec, Format, RotatedKey, TokenCall};

pub const DICTIONARY: &[&str] = &["eip155:1", "acme", "node-1", "hot", "\u{8}\u{1}", "\u{a}\u{0}", "\u{7f}", "a b"];

/// Reads bytes that the client has signed as the body of an intent.
pub fn intent(bytes: &[u8]) -> Verdict {
    let key = world::client();
    let other = world::identity(1);
    let envelope = key.seal(PAYLOAD_TYPE, bytes.to_vec());
    let read = Intent::open(&envelope, &key.verifying_key());
    assert_eq!(read, Intent::open(&envelope, &key.verifying_key()), "decoding is not deterministic");
    assert!(Intent::open(&envelope, &other.verifying_key()).is_err(), "another's key");
    if let Ok(intent) = &read {
        assert_eq!(intent.to_bytes(), bytes, "re-encoding differs");
        assert_eq!(intent.digest(), content_digest(&envelope), "another digest");
        assert_eq!(Intent::claimed_client(&envelope).as_ref(), Ok(&intent.client));
        let wrong_type = key.seal("application/octet-stream", bytes.to_vec());
        assert!(Intent::open(&wrong_type, &key.verifying_key()).is_err(), "another type");
        let with_trailing_byte = key.seal(PAYLOAD_TYPE, [bytes, &[0]].concat());
        assert!(Intent::open(&with_trailing_byte, &key.verifying_key()).is_err(), "trailing bytes are accepted");
    }
    Verdict::from_result(read, |intent| format!("{:?} {:?}", intent.action, intent.kind))
}

/// Intents of every action and kind.
pub fn intents() -> Vec<Vec<u8>> {
    let signing = [
        (ContentKind::EvmTransaction, vec![2, 0xc0]),
        (ContentKind::Message, b"hello".to_vec()),
        (ContentKind::TypedData, b"{}".to_vec()),
        (ContentKind::PersonalMessage, b"hi".to_vec()),
        (ContentKind::RawDigest, vec![3; 32]),
        (ContentKind::Iso20022, b"<Document/>".to_vec()),
    ];
    let signing = signing.into_iter().map(|(kind, content)| (Action::Sign, kind, content));
    let create = (Action::CreateKey, ContentKind::KeySpec, specs()[0][1..].to_vec());
    let whole = signing.chain([create]).map(|(action, kind, content)| world::intent(action, kind, content));
    let payroll = world::intent(Action::Sign, ContentKind::Iso20022, Vec::new());
    let detached = Intent { detached: ContentRef::of(b"<Document/>"), ..payroll };
    let message = world::intent(Action::Sign, ContentKind::Message, b"hello".to_vec());
    let source = "risk".parse().unwrap();
    let model = "m1".parse().unwrap();
    let verdict = "low".parse().ok();
    let attestation = Attestation {
        source,
        subject: message.digest(),
        model,
        score: Some(7),
        verdict,
        expires_at: message.expires_at,
    };
    let scored = Intent { statements: vec![attestation.sign(&world::identity(1))], ..message };
    whole.chain([detached, scored]).map(|intent| intent.to_bytes()).collect()
}

/// Decodes and re-encodes one kind of content. It must return the same bytes or an error.
type Reader = fn(&[u8]) -> Result<Vec<u8>, BadIntent>;

const READERS: [(&str, Reader); 13] = [
    ("key", |b| KeySpec::from_bytes(b).map(|spec| spec.to_bytes())),
    ("hsm-key", |b| ExactHsmKeySpec::from_bytes(b).map(|spec| spec.to_bytes()).map_err(|_| BadIntent::NotCanonical)),
    ("kek", |b| KekSpec::from_bytes(b).map(|spec| spec.to_bytes())),
    ("wrap", |b| WrapSpec::from_bytes(b).map(|spec| spec.to_bytes())),
    ("freeze", |b| FreezeSpec::from_bytes(b).map(|spec| spec.to_bytes())),
    ("unfreeze", |b| UnfreezeSpec::from_bytes(b).map(|spec| spec.to_bytes())),
    ("veto", |b| VetoParams::from_bytes(b).map(|spec| spec.to_bytes())),
    ("token", |b| TokenCall::from_bytes(b).map(|call| call.to_bytes())),
    ("change", |b| DomainChange::from_bytes(b).map(DomainChange::to_bytes)),
    ("domain", |b| domain(b).ok_or(BadIntent::NotCanonical)),
    ("digests", |b| RawDigest::decode_list(b).map(|list| RawDigest::encode_list(&list))),
    ("repair", |b| shares(Action::RepairKey, b)),
    ("reshare", |b| shares(Action::ReshareKey, b)),
];

fn domain(bytes: &[u8]) -> Option<Vec<u8>> {
    let spec = DomainSpec::from_bytes(bytes).ok()?;
    let bytes = spec.to_bytes();
    // The specification may be invalid, but validating it must not panic.
    let _ = spec.check();
    Some(bytes)
}

fn shares(action: Action, bytes: &[u8]) -> Result<Vec<u8>, BadIntent> {
    ShareChangeParams::from_bytes(action, bytes).map(|order| order.to_bytes()).map_err(|_| BadIntent::NotCanonical)
}

/// The first byte selects the decoder for the rest.
pub fn spec(bytes: &[u8]) -> Verdict {
    let Some((selector, bytes)) = bytes.split_first() else { return Verdict::from_message("nothing") };
    let Some((name, read)) = READERS.get(usize::from(*selector)) else { return Verdict::from_message("none of them") };
    let reencoded = read(bytes);
    if let Ok(reencoded) = &reencoded {
        assert_eq!(reencoded, bytes, "{name}: re-encoding differs");
    }
    match reencoded {
        Ok(_) => Verdict::Accepted((*name).into()),
        Err(error) => Verdict::refused(&format_args!("{name} {error:?}")),
    }
}

/// Examples of each kind, prefixed with the index of their decoder.
pub fn specs() -> Vec<Vec<u8>> {
    let threshold = Threshold::new(2, 3).unwrap();
    let one = KekNumber(1);
    let context =
        EncryptionContext::from_pairs([("app".to_owned(), "a".to_owned()), ("b".to_owned(), String::new())]).unwrap();
    let wrap = |call| WrapSpec { context: context.clone(), call }.to_bytes();
    let lift = FreezeName { by: world::node(1), id: FreezeId([5; 16]) };
    let purpose = || "refund".to_owned();
    let card = Digest([7; 32]);
    let token = CardToken::parse("tok_a").unwrap();
    let import = Some(Import { id: RequestId([1; 16]), source: card });
    let domain = DomainSpec {
        domain: TokenDomain { tenant: world::tenant(), name: DomainName::parse("cards").unwrap() },
        home: world::node(1),
        format: Format::Opaque,
        reuse: Reuse::Random,
        keeping: Reversibility::Reversible { mode: Mode::Hybrid, uses: NonZeroU32::new(3) },
        life_s: NonZeroU32::new(86_400),
        brands: BTreeSet::from([Brand::Visa, Brand::Mastercard]),
    };
    let raw = |merkle_root| RawDigest { digest: card, path: DerivationPath::parse("m/0/7").unwrap(), merkle_root };
    let all = [
        (0, KeySpec { scheme: Scheme::EcdsaSecp256k1, threshold, purpose: Purpose::Transaction }.to_bytes()),
        (0, KeySpec { scheme: Scheme::Taproot, threshold, purpose: Purpose::Raw }.to_bytes()),
        (1, HsmKeySpec { scheme: HsmScheme::Rsa3072, purpose: Purpose::Message, home: world::node(1) }.to_bytes()),
        (1, ExactHsmKeySpec::new(ExactHsmScheme::Rsa3072Pkcs1, ExactPurpose::Jwt, world::node(1)).unwrap().to_bytes()),
        (2, KekSpec::Create { home: world::node(2) }.to_bytes()),
        (2, KekSpec::Change(KekChange::Destroy(one, 86_400)).to_bytes()),
        (3, wrap(WrapCall::GenerateDataKey { bytes: 32, plaintext: true, version: Some(one) })),
        (3, wrap(WrapCall::Rewrap { blob: card, version: None })),
        (4, FreezeSpec { scope: Scope::All }.to_bytes()),
        (4, FreezeSpec { scope: Scope::Key(world::key_name()) }.to_bytes()),
        (5, UnfreezeSpec { scope: Scope::All, lifts: BTreeSet::from([lift]) }.to_bytes()),
        (6, VetoParams { bundle: BundleName { version: 2, digest: card } }.to_bytes()),
        (7, TokenCall { purpose: purpose(), call: Call::TokenizeMany { rows_max: 9, import } }.to_bytes()),
        (7, TokenCall { purpose: purpose(), call: Call::Reveal { token, form: Form::Masked } }.to_bytes()),
        (8, DomainChange::Retire(RotatedKey::ALL[0], 3).to_bytes()),
        (8, DomainChange::Shred.to_bytes()),
        (9, domain.to_bytes()),
        (10, RawDigest::encode_list(&[None, Some(card)].map(raw))),
        (11, ShareChangeParams { from: Epoch(1), change: ShareChange::Repair([world::node(2)].into()) }.to_bytes()),
        (
            12,
            ShareChangeParams {
                from: Epoch(1),
                change: ShareChange::Reshare { t: 2, nodes: [1, 2].map(world::node).into() },
            }
            .to_bytes(),
        ),
    ];
    all.into_iter().map(|(selector, bytes)| [&[selector], bytes.as_slice()].concat()).collect()
}
