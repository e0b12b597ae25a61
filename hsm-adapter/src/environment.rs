//! Selects the environment variables that a module's process inherits from the node: those that modules, and the
//! libraries under them, are documented to read. The others stay with the node, because they may hold secrets.
//!
//! A module is an HSM vendor's PKCS#11 library.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

/// Variables that any program may need: to find libraries and the user's files, for time zone and language, and for
/// network proxies. `CREDENTIALS_DIRECTORY` is where systemd has put the PIN.
const COMMON_VARIABLES: [&str; 17] = [
    "CREDENTIALS_DIRECTORY",
    "HOME",
    "HTTPS_PROXY",
    "LANG",
    "LOGNAME",
    "NO_PROXY",
    "PATH",
    "RUST_BACKTRACE",
    "SSL_CERT_DIR",
    "SSL_CERT_FILE",
    "TMPDIR",
    "TZ",
    "USER",
    "XDG_CONFIG_HOME",
    "XDG_RUNTIME_DIR",
    "https_proxy",
    "no_proxy",
];

/// Prefixes of the variables that vendors document: the loader and locales; Entrust nShield; Thales Luna and
/// ProtectServer; Utimaco; IBM openCryptoki; Kryoptic; OpenSC; Google Cloud, whose module signs in as its library does.
const VENDOR_PREFIXES: [&str; 13] = [
    "LD_",
    "LC_",
    "CKNFAST_",
    "NFAST_",
    "ChrystokiConfigurationPath",
    "ET_",
    "CS_",
    "OCK_",
    "PKCS_APP_STORE",
    "KRYOPTIC_",
    "OPENSC_",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "CLOUDSDK_CONFIG",
];

/// Substrings that mark HSM variables of any vendor, such as `SOFTHSM2_CONF`, `YUBIHSM_PKCS11_CONF`,
/// `P11NETHSM_CONFIG_FILE`, `TPM2_PKCS11_STORE` and `OPENCRYPTOKI_TRACE_LEVEL`.
const HSM_SUBSTRINGS: [&str; 4] = ["PKCS11", "P11", "HSM", "CRYPTOKI"];

fn is_needed(name: &OsStr) -> bool {
    let Some(name) = name.to_str() else { return false };
    COMMON_VARIABLES.contains(&name)
        || VENDOR_PREFIXES.iter().any(|start| name.starts_with(start))
        || HSM_SUBSTRINGS.iter().any(|part| name.to_ascii_uppercase().contains(part))
}

/// Builds the environment of a module's process from the `inherited` variables that it needs and the `configured` ones.
/// Configured values take precedence.
pub fn for_module(
    inherited: impl Iterator<Item = (OsString, OsString)>,
    configured: &BTreeMap<String, PathBuf>,
) -> BTreeMap<OsString, OsString> {
    let configured = configured.iter().map(|(name, value)| (name.into(), value.into()));
    inherited.filter(|(name, _)| is_needed(name)).chain(configured).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_receives_only_vendor_documented_and_configured_variables() {
        let inherited = [
            ("HOME", "/home/tally"),
            ("SOFTHSM2_CONF", "/inherited"),
            ("CKNFAST_LOADSHARING", "1"),
            ("ChrystokiConfigurationPath", "/etc/luna"),
            ("YUBIHSM_PKCS11_CONF", "/etc/yubihsm.conf"),
            ("DATABASE_PASSWORD", "secret"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
        ];
        let configured = BTreeMap::from([("SOFTHSM2_CONF".to_owned(), PathBuf::from("/configured"))]);
        let environment =
            for_module(inherited.into_iter().map(|(name, value)| (name.into(), value.into())), &configured);
        let names: Vec<_> = environment.keys().filter_map(|name| name.to_str()).collect();
        let expected =
            ["CKNFAST_LOADSHARING", "ChrystokiConfigurationPath", "HOME", "SOFTHSM2_CONF", "YUBIHSM_PKCS11_CONF"];
        assert_eq!(names, expected);
        assert_eq!(environment[OsStr::new("SOFTHSM2_CONF")], "/configured");
    }
}
