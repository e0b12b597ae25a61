//! The protobuf form of audit log entries about token domains.

use super::{BadLogEntry, digest, key};
use crate::event::{DomainChanged, TokensUsed};
use crate::schema::{DomainChangedBody, TokensUsedBody};
use tally_domain::intent::Action;
use tally_domain::token::CardToken;

impl From<&DomainChanged> for DomainChangedBody {
    fn from(c: &DomainChanged) -> Self {
        Self {
            cause: c.cause.as_ref().map(Into::into),
            domain: c.domain.as_str().into(),
            description: c.description.clone(),
        }
    }
}

impl From<&TokensUsed> for TokensUsedBody {
    fn from(u: &TokensUsed) -> Self {
        Self {
            cause: Some((&u.cause).into()),
            action: u.action.number(),
            domain: u.domain.as_str().into(),
            purpose: u.purpose.clone(),
            form: u.form.clone(),
            tokens: u.tokens.iter().map(ToString::to_string).collect(),
            rows: u.rows,
            refused: u.refused,
            created_digest: u.created_digest.map(|digest| digest.0.to_vec()),
        }
    }
}

impl TryFrom<DomainChangedBody> for DomainChanged {
    type Error = BadLogEntry;

    fn try_from(b: DomainChangedBody) -> Result<Self, BadLogEntry> {
        Ok(Self {
            cause: b.cause.map(TryInto::try_into).transpose()?,
            domain: key(&b.domain)?,
            description: b.description,
        })
    }
}

impl TryFrom<TokensUsedBody> for TokensUsed {
    type Error = BadLogEntry;

    fn try_from(b: TokensUsedBody) -> Result<Self, BadLogEntry> {
        let tokens = b.tokens.iter().map(|token| CardToken::parse(token).map_err(|_| BadLogEntry::Field("tokens")));
        Ok(Self {
            cause: b.cause.ok_or(BadLogEntry::Field("by"))?.try_into()?,
            action: Action::from_number(b.action).ok_or(BadLogEntry::Field("action"))?,
            domain: key(&b.domain)?,
            purpose: b.purpose,
            form: b.form,
            tokens: tokens.collect::<Result<_, _>>()?,
            rows: b.rows,
            refused: b.refused,
            created_digest: b.created_digest.map(|bytes| digest("made", &bytes)).transpose()?,
        })
    }
}
