//! Admission of imports, the search for duplicates, and an import's session.

use crate::world::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tally_domain::key::KeyRecord;
use tally_domain::key::import::{
    BadImport, Dealt, HsmImportParams, ImportParams, ImportRequest, ImportTarget, OneTimeKey,
};
use tally_domain::*;
use tally_signer::admit::{admit_create, verify_intent};
use tally_signer::freeze::Freezes;
use tally_signer::hsm_key::{admit_name_vote, check_announcement};
use tally_signer::import::{
    ImportKey, admit_import, check_hsm_key_not_held, check_not_held, check_share, dry_run, permitted_target,
};
use tally_signer::keygen_session::{ImportInputs, KeygenSession};
use tally_signer::request::Permit;
use tally_signer::session::Members;
use tally_signer::sign_session::Event;

const RULES: &str = r#"
@id("imports")
permit (principal in Group::"payouts", action == Action::"import_key", resource == Key::"old");

@id("large-imports") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"import_key", resource == Key::"older");
"#;

/// The account `m/84h/0h/0h` of BIP-84's test vector: its private key, its chain code and its first address.
const ACCOUNT_KEY: &str = "e14f274d16ca0d91031b98b162618061d03930fa381af6d4caf44b01819ab6d4";
const ACCOUNT_CHAIN_CODE: &str = "4a53a0ab21b9dc95869c4e92a161194e03c0ef3ff5014ac692f433c4765490fc";
const FIRST_ADDRESS: &str = "bc1qcr8te4kr609gcawutmrza0j4xv80jy8z306fyu";

fn world() -> World {
    World::of_edition_three("@approvals(\"2 of treasury\")", RULES)
}

fn spec(scheme: Scheme) -> KeySpec {
    KeySpec { scheme, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Transaction }
}

fn request(w: &World, key: &str, scheme: Scheme) -> ImportRequest {
    let Intent { cluster, tenant, .. } = w.note();
    let target = ImportTarget::new(cluster, tenant, key.parse().unwrap(), spec(scheme), (0..3).map(name).collect());
    let sign = |boot: &tally_signer::boot::BootIdentity| {
        OneTimeKey::sign(target.clone().unwrap(), boot.node.clone(), vec![1], NOW, boot.key(), boot.cert())
    };
    ImportRequest::new(w.boots.iter().map(sign).collect()).unwrap()
}

fn split(w: &World, key: &str, scheme: Scheme, secret: &[u8]) -> (ImportParams, Dealt) {
    let secret = SecretBytes::new(secret.to_vec());
    let mut rng = StdRng::seed_from_u64(1);
    let dealt = tally_mpc::import::deal(scheme, spec(scheme).threshold, &secret, &mut rng).unwrap();
    let chain_code = Digest::from_slice(&hex::decode(ACCOUNT_CHAIN_CODE).unwrap()).unwrap();
    (ImportParams::new(&request(w, key, scheme), &dealt, chain_code), dealt)
}

fn account(w: &World, key: &str) -> ImportParams {
    split(w, key, Scheme::EcdsaSecp256k1, &hex::decode(ACCOUNT_KEY).unwrap()).0
}

fn intent(w: &World, params: &ImportParams) -> Intent {
    Intent {
        action: Action::CreateKey,
        key: params.target.name.clone(),
        kind: ExactAction::KIND,
        purpose: Purpose::Transaction,
        content: ImportParams::ACTION.encode(params.to_bytes()),
        ..w.note()
    }
}

fn admit(w: &World, intent: &Intent, local: Result<(), Reason>) -> Result<Permit<ImportKey>, Refusal> {
    let verified = verify_intent(&w.bundle, w.sign_intent(intent))?;
    admit_import(verified, |_| Ok(local?), &Freezes::default(), &name(0), &w.bundle, NOW)
}

