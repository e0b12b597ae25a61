//! Parses the terms of an ISO 20022 payment: service level, local instrument, priority and charge bearer. They are set
//! either on one transfer, or on the *block* (`PmtInf`) that contains it.

use super::fault::{BadPayment, Fault};
use super::fields::Fields;
use super::pain001::Version;
use super::tree::Element;
use super::value;
use tally_domain::facts::PaymentTerms;
use tally_domain::phrase;

/// Who bears the charges (`ChargeBearerType1Code`).
const CHARGES: [&str; 4] = ["CRED", "DEBT", "SHAR", "SLEV"];

/// Longest code of a service level (`ExternalServiceLevel1Code`).
const SERVICE_MAX_CHARS: usize = 4;

/// Maximum number of service levels. Banks use two. The policy evaluates no more than this, and each transfer of a
/// block gets a copy.
pub(super) const SERVICES_MAX: usize = 16;

/// Longest code of a local instrument (`ExternalLocalInstrument1Code`).
const INSTRUMENT_MAX_CHARS: usize = 35;

/// The payment terms of a block or a transfer. Each part may be set on only one of the two (ISO 20022 message rules
/// `PaymentTypeInformation` and `ChargeBearer`).
pub(super) struct Terms {
    kind: Option<(PaymentType, usize)>,
    charges: Option<(String, usize)>,
}

#[derive(Clone, Default)]
struct PaymentType {
    service: String,
    other_services: Vec<String>,
    instrument: String,
    urgent: bool,
}

impl Terms {
    pub(super) fn read(fields: &mut Fields<'_>, version: Version) -> Result<Self, BadPayment> {
        let kind = fields.optional("PmtTpInf")?.map(|e| (e.line, e));
        let kind = kind.map(|(line, element)| Ok((PaymentType::read(element, version)?, line))).transpose()?;
        let bearer = |e: &Element<'_>| {
            value::one_of(e, &CHARGES, phrase!("payment.charges", "`DEBT`, `CRED`, `SHAR` or `SLEV`"))
        };
        let charges = fields.optional("ChrgBr")?.map(|e| Ok((bearer(&e)?, e.line))).transpose()?;
        Ok(Self { kind, charges })
    }

    /// Combines a transfer's own terms with those inherited from its block.
    pub(super) fn inherit_from(self, block: &Self) -> Result<PaymentTerms, BadPayment> {
        let PaymentType { service, other_services, instrument, urgent } =
            own_or_inherited("PmtTpInf", self.kind, &block.kind)?;
        let charges = own_or_inherited("ChrgBr", self.charges, &block.charges)?;
        Ok(PaymentTerms { service, other_services, instrument, charge_bearer: charges, urgent })
    }
}

fn own_or_inherited<T: Clone + Default>(
    element: &'static str,
    own: Option<(T, usize)>,
    block: &Option<(T, usize)>,
) -> Result<T, BadPayment> {
    match (own, block) {
        (Some((_, line)), Some(_)) => Err(Fault::SetAtBothLevels { element }.at(line)),
        (Some((own, _)), None) => Ok(own),
        (None, block) => Ok(block.clone().map(|(inherited, _)| inherited).unwrap_or_default()),
    }
}

impl PaymentType {
    fn read(element: Element<'_>, version: Version) -> Result<Self, BadPayment> {
        Fields::read(element, |kind| {
            let priority = kind.optional("InstrPrty")?;
            let priority = priority
                .map(|e| value::one_of(&e, &["HIGH", "NORM"], phrase!("payment.priority", "`HIGH` or `NORM`")))
                .transpose()?;
            let services = match version {
                Version::V03 => kind.optional("SvcLvl")?.into_iter().collect(),
                Version::V09OrV11 => kind.zero_or_more("SvcLvl"),
            };
            let services = services.into_iter().map(|e| read_code_choice(e, SERVICE_MAX_CHARS));
            let mut services = services.collect::<Result<Vec<_>, _>>()?;
            // Drop tracking-only service levels (SWIFT gpi) if there is another service level, such as `SEPA`.
            services.sort_by_key(|service| is_tracking(service));
            services.dedup();
            let non_tracking_count = services.iter().filter(|service| !is_tracking(service)).count();
            services.truncate(non_tracking_count.max(1));
            if services.len() > SERVICES_MAX {
                return Err(kind.fault(Fault::TooManyServices));
            }
            let mut services = services.into_iter();
            let service = services.next().unwrap_or_default();
            let instrument =
                kind.optional("LclInstrm")?.map(|e| read_code_choice(e, INSTRUMENT_MAX_CHARS)).transpose()?;
            kind.skip_informational(&["CtgyPurp"])?;
            Ok(Self {
                service,
                other_services: services.collect(),
                instrument: instrument.unwrap_or_default(),
                urgent: priority.as_deref() == Some("HIGH"),
            })
        })
    }
}

/// `G001` to `G009`: SWIFT's gpi (`ExternalServiceLevel1Code`).
fn is_tracking(service: &str) -> bool {
    service.strip_prefix("G00").is_some_and(|digit| digit.len() == 1)
}

/// A code of the standard, or one that the bank has agreed with its customer, with `Prtry:` before it.
fn read_code_choice(element: Element<'_>, max: usize) -> Result<String, BadPayment> {
    Fields::read(element, |choice| match choice.optional("Prtry")? {
        Some(proprietary) => Ok(format!("Prtry:{}", value::id(&proprietary)?)),
        None => value::code(&choice.required("Cd")?, max),
    })
}
