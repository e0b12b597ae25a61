//! Asks every node of a profile, for commands that must not take one node's view for the truth.

use futures_util::future::join_all;
use std::collections::BTreeSet;
use tally_client::{Client, ClientError};

pub struct Answer<T> {
    /// The endpoint, as the profile writes it.
    pub endpoint: String,
    /// A client that calls only this endpoint.
    pub node: Client,
    /// The answer, or why there is none.
    pub result: Result<T, ClientError>,
}

/// Each endpoint with its index. One that the profile lists twice counts once.
pub fn endpoints(client: &Client) -> Vec<(usize, &str)> {
    let mut seen = BTreeSet::new();
    client.endpoints().enumerate().filter(|(_, endpoint)| seen.insert(*endpoint)).collect()
}

/// Makes one call to each endpoint at the same time, and waits for each until the call's deadline.
pub async fn ask<T, Call>(client: &Client, call: impl Fn(Client) -> Call) -> Vec<Answer<T>>
where
    Call: Future<Output = Result<T, ClientError>>,
{
    ask_through(client, |index| client.pinned(index), call).await
}

/// As [`ask`], but gives up on a node within a second if it hangs while another answers.
pub async fn ask_urgently<T, Call>(client: &Client, call: impl Fn(Client) -> Call) -> Vec<Answer<T>>
where
    Call: Future<Output = Result<T, ClientError>>,
{
    ask_through(client, |index| Some(client.only(index)?.once()), call).await
}

async fn ask_through<T, Call>(
    client: &Client,
    caller: impl Fn(usize) -> Option<Client>,
    call: impl Fn(Client) -> Call,
) -> Vec<Answer<T>>
where
    Call: Future<Output = Result<T, ClientError>>,
{
    let mut answers = Vec::new();
    for (index, endpoint) in endpoints(client) {
        let Some((node, caller)) = client.pinned(index).zip(caller(index)) else { continue };
        let result = call(caller);
        answers.push(async move { Answer { endpoint: endpoint.to_owned(), node, result: result.await } });
    }
    join_all(answers).await
}