#[test]
fn import_needs_its_own_rule_and_is_checked_before_approvers_are_asked() {
    let w = world();
    let outcome = |key, local| admit(&w, &intent(&w, &account(&w, key)), local).map(drop).map_err(|r| r.reason);
    assert_eq!(outcome("old", Ok(())), Ok(()));
    assert_eq!(outcome("older", Ok(())), Err(Reason::ApprovalsRequired));
    assert_eq!(outcome("older", Err(Reason::KeyExists)), Err(Reason::KeyExists));
    // The client may create a key of this name, and must not learn what the node has.
    assert_eq!(outcome("new", Err(Reason::KeyExists)), Err(Reason::PolicyDenied));
    let verified = verify_intent(&w.bundle, w.sign_intent(&intent(&w, &account(&w, "old")))).unwrap();
    let as_creation = admit_create(verified, None, &Freezes::default(), &name(0), &w.bundle, NOW);
    assert_eq!(as_creation.unwrap_err().reason, Reason::Malformed);

    let prepare = |w: &World, key: &str, spec| {
        permitted_target(&w.note().client, key.parse().unwrap(), spec, &w.bundle, NOW).map_err(|r| r.reason)
    };
    let ecdsa = spec(Scheme::EcdsaSecp256k1);
    assert_eq!(prepare(&w, "older", ecdsa), Ok(account(&w, "older").target));
    assert_eq!(prepare(&w, "new", ecdsa), Err(Reason::PolicyDenied));
    let two_of_two = KeySpec { threshold: Threshold::new(2, 2).unwrap(), ..ecdsa };
    assert_eq!(prepare(&w, "old", two_of_two), Err(Reason::ParameterRange));

    let earlier = World::of_edition_two("");
    assert_eq!(prepare(&earlier, "old", ecdsa), Err(Reason::BundleEdition));
    let refusal = admit(&earlier, &intent(&w, &account(&w, "old")), Ok(())).unwrap_err();
    assert_eq!(refusal.exact(), Some(ExactReason::EDITION_TOO_OLD));
}

#[test]
fn split_file_must_be_for_this_intent_and_these_signers() {
    let w = world();
    let changes: [fn(&mut ImportParams); 5] = [
        |p| p.target.name = "older".parse().unwrap(),
        |p| p.target.tenant = "other".parse().unwrap(),
        |p| p.target.cluster = "other".parse().unwrap(),
        |p| p.target.spec.purpose = Purpose::Message,
        |p| p.target.holders.reverse(),
    ];
    for change in changes {
        let mut params = account(&w, "old");
        change(&mut params);
        let intent = Intent { key: "old".parse().unwrap(), ..intent(&w, &params) };
        assert_eq!(admit(&w, &intent, Ok(())).unwrap_err().exact(), Some(ExactReason::IMPORT_INVALID));
    }
}

#[test]
fn one_time_key_must_be_signed_by_its_own_node() {
    let w = world();
    let request = request(&w, "old", Scheme::Ed25519);
    assert_eq!(request.verify(w.bundle.roster()), Ok(()));
    let forged = OneTimeKey::sign(request.target().clone(), name(1), vec![2], NOW, w.boots[0].key(), w.boots[0].cert());
    assert_eq!(forged.verify(w.bundle.roster()), Err(BadImport::Signature { node: name(1) }));
}

#[test]
fn approvers_see_the_wallets_first_address() {
    let w = world();
    let outcome = dry_run(&w.note().client, &account(&w, "older"), &w.bundle, NOW).unwrap();
    assert!(outcome.needs_approval);
    for line in [
        "client edwards asks to import key older",
        "ecdsa-secp256k1 2 of node-1,node-2,node-3 for transaction",
        "public key 02707a62fdacc26ea9b63b1c197906f56ee0180d0bcf1966e1a2da34f5f3a09a9b",
        &format!("chain code {ACCOUNT_CHAIN_CODE}"),
        &format!("address at m/0/0: {FIRST_ADDRESS}"),
    ] {
        assert!(outcome.summary.lines().any(|shown| shown == line), "{line} is not in {}", outcome.summary);
    }
}

