//! Parses a bundle's test cases (`tests/*.case.toml`) strictly, because a partly understood case could pass for the
//! wrong reason.

mod administration;
mod attestations;
mod cards;
mod evm;
mod jwt;
mod opaque;
mod paths;
mod shares;
mod spend;
mod statements;

use super::{Case, CaseAction, ExpectedDecision, verdict_name};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::facts::{
    Amount, CreditTransfer, Facts, MessageFacts, PaymentBlock, PaymentFacts, PaymentTerms, RawFacts,
};
use tally_domain::key::change::ShareChange;
use tally_domain::key::end::{KeyFacts, KeyRetirement, KeyShape};
use tally_domain::{
    Account, ApproverName, Backing, ClientId, Currency, EditionRule, ExactHsmKeySpec, ExactHsmScheme, ExactPurpose,
    KeyName, KeySpec, NodeName, Purpose, Reason, Scheme, Threshold, UnixMillis,
};
use tally_policy::internals::{
    ACCOUNT_FORM, Cap, NAME_FORM, Source, Warnings, case_file_name, exact_units, file_text, read_address, read_toml,
};
use tally_policy::{Approvals, Bundle, BundleError, DecisionKind, Files, Problem};
use toml::Spanned;
use toml::value::Datetime;

const AMOUNT_FORM: &str =
    "whole units in quotes, such as \"1_000\" or \"0.5\", with no more decimals than the asset has";
