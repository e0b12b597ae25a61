//! One use of a key: a whole call, or an item of a batch.

use super::Reply;
use super::params::Params;
use super::sign::{self, Signature, SigningInput, SigningOptions};
use super::wrap::{self, KekCall};
use crate::Agent;
use crate::config::VersionNumber;
use crate::problem::Problem;
use serde_json::json;
use std::time::Duration;
use tally_domain::KeyName;

/// What all items of a batch have in common.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Sign(SigningOptions, Option<VersionNumber>),
    Verify(SigningOptions),
    Encrypt,
    Decrypt,
    Rewrap,
    DataKey { plaintext: bool },
}

pub(super) enum Operation {
    Sign(SigningInput, Option<VersionNumber>),
    Verify(SigningInput, Signature),
    Kek(KekCall),
}

impl Operation {
    pub(super) fn parse(kind: Kind, mut params: Params) -> Result<Self, Problem> {
        let operation = match kind {
            Kind::Sign(options, version) => Self::Sign(SigningInput::parse(options, &mut params)?, version),
            Kind::Verify(options) => {
                Self::Verify(SigningInput::parse(options, &mut params)?, Signature::parse(options, &mut params)?)
            }
            Kind::Encrypt => Self::Kek(KekCall::encrypt(&mut params)?),
            Kind::Decrypt => Self::Kek(KekCall::decrypt(&mut params)?),
            Kind::Rewrap => Self::Kek(KekCall::rewrap(&mut params)?),
            Kind::DataKey { plaintext } => Self::Kek(KekCall::data_key(plaintext, &mut params)?),
        };
        // Callers pass a whole result back. Its signature or ciphertext names the version.
        if matches!(kind, Kind::Verify(_) | Kind::Decrypt) {
            params.ignore(&["key_version"]);
        }
        params.finish()?;
        Ok(operation)
    }

    /// `wait` is the time for approvers.
    pub(super) async fn run(self, agent: &Agent, name: &KeyName, wait: Duration) -> Result<Reply, Problem> {
        match self {
            Self::Sign(input, version) => sign::sign(agent, name, version, &input, wait).await,
            Self::Verify(input, signature) => {
                let valid = sign::verify(agent, name, &input, &signature).await?;
                Ok(Reply { request_id: None, data: json!({ "valid": valid }) })
            }
            Self::Kek(call) => wrap::run(agent, name, call).await,
        }
    }
}
