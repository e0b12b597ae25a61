//! Whether the token domain keeps whose a card is. A dry run asks for the domain; an import learns it from the first answers.

use super::columns::option;
use super::rows::Reading;
use super::survey::Survey;
use crate::output::Usage;
use crate::profile::ProfileArg;
use tally_client::{ClientError, Exit};
use tally_domain::KeyName;
use tally_domain::token::Reuse;

/// What a dry run learns of the domain.
pub struct Asked {
    /// For people.
    pub told: String,
    /// Whether a node has said what the domain keeps.
    pub is_checked: bool,
}

impl Asked {
    fn not_checked(domain: &KeyName, why: &dyn std::fmt::Display) -> Self {
        Self { told: format!("{domain} was not checked: {why}"), is_checked: false }
    }
}

/// Asks for the domain. A dry run also works where there is no profile, and while no node answers.
///
/// # Errors
/// [`Usage`] if the domain does not keep the subjects of the file, and [`ClientError`] if a node refuses to tell of it.
pub async fn ask(domain: &KeyName, profile: &ProfileArg, survey: &Survey) -> anyhow::Result<Asked> {
    let client = match profile.client() {
        Ok(client) => client,
        Err(error) => return Ok(Asked::not_checked(domain, &error)),
    };
    match client.domain(domain).await {
        // Only its home knows what it keeps.
        Ok(told) if told.reuse.is_empty() => {
            Ok(Asked::not_checked(domain, &format!("its home, {}, does not answer", told.home)))
        }
        Ok(told) if told.reuse == Reuse::PerDomain.as_str() && survey.found.has_subjects() => {
            Err(keeps_no_subject(&survey.reading).into())
        }
        Ok(told) => Ok(Asked { told: format!("{domain}, {}", told.state), is_checked: true }),
        Err(error @ ClientError::Refused(_)) if error.exit() != Exit::Unavailable => Err(error.into()),
        Err(error) => Ok(Asked::not_checked(domain, &error)),
    }
}

/// Why a file with subjects is refused, and how it is imported all the same.
pub fn keeps_no_subject(reading: &Reading) -> Usage {
    let (name, place) = reading.subject();
    Usage(format!(
        "the token domain does not keep whose a card is, because it gives a card the same token whoever's it is: give the same \
         command with {}, or use a domain that reuses tokens per subject",
        option("ignore", name, place)
    ))
}
