//! A run of the shipped new-key script for an Ed25519 key, and the logs that its nodes would write.

use prost::Message as _;
use std::collections::BTreeMap;
use tally_audit::event::{BootMachine, BundleEvent, LoggedSignature};
use tally_audit::merkle::{leaf_hash, root};
use tally_audit::{Event, EventBody};
use tally_ceremony::cast::Cast;
use tally_ceremony::evidence::Evidence;
use tally_ceremony::file::{self, Body, Files, Mode};
use tally_ceremony::record::{HexBytes, HexDigest, KeyText, LogHead, Outcome, Person, PersonKey};
use tally_ceremony::run::{Phase, Proposal, Task, TaskState};
use tally_ceremony::script::{SHIPPED, StepType};
use tally_ceremony::verify::{Status, verify};
use tally_ceremony::{Report, Run, Script};
use tally_domain::dsse::{Envelope, Signature, SigningKey, VerifyingKey, content_digest};
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_domain::passkey::{Assertion, PasskeySignature};
use tally_domain::{DerivationPath, Digest, Epoch, Incarnation, NodeName, UnixMillis};
use tally_policy::{Bundle, SignedBundle, Trust, Validity};

pub const NOW: UnixMillis = UnixMillis(1_800_000_000_000);

/// Each participant's name and role. The witness has a passkey.
pub const PEOPLE: [(&str, &str); 8] = [
    ("ada", "administrator"),
    ("wendy", "witness"),
    ("olga", "operator:node-1"),
    ("omar", "operator:node-2"),
    ("otto", "operator:node-3"),
    ("carl", "custodian:node-1"),
    ("cleo", "custodian:node-2"),
    ("cora", "custodian:node-3"),
];

pub fn key_of(name: &str) -> SigningKey {
    SigningKey::ed25519(&Digest::of(name.as_bytes()).0)
}

pub fn person(name: &str) -> Person {
    let public = key_of(name).verifying_key();
    let key = if name.starts_with('w') { PersonKey::Passkey(public.into()) } else { public.into() };
    Person { name: name.parse().unwrap(), full_name: format!("Dr. {name}"), key }
}

pub fn people_file() -> String {
    let entry = |(name, role): &(&str, &str)| {
        let Person { full_name, key, .. } = person(name);
        format!("[[person]]\nname = \"{name}\"\nfull_name = \"{full_name}\"\nkey = \"{key}\"\nroles = [\"{role}\"]\n")
    };
    PEOPLE.iter().map(entry).collect()
}

pub fn digest(what: &str, node: &NodeName) -> Digest {
    Digest::of(format!("{what} of {node}").as_bytes())
}

pub fn nodes() -> Vec<NodeName> {
    ["node-1", "node-2", "node-3"].map(|name| name.parse().unwrap()).into()
}

pub fn script() -> Script {
    let pinned = format!("tallyd = [\"{}\"]", Digest::of(b"tallyd"));
    Script::parse(SHIPPED[0].1.replace("ecdsa-secp256k1", "ed25519").replace("tallyd = []", &pinned).as_bytes())
        .unwrap()
}

/// A bundle with this `ceremonies.toml`. Its approver ada has the keys of the participants in `adas_keys`.
pub fn bundle_with(ceremonies: &str, adas_keys: &[&str]) -> SignedBundle {
    bundle_of_edition(3, ceremonies, adas_keys)
}

