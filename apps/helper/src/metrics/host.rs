//! Checks the host name in requests for `/metrics`, to prevent DNS rebinding. In that attack, a web page resolves its
//! own name to a local or private address and reads the response as same-origin. Its requests carry that name in
//! `Host`.

use http::Request;
use http::uri::Authority;
use std::net::IpAddr;

/// The answer to requests that use another name.
pub const UNKNOWN_HOST: &str =
    "the host name is not one of this node's: use its IP address, or add the name to `hosts` under [metrics]\n";

/// Whether a request names an IP address, `localhost` or one of `names`. A request without a host is also allowed,
/// because browsers always send one.
pub fn is_allowed<B>(request: &Request<B>, names: &[String]) -> bool {
    let header = request.headers().get(http::header::HOST);
    if header.is_none() && request.uri().authority().is_none() {
        return true;
    }
    let header = || header?.to_str().ok()?.parse().ok();
    let Some(authority): Option<Authority> = request.uri().authority().cloned().or_else(header) else { return false };
    let host = authority.host().trim_end_matches('.');
    let address = host.trim_start_matches('[').trim_end_matches(']');
    address.parse::<IpAddr>().is_ok()
        || host.eq_ignore_ascii_case("localhost")
        || names.iter().any(|name| name.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_header_must_be_an_address_or_a_name_of_the_node() {
        let names = ["node-1".to_owned(), "node-1.internal".to_owned()];
        let accepts = |host: &str| is_allowed(&Request::get("/metrics").header("host", host).body(()).unwrap(), &names);
        for ours in ["127.0.0.1:9464", "10.0.0.1", "[::1]:9464", "LocalHost:9464", "node-1", "Node-1.internal.:9464"] {
            assert!(accepts(ours), "{ours}");
        }
        for other in ["evil.example:9464", "localhost.evil.example", "127.0.0.1.evil.example", "node-2", "", "a b"] {
            assert!(!accepts(other), "{other}");
        }
        assert!(is_allowed(&Request::get("/metrics").body(()).unwrap(), &names));
        // The host in the request line takes precedence over the header.
        let both = Request::get("http://evil.example/metrics").header("host", "127.0.0.1").body(()).unwrap();
        assert!(!is_allowed(&both, &names));
    }
}
