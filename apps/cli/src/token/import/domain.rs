//! Checks whether the token domain stores subjects. A dry run queries the domain, while an import finds out from the
//! first responses.

use super::columns::option;
use super::rows::Reading;
use super::survey::Survey;
use crate::output::Usage;
use crate::profile::ProfileArg;
use tally_client::{ClientError, Exit};
use tally_domain::KeyName;
use tally_domain::token::Reuse;

/// The result of a dry run's domain query.
pub struct Asked {
    /// The text to display.
    pub told: String,
    /// Whether a node reported the domain's settings.
    pub is_checked: bool,
}

impl Asked {
    fn not_checked(domain: &KeyName, why: &dyn std::fmt::Display) -> Self {
        Self { told: format!("{domain} was not checked: {why}"), is_checked: false }
    }
}

/// Queries the domain. A dry run also works without a profile, or while no node responds.
///
/// # Errors
/// [`Usage`] if the file has subjects and the domain does not store them. [`ClientError`] if a node refuses the query.
pub async fn ask(domain: &KeyName, profile: &ProfileArg, survey: &Survey) -> anyhow::Result<Asked> {
    let client = match profile.client() {
        Ok(client) => client,
        Err(error) => return Ok(Asked::not_checked(domain, &error)),
    };
    match client.domain(domain).await {
        // Only the home node knows the domain's settings.
        Ok(told) if told.reuse.is_empty() => {
            Ok(Asked::not_checked(domain, &format!("its home node, {}, does not respond", told.home)))
        }
        Ok(told) if told.reuse == Reuse::PerDomain.as_str() && survey.found.has_subjects() => {
            Err(keeps_no_subject(&survey.reading).into())
        }
        Ok(told) => Ok(Asked { told: format!("{domain}, {}", told.state), is_checked: true }),
        Err(error @ ClientError::Refused(_)) if error.exit() != Exit::Unavailable => Err(error.into()),
        Err(error) => Ok(Asked::not_checked(domain, &error)),
    }
}

/// Builds the error for subjects that the domain does not store, with the ways to import the file anyway.
pub fn keeps_no_subject(reading: &Reading) -> Usage {
    let (name, place) = reading.subject();
    Usage(format!(
        "the token domain does not store subjects, because a card gets the same card token regardless of the cardholder: run the same \
         command with {}, or use a domain that reuses tokens per subject",
        option("ignore", name, place)
    ))
}