pub fn bundle_of_edition(edition: u8, ceremonies: &str, adas_keys: &[&str]) -> SignedBundle {
    let header = format!("version = 1\nedition = {edition}\n");
    let mut roster = "cluster = \"prod\"\nadmins_needed = 1\n".to_owned();
    for node in nodes() {
        let identity = key_of(node.as_str()).verifying_key();
        let tls = digest("TLS key", &node);
        roster += &format!(
            "[[node]]\nname = \"{node}\"\nrole = \"signer\"\naddress = \"{node}:7101\"\nidentity = \"{identity}\"\n\
             tls_spki_sha256 = \"{tls}\"\n"
        );
    }
    roster += &format!("[[admin]]\nname = \"root\"\nkeys = [\"{}\"]\n", key_of("root").verifying_key());
    let keys: Vec<_> = adas_keys.iter().map(|name| key_of(name).verifying_key().to_string()).collect();
    let files = [
        ("bundle.toml", header.as_str()),
        ("roster.toml", &roster),
        ("policy.cedar", ""),
        ("assets.toml", ""),
        ("groups.toml", &format!("[[person]]\nname = \"ada\"\nkeys = {keys:?}\n")),
        ("console.toml", "rp_id = \"tally.example\"\n[pages]\nnode-1 = \"https://tally.example\"\n"),
        ("ceremonies.toml", ceremonies),
    ];
    let files = files.into_iter().map(|(name, text)| (name.into(), text.into())).collect();
    let mut signed = SignedBundle::pack(&files, None, Validity::longest(&files, NOW)).unwrap();
    signed.sign(&key_of("root"));
    signed
}

pub fn load(signed: &SignedBundle) -> Bundle {
    signed.verify(Trust::PreviouslyVerified(signed.digest()), NOW).unwrap()
}

/// Signs with a person's key file or passkey.
pub fn sign(envelope: &Envelope, person: &Person) -> Envelope {
    let key = key_of(person.name.as_str());
    if matches!(person.key, PersonKey::File(_)) {
        return file::sign(envelope, &key);
    }
    let assertion = Assertion::simulated(&key, "tally.example", "https://tally.example", &content_digest(envelope).0);
    let signature = PasskeySignature { assertions: vec![assertion], batch: Vec::new() }.encode_to_vec();
    Envelope { signatures: vec![Signature { key_id: person.key.key_id(), signature }], ..envelope.clone() }
}

/// The file of any record, without the checks of a draft.
pub fn forge(body: &Body, mode: Mode, signer: &str) -> (String, Vec<u8>) {
    let envelope = sign(&body.envelope(mode), &person(signer));
    (file::name(body, &envelope, &person(signer)), file::encode(&envelope))
}

pub type Logs = BTreeMap<NodeName, Vec<EventBody>>;

#[derive(Clone)]
pub struct World {
    pub files: Files,
    pub bundle: SignedBundle,
    pub run: Run,
}

impl World {
    /// A run whose opening record only the administrator has signed.
    pub fn open(mode: Mode, id: u8) -> Self {
        let script = script();
        let bundle = bundle_with(&format!("[[key]]\nname = \"cold\"\nscript = \"{}\"\n", script.digest), &["ada"]);
        Self::open_with(&script, bundle, mode, id)
    }

    pub fn open_with(script: &Script, bundle: SignedBundle, mode: Mode, id: u8) -> Self {
        let mut people = people_file();
        if script.has(StepType::Split) {
            let key = person("hal").key;
            people += &format!("[[person]]\nname = 'hal'\nfull_name = 'Hal'\nkey = '{key}'\nroles = ['wallet-holder']");
        }
        let cast = Cast::parse(people.as_bytes()).unwrap();
        let key = ("acme".parse().unwrap(), "cold".parse().unwrap(), nodes());
        let opening = cast.opening(script, &load(&bundle), key, Digest([id; 32]), NOW).unwrap();
        let files = Files::from([forge(&Body::Opening(Box::new(opening)), mode, "ada")]);
        Self { run: Run::load(&files).unwrap(), files, bundle }
    }

    /// A closed run without exceptions.
    pub fn closed(mode: Mode, id: u8) -> Self {
        let mut world = Self::open(mode, id);
        world.perform_until("");
        world.close(&world.logs());
        world
    }

    pub fn add(&mut self, files: impl IntoIterator<Item = (String, Vec<u8>)>) {
        self.files.extend(files);
        self.run = Run::load(&self.files).unwrap();
    }

    /// Adds all missing signatures.
    pub fn sign_pending(&mut self) {
        let mut files = Vec::new();
        for record in self.run.pending() {
            files.extend(record.missing.iter().map(|person| record.file(&sign(record.envelope, person)).unwrap()));
        }
        self.add(files);
    }

    pub fn task(&self, step: &str, holder: &str) -> &Task {
        self.run.tasks.iter().find(|task| task.step.id == step && task.holder.name.as_str() == holder).unwrap()
    }

