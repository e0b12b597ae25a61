//! Adds the paths that `wallets.toml` declares to those of the configuration, and names the ones that are left out.

use crate::config::{ADDRESSES_MAX, KeyOnChain, PathRange};
use crate::model::{Doubt, Unwatched, WatchedKey};
use tally_domain::KeyName;
use tally_policy::DeclaredPaths;

/// What is watched on one chain under one bundle.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Their paths include the declared ones.
    pub(crate) keys: Vec<KeyOnChain>,
    /// The declared paths that cannot be watched.
    pub(crate) doubts: Vec<Doubt>,
    /// The default paths and the excluded ones.
    pub(crate) unwatched: Vec<Unwatched>,
}

impl Plan {
    pub(crate) fn new(
        chain: &str,
        configured: &[KeyOnChain],
        records: &[WatchedKey],
        declared: impl Fn(&KeyName) -> Option<DeclaredPaths>,
    ) -> anyhow::Result<Self> {
        let mut plan = Self::default();
        let mut room = ADDRESSES_MAX - configured.iter().flat_map(|key| &key.paths).map(PathRange::count).sum::<u64>();
        for mut key in configured.iter().cloned() {
            let subject = format!("{chain} paths of key {}", key.name);
            let wallet =
                records.iter().find(|record| record.name == key.name).and_then(|record| record.wallet.as_ref());
            let has_children = wallet.is_none_or(|wallet| wallet.chain_code.is_some());
            if let Some(DeclaredPaths { patterns, max_index }) = declared(&key.name) {
                let ranges = patterns.iter().map(|pattern| PathRange::from_pattern(pattern, max_index));
                let ranges: Vec<_> = ranges.collect::<Result<_, _>>().map_err(anyhow::Error::msg)?;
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
            plan.keys.push(key);
        }
        Ok(plan)
    }
}

/// Adds as many new paths of a range as there is room for.
fn add(paths: &mut Vec<PathRange>, range: &PathRange, room: &mut u64) {
    for new in subtract(std::slice::from_ref(range), paths) {
        if let Some(fitting) = new.first(*room) {
            *room -= fitting.count();
            paths.push(fitting);
        }
    }
}

fn subtract(ranges: &[PathRange], others: &[PathRange]) -> Vec<PathRange> {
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
        let key = KeyOnChain { name, starting_block: 0, paths: parse(paths), excluded: parse(excluded) };
        let declared = DeclaredPaths { patterns: patterns.iter().map(ToString::to_string).collect(), max_index };
        Plan::new("eip155:1", &[key], &[], |_| Some(declared.clone())).unwrap()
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