const TIME_FORM: &str = "a UTC timestamp without quotes, such as 2026-11-21T12:00:00Z";

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct CasesToml {
    #[serde(default)]
    case: Vec<CaseToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct CaseToml {
    name: Spanned<String>,
    client: Spanned<String>,
    #[serde(alias = "domain")]
    key: Spanned<String>,
    at: Spanned<Datetime>,
    transfer: Option<evm::TransferToml>,
    spend: Option<spend::SpendToml>,
    payment: Option<PaymentToml>,
    allowance: Option<evm::AllowanceToml>,
    typed_data: Option<evm::TypedDataToml>,
    call: Option<evm::CallToml>,
    message: Option<MessageFactsToml>,
    prove_reserves: Option<statements::ReservesToml>,
    sign_bip137: Option<statements::Bip137Toml>,
    sign_trial: Option<statements::TrialToml>,
    sign_jwt: Option<jwt::JwtToml>,
    raw: Option<RawToml>,
    opaque: Option<opaque::OpaqueToml>,
    create_key: Option<KeyToml>,
    import_key: Option<KeyToml>,
    import_hsm_key: Option<KeyToml>,
    retire_key: Option<KeyToml>,
    destroy_key: Option<KeyToml>,
    refresh_key: Option<shares::SharesToml>,
    repair_key: Option<shares::SharesToml>,
    reshare_key: Option<shares::SharesToml>,
    create_kek: Option<administration::NewKekToml>,
    change_kek: Option<administration::KekChangeToml>,
    manage_domain: Option<administration::DomainToml>,
    unfreeze: Option<administration::UnfreezeToml>,
    wrap: Option<WrapToml>,
    tokenize: Option<cards::OneCardToml>,
    update_card: Option<cards::OneCardToml>,
    list_tokens: Option<cards::OneCardToml>,
    forward: Option<cards::ForwardToml>,
    export: Option<cards::ExportToml>,
    ask_approval: Option<Spanned<bool>>,
    #[serde(default)]
    approved: Vec<Spanned<String>>,
    #[serde(default)]
    rejected: Vec<Spanned<String>>,
    #[serde(default)]
    statements: BTreeMap<Spanned<String>, attestations::AttestationToml>,
    expect: Spanned<String>,
    rule: Option<Spanned<String>>,
    reason: Option<Spanned<String>>,
    charges: Option<BTreeMap<Spanned<String>, Spanned<String>>>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct PaymentToml {
    debtor: Spanned<String>,
    creditor: Spanned<String>,
    currency: Spanned<String>,
    amount: Spanned<String>,
    #[serde(default)]
    service: String,
    #[serde(default)]
    instrument: String,
    #[serde(default)]
    charges: String,
    #[serde(default)]
    urgent: bool,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct MessageFactsToml {
    bytes: u64,
    text: bool,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct WrapToml {
    bytes: usize,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct RawToml {
    bytes: u64,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyToml {
    backing: Spanned<String>,
    scheme: Spanned<String>,
    purpose: Spanned<String>,
    t: Option<Spanned<u32>>,
    n: Option<Spanned<u32>>,
    home: Option<Spanned<String>>,
}

pub(super) fn all(bundle: &Bundle, files: &Files) -> Result<Vec<Case>, BundleError> {
    let mut cases = Vec::new();
    for path in files.keys().filter(|path| case_file_name(path).is_some()) {
        let text = file_text(files, path)?;
        let rows: CasesToml = read_toml(path, text)?;
        let reader = Reader { bundle, source: Source { file: path, text } };
        let mut names = BTreeSet::new();
        for row in &rows.case {
            if !names.insert(row.name.get_ref()) {
                let problem = Problem::Duplicate { what: "case", value: row.name.get_ref().clone() };
                return Err(reader.source.error(&row.name, problem));
            }
            cases.push(reader.case(row)?);
        }
    }
    Ok(cases)
}

struct Reader<'a> {
    bundle: &'a Bundle,
    source: Source<'a>,
}

impl Reader<'_> {
    fn case(&self, row: &CaseToml) -> Result<Case, BundleError> {
        Ok(Case {
            file: self.source.file.into(),
            name: row.name.get_ref().clone(),
            client: self.source.value(&row.client, "client", NAME_FORM, |s| ClientId::parse(s).ok())?,
            key: self.source.value(&row.key, "key name", NAME_FORM, |s| KeyName::parse(s).ok())?,
            at: self.time(row)?,
            action: self.action(row)?,
            approvals: Approvals::assumed(self.approvers(&row.approved)?, self.approvers(&row.rejected)?),
            attestations: self.attestations(row, &self.action(row)?)?,
            ask_approval: self.ask_approval(row)?,
            expected: self.expected(row)?,
        })
    }

    fn ask_approval(&self, row: &CaseToml) -> Result<bool, BundleError> {
        let Some(given) = &row.ask_approval else { return Ok(false) };
        if self.bundle.edition().lacks(EditionRule::AskingForApproval) {
            return Err(self.source.error(given, Problem::NeedsEditionFour { what: "ask_approval" }));
        }
        if !matches!(self.action(row)?, CaseAction::Sign(_)) {
            let want = "only signing requests can ask for approval";
            return Err(self.source.error(given, Problem::Value { what: "field", given: "ask_approval".into(), want }));
        }
        Ok(*given.get_ref())
    }

    fn time(&self, row: &CaseToml) -> Result<UnixMillis, BundleError> {
        parse_utc(row.at.get_ref()).ok_or_else(|| {
            let given = row.at.get_ref().to_string();
            self.source.error(&row.at, Problem::Value { what: "time", given, want: TIME_FORM })
        })
    }

    fn approvers(&self, given: &[Spanned<String>]) -> Result<BTreeSet<ApproverName>, BundleError> {
        let approver = |given: &Spanned<String>| {
            let known =
                ApproverName::parse(given.get_ref()).ok().filter(|p| self.bundle.groups().approver(p).is_some());
            known.ok_or_else(|| self.unknown(given, "approver", "approvers are defined in groups.toml"))
        };
        given.iter().map(approver).collect()
    }

    fn unknown(&self, given: &Spanned<String>, what: &'static str, hint: &'static str) -> BundleError {
        self.source.error(given, Problem::UnknownName { what, name: given.get_ref().clone(), known: hint })
    }

    fn expected(&self, row: &CaseToml) -> Result<ExpectedDecision, BundleError> {
        let verdicts = [DecisionKind::Permit, DecisionKind::Deny, DecisionKind::NeedsApproval];
        let want = "`permit`, `deny` or `needs approval`";
        let read = |s: &str| verdicts.into_iter().find(|verdict| verdict_name(*verdict) == s);
        let want_reason = "an error code, such as `VELOCITY_LIMIT`";
        let rule = |rule: &Spanned<String>| {
            // A request with several transfers may be permitted by several rules, whose IDs are joined by commas.
            let exist = rule.get_ref().split(',').all(|id| self.bundle.rules().any(|(known, _)| known == id));
            let known = "rules are defined in policy.cedar";
            if exist { Ok(rule.get_ref().clone()) } else { Err(self.unknown(rule, "rule", known)) }
        };
        Ok(ExpectedDecision {
            verdict: self.source.value(&row.expect, "expectation", want, read)?,
            rule: row.rule.as_ref().map(rule).transpose()?,
            reason: row
                .reason
                .as_ref()
                .map(|reason| self.source.value(reason, "reason", want_reason, Reason::parse))
                .transpose()?,
            charges: row.charges.as_ref().map(|charges| self.charges(charges)).transpose()?,
        })
    }

    fn charges(
        &self,
        given: &BTreeMap<Spanned<String>, Spanned<String>>,
    ) -> Result<BTreeMap<String, u128>, BundleError> {
        let charge = |(id, amount): (&Spanned<String>, &Spanned<String>)| {
            let limit = self.bundle.limits().iter().find(|l| l.id.as_str() == id.get_ref());
            let limit = limit.ok_or_else(|| self.unknown(id, "limit", "limits are defined in limits.toml"))?;
            let decimals = match limit.cap {
                Cap::Amount { decimals, .. } => decimals,
                Cap::Count(_) => 0,
            };
            Ok((id.get_ref().clone(), self.units(amount, decimals)?))
        };
        given.iter().map(charge).collect()
    }

    fn units(&self, given: &Spanned<String>, decimals: u8) -> Result<u128, BundleError> {
        self.source.value(given, "amount", AMOUNT_FORM, |s| exact_units(s, decimals))
    }

    fn action(&self, row: &CaseToml) -> Result<CaseAction, BundleError> {
        let mut actions = self.card_actions(row)?;
        actions.extend(self.administrative_actions(row)?);
        actions.extend(row.wrap.as_ref().map(|wrap| CaseAction::Wrap(Default::default(), wrap.bytes)));
        actions.extend(row.sign_jwt.clone().map(|jwt| CaseAction::Sign(jwt.into_facts())));
        actions.extend(self.statements(row)?.into_iter().map(CaseAction::Sign));
        if let Some(transfer) = &row.transfer {
            actions.push(CaseAction::Sign(self.transfer(transfer)?));
        }
        if let Some(spend) = &row.spend {
            actions.push(CaseAction::Sign(Facts::Spend(self.spend(spend, row.key.get_ref(), self.time(row)?)?)));
        }
        if let Some(allowance) = &row.allowance {
            actions.push(CaseAction::Sign(self.allowance(allowance)?));
        }
        if let Some(typed) = &row.typed_data {
            actions.push(CaseAction::Sign(Facts::TypedData(self.typed_data(typed)?)));
        }
        if let Some(call) = &row.call {
            actions.push(CaseAction::Sign(Facts::Opaque(self.call(call)?)));
        }
        if let Some(payment) = &row.payment {
            actions.push(CaseAction::Sign(Facts::Payment(self.payment(payment)?)));
        }
        if let Some(message) = &row.message {
            actions.push(CaseAction::Sign(Facts::Message(MessageFacts {
                bytes: message.bytes,
                text: message.text,
                on_behalf: None,
            })));
        }
        if let Some(raw) = &row.raw {
            actions.push(CaseAction::Sign(Facts::Raw(RawFacts { bytes: raw.bytes })));
        }
        if let Some(opaque) = &row.opaque {
            actions.push(CaseAction::Sign(Facts::Opaque(self.opaque(opaque)?)));
        }
        if let Some(spec) = &row.create_key {
            actions.push(CaseAction::CreateKey(self.key_shape(spec)?));
        }
        if let Some(spec) = &row.import_key {
            actions.push(CaseAction::ImportKey(self.imported_key(spec)?));
        }
        if let Some(spec) = &row.import_hsm_key {
            actions.push(CaseAction::ImportHsmKey(self.imported_hsm_key(spec)?));
        }
        for (retirement, key) in [(KeyRetirement::Retire, &row.retire_key), (KeyRetirement::Destroy, &row.destroy_key)]
        {
            if let Some(key) = key {
                let facts = KeyFacts { shape: self.key_shape(key)?, public_key: Vec::new(), evm_address: None };
                actions.push(CaseAction::RetireKey(retirement, facts));
            }
        }
        for (action, row) in ShareChange::ACTIONS.into_iter().zip([&row.refresh_key, &row.repair_key, &row.reshare_key])
        {
            if let Some(row) = row {
                actions.push(CaseAction::ChangeShares(self.shares(action, row)?));
            }
        }
        match <[CaseAction; 1]>::try_from(actions) {
            Ok([one]) => Ok(one),
            Err(_) => Err(self.source.error(&row.name, Problem::CaseNeedsOneAction)),
        }
    }

    fn address(&self, given: &Spanned<String>) -> Result<String, BundleError> {
        read_address(&self.source, given, "address", &Warnings::new(self.bundle.edition()))
    }

    fn payment(&self, row: &PaymentToml) -> Result<PaymentFacts, BundleError> {
        let is_canonical = self.bundle.edition().has(EditionRule::CanonicalBankAccounts);
        let read =
            |text: &str| Account::parse(text).map(|account| if is_canonical { account.canonical() } else { account });
        let account = |given| self.source.value(given, "bank account", ACCOUNT_FORM, read);
        let currency = "an ISO 4217 code such as `EUR`";
        let currency = self.source.value(&row.currency, "currency", currency, Currency::parse)?;
        let amount = Amount::from(self.units(&row.amount, currency.decimals())?);
        let transfer = CreditTransfer {
            bank_in_words: None,
            creditor_currency: None,
            end_to_end_id: String::new(),
            amount,
            creditor_name: String::new(),
            creditor: account(&row.creditor)?,
            bank: None,
            terms: PaymentTerms {
                service: row.service.clone(),
                other_services: Vec::new(),
                instrument: row.instrument.clone(),
                charge_bearer: row.charges.clone(),
                urgent: row.urgent,
            },
        };
        let block = PaymentBlock {
            id: String::new(),
            debtor_name: String::new(),
            debtor: account(&row.debtor)?,
            debtor_currency: None,
            execution_date: String::new(),
            transfers: vec![transfer],
        };
        Ok(PaymentFacts {
            message_id: String::new(),
            created: String::new(),
            initiator: String::new(),
            currency,
            total: amount,
            blocks: vec![block],
        })
    }

    fn key_shape(&self, row: &KeyToml) -> Result<KeyShape, BundleError> {
        let backing = self.source.value(&row.backing, "backing", "`threshold` or `hsm`", |s| Backing::parse(s).ok())?;
        let scheme = "the name of a scheme, such as `ecdsa-secp256k1`";
        match (backing, &row.t, &row.n, &row.home) {
            (Backing::Threshold, Some(t), Some(n), None) => {
                let threshold = Threshold::new(*t.get_ref(), *n.get_ref()).map_err(|_| {
                    let given = format!("{} of {}", t.get_ref(), n.get_ref());
                    self.source.error(
                        t,
                        Problem::Value {
                            what: "threshold",
                            given,
                            want: "t of n with 2t > n, so that signing needs a majority",
                        },
                    )
                })?;
                let scheme = self.source.value(&row.scheme, "scheme", scheme, |s| Scheme::parse(s).ok())?;
                let purpose = "`transaction`, `message` or `raw`";
                let purpose = self.source.value(&row.purpose, "purpose", purpose, |s| Purpose::parse(s).ok())?;
                Ok(KeyShape::Threshold(KeySpec { scheme, threshold, purpose }))
            }
            (Backing::Hsm, None, None, Some(home)) => {
                let scheme = self.source.value(&row.scheme, "scheme", scheme, |s| ExactHsmScheme::parse(s).ok())?;
                let home = self.source.value(home, "node name", NAME_FORM, |s| NodeName::parse(s).ok())?;
                let purpose = "`transaction`, `message`, `raw`, or `jwt` for a P-256 or RSA key";
                let spec = |s: &str| ExactHsmKeySpec::new(scheme, ExactPurpose::parse(s).ok()?, home.clone()).ok();
                Ok(KeyShape::Hsm(self.source.value(&row.purpose, "purpose", purpose, spec)?))
            }
            _ => Err(self.source.error(&row.backing, Problem::CaseKeySpec)),
        }
    }
}

/// Converts a UTC date and time to milliseconds since 1970. Returns `None` for any other kind of value.
fn parse_utc(at: &Datetime) -> Option<UnixMillis> {
    let date = at.date?;
    let time = at.time?;
    let offset = at.offset?;
    let midnight = UnixMillis::of_day(date.year.into(), date.month.into(), date.day.into())?;
    let seconds = u64::from(time.hour) * 3_600 + u64::from(time.minute) * 60 + u64::from(time.second);
    matches!(offset, toml::value::Offset::Z)
        .then(|| midnight.plus(seconds * 1_000 + u64::from(time.nanosecond / 1_000_000)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are those of `date --utc --date=... +%s`.
    #[test]
    fn parsed_timestamps_match_the_date_command() {
        for (text, ms) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("2000-02-29T00:00:00Z", Some(951_782_400_000)),
            ("2000-03-01T00:00:00Z", Some(951_868_800_000)),
            ("2024-12-31T23:59:59.001Z", Some(1_735_689_599_001)),
            ("2026-11-21T22:01:00Z", Some(1_795_298_460_000)),
            ("1969-12-31T23:59:59Z", None),
            ("2026-11-21T22:01:00+01:00", None),
            ("2026-11-21T22:01:00", None),
            ("2026-11-21", None),
        ] {
            assert_eq!(parse_utc(&text.parse().unwrap()), ms.map(UnixMillis), "{text}");
        }
    }
}
