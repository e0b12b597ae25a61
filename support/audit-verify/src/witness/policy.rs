//! Witness policies (c2sp.org/tlog-policy): the logs and log witnesses that a verifier trusts, and their quorum.

use std::collections::BTreeSet;
use tally_audit::witness::{BadSignedNote, SignedNote, VerifierKey};
use tally_domain::UnixMillis;

/// The largest policy file. It has room for the most definitions, with long names and comments.
pub const POLICY_MAX_BYTES: usize = 256 * 1024;

/// The most logs, log witnesses and groups together. The specification recommends at least 32 of each.
const DEFINITIONS_MAX: usize = 512;

/// A verifier's choice of logs and log witnesses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WitnessPolicy {
    logs: Vec<VerifierKey>,
    /// Log witnesses and groups. A group refers to earlier definitions by their index.
    definitions: Vec<Definition>,
    /// `None` stands for `quorum none`.
    quorum: Option<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Definition {
    name: String,
    rule: Rule,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Rule {
    Witness(Box<VerifierKey>),
    Group { threshold: usize, members: Vec<usize> },
}

/// Why a witness policy is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadPolicy {
    /// Larger than [`POLICY_MAX_BYTES`].
    #[error("the witness policy is larger than {} bytes", POLICY_MAX_BYTES)]
    Oversized,
    #[error("the witness policy is not valid text; save it as UTF-8")]
    Encoding,
    /// No line defines the quorum.
    #[error("the witness policy has no quorum; end it with `quorum NAME`, which names a log witness or a group")]
    NoQuorum,
    #[error("line {number}: {problem}")]
    Line {
        /// The line, counted from 1.
        number: usize,
        problem: String,
    },
}

/// What the log witnesses of a policy have stated about one checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Witnessed {
    /// The verified cosignatures, in the order of the policy.
    pub cosignatures: Vec<Cosignature>,
    /// Whether they suffice.
    pub quorum: Quorum,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cosignature {
    /// The log witness's name in the policy.
    pub witness: String,
    /// The time by its clock.
    pub at: UnixMillis,
}

/// Whether a checkpoint has the cosignatures that a policy requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quorum {
    /// The policy says `quorum none`.
    NotRequired,
    /// It has too few.
    NotMet,
    /// It has enough.
    Met {
        /// The latest time from which on a whole quorum has cosigned. One wrong clock cannot advance it, unless that
        /// log witness is a quorum by itself.
        as_of: UnixMillis,
    },
}

impl WitnessPolicy {
    /// Reads a policy file. Unlike the specification, it accepts the byte order marks and line endings of all editors.
    ///
    /// # Errors
    /// [`BadPolicy`].
    pub fn parse(bytes: &[u8]) -> Result<Self, BadPolicy> {
        if bytes.len() > POLICY_MAX_BYTES {
            return Err(BadPolicy::Oversized);
        }
        let text = tally_domain::text::read(bytes).map_err(|_| BadPolicy::Encoding)?;
        let policy = Self { logs: Vec::new(), definitions: Vec::new(), quorum: None };
        let mut parser = Parser { policy, grouped: BTreeSet::new(), has_quorum: false };
        for (line, number) in text.replace("\r\n", "\n").split(['\n', '\r']).zip(1..) {
            parser.line(line).map_err(|problem| BadPolicy::Line { number, problem })?;
        }
        if parser.has_quorum { Ok(parser.policy) } else { Err(BadPolicy::NoQuorum) }
    }

    /// The keys of the `log` lines. Each key's name is the origin of its log.
    pub fn logs(&self) -> &[VerifierKey] {
        &self.logs
    }

    /// Whether the quorum is something other than `none`.
    pub fn requires_cosignatures(&self) -> bool {
        self.quorum.is_some()
    }

    /// Verifies a note's cosignatures. The caller verifies the log's own signature.
    ///
    /// # Errors
    /// [`BadSignedNote::Signature`] if a cosignature names a log witness of the policy, but does not verify.
    pub fn check(&self, note: &SignedNote) -> Result<Witnessed, BadSignedNote> {
        let mut cosignatures = Vec::new();
        let mut times: Vec<Option<UnixMillis>> = Vec::new();
        for Definition { name, rule } in &self.definitions {
            let time = match rule {
                Rule::Witness(key) => {
                    let at = note.cosigned_at(key)?;
                    cosignatures.extend(at.map(|at| Cosignature { witness: name.clone(), at }));
                    at
                }
                Rule::Group { threshold, members } => {
                    let mut met: Vec<_> = members.iter().filter_map(|member| *times.get(*member)?).collect();
                    met.sort_unstable();
                    met.into_iter().nth_back(threshold - 1)
                }
            };
            times.push(time);
        }
        let quorum = match self.quorum.map(|index| times.get(index).copied().flatten()) {
            None => Quorum::NotRequired,
            Some(None) => Quorum::NotMet,
            Some(Some(as_of)) => Quorum::Met { as_of },
        };
        Ok(Witnessed { cosignatures, quorum })
    }
}

