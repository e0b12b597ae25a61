//! Parses the risk provider attestations in a policy test case: `statements = { risk = { score = 12 } }`.

use super::{CaseAction, CaseToml, Reader};
use tally_domain::source::Attestation;
use tally_domain::{Digest, UnixMillis};
use tally_policy::internals::NAME_FORM;
use tally_policy::{BundleError, Problem};
use toml::Spanned;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AttestationToml {
    score: Option<u32>,
    verdict: Option<Spanned<String>>,
    /// Defaults to the first model that the bundle accepts.
    model: Option<Spanned<String>>,
}

impl Reader<'_> {
    pub(super) fn attestations(&self, row: &CaseToml, action: &CaseAction) -> Result<Vec<Attestation>, BundleError> {
        if let Some(name) = row.statements.keys().next().filter(|_| !matches!(action, CaseAction::Sign(_))) {
            return Err(self.unknown(name, "risk provider", "only signing requests have attestations"));
        }
        row.statements.iter().map(|(name, entry)| self.attestation(name, entry)).collect()
    }

    fn attestation(&self, name: &Spanned<String>, row: &AttestationToml) -> Result<Attestation, BundleError> {
        let unknown = || self.unknown(name, "risk provider", "risk providers are defined in sources.toml");
        let mut providers = self.bundle.risk_providers().iter();
        let (known, provider) = providers.find(|(known, _)| known.as_str() == name.get_ref()).ok_or_else(unknown)?;
        let model = match &row.model {
            Some(given) => self.source.value(given, "model", NAME_FORM, |text| text.parse().ok())?,
            None => provider.models.first().ok_or_else(unknown)?.clone(),
        };
        let verdict = row.verdict.as_ref().map(|given| {
            let known = provider.verdicts.iter().find(|known| known.as_str() == given.get_ref()).cloned();
            known.ok_or_else(|| self.unknown(given, "verdict", "see sources.toml"))
        });
        let has_score = provider.max_score.zip(row.score).is_some_and(|(max, score)| score <= max);
        if has_score != (provider.max_score.is_some() || row.score.is_some())
            || verdict.is_some() == provider.verdicts.is_empty()
        {
            let want = "give the `score` (up to `max_score`) and `verdict` that sources.toml defines for the \
                 provider; to test a missing attestation, omit the entry";
            return Err(self
                .source
                .error(name, Problem::Value { what: "attestation", given: known.to_string(), want }));
        }
        Ok(Attestation {
            source: known.clone(),
            subject: Digest([0; 32]),
            model,
            score: row.score,
            verdict: verdict.transpose()?,
            expires_at: UnixMillis(u64::MAX),
        })
    }
}
