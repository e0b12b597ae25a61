//! What operators can present after they have rewritten a log. The log witness here signs whatever a test asks for.

use super::*;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tally_audit::export::{ENTRIES_FILE, encode_entries};
use tally_audit::merkle::{self, leaf_hash};
use tally_audit::origin::{IdentityFingerprint, RestoreMark};
use tally_audit::witness::VerifierKey;
use tally_audit::witness::files::{self, COSIGNED_DIR, EvidenceFile};
use tally_audit::{Event, EventBody};
use tally_domain::dsse::SigningKey;
use tally_domain::{Incarnation, KeyName};
use tempfile::TempDir;

const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
const YESTERDAY: UnixMillis = UnixMillis(NOW.0 - 24 * AGE_MAX_MS);

fn identity() -> SigningKey {
    SigningKey::ed25519(&[1; 32])
}

fn witness() -> (SigningKey, VerifierKey) {
    let secret = SigningKey::ed25519(&[2; 32]);
    let VerifyingKey::Ed25519(public) = secret.verifying_key() else { panic!() };
    let key = [[4].as_slice(), public.as_bytes()].concat();
    let id = Digest::of(&[b"w\n".as_slice(), &key].concat()).to_string();
    (secret, VerifierKey::parse_witness(&format!("w+{id:.8}+{}", STANDARD.encode(key))).unwrap())
}

/// A history is a string with one letter for each entry. Capital letters are today's entries, and others yesterday's.
fn entries(history: &str) -> Vec<Vec<u8>> {
    let entry = |letter: char| {
        let node = NodeName::parse("n").unwrap();
        let key = KeyName::parse(&format!("k{}", u32::from(letter))).unwrap();
        let body = EventBody::BanLifted { key, peer: node.clone() };
        let time = if letter.is_uppercase() { NOW } else { YESTERDAY };
        Event { node, incarnation: Incarnation(1), time, body }.to_entry()
    };
    history.chars().map(entry).collect()
}

fn root(history: &str) -> Digest {
    merkle::root(&entries(history).iter().map(|entry| leaf_hash(entry)).collect::<Vec<_>>())
}

fn first_origin() -> String {
    format!("tally/c/node/n/{}/0", IdentityFingerprint::of(&identity().verifying_key()))
}

/// The origin after the entry `r`, which accepts a restore.
fn restored_origin() -> String {
    format!("{}{}", first_origin().trim_end_matches('0'), RestoreMark::next(None, &entries("r")[0]))
}

fn cosigned(origin: &str, history: &str, at: UnixMillis) -> EvidenceFile {
    let text = format!("{origin}\n{}\n{}\n", history.len(), STANDARD.encode(root(history).0));
    let log = VerifierKey::for_log(origin, &identity().verifying_key());
    let (secret, key) = witness();
    let seconds = at.0 / 1_000;
    let signature = secret.sign(format!("cosignature/v1\ntime {seconds}\n{text}").as_bytes());
    let cosignature = key.signature_line(&[seconds.to_be_bytes().as_slice(), &signature].concat());
    files::cosigned(&format!("{text}\n{}{cosignature}", log.signature_line(&identity().sign(text.as_bytes())))).unwrap()
}

struct Audit {
    dir: TempDir,
    log: VerifiedLog,
    check: WitnessCheck,
}

impl Audit {
    fn new(history: &str, listed: &str, evidence: &[EvidenceFile]) -> Self {
        let dir = TempDir::new().unwrap();
        let bytes = encode_entries(entries(history).iter().map(Vec::as_slice)).unwrap();
        std::fs::write(dir.path().join(ENTRIES_FILE), bytes).unwrap();
        std::fs::create_dir(dir.path().join(COSIGNED_DIR)).unwrap();
        evidence.iter().for_each(|file| std::fs::write(dir.path().join(&file.name), &file.content).unwrap());
        let restore = history.find('r').map(|i| Restore { entry_index: i as u64, resumes_at: i as u64 });
        let log = VerifiedLog {
            dir: dir.path().into(),
            node: NodeName::parse("n").unwrap(),
            identity: identity().verifying_key(),
            is_former_machine: false,
            size: history.len() as u64,
            root: root(history),
            restores: restore.into_iter().collect(),
        };
        let keyword = if listed.is_empty() { "#" } else { "log" };
        let listed = VerifierKey::for_log(listed, &log.identity);
        let policy = format!("{keyword} {listed}\nwitness w {}\nquorum w", witness().1);
        let policy = WitnessPolicy::parse(policy.as_bytes()).unwrap();
        Self { dir, log, check: WitnessCheck { policy, supplied: Vec::new(), now: NOW, since: None } }
    }

    fn supply(&mut self, file: &EvidenceFile) {
        let path = self.dir.path().join("supplied");
        std::fs::write(&path, &file.content).unwrap();
        self.check.supplied = evidence::read_supplied(&[path]).unwrap();
    }

