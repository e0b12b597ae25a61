//! Measures how many sessions the HSM allows, whether they share handles, and how fast it is.

use super::patient::Patient;
use super::signing::pair;
use super::{Finding, Verdict, found};
use crate::config::WORKERS_MAX;
use crate::fault::Fault;
use crate::probe;
use crate::resident;
use crate::seal::encrypt;
use cryptoki::object::{Attribute, ObjectClass};
use tally_domain::HsmScheme;

/// A node needs one session for a worker, one to hold the login, and one to test new keys.
const SESSIONS_MIN: usize = 3;

pub fn sessions(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let said: Option<u64> = patient.info.max_rw_session_count().into();
    let most = usize::try_from(WORKERS_MAX).unwrap_or(usize::MAX);
    let mut open = Vec::new();
    while open.len() < most {
        match patient.ask("C_OpenSession", |_| patient.context.open_rw_session(patient.slot)) {
            Ok(session) => open.push(session),
            Err(_) => break,
        }
    }
    // Add the session that this check runs on.
    let count = open.len() + 1;
    for session in open {
        patient.ask("C_CloseSession", |_| session.close())?;
    }
    let said = said.map_or_else(|| "no limit".into(), |n| format!("a limit of {n}"));
    let what = format!("{count} concurrent sessions; the HSM reports {said}");
    Ok(vec![if count < SESSIONS_MIN {
        found(Verdict::Failed, what).so("a node needs at least three: stop other programs that use the HSM")
    } else if count <= most {
        found(Verdict::Differs, what).so("set `workers` to at most this number minus two")
    } else {
        found(Verdict::Ok, what)
    }])
}

pub fn handles(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    // Create two keys, because sessions that each number their handles from one would agree on the first.
    patient.aes(&[Attribute::Sensitive(true)])?;
    let id = Attribute::Id(patient.id().to_vec());
    let here = patient.aes(&[Attribute::Sensitive(true), id.clone()])?;
    let elsewhere = patient.call("C_OpenSession", |_| patient.context.open_rw_session(patient.slot))?;
    let wanted = [id, Attribute::Label(patient.label.clone().into())];
    let there = patient.call("C_FindObjects", |_| elsewhere.find_objects(&wanted))?;
    patient.call("C_CloseSession", |_| elsewhere.close())?;
    Ok(vec![if there == [here] {
        found(Verdict::Ok, "a key has the same handle in two sessions")
    } else {
        found(Verdict::Differs, "a handle is valid only in its own session").so("nothing: each session looks up its own handles")
    }])
}

pub fn timing(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let key = patient.aes(&[Attribute::Encrypt(true), Attribute::Sensitive(true), Attribute::Extractable(false)])?;
    let (signing, id) = pair(patient, HsmScheme::EcdsaP256)?;
    let wanted = [Attribute::Class(ObjectClass::PRIVATE_KEY), Attribute::Id(id.0.to_vec())];
    let find = patient.time("C_FindObjects", |s| s.find_objects(&wanted))?;
    let who = patient.call("C_Encrypt", probe::gcm_iv)?;
    let seal = patient.time("C_Encrypt", |s| {
        encrypt(s, key, who, &mut [3; 12], b"aad", &[7; 32]).map_err(|_| cryptoki::error::Error::InvalidValue)
    })?;
    let sign = patient.time("C_Sign", |s| {
        resident::sign(s, signing, HsmScheme::EcdsaP256, &[7; 32]).map_err(|_| cryptoki::error::Error::InvalidValue)
    })?;
    let [find, seal, sign] = [find, seal, sign].map(|took| took.as_micros());
    let what = format!("find {find} us, AES-GCM of 32 bytes {seal} us, ECDSA P-256 {sign} us (medians)");
    Ok(vec![found(Verdict::Ok, what)])
}