#[test]
fn key_that_the_cluster_has_is_found_in_every_form() {
    let w = world();
    let params = account(&w, "old");
    let held = |scheme, public_key: &[u8]| KeyRecord {
        scheme,
        public_key: public_key.to_vec(),
        chain_code: params.chain_code,
        imported: true,
        ..w.record(&"held".parse().unwrap())
    };
    let detail = |params: &ImportParams, key: KeyRecord| {
        check_not_held(params, &[&key], [].iter()).err().map(|refusal| refusal.metadata["detail"].clone())
    };
    let same = Some("it is the same as key held".to_owned());
    let mut negated = params.public_key.clone();
    negated[0] ^= 1;
    assert_eq!(detail(&params, held(Scheme::EcdsaSecp256k1, &params.public_key)), same);
    assert_eq!(detail(&params, held(Scheme::Taproot, &negated)), same);
    assert_eq!(detail(&params, w.record(&"held".parse().unwrap())), None);
    let of_other = KeyRecord { tenant: "other".parse().unwrap(), ..held(Scheme::Taproot, &negated) };
    assert_eq!(detail(&params, of_other).unwrap(), "it is the same as another tenant's key");

    for (path, is_found) in [("m/3", true), ("m/0/0", true), ("m/1/19", true), ("m/0/20", false)] {
        let path = DerivationPath::parse(path).unwrap();
        let mut child = params.clone();
        let derived = tally_mpc::derive(Scheme::EcdsaSecp256k1, &params.public_key, &params.chain_code, &path).unwrap();
        child.public_key = derived.public_key;
        child.chain_code = Digest([1; 32]);
        let as_parent = detail(&params, held(Scheme::EcdsaSecp256k1, &child.public_key));
        assert_eq!(as_parent.as_deref(), is_found.then_some("it is a parent of key held"));
        let as_child = detail(&child, held(Scheme::Taproot, &params.public_key));
        assert_eq!(as_child.as_deref(), is_found.then_some("it is a child of key held"));
    }

    let edwards = split(&w, "old", Scheme::Ed25519, &[7; 32]).0;
    let mut negated = edwards.public_key.clone();
    negated[31] ^= 0x80;
    assert_eq!(detail(&edwards, held(Scheme::Ed25519, &negated)), same);

    let KeyRecord { cluster, name: key, tenant, request_id, purpose, .. } = held(Scheme::EcdsaSecp256k1, &[]);
    let material = Material::Signing(PublicKey::from_threshold(&params.public_key).unwrap().into());
    let in_hsm = HsmKeyRecord {
        cluster,
        name: key,
        tenant,
        request_id,
        purpose: purpose.into(),
        home: name(0),
        material,
        imported: false,
    };
    let refusal = check_not_held(&params, &[], [in_hsm].iter()).unwrap_err();
    assert_eq!(refusal.exact(), Some(ExactReason::KEY_ALREADY_HELD));
}

fn p256_key(negated: bool) -> HsmPublicKey {
    let key = p256::ecdsa::SigningKey::from_slice(&[7; 32]).unwrap();
    let point = *key.verifying_key().as_affine();
    PublicKey::P256(p256::ecdsa::VerifyingKey::from_affine(if negated { -point } else { point }).unwrap()).into()
}

fn imported_hsm_key(w: &World, public_key: HsmPublicKey) -> HsmKeyRecord {
    let Intent { cluster, tenant, request_id, key, .. } = w.note();
    let material = Material::Signing(public_key);
    let purpose = ExactPurpose::Message;
    HsmKeyRecord { cluster, name: key, tenant, request_id, purpose, home: name(0), material, imported: true }
}