    #[track_caller]
    fn passes(&self, witnessed: u64) {
        let (verdicts, findings) = self.check.judge(std::slice::from_ref(&self.log)).unwrap();
        assert!(findings.is_empty(), "{findings:#?}");
        assert_eq!(verdicts[0].witnessed.as_ref().map_or(0, |prefix| prefix.size), witnessed);
    }

    #[track_caller]
    fn reports(&self, expected: &str) {
        let findings = self.check.run(std::slice::from_ref(&self.log)).unwrap().err().unwrap();
        assert!(findings.iter().any(|finding| finding.contains(expected)), "{findings:#?}");
    }
}

#[test]
fn an_honest_export_passes_although_its_newest_entries_are_not_yet_witnessed() {
    let origin = &first_origin();
    let evidence = [cosigned(origin, "ab", YESTERDAY), cosigned(origin, "abcD", NOW), files::expected(4)];
    Audit::new("abcDEF", origin, &evidence).passes(4);
    Audit::new("abcD", origin, &evidence).passes(4);
}

#[test]
fn every_way_to_present_a_rewritten_history_is_reported() {
    let origin = &first_origin();
    let other_domain = &format!("other.example/{}", first_origin());
    for (history, evidence, expected) in [
        ("abxy", vec![cosigned(origin, "abcd", NOW)], "cosigned by w, but the log has other entries"),
        ("ab", vec![cosigned(origin, "abcd", NOW)], "the log has only 2 entries"),
        ("abxy", vec![], "no checkpoint has the cosignatures"),
        ("abXY", vec![cosigned(origin, "ab", YESTERDAY)], "the audit requires"),
        ("ab", vec![cosigned(origin, "ab", YESTERDAY)], "the audit requires"),
        ("ab", vec![cosigned(origin, "ab", NOW.plus(AGE_MAX_MS))], "no checkpoint has the cosignatures"),
        ("abXy", vec![cosigned(origin, "ab", NOW)], "entry 3 has been in the log since"),
        ("abXY", vec![cosigned(origin, "ab", NOW), files::expected(4)], "asked for cosignatures over 4"),
        ("abxy", vec![cosigned(other_domain, "abxy", NOW)], "does not list its origin other.example"),
        ("abxy", vec![cosigned(&restored_origin(), "abxy", NOW)], "a restore that the log does not have"),
        ("abry", vec![cosigned(&restored_origin(), "abry", NOW)], "follows a restore to 2 entries"),
    ] {
        Audit::new(history, origin, &evidence).reports(expected);
    }
    // This is also how a new machine appears.
    Audit::new("xy", "", &[cosigned(origin, "xy", NOW)]).reports("does not list its origin");
    Audit::new("xy", "", &[]).reports("does not list it,");
}

#[test]
fn the_auditors_own_checkpoint_reveals_a_fork_after_the_accepted_time() {
    let origin = &first_origin();
    let mut audit = Audit::new("abXY", origin, &[cosigned(origin, "ab", YESTERDAY), files::expected(4)]);
    audit.check.since = Some(YESTERDAY);
    audit.passes(2);
    audit.supply(&cosigned(origin, "abX", NOW));
    audit.passes(3);
    audit.supply(&cosigned(origin, "abC", NOW));
    audit.reports("its history was rewritten");
    audit.supply(&cosigned(&format!("tally/c/node/n/{:032}/0", 0), "abC", NOW));
    audit.reports("is not in the export");
}

#[test]
fn a_restore_excuses_only_what_it_discarded_and_only_if_the_auditor_lists_its_origin() {
    let before = &first_origin();
    let after = &restored_origin();
    let with = |file| [file, cosigned(after, "abry", NOW)];
    Audit::new("abry", after, &with(cosigned(before, "abcdef", YESTERDAY))).passes(4);
    Audit::new("abry", after, &with(cosigned(before, "ab", YESTERDAY))).passes(4);
    Audit::new("abry", before, &with(cosigned(before, "abcd", YESTERDAY))).reports("was rewritten");
    Audit::new("abry", after, &with(cosigned(before, "ax", YESTERDAY))).reports("was rewritten");
    Audit::new("abry", after, &with(cosigned(after, "abrz", YESTERDAY))).reports("was rewritten");
    Audit::new("abcd", after, &[cosigned(before, "abcd", NOW)]).reports("a restore that the log does not have");
}

#[test]
fn a_former_machine_needs_no_recent_cosignature() {
    let origin = &first_origin();
    let mut audit = Audit::new("abc", origin, &[cosigned(origin, "ab", YESTERDAY)]);
    audit.log.is_former_machine = true;
    audit.passes(2);
}

#[test]
fn changed_files_are_refused() {
    let origin = &first_origin();
    let mut file = cosigned(origin, "ab", NOW);
    file.content = String::from_utf8(file.content).unwrap().replace("\n2\n", "\n3\n").into();
    Audit::new("abc", origin, &[file]).reports("does not verify");

    let mut audit = Audit::new("abc", origin, &[cosigned(origin, "ab", NOW)]);
    audit.log.root = root("xyc");
    assert!(audit.check.run(&[audit.log]).err().unwrap().to_string().contains("has changed since it was verified"));
}
