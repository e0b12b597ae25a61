//! Passes a gRPC call to the handler of the same call in the JSON API.

use super::body::required;
use super::call::IdempotencyKey;
use super::message::{self, Arguments};
use super::sign::Content;
use super::{Operation, Outcome, lookup, submit};
use crate::Agent;
use crate::problem::Problem;
use hyper::body::Bytes;
use prost_reflect::{DynamicMessage, MethodDescriptor};

pub(crate) async fn call(agent: &Agent, method: &MethodDescriptor, message: Bytes) -> Result<DynamicMessage, Problem> {
    let arguments = Arguments::decode(method.input(), message)?;
    let result = dispatch(agent, method.name(), arguments).await?;
    message::from_result(method.output(), result)
}

async fn dispatch(agent: &Agent, method: &str, mut arguments: Arguments) -> Outcome {
    let mut take = |name| required(arguments.take_text(name), name);
    let operation = match method {
        "GetKey" => {
            let name = take("key")?;
            return Box::pin(lookup::key_at(agent, &name, arguments.take_text("path").as_deref())).await;
        }
        "GetRequest" => return Box::pin(lookup::request(agent, &take("request_id")?)).await,
        "CancelRequest" => {
            let id = take("request_id")?;
            let first_attempt = arguments.into_body()?.time("first_attempt_at")?;
            return Box::pin(lookup::cancel_at(agent, &id, first_attempt)).await;
        }
        "SignDigest" => Operation::Sign(Content::Digest),
        "SignMessage" => Operation::Sign(Content::Message),
        "SignPersonalMessage" => Operation::Sign(Content::PersonalMessage),
        "SignTypedData" => Operation::Sign(Content::TypedData),
        "SignEvmTransaction" => Operation::Sign(Content::EvmTransaction),
        "SignPsbt" => Operation::Sign(Content::Psbt),
        "SignSolanaTransaction" => Operation::Sign(Content::SolanaTransaction),
        "SignTronTransaction" => Operation::Sign(Content::TronTransaction),
        "SignJwt" => Operation::SignJwt,
        "GenerateDataKey" => Operation::DataKey,
        "Wrap" => Operation::Wrap,
        "Unwrap" => Operation::Unwrap,
        "Tokenize" => Operation::Tokenize,
        "Reveal" => Operation::Reveal,
        "Forward" => Operation::Forward,
        _ => return Err(Problem::agent_fault(format!("{method} has no handler"))),
    };

    let is_for_cards = matches!(operation, Operation::Tokenize | Operation::Reveal | Operation::Forward);
    let name = take(if is_for_cards { "domain" } else { "key" })?;
    let key = IdempotencyKey::given(&take("idempotency_key")?)?;
    submit(agent, &name, operation, || arguments.into_body(), &key).await
}