#[test]
fn voters_need_a_rule_for_an_hsm_import_and_the_record_of_exactly_that_key() {
    let rule = |action: &str| format!("@id(\"imports\") permit (principal, action == Action::\"{action}\", resource);");
    let spec = ExactHsmKeySpec::new(ExactHsmScheme::EcdsaP256, ExactPurpose::Message, name(0)).unwrap();
    let params = HsmImportParams { spec, public_key: p256_key(false) };
    let verified = |w: &World| {
        let content = HsmImportParams::ACTION.encode(params.to_bytes());
        let intent = Intent { action: Action::CreateHsmKey, kind: ExactAction::KIND, content, ..w.note() };
        verify_intent(&w.bundle, w.sign_intent(&intent)).unwrap()
    };
    let vote = |w: &World| admit_name_vote(verified(w), &w.bundle, NOW).map(drop).map_err(|refusal| refusal.reason);
    assert_eq!(vote(&world()), Err(Reason::BundleEdition));
    for other in ["create_key", "import_key"] {
        assert_eq!(vote(&World::of_edition(4, &rule(other))), Err(Reason::PolicyDenied));
    }
    let w = World::of_edition(4, &rule("import_hsm_key"));
    assert_eq!(vote(&w), Ok(()));

    let accepts = |record: HsmKeyRecord| {
        let signed = record.sign(w.boots[0].key(), w.boots[0].cert());
        check_announcement(&verified(&w), &signed, &name(0), w.bundle.roster()).is_ok()
    };
    assert!(accepts(imported_hsm_key(&w, p256_key(false))));
    assert!(!accepts(imported_hsm_key(&w, p256_key(true))));
    assert!(!accepts(HsmKeyRecord { imported: false, ..imported_hsm_key(&w, p256_key(false)) }));
}

#[test]
fn an_hsm_import_is_refused_for_a_negated_point_and_for_a_threshold_key() {
    let w = world();
    let wallet = account(&w, "old").public_key;
    let threshold =
        KeyRecord { scheme: Scheme::Taproot, public_key: wallet.clone(), ..w.record(&"held".parse().unwrap()) };
    let in_hsm = [imported_hsm_key(&w, p256_key(false))];
    let check = |key: &HsmPublicKey, threshold: &[&KeyRecord], in_hsm: &[HsmKeyRecord]| {
        check_hsm_key_not_held(&w.note().tenant, key, threshold, in_hsm.iter()).map_err(|refusal| refusal.exact())
    };
    let held = Err(Some(ExactReason::KEY_ALREADY_HELD));
    assert_eq!(check(&p256_key(true), &[], &in_hsm), held);
    assert_eq!(check(&p256_key(true), &[&threshold], &[]), Ok(()));
    let wallet = PublicKey::from_threshold(&wallet).unwrap().into();
    assert_eq!(check(&wallet, &[&threshold], &[]), held);
    assert_eq!(check(&wallet, &[], &in_hsm), Ok(()));
}

/// Runs an import at three nodes. Returns their records, and every message, write batch and share that they produce.
fn run_sessions(w: World, params: &ImportParams, dealt: &Dealt) -> (Vec<KeyRecord>, Vec<Vec<u8>>) {
    let permits: Vec<_> = (0..3).map(|_| admit(&w, &intent(&w, params), Ok(())).unwrap()).collect();
    let bundle = Arc::new(w.bundle);
    let mut rng = StdRng::seed_from_u64(2);
    let numbered: BTreeMap<_, _> = params.target.spec.threshold.parties().zip((0..3).map(name)).collect();
    let mut sessions = Vec::new();
    let mut queue = VecDeque::new();
    for (i, ((boot, permit), party)) in w.boots.into_iter().zip(permits).zip(numbered.keys()).enumerate() {
        let inputs = ImportInputs {
            permit: permit.start_uncharged().unwrap(),
            share: check_share(params, &name(i), &dealt.shares[i]).unwrap(),
            boot: Arc::new(boot),
            bundle: bundle.clone(),
            members: Members::new(*party, numbered.clone()),
        };
        let (session, actions) = KeygenSession::start_import(inputs, &mut rng);
        sessions.push(session);
        queue.extend(actions.into_iter().map(|action| (i, action)));
    }
    let mut records = Vec::new();
    let mut produced = Vec::new();
    while let Some((i, action)) = queue.pop_front() {
        let (at, actions) = match action {
            tally_signer::Action::Send { to, bytes } => {
                let at = params.target.position(&to).unwrap();
                let actions = sessions[at].handle(Event::Message { from: &name(i), bytes: &bytes }, NOW, &mut rng);
                produced.push(bytes);
                (at, actions.unwrap())
            }
            tally_signer::Action::Seal(request) => {
                produced.push(request.share.expose().to_vec());
                (i, sessions[i].on_sealed(vec![1], NOW))
            }
            tally_signer::Action::Persist { id, batch } => {
                produced.extend(batch.log_entries);
                (i, sessions[i].handle(Event::Persisted(id), NOW, &mut rng).unwrap())
            }
            tally_signer::Action::Done(created) => {
                records.push(created.certificate.verify(bundle.roster()).unwrap());
                continue;
            }
            _ => panic!("an import has no other action"),
        };
        queue.extend(actions.into_iter().map(|action| (at, action)));
    }
    (records, produced)
}

