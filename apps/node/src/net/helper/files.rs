//! Reads configured files for a helper, which cannot open them itself.

use crate::config::{self, Config};
use crate::net::tls::is_private;
use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tally_channel::FileContent;
use tally_channel::process::ReadFile;
use tally_domain::Refusal;
use tally_hsm_adapter::PinSource;
use tally_sandbox::Profile;
use zeroize::Zeroizing;

#[derive(Clone)]
pub struct NamedFile {
    pub path: PathBuf,
    /// Whether only its owner may be able to read it.
    pub is_secret: bool,
}

pub(super) struct Files {
    /// The files that the helper may read, by purpose.
    pub allowed: Mutex<BTreeMap<&'static str, Vec<NamedFile>>>,
    /// The files with the PINs and the node's TLS key.
    forbidden: Vec<PathBuf>,
    /// Further paths that no helper may open itself.
    hidden: Vec<PathBuf>,
}

impl Files {
    pub(super) fn new(config: &Config) -> Self {
        let pins = config.hsm.standby.iter().map(config::Standby::pin).chain([config.hsm.pin()]);
        let forbidden = pins.flatten().filter_map(pin_path).chain([config.tls.key.clone()]).collect();
        let console_key = config.console.iter().filter_map(|console| console.key.clone());
        Self { allowed: Mutex::default(), forbidden, hidden: console_key.chain([config.data_dir.clone()]).collect() }
    }

    /// Fails if the sandbox would not protect the node's secrets, as when `SSL_CERT_DIR` names their folder.
    pub(super) fn check_hidden_from(&self, profile: Profile) -> anyhow::Result<()> {
        for path in self.forbidden.iter().chain(&self.hidden) {
            ensure!(!profile.can_read(path), "move {} away from libraries and CA certificates", path.display());
        }
        Ok(())
    }

    fn read(&self, path: &Path) -> anyhow::Result<FileContent> {
        let named =
            self.allowed.lock().values().flatten().filter(|one| one.path == path).map(|one| one.is_secret).max();
        let is_secret = named.context("the configuration does not name this file for this process")?;
        if is_secret {
            let name = path.display();
            let file = path.metadata().with_context(|| format!("check the path {name}"))?;
            ensure!(
                is_private(file.mode(), file.uid()),
                "{name} holds a secret but others can read it; run: chmod 0400 {name}"
            );
        }
        self.read_unless_withheld(path)?.with_context(|| {
            format!(
                "{} holds the node's own TLS key or the HSM's PIN, which helper processes cannot read; use a separate \
                 certificate and key, or another secret",
                path.display()
            )
        })
    }

    pub(super) fn read_unless_withheld(&self, path: &Path) -> anyhow::Result<Option<FileContent>> {
        let content = Zeroizing::new(config::file::read(path)?);
        // A pipe would block, or lose its PIN.
        for own in self.forbidden.iter().filter(|own| own.is_file()) {
            let secret = match std::fs::read(own) {
                // In `--check-config`, another check reports this.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => continue,
                result => Zeroizing::new(result?),
            };
            if reveals(&content, &secret) {
                return Ok(None);
            }
        }
        Ok(Some(FileContent(content)))
    }
}

pub(super) fn serve(files: &Arc<Files>, call: ReadFile) -> Result<FileContent, Refusal> {
    files.read(call.0.as_ref()).map_err(|error| Refusal::malformed("file").with("detail", format!("{error:#}")))
}

fn pin_path(source: PinSource) -> Option<PathBuf> {
    match source {
        PinSource::File(path) => Some(path),
        PinSource::Descriptor(number) => Some(format!("/proc/self/fd/{number}").into()),
        PinSource::Credential(name) => Some(Path::new(&std::env::var_os("CREDENTIALS_DIRECTORY")?).join(name)),
    }
}

/// Whether `content` is a copy of `secret`, or has the same private key among its PEM sections, in any encoding.
fn reveals(content: &[u8], secret: &[u8]) -> bool {
    let own = public_keys(secret);
    content.trim_ascii() == secret.trim_ascii() || public_keys(content).iter().any(|key| own.contains(key))
}

fn public_keys(pem: &[u8]) -> Vec<Vec<u8>> {
    let private = PrivateKeyDer::pem_slice_iter(pem).flatten().map(Zeroizing::new);
    private.filter_map(|key| Some(any_supported_type(&key).ok()?.public_key()?.to_vec())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn the_pin_and_the_tls_key_are_withheld_under_any_name() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name| dir.path().join(name);
        let [own, other] = [(); 2].map(|()| rcgen::KeyPair::generate().unwrap().serialize_pem());
        let combined = format!("{other}a comment\n{own}");
        for (name, text) in [("pin", "1234\n"), ("copy", "1234"), ("key", &own), ("both", &combined), ("other", &other)]
        {
            fs::write(path(name), text).unwrap();
        }
        std::os::unix::fs::symlink(path("key"), path("link")).unwrap();
        let converted =
            std::process::Command::new("openssl").args(["ec", "-in", "key", "-out", "sec1"]).current_dir(&dir).output();
        assert!(converted.unwrap().status.success());
        let files = Files { allowed: Mutex::default(), forbidden: vec![path("pin"), path("key")], hidden: Vec::new() };
        for name in ["pin", "copy", "key", "both", "link", "sec1", "other"] {
            let error = || files.read(&path(name)).err().map(|error| error.to_string());
            assert!(error().unwrap().contains("does not name"));
            files.allowed.lock().insert("test", vec![NamedFile { path: path(name), is_secret: false }]);
            assert_eq!(error().map(|text| text.contains("own TLS key")), (name != "other").then_some(true), "{name}");
        }
    }
}
