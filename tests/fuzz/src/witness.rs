//! Cosigned checkpoints, witness policies and time stamps.

use crate::target::Verdict;
use tally_audit::witness::{SignedNote, VerifierKey};
use tally_audit_verify::timestamp::Request;
use tally_audit_verify::witness::{Quorum, WitnessPolicy};
use tally_domain::Digest;

const COSIGNED: &str = include_str!("../../../libs/audit/tests/vectors/cosigned.txt");
const POLICY: &str = include_str!("../../../libs/audit/tests/vectors/policy.txt");
const TIMESTAMP: &[u8] = include_bytes!("../../../libs/audit/tests/vectors/cosigned.tsr");

pub const DICTIONARY: &[&str] = &["\n\n", "— ", "+", "\ngroup g ", "\nquorum ", "none", " any ", " all ", " lite", "#"];

/// A note has one encoding, and no other checkpoint has the example's signatures.
pub fn note(bytes: &[u8]) -> Verdict {
    let Ok(text) = std::str::from_utf8(bytes) else { return Verdict::from_message("no text") };
    Verdict::from_result(SignedNote::parse(text), |note| {
        assert_eq!(note.to_string(), text);
        let policy = WitnessPolicy::parse(POLICY.as_bytes()).unwrap();
        let is_signed = policy.logs().iter().any(|log| note.verify(log).is_ok());
        let is_cosigned = policy.check(note).is_ok_and(|witnessed| witnessed.quorum != Quorum::NotMet);
        if is_signed || is_cosigned {
            assert_eq!(note.unverified(), SignedNote::parse(COSIGNED).unwrap().unverified());
        }
        format!("signed {is_signed}, cosigned {is_cosigned}")
    })
}

pub fn notes() -> Vec<Vec<u8>> {
    vec![COSIGNED.into()]
}

/// No policy finds a quorum on a checkpoint without cosignatures.
pub fn policy(bytes: &[u8]) -> Verdict {
    match WitnessPolicy::parse(bytes) {
        Ok(policy) => {
            assert!(policy.logs().iter().all(|key| VerifierKey::parse_log(&key.to_string()).as_ref() == Ok(key)));
            let without_cosignature = SignedNote::parse(COSIGNED.rsplit_once('—').unwrap().0).unwrap();
            let quorum = policy.check(&without_cosignature).unwrap().quorum;
            assert!(!matches!(quorum, Quorum::Met { .. }));
            Verdict::Accepted(format!("{quorum:?}"))
        }
        Err(error) => Verdict::from_message(&error.to_string()),
    }
}

pub fn policies() -> Vec<Vec<u8>> {
    vec![POLICY.into(), POLICY.replace("quorum lite", "group a 1 lite\ngroup b all a\nquorum b").into()]
}

/// An accepted response contains the request's imprint.
pub fn timestamp(bytes: &[u8]) -> Verdict {
    Verdict::from_result(Request::new(COSIGNED.as_bytes(), 4).check(bytes), |_| {
        let imprint = Digest::of(COSIGNED.as_bytes()).0;
        assert!(bytes.windows(imprint.len()).any(|window| window == imprint));
        "time stamp".into()
    })
}

pub fn timestamps() -> Vec<Vec<u8>> {
    vec![TIMESTAMP.into()]
}
