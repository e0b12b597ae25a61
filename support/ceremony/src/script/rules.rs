//! The rules that every script must follow.

use super::{ADMINISTRATOR, Script, Step, StepType, WITNESS};
use crate::text::{check_line, check_lines};
use crate::{Invalid, require};
use std::collections::BTreeSet;

/// Bounds that keep a transcript's files few and its printed record readable.
const STEPS_MAX: usize = 64;
const ROLES_MAX: usize = 16;
const FIELDS_MAX: usize = 12;
const NAME_MAX_CHARS: usize = 32;

/// Words in a field's name that ask for a secret.
const SECRET_WORDS: [&str; 7] = ["pin", "password", "passphrase", "seed", "mnemonic", "secret", "xprv"];

pub(super) fn check(script: &Script) -> Result<(), Invalid> {
    check_line("`title`", &script.title)?;
    check_lines("`purpose`", &script.purpose)?;
    check_roles(script)?;
    check_names("step", script.steps.iter().map(|step| &step.id), STEPS_MAX)?;
    for step in &script.steps {
        check_step(script, step).map_err(|error| Invalid(format!("step `{}`: {error}", step.id)))?;
    }
    check_order(script)
}

/// Names appear in commands and file names, so they have only characters that are safe in both.
fn check_names<'a>(what: &str, names: impl Iterator<Item = &'a String>, max: usize) -> Result<(), Invalid> {
    let mut seen = BTreeSet::new();
    for name in names {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
        require!(
            is_plain && name.len() <= NAME_MAX_CHARS && name.starts_with(|c: char| c.is_ascii_lowercase()),
            "{name:.40?} is not a valid name of a {what}: use a lower-case letter, then lower-case letters, digits \
             and `-`, {NAME_MAX_CHARS} characters at most"
        );
        require!(seen.insert(name), "there are two {what}s named `{name}`");
        require!(seen.len() <= max, "there are more than {max} {what}s");
    }
    Ok(())
}

fn check_roles(script: &Script) -> Result<(), Invalid> {
    check_names("role", script.roles.iter().map(|role| &role.name), ROLES_MAX)?;
    for role in &script.roles {
        check_lines(&format!("the duties of `{}`", role.name), &role.duties)?;
    }
    for name in [ADMINISTRATOR, WITNESS] {
        require!(
            script.role(name).is_some_and(|role| !role.per_node),
            "a script needs the role `{name}`, without `per_node`"
        );
    }
    let unknown = script.exclusive.iter().flatten().find(|name| script.role(name).is_none());
    unknown.map_or(Ok(()), |name| Err(Invalid(format!("`exclusive` names {name:?}, which is not a role"))))
}

fn check_step(script: &Script, step: &Step) -> Result<(), Invalid> {
    let Step { kind, role, text, fields, .. } = step;
    let per_node = script.role(role).ok_or_else(|| Invalid(format!("there is no role {role:?}")))?.per_node;
    let name = kind.as_str();
    match kind {
        StepType::Attest => {}
        _ if kind.is_per_node() => require!(per_node, "the type `{name}` needs a role with `per_node = true`"),
        StepType::Split => require!(!per_node, "the type `{name}` needs a role without `per_node`"),
        _ => require!(role == ADMINISTRATOR, "only the role `{ADMINISTRATOR}` can perform the type `{name}`"),
    }
    require!(!text.trim().is_empty(), "`text` is empty");
    check_lines("`text`", text)?;
    check_names("field", fields.iter(), FIELDS_MAX)?;
    let secret = fields.iter().find(|field| field.split('-').any(|word| SECRET_WORDS.contains(&word)));
    secret.map_or(Ok(()), |field| {
        Err(Invalid(format!("the field `{field}` asks for a secret, which no record may hold")))
    })
}

fn check_order(script: &Script) -> Result<(), Invalid> {
    use StepType::{Attest, Backup, Drill, Hsm, ImportKey, ImportRequest, OneTimeKey, Program};
    use StepType::{RecoveryKey, RecoveryShare, Split, Trial};
    let kinds: Vec<_> = script.steps.iter().map(|step| step.kind).filter(|kind| *kind != Attest).collect();
    let position = |kind| kinds.iter().position(|other| *other == kind);
    for (index, kind) in kinds.iter().enumerate() {
        require!(position(*kind) == Some(index), "there are two steps of type `{}`", kind.as_str());
    }
    let key_steps: Vec<_> = kinds.iter().copied().filter(|kind| kind.is_key_step()).collect();
    let [key] = key_steps[..] else {
        return Err(Invalid(
            "a script needs exactly one step of type `create-key`, `import-key`, `adopt-key` or `existing-key`".into(),
        ));
    };
    require!(script.has(Drill), "a script needs a step of type `drill`");
    let import = [(ImportRequest, OneTimeKey), (OneTimeKey, Split), (Split, ImportKey)];
    let is_import = key == ImportKey;
    require!(
        import.iter().all(|(kind, _)| script.has(*kind) == is_import),
        "the step types `import-request`, `one-time-key`, `split` and `import-key` must be used together"
    );
    require!(
        script.has(RecoveryKey) || !script.has(RecoveryShare),
        "a step of type `recovery-share` needs one of type `recovery-key`"
    );
    let others = [(Program, key), (Hsm, key), (RecoveryKey, RecoveryShare), (key, Backup), (key, Drill), (key, Trial)];
    for (first, second) in import.into_iter().chain(others) {
        let is_in_order = position(first).zip(position(second)).is_none_or(|(first, second)| first < second);
        require!(is_in_order, "the step of type `{}` must come before `{}`", first.as_str(), second.as_str());
    }
    Ok(())
}
