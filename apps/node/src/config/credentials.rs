//! Secrets that systemd passes to the service (`LoadCredential=` in deploy/systemd/tallyd.service). They replace the
//! files named in node.toml, which can then be readable by root only. One configuration thus serves both the service
//! and commands run as root.

use super::Config;
use std::path::Path;

const PIN: &str = "tally.pin";
const TLS_KEY: &str = "tally.tls-key";

pub(super) fn apply(config: &mut Config, directory: &Path) {
    if directory.join(PIN).exists() {
        config.hsm.pin_file = None;
        config.hsm.pin_fd = None;
        config.hsm.pin_credential = Some(PIN.into());
    }
    if directory.join(TLS_KEY).exists() {
        config.tls.key = directory.join(TLS_KEY);
    }
}
