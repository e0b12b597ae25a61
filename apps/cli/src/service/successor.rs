//! Edits a bundle, so that its rules and limits treat a key's next version as they treat the present one.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tally_domain::{KeyName, text};
use tally_policy::{Bundle, Files, Rule};

const RULES: &str = "policy.cedar";
const LIMITS: &str = "limits.toml";

pub struct Successor {
    pub old: KeyName,
    pub new: KeyName,
    /// The new key's version number.
    pub number: u32,
    /// The IDs of the rules and limits that must not apply to the new key.
    pub without: Vec<String>,
}

/// Removes a version from the end of a name, such as `.v2` for the separator `.v`.
pub fn without_version<'a>(name: &'a str, separator: &str) -> &'a str {
    let parts = name.rsplit_once(separator).filter(|(_, number)| number.parse::<u32>().is_ok());
    parts.map_or(name, |(base, _)| base)
}

impl Successor {
    /// Whether each rule and limit of the old key has its counterpart. Otherwise the new key could escape a limit.
    pub fn is_in(&self, bundle: &Bundle) -> bool {
        self.missing_rules(bundle).is_empty() && self.missing_limits(bundle).is_empty()
    }

    /// The old key's rules that have no counterpart yet. The admins may have edited a copy, so only its ID counts.
    pub fn missing_rules<'a>(&self, bundle: &'a Bundle) -> Vec<&'a Rule> {
        let rules = bundle.full_rules();
        let names = |rule: &Rule, key| mentions(&rule.ast, &entity(key)) > 0;
        let has_counterpart = |rule: &Rule| {
            let id = if self.is_scoped(rule) { self.id_of_copy(&rule.id) } else { rule.id.clone() };
            rules.iter().any(|other| other.id == id && names(other, &self.new))
        };
        let wanted = rules.iter().filter(|rule| names(rule, &self.old) && !self.without.contains(&rule.id));
        wanted.filter(|rule| !has_counterpart(rule)).collect()
    }

    fn missing_limits(&self, bundle: &Bundle) -> Vec<String> {
        let ids_of = |key: &KeyName| -> Vec<String> {
            let limits = bundle.limits().iter().filter(|limit| limit.scope.key.as_deref() == Some(key.as_str()));
            limits.map(|limit| limit.id.to_string()).collect()
        };
        let copies = ids_of(&self.new);
        let wanted = ids_of(&self.old).into_iter().filter(|id| !self.without.contains(id));
        wanted.filter(|id| !copies.contains(&self.id_of_copy(id))).collect()
    }

    fn is_scoped(&self, rule: &Rule) -> bool {
        rule.ast.pointer("/resource/entity") == Some(&entity(&self.old))
    }

    /// Returns the changed files, and the text of the new or changed rules and limits.
    pub fn add_to(&self, mut files: Files) -> anyhow::Result<(Files, String)> {
        let read = |path| anyhow::Ok(text::read(files.get(path).map_or(&[][..], Vec::as_slice))?.to_string());
        let mut rules = read(RULES)?;
        let mut changes = Vec::new();
        let bundle = Bundle::load(&files)?;
        for rule in self.missing_rules(&bundle) {
            let (changed, replacement) = self.extend(rule)?;
            ensure!(rules.contains(rule.text.trim()), "cannot find the rule {} in {RULES}", rule.id);
            rules = rules.replacen(rule.text.trim(), &replacement, 1);
            changes.push(changed);
        }

        let limits = read(LIMITS)?;
        let copies = self.copy_limits(&limits, &self.missing_limits(&bundle))?;
        if let Some(copies) = &copies {
            files.insert(LIMITS.into(), format!("{limits}\n{copies}").into_bytes());
        }
        changes.extend(copies);

        files.insert(RULES.into(), rules.into_bytes());
        Bundle::load(&files).context("the draft would be invalid")?;
        Ok((files, changes.join("\n\n")))
    }

    /// Returns the rule for the new key, and what replaces the old rule. A scope holds only one key, so such a rule is
    /// copied. A condition can hold both.
    fn extend(&self, rule: &Rule) -> anyhow::Result<(String, String)> {
        let [old, new] = [&self.old, &self.new].map(|key| format!("Key::\"{key}\""));
        let text = rule.text.trim();
        let mut is_complete = text.matches(&old).count() == mentions(&rule.ast, &entity(&self.old));

        let texts = if self.is_scoped(rule) {
            let (before, rest) = text.split_at(text.find("@id").unwrap_or_default());
            let rest = rest.replacen(&format!("\"{}\"", rule.id), &format!("\"{}\"", self.id_of_copy(&rule.id)), 1);
            let copy = format!("{before}{rest}").replace(&old, &new);
            (copy.clone(), format!("{text}\n\n{copy}"))
        } else {
            let listed = text
                .replace(&format!("resource == {old}"), &format!("resource in [{old}]"))
                .replace(&format!("resource != {old}"), &format!("!(resource in [{old}])"));
            is_complete &= listed.split(&old).skip(1).all(|after| after.trim_start().starts_with([',', ']']));
            let both = listed.replace(&old, &format!("{old}, {new}"));
            (both.clone(), both)
        };
        ensure!(
            is_complete,
            "cannot add the new key to the rule {}; write each mention of the key as `resource == {old}`",
            rule.id
        );
        Ok(texts)
    }

    fn copy_limits(&self, limits: &str, ids: &[String]) -> anyhow::Result<Option<String>> {
        let file: toml::Table = limits.parse()?;
        let mut copies = Vec::new();
        for limit in file.get("limit").and_then(toml::Value::as_array).into_iter().flatten() {
            let id = limit.get("id").and_then(toml::Value::as_str).unwrap_or_default();
            if let Some(mut copy) = limit.as_table().filter(|_| ids.iter().any(|wanted| wanted == id)).cloned() {
                copy.insert("id".into(), self.id_of_copy(id).into());
                copy.insert("key".into(), self.new.as_str().into());
                copies.push(format!("[[limit]]\n{copy}"));
            }
        }
        Ok((!copies.is_empty()).then(|| copies.join("\n")))
    }

    fn id_of_copy(&self, id: &str) -> String {
        let is_copy = without_version(self.old.as_str(), ".v") != self.old.as_str();
        format!("{}-v{}", if is_copy { without_version(id, "-v") } else { id }, self.number)
    }

    /// The other files that may name the old key. The roster names clients, which often have their key's name.
    pub fn other_files<'a>(&self, files: &'a Files) -> impl Iterator<Item = &'a String> {
        let quoted = format!("\"{}\"", self.old);
        let is_other = |path: &str| ![RULES, LIMITS, "roster.toml"].contains(&path) && !path.starts_with("tests/");
        let others = files.iter().filter(move |(path, _)| is_other(path));
        others.filter(move |(_, bytes)| String::from_utf8_lossy(bytes).contains(&quoted)).map(|(path, _)| path)
    }
}

/// A key in Cedar's JSON form.
fn entity(key: &KeyName) -> Value {
    json!({ "type": "Key", "id": key })
}

fn mentions(ast: &Value, entity: &Value) -> usize {
    match ast {
        _ if ast == entity => 1,
        Value::Array(items) => items.iter().map(|item| mentions(item, entity)).sum(),
        Value::Object(members) => members.values().map(|member| mentions(member, entity)).sum(),
        _ => 0,
    }
}
