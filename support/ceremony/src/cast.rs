//! The participants of a run: their file, and the rules for assigning roles.

use crate::record::{Console, HexDigest, Opening, Person, PersonKey, Seat};
use crate::script::{ADMINISTRATOR, Script, StepType, WITNESS};
use crate::{Invalid, require, text};
use serde::Deserialize;
use std::collections::BTreeSet;
use tally_domain::{ApproverName, Digest, KeyName, NodeName, Tenant, UnixMillis};
use tally_policy::Bundle;

/// The maximum number of participants: an operator and five custodians at each of ten nodes, and a few more.
pub const PEOPLE_MAX: usize = 64;

/// The maximum number of tasks. A task is one step of one seat.
pub const TASKS_MAX: usize = 512;

/// The contents of a participants file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cast {
    pub people: Vec<Person>,
    /// Their roles.
    pub seats: Vec<Seat>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CastToml {
    person: Vec<PersonToml>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PersonToml {
    name: ApproverName,
    full_name: String,
    key: PersonKey,
    roles: Vec<String>,
}

impl Cast {
    /// Reads a participants file.
    ///
    /// # Errors
    /// [`Invalid`].
    pub fn parse(file: &[u8]) -> Result<Self, Invalid> {
        let rows: CastToml = text::from_toml(&text::normalize(file)?)?;
        let mut cast = Self { people: Vec::new(), seats: Vec::new() };
        for PersonToml { name, full_name, key, roles } in rows.person {
            text::check_typed(&format!("the full name of {name}"), &full_name)?;
            for given in roles {
                let (role, node) = given.split_once(':').map_or((&*given, None), |(role, node)| (role, Some(node)));
                let node = node.map(|node| NodeName::parse(node.trim())).transpose();
                let node =
                    node.map_err(|_| Invalid(format!("{name} has the role {given:?}; write ROLE or ROLE:NODE")))?;
                cast.seats.push(Seat { role: role.trim().into(), node, person: name.clone() });
            }
            cast.people.push(Person { name, full_name, key });
        }
        Ok(cast)
    }

    /// The nodes that the roles name, sorted.
    pub fn nodes(&self) -> Vec<NodeName> {
        let nodes: BTreeSet<_> = self.seats.iter().filter_map(|seat| seat.node.clone()).collect();
        nodes.into_iter().collect()
    }

    /// Checks the assignment of roles for a key whose shares are on `nodes`.
    ///
    /// # Errors
    /// [`Invalid`].
    pub fn check(&self, script: &Script, nodes: &[NodeName]) -> Result<(), Invalid> {
        check(script, nodes, &self.people, &self.seats)
    }

    /// Drafts an opening record. `run` must be random.
    ///
    /// # Errors
    /// [`Invalid`].
    pub fn opening(
        self,
        script: &Script,
        bundle: &Bundle,
        (tenant, key, nodes): (Tenant, KeyName, Vec<NodeName>),
        run: Digest,
        now: UnixMillis,
    ) -> Result<Opening, Invalid> {
        let opening = Opening {
            run: HexDigest(run),
            time_ms: now.0,
            title: script.title.clone(),
            cluster: bundle.roster().cluster.clone(),
            bundle: HexDigest(bundle.digest()),
            tenant,
            key,
            nodes,
            people: self.people,
            seats: self.seats,
            console: console_of(bundle),
            script: script.text.clone(),
        };
        check_opening(&opening)?;
        check_against(bundle, &opening.people)?;
        Ok(opening)
    }
}

/// Checks an opening record, and returns its script.
pub(crate) fn check_opening(opening: &Opening) -> Result<Script, Invalid> {
    let script = Script::parse(opening.script.as_bytes()).map_err(|error| Invalid(format!("its script: {error}")))?;
    require!(script.text == opening.script && script.title == opening.title, "it misquotes its script");
    check(&script, &opening.nodes, &opening.people, &opening.seats)?;
    for person in &opening.people {
        check_can_sign(person, opening)?;
    }
    let mut console_texts = opening.console.iter().flat_map(|console| console.pages.values().chain([&console.rp_id]));
    console_texts.try_for_each(|address| text::check_line("a console's address", address))?;
    Ok(script)
}

pub(crate) fn check_can_sign(person: &Person, opening: &Opening) -> Result<(), Invalid> {
    let can_sign = matches!(person.key, PersonKey::File(_)) || opening.console.is_some();
    require!(can_sign, "{} has a passkey, but the policy bundle has no console.toml", person.name);
    Ok(())
}

pub(crate) fn console_of(bundle: &Bundle) -> Option<Console> {
    let party = &bundle.console()?.relying_party;
    Some(Console { rp_id: party.id.clone(), pages: party.consoles.clone(), pages_needed: party.consoles_needed })
}

/// The approver or console user to whom the bundle assigns this key.
pub fn approver_with(bundle: &Bundle, key: &PersonKey) -> Option<ApproverName> {
    use tally_domain::passkey::ApproverKey;
    let wanted = key.fingerprint();
    let mut names = bundle.approver_summaries().into_iter().map(|one| one.name);
    let fingerprint = |key| match key {
        ApproverKey::File(key) => PersonKey::from(key).fingerprint(),
        ApproverKey::Passkey(passkey) => passkey.key.fingerprint(),
    };
    names.find(|name| bundle.approver_keys(name).into_iter().flatten().any(|key| fingerprint(key) == wanted))
}

/// Refuses two participants whose keys the bundle assigns to one person.
pub(crate) fn check_against(bundle: &Bundle, people: &[Person]) -> Result<(), Invalid> {
    let mut seen = std::collections::BTreeMap::new();
    for (approver, name) in people.iter().filter_map(|one| Some((approver_with(bundle, &one.key)?, &one.name))) {
        if let Some(other) = seen.insert(approver.clone(), name) {
            return Err(Invalid(format!(
                "{other} and {name} are one person: groups.toml gives both keys to {approver}"
            )));
        }
    }
    Ok(())
}

/// Checks that names, full names and keys are distinct.
pub(crate) fn check_people(people: &[Person]) -> Result<(), Invalid> {
    require!(people.len() <= PEOPLE_MAX, "there are more than {PEOPLE_MAX} participants");
    for (index, Person { name, full_name, key }) in people.iter().enumerate() {
        require!(
            name.as_str().starts_with(|c: char| c.is_ascii_alphanumeric()),
            "the name `{name}` must begin with a letter or a digit"
        );
        text::check_line(&format!("the full name of {name}"), full_name)?;
        for other in people.iter().take(index) {
            // File names on a USB stick ignore case.
            require!(!other.name.as_str().eq_ignore_ascii_case(name.as_str()), "two participants are named {name}");
            require!(other.key.fingerprint() != key.fingerprint(), "{} and {name} have the same key", other.name);
            require!(
                other.full_name.trim().to_lowercase() != full_name.trim().to_lowercase(),
                "{} and {name} have the same full name; list each person once, with all of their roles",
                other.name
            );
        }
    }
    Ok(())
}

pub(crate) fn check(script: &Script, nodes: &[NodeName], people: &[Person], seats: &[Seat]) -> Result<(), Invalid> {
    check_people(people)?;
    let n = script.key.threshold.n();
    let distinct = nodes.iter().collect::<BTreeSet<_>>().len();
    require!(
        nodes.len() == usize::from(n) && distinct == nodes.len(),
        "the script is for a key on {n} nodes, but this one would be on {distinct}"
    );
    let tasks: usize = script.steps.iter().map(|step| seats.iter().filter(|seat| seat.role == step.role).count()).sum();
    require!(tasks.max(seats.len()) <= TASKS_MAX, "the participants would perform more than {TASKS_MAX} steps in all");
    for (index, seat @ Seat { role, node, person }) in seats.iter().enumerate() {
        let known = script
            .role(role)
            .ok_or_else(|| Invalid(format!("{person} has the role {role:?}, which the script lacks")))?;
        require!(people.iter().any(|one| one.name == *person), "{person} has a role, but is not a participant");
        require!(!seats.iter().take(index).any(|other| other == seat), "{person} is {} twice", seat.title());
        match node {
            Some(node) if known.per_node => {
                require!(nodes.contains(node), "{person} is {role} of {node}, which holds no share of the key")
            }
            Some(_) => return Err(Invalid(format!("{person} has the role `{role}`, which takes no node"))),
            None => {
                require!(!known.per_node, "{person} has the role `{role}`, which needs a node: write `{role}:NODE`")
            }
        }
    }
    check_roles_filled(script, nodes, seats)?;
    people.iter().try_for_each(|person| check_person(script, person, seats))
}

fn check_roles_filled(script: &Script, nodes: &[NodeName], seats: &[Seat]) -> Result<(), Invalid> {
    for role in &script.roles {
        let name = &role.name;
        let holders = |node| seats.iter().filter(|seat| seat.role == *name && seat.node.as_ref() == node).count();
        if role.per_node {
            let vacant = nodes.iter().find(|node| holders(Some(*node)) == 0);
            vacant.map_or(Ok(()), |node| Err(Invalid(format!("nobody has the role `{name}:{node}`"))))?;
            continue;
        }
        require!(holders(None) > 0, "nobody has the role `{name}`");
        let splits = script.steps.iter().any(|step| step.role == *name && step.kind == StepType::Split);
        require!(
            holders(None) == 1 || !(splits || name == ADMINISTRATOR),
            "only one person may have the role `{name}`"
        );
    }
    Ok(())
}

fn check_person(script: &Script, Person { name, key, .. }: &Person, seats: &[Seat]) -> Result<(), Invalid> {
    let own = || seats.iter().filter(|seat| seat.person == *name);
    let roles: BTreeSet<_> = own().map(|seat| seat.role.as_str()).collect();
    require!(!roles.is_empty(), "{name} has no role");
    require!(roles.len() == 1 || !roles.contains(WITNESS), "{name} is a witness, and may have no other role");
    for set in &script.exclusive {
        let held: Vec<_> = roles.iter().copied().filter(|role| set.iter().any(|one| one == role)).collect();
        require!(held.len() < 2, "{name} has the roles {}, which the script makes exclusive", held.join(" and "));
    }
    let nodes: BTreeSet<_> = own().filter_map(|seat| seat.node.as_ref()).map(NodeName::as_str).collect();
    let t = script.key.threshold.t();
    require!(
        nodes.len() < usize::from(t),
        "{name} would have access to {} or their recovery keys, and {t} nodes can sign",
        Vec::from_iter(nodes).join(" and ")
    );
    let acts = roles.contains(ADMINISTRATOR) || script.steps.iter().any(|step| roles.contains(step.role.as_str()));
    require!(
        !acts || matches!(key, PersonKey::File(_)),
        "{name} performs steps, and so needs a key file instead of a passkey"
    );
    Ok(())
}
