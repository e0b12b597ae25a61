//! A ceremony's script, participants file, typed values and records.

use crate::target::Verdict;
use std::sync::LazyLock;
use tally_ceremony::cast::Cast;
use tally_ceremony::file::{self, Body, Files, Mode};
use tally_ceremony::record::{HexDigest, Opening, Outcome, Person};
use tally_ceremony::run::Proposal;
use tally_ceremony::script::SHIPPED;
use tally_ceremony::{Run, Script, carried, print, text};
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::{Digest, UnixMillis};

pub const DICTIONARY: &[&str] = &[
    "[[step]]\n",
    "[[role]]\n",
    "per_node = true\n",
    "\"attest\"",
    "\"split\"",
    "\"abort\"",
    "null",
    "\\u001b",
    "xprv",
    ":node-1",
];

const KINDS: [&str; 4] = ["opening", "step", "exception", "closing"];

const PEOPLE: [(&str, &str); 5] = [
    ("a", "administrator"),
    ("w", "witness"),
    ("x", "operator:node-1"),
    ("y", "operator:node-2"),
    ("z", "operator:node-2"),
];

const SCRIPT: &str = "format = 1\ntitle = 'T'\npurpose = 'P'\n\
    key = { scheme = 'ed25519', purpose = 'message', threshold = 2, nodes = 2 }\n\
    role = [{ name = 'administrator', duties = 'D' }, { name = 'witness', duties = 'D' }, \
    { name = 'operator', duties = 'D', per_node = true }]\n\
    step = [{ id = 'b', type = 'attest', role = 'administrator', text = 'T', fields = ['f'] }, \
    { id = 'k', type = 'create-key', role = 'administrator', text = 'T' }, \
    { id = 'd', type = 'drill', role = 'operator', text = 'T' }]\n";

fn key(name: &str) -> SigningKey {
    SigningKey::ed25519(&Digest::of(name.as_bytes()).0)
}

fn people_file() -> String {
    let entry = |(name, role): &(&str, &str)| {
        let key = key(name).verifying_key();
        format!("[[person]]\nname = '{name}'\nfull_name = '{name}'\nkey = '{key}'\nroles = ['{role}']\n")
    };
    PEOPLE.iter().map(entry).collect()
}

/// A run whose opening record everyone has signed.
static OPENED: LazyLock<(Files, Run)> = LazyLock::new(|| {
    let cast = Cast::parse(people_file().as_bytes()).unwrap();
    let body = Body::Opening(Box::new(Opening {
        run: HexDigest(Digest([1; 32])),
        time_ms: 1,
        title: "T".into(),
        cluster: "prod".parse().unwrap(),
        bundle: HexDigest(Digest([2; 32])),
        tenant: "acme".parse().unwrap(),
        key: "cold".parse().unwrap(),
        nodes: cast.nodes(),
        people: cast.people.clone(),
        seats: cast.seats,
        console: None,
        script: SCRIPT.into(),
    }));
    let files = cast.people.iter().map(|person| signed(&body, person)).collect();
    let run = Run::load(&files).unwrap();
    (files, run)
});

fn signed(body: &Body, person: &Person) -> (String, Vec<u8>) {
    let envelope = file::sign(&body.envelope(Mode::Real), &key(person.name.as_str()));
    (file::name(body, &envelope, person), file::encode(&envelope))
}

/// Reads the input as each of the files that people edit or carry, and as a typed value.
pub fn source(bytes: &[u8]) -> Verdict {
    let lossy = String::from_utf8_lossy(bytes);
    let _ = (text::check_typed("it", &lossy), carried::response(&lossy, &[]));
    if let Ok(envelope) = file::decode(bytes) {
        assert_eq!(file::encode(&envelope), bytes, "a file has a second encoding");
        return Verdict::Accepted("file".into());
    }
    if let Ok(cast) = Cast::parse(bytes) {
        return Verdict::Accepted(format!("people {}", cast.check(&OPENED.1.script, &cast.nodes()).is_ok()));
    }
    match Script::parse(bytes) {
        Ok(script) => {
            assert_eq!(Script::parse(script.text.as_bytes()).as_ref(), Ok(&script), "the round trip fails");
            Verdict::Accepted(format!("script {}", print::blank(&script).is_empty()))
        }
        Err(error) => Verdict::from_message(&error.0),
    }
}

pub fn sources() -> Vec<Vec<u8>> {
    let texts = [SCRIPT.into(), people_file()].into_iter();
    let texts = texts.chain(SHIPPED.map(|(_, text)| text.into())).map(String::into_bytes);
    texts.chain(OPENED.0.values().next().cloned()).collect()
}

/// The first byte selects the kind of record, and the rest is its body. Participants sign it, because no mutation would
/// pass a signature.
pub fn record(bytes: &[u8]) -> Verdict {
    let Some((kind, payload)) = bytes.split_first() else { return Verdict::Refused("empty".into()) };
    let kind = KINDS[usize::from(*kind) % KINDS.len()];
    let payload_type = format!("application/vnd.tally.ceremony.{kind}.v1+json");
    let envelope = Envelope { payload_type, payload: payload.into(), signatures: Vec::new() };
    let body = match Body::read(&envelope) {
        Ok((_, body)) => body,
        Err(error) => return Verdict::from_message(&error.0),
    };
    assert_eq!(body.envelope(Mode::Real), envelope, "a record has a second encoding");
    let mut files = if kind == "opening" { Files::new() } else { OPENED.0.clone() };
    let signers = OPENED.1.people.iter().take(if kind == "exception" { 2 } else { 1 });
    files.extend(signers.map(|person| signed(&body, person)));
    match Run::load(&files) {
        Ok(run) => {
            assert!(run.transcript().is_none(), "one record closes a run");
            Verdict::Accepted(format!("{kind} {:?} {}", run.phase(), print::record(&run, None).is_empty()))
        }
        Err(error) => Verdict::from_message(error.0.split_once(": ").map_or("", |(_, problem)| problem)),
    }
}

pub fn records() -> Vec<Vec<u8>> {
    let (files, run) = &*OPENED;
    let now = UnixMillis(2);
    let step = |outcome| run.draft_step(&run.tasks[0], [("f".into(), "v".into())].into(), outcome, now).unwrap();
    let except = |proposal| run.draft_exception(proposal, "R", now).unwrap();
    let newcomer = Person { name: "n".parse().unwrap(), full_name: "n".into(), key: key("n").verifying_key().into() };
    let abort = except(Proposal::Abort);
    let aborted =
        files.clone().into_iter().chain(run.people.iter().take(2).map(|person| signed(&abort, person))).collect();
    let bodies = [
        (0, Body::Opening(Box::new(run.opening.body.clone()))),
        (1, step(Outcome::Attested)),
        (1, step(Outcome::Failed { reason: "R".into() })),
        (2, except(Proposal::Skip("b".into(), None))),
        (2, except(Proposal::Replace("x".parse().unwrap(), Box::new(newcomer)))),
        (3, Run::load(&aborted).unwrap().draft_closing(Vec::new(), now).unwrap()),
        (2, abort),
    ];
    bodies.into_iter().map(|(kind, body)| [vec![kind], body.envelope(Mode::Real).payload].concat()).collect()
}
