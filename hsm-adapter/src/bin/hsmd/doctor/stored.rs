//! Checks persistent keys in the HSM, if the operator requested that.
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::attributes::{mismatched_attributes, sealing_key_template};
use super::target::HsmUnderTest;
use super::{Finding, Verdict, new_finding};
use cryptoki::object::{Attribute, ObjectHandle};
use tally_hsm_adapter::internals::Fault;

pub fn persistent_keys(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let template = sealing_key_template(target, true);
    let key = target.generate_key(&template)?;
    let other_session = target.call("C_OpenSession", |_| target.context.open_rw_session(target.slot))?;
    let label = [Attribute::Label(target.label.clone().into())];
    let visible = target.call("C_FindObjects", |_| other_session.find_objects(&label))?;
    let mismatches = mismatched_attributes(target, key, &template)?;
    target.destroy_created()?;
    let remaining = target.call("C_FindObjects", |_| other_session.find_objects(&label))?;
    target.call("C_CloseSession", |_| other_session.close())?;
    Ok(vec![if visible.len() != 1 || !mismatches.is_empty() {
        new_finding(
            Verdict::Wrong,
            format!(
                "another session finds {} keys where one is expected; mismatched attributes: {mismatches:?}",
                visible.len()
            ),
        )
        .with_advice("do not use this HSM: it does not store keys as they were created")
    } else if !remaining.is_empty() {
        new_finding(Verdict::Wrong, "a key that was destroyed is still found")
            .with_advice("do not use this HSM: it does not destroy keys")
    } else {
        new_finding(Verdict::Ok, "a stored key is found by other sessions, has its attributes, and can be destroyed")
    }])
}

/// Removes the objects that a job or an interrupted check left in the HSM. They are found by their label.
pub fn remove_leftovers(target: &HsmUnderTest<'_>) -> Result<(), Fault> {
    let label = [Attribute::Label(target.label.clone().into()), Attribute::Token(true)];
    let remaining: Vec<ObjectHandle> = target.call("C_FindObjects", |s| s.find_objects(&label))?;
    remaining.into_iter().try_for_each(|object| target.call("C_DestroyObject", |s| s.destroy_object(object)))
}
