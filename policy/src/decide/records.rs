//! Builds the Cedar context records for messages, JWTs, raw digests, opaque content, keys, freezes and vetoes.

use super::{Fields, asset_decimal, text};
use crate::bundle::Bundle;
use crate::context::Term;
use crate::outlay::Outlay;
use tally_domain::facts::{AssetRef, JwtFacts, MessageFacts, RawFacts, ReservesFacts};
use tally_domain::key::change::ChangeFacts;
use tally_domain::key::end::KeyShape;
use tally_domain::{Backing, EditionRule, ExactHsmKeySpec, KeySpec, NodeName, Scope};

pub(super) fn message_record(message: &MessageFacts) -> Fields {
    let bytes = i64::try_from(message.bytes).unwrap_or(i64::MAX);
    vec![("bytes".into(), Term::long(bytes)), ("text".into(), Term::bool(message.text))]
}

pub(super) fn reserves(ReservesFacts { chain, challenge, block, .. }: &ReservesFacts) -> Fields {
    vec![("chain".into(), text(chain)), ("challenge".into(), text(challenge)), ("block".into(), text(block))]
}

pub(super) fn trial(run: &tally_domain::Digest) -> Fields {
    vec![("run".into(), text(&run.to_string()))]
}

pub(super) fn jwt(jwt: &JwtFacts) -> Fields {
    let set = |texts: &[String]| Term::set(texts.iter().map(|one| text(one)));
    let lifetime = i64::try_from(jwt.lifetime_seconds()).unwrap_or(i64::MAX);
    vec![
        ("iss".into(), text(&jwt.issuer)),
        ("aud".into(), set(&jwt.audiences)),
        ("sub".into(), text(&jwt.subject)),
        ("lifetime_seconds".into(), Term::long(lifetime)),
        ("claims".into(), set(&jwt.claims)),
        ("typ".into(), text(&jwt.token_type)),
    ]
}

pub(super) fn raw_record(raw: &RawFacts) -> Fields {
    vec![("bytes".into(), Term::long(i64::try_from(raw.bytes).unwrap_or(i64::MAX)))]
}

/// The value and the fee of opaque content. Each is absent unless it is known and `assets.toml` lists the native coin.
/// An amount that is too large for a rule is an error, because leaving it out would get it past a forbid.
pub(super) fn outlay(bundle: &Bundle, chain: &str, Outlay { value, fee }: Outlay) -> Result<Fields, String> {
    let native =
        bundle.assets.find(chain, &AssetRef::Native).filter(|_| bundle.edition().has(EditionRule::OpaqueOutlay));
    let known =
        [("value", value), ("fee", fee)].into_iter().filter_map(|(name, amount)| Some((name, amount?, native?)));
    known.map(|(name, amount, native)| Ok((name.into(), asset_decimal(name, &amount, native)?))).collect()
}

/// An HSM key is presented as 1 of 1, because only its home node signs with it.
pub(super) fn hsm_spec_record(spec: &ExactHsmKeySpec) -> Fields {
    vec![
        ("backing".into(), text(Backing::Hsm.as_str())),
        ("scheme".into(), text(spec.scheme.as_str())),
        ("purpose".into(), text(spec.purpose.as_str())),
        ("t".into(), Term::long(1)),
        ("n".into(), Term::long(1)),
    ]
}

pub(super) fn key_record(shape: &KeyShape) -> Fields {
    match shape {
        KeyShape::Threshold(spec) => spec_record(spec),
        KeyShape::Hsm(spec) => hsm_spec_record(spec),
    }
}

pub(super) fn shares_record(ChangeFacts { params, after, .. }: &ChangeFacts) -> Fields {
    let set = |nodes: &[NodeName]| Term::set(nodes.iter().map(|node| text(node.as_str())));
    vec![
        ("t".into(), Term::long(after.threshold.t().into())),
        ("n".into(), Term::long(after.threshold.n().into())),
        ("nodes".into(), set(&after.nodes)),
        ("repaired".into(), set(&params.change.repaired())),
    ]
}

pub(super) fn bundle_record(version: u64) -> Fields {
    let version = i64::try_from(version).unwrap_or(i64::MAX);
    vec![("version".into(), Term::long(version))]
}

pub(super) fn spec_record(spec: &KeySpec) -> Fields {
    vec![
        ("backing".into(), text(Backing::Threshold.as_str())),
        ("scheme".into(), text(spec.scheme.as_str())),
        ("purpose".into(), text(spec.purpose.as_str())),
        ("t".into(), Term::long(spec.threshold.t().into())),
        ("n".into(), Term::long(spec.threshold.n().into())),
    ]
}

pub(super) fn scope_record(scope: &Scope) -> Fields {
    vec![("scope".into(), text(scope.as_str()))]
}