#[test]
fn session_certifies_an_imported_key_and_neither_sends_nor_stores_the_key_or_a_dealt_share() {
    let secret: Vec<u8> = (1..32).chain([1]).collect();
    for scheme in [Scheme::EcdsaSecp256k1, Scheme::Ed25519, Scheme::Taproot] {
        let w = world();
        let (params, dealt) = split(&w, "old", scheme, &secret);
        let (records, produced) = run_sessions(w, &params, &dealt);
        assert_eq!(records, vec![records[0].clone(); 3]);
        assert!(params.describes(&records[0]) && records[0].epoch == Epoch(1));
        assert_ne!(records[0].identity(), KeyRecord { imported: false, ..records[0].clone() }.identity());
        let occurs = |value: &[u8]| produced.iter().any(|bytes| bytes.windows(value.len()).any(|part| part == value));
        assert!(occurs(&params.public_key), "the search finds nothing");
        for value in dealt.shares.iter().map(SecretBytes::expose).chain([&secret[..]]) {
            assert!(!occurs(value) && !occurs(&value.iter().rev().copied().collect::<Vec<_>>()));
        }
    }
}

#[test]
fn s_3_1_under_edition_4_the_messages_of_a_dealer_do_not_give_its_share() {
    use k256::Scalar;
    use k256::elliptic_curve::PrimeField as _;
    let scalar = |bytes: &[u8]| Scalar::from_repr(<[u8; 32]>::try_from(bytes).unwrap().into()).into_option();
    let [two, three] = [2_u32, 3].map(Scalar::from);
    for (edition, is_exposed) in [(3, true), (4, false)] {
        let w = World::of_edition(edition, RULES);
        let (params, dealt) = split(&w, "old", Scheme::Taproot, &[7; 32]);
        let (records, produced) = run_sessions(w, &params, &dealt);
        assert_eq!(records.len(), 3);
        // The first node deals a line through three times its share, to the positions 2 and 3.
        let at_zero = three * scalar(dealt.shares[0].expose()).unwrap();
        let values = || produced.iter().flat_map(|bytes| bytes.windows(32)).filter_map(scalar);
        let doubled: std::collections::BTreeSet<_> = values().map(|at_three| (two * at_three).to_bytes()).collect();
        assert_eq!(values().any(|at_two| doubled.contains(&(three * at_two - at_zero).to_bytes())), is_exposed);
    }
}

#[test]
fn a_permit_has_the_edition_of_the_bundle_that_gave_it() {
    let [old, new] = [3, 4].map(|edition| World::of_edition(edition, RULES));
    let verified = verify_intent(&old.bundle, old.sign_intent(&intent(&new, &account(&new, "old")))).unwrap();
    let permit = admit_import(verified, |_| Ok(()), &Freezes::default(), &name(0), &new.bundle, NOW).unwrap();
    assert_eq!(permit.verified().edition(), Edition::Four);
}
