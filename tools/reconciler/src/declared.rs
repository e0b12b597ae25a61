//! Adds the paths that `wallets.toml` declares to those of the configuration, and names the ones that are left out.

use crate::config::{ADDRESSES_MAX, INDEX_MAX, KeyOnChain, PathRange};
use crate::model::{Doubt, Unwatched, WatchedKey};
use std::slice::from_ref;
use tally_domain::{DerivationPath, KeyName};
use tally_policy::DeclaredPaths;

/// What is watched on one chain under one bundle.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Their paths include the declared ones.
    pub(crate) keys: Vec<KeyOnChain>,
    /// The declared paths that cannot be watched.
    pub(crate) doubts: Vec<Doubt>,
    /// The default paths, the excluded ones, and the deposit paths that give no events.
    pub(crate) unwatched: Vec<Unwatched>,
}

impl Plan {
    pub(crate) fn new(
        chain: &str,
        configured: &[KeyOnChain],
        records: &[WatchedKey],
        declared: impl Fn(&KeyName) -> Option<DeclaredPaths>,
        is_deposit: impl Fn(&KeyName, &DerivationPath) -> bool,
    ) -> anyhow::Result<Self> {
        let mut plan = Self::default();
        let mut room = ADDRESSES_MAX - configured.iter().flat_map(|key| &key.paths).map(PathRange::count).sum::<u64>();
        for mut key in configured.iter().cloned() {
            let subject = format!("{chain} paths of key {}", key.name);
            let wallet =
                records.iter().find(|record| record.name == key.name).and_then(|record| record.wallet.as_ref());
            let has_children = wallet.is_none_or(|wallet| wallet.chain_code.is_some());
            let mut deposit_paths = Vec::new();
            if let Some(DeclaredPaths { patterns, max_index }) = declared(&key.name) {
                let ranges = PathRange::from_patterns(&patterns, max_index)?;
                deposit_paths = with_role(&ranges, |path| is_deposit(&key.name, path));
                let wanted = subtract(&ranges, &key.excluded);
                for range in wanted.iter().filter(|range| has_children || range.is_root()) {
                    add(&mut key.paths, range, &mut room);
                }
                let missing = subtract(&wanted, &key.paths);
                let excluded = subtract(&subtract(&ranges, &wanted), &key.paths);
                if !missing.is_empty() {
                    plan.doubts.push(Doubt { subject: subject.clone(), detail: why_missing(&missing, has_children) });
                }
                if !excluded.is_empty() {
                    plan.unwatched.push(Unwatched { subject, detail: format!("`exclude` omits {}", list(&excluded)) });
                }
            } else if has_children {
                let detail = "it has no entry in wallets.toml, so its default deposit paths m/0/* are watched only as \
                              far as `paths` or the logs name them";
                plan.unwatched.push(Unwatched { subject, detail: detail.into() });
            }
            plan.doubts.extend(undeclared_deposits(chain, &key, &deposit_paths));
            plan.unwatched.extend(unreported_deposits(chain, &key, &deposit_paths));
            key.deposits = intersect(&intersect(&deposit_paths, &key.deposits), &key.paths);
            plan.keys.push(key);
        }
        Ok(plan)
    }
}

/// The declared paths that have a role. All paths of a range have the same, except those that are also declared singly.
fn with_role(declared: &[PathRange], has_role: impl Fn(&DerivationPath) -> bool) -> Vec<PathRange> {
    let single: Vec<_> = declared.iter().filter(|range| matches!(range, PathRange::One(_))).cloned().collect();
    let parts = subtract(declared, &single).into_iter().chain(single);
    parts.filter(|part| part.paths().next().is_some_and(|path| has_role(&path))).collect()
}

fn undeclared_deposits(chain: &str, key: &KeyOnChain, declared: &[PathRange]) -> Option<Doubt> {
    // A wildcard stands for the declared deposit paths among its children, so it only needs to have some.
    let is_met =
        |range: &PathRange| range.count() > u64::from(INDEX_MAX) && !intersect(declared, from_ref(range)).is_empty();
    let named: Vec<_> = key.deposits.iter().filter(|range| !is_met(range)).cloned().collect();
    let paths = list(&subtract(&named, declared)).replace(&format!("/0-{INDEX_MAX}"), "/*");
    let detail =
        format!("none are reported at {paths}; declare them as deposit paths in wallets.toml, or correct `deposits`");
    (!paths.is_empty()).then(|| Doubt { subject: format!("{chain} deposits of key {}", key.name), detail })
}

/// The sender sweeps every declared deposit path, so money at these would move on without a credit.
fn unreported_deposits(chain: &str, key: &KeyOnChain, declared: &[PathRange]) -> Option<Unwatched> {
    let paths = list(&subtract(&intersect(declared, &key.paths), &key.deposits));
    let subject = format!("{chain} deposits of key {}", key.name);
    let detail = format!("the declared deposit paths {paths} give no events; add those of customers to `deposits`");
    (!key.deposits.is_empty() && !paths.is_empty()).then_some(Unwatched { subject, detail })
}

pub(crate) fn intersect(ranges: &[PathRange], others: &[PathRange]) -> Vec<PathRange> {
    subtract(ranges, &subtract(ranges, others))
}