    pub fn key_record(&self) -> KeyRecord {
        let VerifyingKey::Ed25519(public) = key_of("cold").verifying_key() else { panic!() };
        let spec = self.run.script.key;
        let opening = &self.run.opening.body;
        let imported = self.run.script.has(StepType::ImportKey);
        KeyRecord {
            cluster: opening.cluster.clone(),
            name: opening.key.clone(),
            tenant: "acme".parse().unwrap(),
            request_id: self.run.request_id(if imported { StepType::ImportKey } else { StepType::CreateKey }, [1; 4]),
            scheme: spec.scheme,
            purpose: spec.purpose,
            threshold: spec.threshold,
            epoch: Epoch(1),
            participants: nodes(),
            public_key: public.to_bytes().into(),
            public_shares: vec![vec![2; 32]; 3],
            imported,
            chain_code: Digest([3; 32]),
            transcript: Digest([4; 32]),
        }
    }

    fn trial_message(&self) -> Vec<u8> {
        tally_chains::trial::to_sign(self.run.script.key.scheme, &self.run.opening.body.run.0).to_bytes()
    }

    /// The outcome of a task that succeeds.
    pub fn outcome(&self, task: &Task) -> Outcome {
        let own = |what| HexDigest(digest(what, task.seat.node.as_ref().unwrap()));
        match task.step.kind {
            StepType::Attest => Outcome::Attested,
            StepType::Program => Outcome::Program { sha256: HexDigest(Digest::of(b"tallyd")) },
            StepType::Hsm => Outcome::Hsm { serial: format!("{:.16}", own("HSM").to_string()), report: own("report") },
            StepType::RecoveryKey => Outcome::RecoveryKey { id: own("recovery key"), shares_needed: Some(1) },
            StepType::RecoveryShare => Outcome::RecoveryShare { recovery_key: own("recovery key"), number: 1 },
            StepType::ImportRequest => Outcome::ImportRequest {
                one_time_keys: nodes().iter().map(|node| (node.clone(), HexDigest(digest("ID", node)))).collect(),
            },
            StepType::OneTimeKey => Outcome::OneTimeKey { id: own("ID") },
            StepType::CreateKey | StepType::ImportKey | StepType::AdoptKey => {
                Outcome::Key { record: KeyText(Box::new(self.key_record())) }
            }
            StepType::Backup => Outcome::BackedUp,
            StepType::Drill => {
                Outcome::Drill { recovery_key: own("recovery key"), report: own("drill"), files: vec![own("backup")] }
            }
            StepType::Trial => Outcome::Trial { signature: HexBytes(key_of("cold").sign(&self.trial_message())) },
            other => panic!("the script has no {other:?}"),
        }
    }

    pub fn draft(&self, task: &Task, outcome: Outcome, now: UnixMillis) -> Result<Body, String> {
        let fields = task.step.fields.iter().map(|name| (name.clone(), "Room 4".into())).collect();
        self.run.draft_step(task, fields, outcome, now).map_err(|error| error.0)
    }

    pub fn record(&self, task: &Task, outcome: Outcome, now: UnixMillis) -> (String, Vec<u8>) {
        self.run.seal(&self.draft(task, outcome, now).unwrap(), &key_of(task.holder.name.as_str())).unwrap()
    }

    /// Signs what is pending, and performs every task that is ready until only those of this step are.
    pub fn perform_until(&mut self, step: &str) {
        self.sign_pending();
        loop {
            let ready = self.run.tasks.iter().filter(|task| task.state == TaskState::Ready && task.step.id != step);
            let files: Vec<_> = ready.map(|task| self.record(task, self.outcome(task), NOW)).collect();
            if files.is_empty() {
                return;
            }
            self.add(files);
        }
    }

    /// Adds the administrator's proposal, which a witness has not signed yet.
    pub fn propose(&mut self, proposal: Proposal) -> Result<(), String> {
        let body = self.run.draft_exception(proposal, "The bag was torn", NOW).map_err(|error| error.0)?;
        self.add([self.run.seal(&body, &key_of("ada")).unwrap()]);
        Ok(())
    }

