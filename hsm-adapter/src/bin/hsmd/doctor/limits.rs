//! Measures how many sessions the HSM allows, whether they share handles, and how fast it is.
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::signing::pair;
use super::target::HsmUnderTest;
use super::{Finding, Verdict, new_finding};
use cryptoki::object::{Attribute, ObjectClass};
use tally_domain::ExactHsmScheme;
use tally_hsm_adapter::WORKERS_MAX;
use tally_hsm_adapter::doctor::scope;
use tally_hsm_adapter::internals::{Fault, encrypt, probe, signing_keys};

/// A node needs one session for a worker, one to hold the login, and one to test new keys.
const SESSIONS_MIN: usize = 3;

pub fn sessions(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let reported_limit: Option<u64> = target.info.max_rw_session_count().into();
    let max_sessions = usize::try_from(WORKERS_MAX).unwrap_or(usize::MAX);
    let mut open_sessions = Vec::new();
    while open_sessions.len() < max_sessions {
        match target.call_raw("C_OpenSession", |_| target.context.open_rw_session(target.slot)) {
            Ok(session) => open_sessions.push(session),
            Err(_) => break,
        }
    }
    // Add the session that this check runs on.
    let count = open_sessions.len() + 1;
    for session in open_sessions {
        target.call_raw("C_CloseSession", |_| session.close())?;
    }
    let reported_limit = reported_limit.map_or_else(|| "no limit".into(), |n| format!("a limit of {n}"));
    let detail = format!("{count} concurrent sessions; the HSM reports {reported_limit}");
    Ok(vec![if count < SESSIONS_MIN {
        new_finding(Verdict::Failed, detail)
            .with_advice("a node needs at least three: stop other programs that use the HSM")
    } else if count <= max_sessions {
        new_finding(Verdict::Differs, detail).with_advice("set `workers` to at most this number minus two")
    } else {
        new_finding(Verdict::Ok, detail)
    }])
}

pub fn handles(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    // Create two keys, because sessions that each number their handles from one would agree on the first.
    target.generate_aes_key(&[Attribute::Sensitive(true)])?;
    let id = Attribute::Id(target.new_object_id().to_vec());
    let handle = target.generate_aes_key(&[Attribute::Sensitive(true), id.clone()])?;
    let other_session = target.call("C_OpenSession", |_| target.context.open_rw_session(target.slot))?;
    let search_template = [id, Attribute::Label(target.label.clone().into())];
    let other_handles = target.call("C_FindObjects", |_| other_session.find_objects(&search_template))?;
    target.call("C_CloseSession", |_| other_session.close())?;
    if other_handles.is_empty() {
        target.record_capability("isolated sessions", true);
    }
    Ok(vec![if other_handles == [handle] {
        new_finding(Verdict::Ok, "a key has the same handle in two sessions")
    } else {
        new_finding(Verdict::Differs, "a handle is valid only in its own session")
            .with_advice("nothing: each session looks up its own handles")
    }])
}

pub fn timing(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let key = target.generate_aes_key(&[
        Attribute::Encrypt(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
    ])?;
    let (signing_key, id) = pair(target, ExactHsmScheme::EcdsaP256)?;
    let search_template = [Attribute::Class(ObjectClass::PRIVATE_KEY), scope::id(&id.0)];
    let find = target.median_latency("C_FindObjects", |s| s.find_objects(&search_template))?;
    let iv_mode = target.call("C_Encrypt", probe::gcm_iv)?;
    let seal = target.median_latency("C_Encrypt", |s| encrypt(s, key, iv_mode, &mut [3; 12], b"aad", &[7; 32]))?;
    let sign =
        target.median_latency("C_Sign", |s| signing_keys::sign(s, signing_key, ExactHsmScheme::EcdsaP256, &[7; 32]))?;
    let [find, seal, sign] = [find, seal, sign].map(|elapsed| elapsed.as_micros());
    let detail = format!("find {find} us, AES-GCM of 32 bytes {seal} us, ECDSA P-256 {sign} us (medians)");
    Ok(vec![new_finding(Verdict::Ok, detail)])
}