/// Adds as many new paths of a range as there is room for.
fn add(paths: &mut Vec<PathRange>, range: &PathRange, room: &mut u64) {
    for new in subtract(from_ref(range), paths) {
        if let Some(fitting) = new.first(*room) {
            *room -= fitting.count();
            paths.push(fitting);
        }
    }
}

pub(crate) fn subtract(ranges: &[PathRange], others: &[PathRange]) -> Vec<PathRange> {
    others.iter().fold(ranges.to_vec(), |rest, other| rest.iter().flat_map(|range| range.without(other)).collect())
}

fn list(ranges: &[PathRange]) -> String {
    ranges.iter().map(PathRange::to_string).collect::<Vec<_>>().join(", ")
}

fn why_missing(missing: &[PathRange], has_children: bool) -> String {
    let cause = match has_children {
        true => format!("one reconciler watches at most {ADDRESSES_MAX} paths on a chain; lower `max_index`"),
        false => "a key in an HSM has only the path m; correct its entry, for example with `deposits = []`".into(),
    };
    format!("wallets.toml declares {}, but {cause}, or name those paths in `exclude`", list(missing))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(paths: &[&str], excluded: &[&str], patterns: &[&str], max_index: u32) -> Plan {
        let parse = |all: &[&str]| all.iter().map(|text| PathRange::from_pattern(text, 1 << 30).unwrap()).collect();
        let name = KeyName::parse("hot").unwrap();
        let key = KeyOnChain {
            name,
            starting_block: 0,
            paths: parse(paths),
            excluded: parse(excluded),
            deposits: Vec::new(),
        };
        let declared = DeclaredPaths { patterns: patterns.iter().map(ToString::to_string).collect(), max_index };
        Plan::new("eip155:1", &[key], &[], |_| Some(declared.clone()), |_, _| false).unwrap()
    }

    #[test]
    fn customers_are_the_watched_deposit_paths_and_never_the_treasury() {
        let patterns = ["m/0/0", "m/1/*", "m/9/0", "m/0/*"].map(String::from).to_vec();
        let declared = DeclaredPaths { patterns, max_index: 30 };
        for (configured, customers, missing) in [
            ("m/0/*", "m/0/1-19, m/0/21-30", None),
            ("m/0/0-5", "m/0/1-5", Some("at m/0/0-0;")),
            ("m/0/25-40", "m/0/25-30", Some("at m/0/31-40;")),
            ("m/1/*", "", Some("at m/1/*;")),
        ] {
            let mut key = plan(&["m"], &["m/0/20"], &[], 0).keys.remove(0);
            key.deposits = vec![PathRange::from_pattern(configured, INDEX_MAX).unwrap()];
            let is_deposit = |_: &KeyName, path: &DerivationPath| matches!(path.steps(), [0, 1..=30] | [9, 0]);
            let plan = Plan::new("eip155:1", &[key], &[], |_| Some(declared.clone()), is_deposit).unwrap();
            assert_eq!(list(&plan.keys[0].deposits), customers);
            assert_eq!(plan.doubts.is_empty(), missing.is_none());
            assert!(missing.is_none_or(|paths| plan.doubts[0].detail.contains(paths)), "{:?}", plan.doubts);
        }
    }

    #[test]
    fn deposit_paths_without_events_are_named_if_the_key_has_deposits() {
        let unwatched = |deposits: &[&str]| {
            let mut key = plan(&["m"], &[], &[], 0).keys.remove(0);
            key.deposits = deposits.iter().map(|text| PathRange::from_pattern(text, INDEX_MAX).unwrap()).collect();
            let declared = |_: &KeyName| Some(DeclaredPaths { patterns: vec!["m/0/*".into()], max_index: 99 });
            Plan::new("eip155:1", &[key], &[], declared, |_, _| true).unwrap().unwatched
        };
        assert!(unwatched(&["m/0/0-49"])[0].detail.contains("paths m/0/50-99 give no events"));
        assert_eq!(unwatched(&["m/0/*"]), []);
        assert_eq!(unwatched(&[]), []);
    }

    #[test]
    fn each_declared_path_is_watched_once_unless_it_is_excluded() {
        let plan = plan(&["m", "m/0/5-9"], &["m/1/*", "m/0/20"], &["m", "m/0/0", "m/1/*", "m/0/*"], 30);
        assert_eq!(list(&plan.keys[0].paths), "m, m/0/5-9, m/0/0, m/0/1-4, m/0/10-19, m/0/21-30");
        assert_eq!(plan.unwatched[0].detail, "`exclude` omits m/1/0-30, m/0/20-20");
        assert_eq!(plan.doubts, []);
    }

    #[test]
    fn paths_beyond_the_limit_are_a_doubt_until_they_are_excluded() {
        let too_many = plan(&["m"], &[], &["m/0/*"], 2_000_000);
        assert_eq!(list(&too_many.keys[0].paths), "m, m/0/0-999998");
        assert!(too_many.doubts[0].detail.contains("declares m/0/999999-2000000"));
        assert_eq!(plan(&["m"], &["m/0/999999-2000000"], &["m/0/*"], 2_000_000).doubts, []);
    }
}