struct Parser {
    policy: WitnessPolicy,
    /// The definitions that are already members of a group.
    grouped: BTreeSet<usize>,
    has_quorum: bool,
}

impl Parser {
    fn line(&mut self, line: &str) -> Result<(), String> {
        if line.chars().any(|c| c.is_control() && c != '\t') {
            return Err("it contains a control character".into());
        }
        let words: Vec<_> = line.split([' ', '\t']).filter(|word| !word.is_empty()).collect();
        match words.as_slice() {
            [] => {}
            [first, ..] if first.starts_with('#') => {}
            ["log", key] | ["log", key, _] => self.log(key)?,
            ["witness", name, key] | ["witness", name, key, _] => self.witness(name, key)?,
            ["group", name, threshold, members @ ..] if !members.is_empty() => self.group(name, threshold, members)?,
            ["quorum", _] if self.has_quorum => return Err("the policy already has a `quorum` line".into()),
            ["quorum", name] => {
                self.policy.quorum = if *name == "none" { None } else { Some(self.find(name)?) };
                self.has_quorum = true;
            }
            _ => {
                return Err("expected `log KEY [URL]`, `witness NAME KEY [URL]`, `group NAME THRESHOLD MEMBER...` or \
                            `quorum NAME`"
                    .into());
            }
        }
        if self.policy.logs.len() + self.policy.definitions.len() > DEFINITIONS_MAX {
            return Err(format!("the policy has more than {DEFINITIONS_MAX} logs, log witnesses and groups"));
        }
        Ok(())
    }

    fn log(&mut self, key: &str) -> Result<(), String> {
        let key = VerifierKey::parse_log(key).map_err(|error| error.to_string())?;
        if let Some(earlier) = self.policy.logs.iter().find(|earlier| earlier.public_key() == key.public_key()) {
            return Err(format!("the log `{}` has the same public key; list only the current origin", earlier.name()));
        }
        self.policy.logs.push(key);
        Ok(())
    }

    fn witness(&mut self, name: &str, key: &str) -> Result<(), String> {
        let key = VerifierKey::parse_witness(key).map_err(|error| error.to_string())?;
        // A cosignature does not cover its key's name, so one key under two names would count twice.
        let has_key = |rule: &Rule| matches!(rule, Rule::Witness(other) if other.public_key() == key.public_key());
        if let Some(earlier) = self.policy.definitions.iter().find(|earlier| has_key(&earlier.rule)) {
            return Err(format!("the log witness `{}` has the same public key", earlier.name));
        }
        self.define(name, Rule::Witness(Box::new(key)))
    }

    fn group(&mut self, name: &str, threshold: &str, names: &[&str]) -> Result<(), String> {
        let count = names.len();
        let threshold = match threshold {
            "any" => Some(1),
            "all" => Some(count),
            number => number.parse().ok().filter(|k| (1..=count).contains(k) && !number.starts_with('+')),
        };
        let threshold =
            threshold.ok_or_else(|| format!("the threshold must be `any`, `all` or a number from 1 to {count}"))?;
        let mut members = Vec::new();
        for member in names {
            let index = self.find(member)?;
            if !self.grouped.insert(index) {
                return Err(format!("`{member}` is already a member of a group, and may count only once"));
            }
            members.push(index);
        }
        self.define(name, Rule::Group { threshold, members })
    }

    fn define(&mut self, name: &str, rule: Rule) -> Result<(), String> {
        if name == "none" || self.find(name).is_ok() {
            return Err(format!("the name `{name}` is already defined"));
        }
        self.policy.definitions.push(Definition { name: name.to_owned(), rule });
        Ok(())
    }

    fn find(&self, name: &str) -> Result<usize, String> {
        let index = self.policy.definitions.iter().position(|definition| definition.name == name);
        index.ok_or_else(|| format!("no earlier line defines a log witness or group `{name}`"))
    }
}
