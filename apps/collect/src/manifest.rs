//! The list of all served files with their hashes and headers (PCI DSS 6.4.3), and its comparison with what a
//! collector really serves (PCI DSS 11.6.1).

use crate::origin::Origin;
use crate::site::{Site, integrity};
use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tally_reload::tls;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

/// The time for one file. The files are small, so a slower collector is faulty.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Headers that change what a browser loads, stores or reports. They are differences unless the manifest has them.
/// Proxies add many other headers, which are harmless.
const RISKY_HEADERS: [&str; 9] = [
    "access-control-allow-origin",
    "content-security-policy-report-only",
    "link",
    "refresh",
    "report-to",
    "reporting-endpoints",
    "service-worker-allowed",
    "set-cookie",
    "speculation-rules",
];

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    version: String,
    /// Each script, with the reason why it is needed.
    scripts: BTreeMap<String, String>,
    files: BTreeMap<String, Entry>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    integrity: String,
    headers: BTreeMap<String, String>,
}

impl Manifest {
    pub fn of(site: &Site) -> Self {
        let scripts = [
            ("/form.js", "Checks the card's fields and sends them to the collector. It is the form's only script."),
            ("/embed.js", "Shows the form in an iframe on the shop's page. It cannot read card data."),
        ];
        let files = site.0.iter().map(|(path, file)| {
            let headers = file.headers.iter().map(|(name, value)| ((*name).into(), value.clone())).collect();
            (path.clone(), Entry { integrity: integrity(file.body.as_bytes()), headers })
        });
        Self {
            version: env!("CARGO_PKG_VERSION").into(),
            scripts: scripts.map(|(path, purpose)| (path.into(), purpose.into())).into(),
            files: files.collect(),
        }
    }

    pub fn load(path: &Path) -> anyhow::Result<Self> {
        let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let read = || -> anyhow::Result<Self> {
            let manifest: Self = serde_json::from_str(&tally_domain::text::read(&bytes)?)?;
            ensure!(!manifest.files.is_empty(), "it lists no files");
            ensure!(manifest.files.keys().all(|path| path.starts_with('/')), "a path does not start with `/`");
            Ok(manifest)
        };
        read().with_context(|| format!("{} is not the output of `tally-collect manifest`", path.display()))
    }

    /// Fetches every file, and returns a line for each difference. `ca` replaces the system's root certificates.
    pub fn differences(&self, url: &Origin, ca: Option<&Path>) -> anyhow::Result<Vec<String>> {
        let agent = agent(ca)?;
        let mut differences = Vec::new();
        for (path, entry) in &self.files {
            let address = format!("{}{path}", url.as_str());
            let failed = || format!("cannot fetch {address}");
            let (head, mut body) = agent.get(&address).call().map_err(explain).with_context(failed)?.into_parts();
            let found = entry.compare(&head, &body.read_to_vec().with_context(failed)?);
            differences.extend(found.into_iter().map(|difference| format!("{path}: {difference}")));
        }
        Ok(differences)
    }
}

fn explain(error: ureq::Error) -> anyhow::Error {
    tally_net::tls::explain_refusal(&error.to_string()).map_or_else(|| error.into(), anyhow::Error::msg)
}

impl Entry {
    fn compare(&self, head: &http::response::Parts, body: &[u8]) -> Vec<String> {
        if head.status != http::StatusCode::OK {
            return vec![format!("the status is {}", head.status)];
        }
        let mut differences = Vec::new();
        if integrity(body) != self.integrity {
            differences.push(format!("the content has the hash {}, not {}", integrity(body), self.integrity));
        }
        let unlisted = RISKY_HEADERS.into_iter().filter(|name| !self.headers.contains_key(*name));
        for name in self.headers.keys().map(String::as_str).chain(unlisted) {
            let found: Vec<_> = head.headers.get_all(name).iter().collect();
            let expected: Vec<_> = self.headers.get(name).into_iter().collect();
            if !found.iter().map(|value| value.as_bytes()).eq(expected.iter().map(|value| value.as_bytes())) {
                differences.push(format!("the header {name} is {found:?}, not {expected:?}"));
            }
        }
        differences
    }
}

fn agent(ca: Option<&Path>) -> anyhow::Result<Agent> {
    let roots = ca.map_or_else(|| Ok(rustls_native_certs::load_native_certs().certs), tls::certificates)?;
    let roots: Vec<_> = roots.iter().map(|der| Certificate::from_der(der).to_owned()).collect();
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .root_certs(RootCerts::new_with_certs(&roots));
    // `None` overrides the proxy variables of the environment.
    let config = Agent::config_builder().tls_config(tls.build()).proxy(None).max_redirects(0);
    Ok(config.http_status_as_error(false).timeout_global(Some(TIMEOUT)).build().new_agent())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_missing_repeated_and_risky_headers_are_differences() {
        let entry = Entry { integrity: integrity(b"a"), headers: [("cache-control".into(), "no-store".into())].into() };
        let count = |status: u16, headers: &[(&str, &str)], body| {
            let response = headers.iter().fold(http::Response::builder(), |r, (name, value)| r.header(*name, *value));
            entry.compare(&response.status(status).body(()).unwrap().into_parts().0, body).len()
        };
        let good = ("cache-control", "no-store");
        assert_eq!(count(200, &[good, ("via", "a proxy")], b"a"), 0);
        assert_eq!((count(200, &[good], b"b"), count(302, &[good], b"a")), (1, 1));
        for headers in [&[][..], &[("cache-control", "public")], &[good, good], &[good, ("set-cookie", "a=b")]] {
            assert_eq!(count(200, headers, b"a"), 1, "{headers:?}");
        }
    }
}
