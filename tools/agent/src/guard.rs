//! The checks that a call must pass before its body is read.

use crate::config::Config;
use crate::problem::Problem;
use http::header::{AUTHORIZATION, HOST, ORIGIN};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, StatusCode, Version};
use std::net::IpAddr;
use std::path::PathBuf;
use tally_domain::Digest;
use tally_reload::Watched;
use tally_service::secrets;

/// No DNS server decides what these names mean, so a web page cannot rebind them to the agent.
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

/// How a caller has connected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    /// The Unix socket, whose file mode admits only the agent's own user.
    Socket,
    /// TCP, which every local user and every web page can reach.
    Network,
}

/// Whether a path needs the access token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Public,
    Private,
}

pub(crate) struct Guard {
    pub(crate) token: Option<Watched<Digest>>,
    /// The token that callers are leaving.
    pub(crate) previous_token: Option<Watched<Digest>>,
    hosts: Vec<String>,
}

impl Guard {
    pub(crate) fn new(config: &Config) -> anyhow::Result<Self> {
        let own = config.listen.map(|address| address.ip()).filter(|ip| !ip.is_unspecified()).map(|ip| match ip {
            IpAddr::V4(ip) => ip.to_string(),
            IpAddr::V6(ip) => format!("[{ip}]"),
        });
        let hosts = LOOPBACK_HOSTS.map(String::from).into_iter().chain(own).chain(config.hosts.clone()).collect();
        let watch = |file: &Option<PathBuf>| file.as_deref().map(secrets::access_token).transpose();
        Ok(Self { token: watch(&config.token_file)?, previous_token: watch(&config.previous_token_file)?, hosts })
    }

    pub(crate) fn admit(&self, head: &Parts, transport: Transport, access: Access) -> Result<(), Problem> {
        if transport == Transport::Network && !self.is_own_host(head) {
            let detail = "The Host header does not name this agent. Add the name to `hosts` in its configuration.";
            return Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, "WRONG_HOST", detail));
        }
        if access == Access::Public {
            return Ok(());
        }
        if head.headers.contains_key(ORIGIN) {
            let detail = "The agent does not serve web pages. Call it from a server, without an Origin header.";
            return Err(Problem::new(StatusCode::FORBIDDEN, "BROWSER_ORIGIN", detail));
        }
        if transport == Transport::Network && !self.has_token(&head.headers) {
            let detail = "The access token is missing or wrong. Send the content of the agent's `token_file` once, as \
                 `Authorization: Bearer TOKEN` or `X-Vault-Token: TOKEN`.";
            return Err(Problem::new(StatusCode::UNAUTHORIZED, "ACCESS_TOKEN", detail));
        }
        Ok(())
    }

    /// The port is ignored, because a container's port is often published under another number.
    fn is_own_host(&self, head: &Parts) -> bool {
        let is_own = |authority: &Authority| {
            !authority.as_str().contains('@') && self.hosts.iter().any(|own| own.eq_ignore_ascii_case(authority.host()))
        };
        let mut headers = head.headers.get_all(HOST).iter();
        let host = match headers.next() {
            Some(value) => Authority::try_from(value.as_bytes()).ok(),
            None => head.uri.authority().filter(|_| head.version == Version::HTTP_2).cloned(),
        };
        host.as_ref().is_some_and(is_own) && headers.next().is_none() && head.uri.authority().is_none_or(is_own)
    }

    /// Every credential of the call must be right, so that one call cannot test several guesses.
    fn has_token(&self, headers: &HeaderMap) -> bool {
        let accepted: Vec<_> = self.token.iter().chain(&self.previous_token).map(Watched::get).collect();
        let is_accepted = |token| accepted.iter().any(|expected| secrets::is_token(token, expected));
        let bearer = headers.get_all(AUTHORIZATION).iter().map(|value| secrets::bearer(value.as_bytes()));
        let vault = headers.get_all("x-vault-token").iter().map(|value| Some(value.as_bytes()));
        let mut given = bearer.chain(vault).peekable();
        given.peek().is_some() && given.all(|token| token.is_some_and(is_accepted))
    }
}