    pub fn logs(&self) -> Logs {
        let key = self.key_record();
        let any_envelope = key_of("boot").seal("type", vec![1]);
        let log = |node: NodeName| {
            let hsm_serial = format!("{:.16}", digest("HSM", &node).to_string());
            let machine = Some(BootMachine {
                program: Digest::of(b"tallyd"),
                hsm_serial,
                hsm_level: tally_domain::HsmLevel::Full,
                quote: None,
            });
            let file_digest = digest("backup", &node);
            let recovery_key = digest("recovery key", &node);
            let to_sign = self.trial_message();
            let public_key = key.public_key.clone();
            let signature = key_of("cold").sign(&to_sign);
            let events = vec![
                EventBody::Boot {
                    boot_cert: any_envelope.clone(),
                    bundle: self.bundle.digest(),
                    version: "1".into(),
                    machine,
                },
                EventBody::Bundle(BundleEvent::Pinned { envelope: self.bundle.to_bytes() }),
                EventBody::BackedUp { key: key.name.clone(), epoch: key.epoch, file_digest, recovery_key },
                EventBody::KeyActive {
                    certificate: KeyCertificate { signed_records: vec![key.sign(&key_of("boot"), &any_envelope)] },
                },
                EventBody::Completed {
                    tenant: key.tenant.clone(),
                    request_id: self.run.request_id(StepType::Trial, [1; 4]),
                    intent_digest: Digest([5; 32]),
                    key: key.name.clone(),
                    signatures: vec![LoggedSignature {
                        path: DerivationPath::default(),
                        signature,
                        public_key,
                        to_sign,
                    }],
                },
            ];
            (node, events)
        };
        nodes().into_iter().map(log).collect()
    }

    /// Closes the run with checkpoints of these logs, and has everyone sign.
    pub fn close(&mut self, logs: &Logs) {
        let body = self.run.draft_closing(heads(logs), NOW).unwrap();
        let administrator = key_of(self.run.administrator().unwrap().name.as_str());
        self.add([self.run.seal(&body, &administrator).unwrap()]);
        self.sign_pending();
        assert_eq!(self.run.phase(), Phase::Closed);
    }

    pub fn verify(&self, logs: &Logs) -> Report {
        verify_run(&self.run, &load(&self.bundle), logs)
    }
}

fn entries(node: &NodeName, events: &[EventBody]) -> Vec<Vec<u8>> {
    let entry = |body: &EventBody| {
        Event { node: node.clone(), incarnation: Incarnation(1), time: NOW, body: body.clone() }.to_entry()
    };
    events.iter().map(entry).collect()
}

pub fn heads(logs: &Logs) -> Vec<LogHead> {
    let head = |(node, events): (&NodeName, &Vec<EventBody>)| {
        let hashes: Vec<_> = entries(node, events).iter().map(|entry| leaf_hash(entry)).collect();
        LogHead { node: node.clone(), size: hashes.len() as u64, root: HexDigest(root(&hashes)) }
    };
    logs.iter().map(head).collect()
}

/// Verifies a run as a real one.
pub fn verify_run(run: &Run, trusted: &Bundle, logs: &Logs) -> Report {
    let read = |head| {
        let mut evidence = Evidence::new(run, head);
        let head: &LogHead = head;
        entries(&head.node, &logs[&head.node]).iter().for_each(|entry| evidence.add(entry));
        evidence
    };
    let evidence: Vec<_> = run.closing.iter().flat_map(|closing| &closing.body.checkpoints).map(read).collect();
    verify(run, Mode::Real, trusted, &evidence)
}

/// The texts of a report's checks with this status, one on each line.
pub fn texts(report: &Report, status: Status) -> String {
    report.checks.iter().filter(|check| check.status == status).map(|check| format!("{}\n", check.text)).collect()
}

#[track_caller]
pub fn assert_error<T>(result: Result<T, impl ToString>, expected: &str) {
    let Err(error) = result else { panic!("there is no error with `{expected}`") };
    assert!(error.to_string().contains(expected), "`{expected}` is not in: {}", error.to_string());
}
