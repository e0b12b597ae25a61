//! PIN sources (S-4.5): a private file, an open descriptor or a systemd credential. The PIN never comes from an
//! argument or an environment variable, which other processes on the machine may see. A file also counts as private if
//! root owns it and its mode is 0440, which is how systemd and Kubernetes provide secrets (`is_managed_credential`).

use crate::fault::config_error;
use serde::{Deserialize, Serialize};
use std::fs::{File, Metadata};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use tally_domain::SecretBytes;
use tally_domain::secret::is_systemd_or_kubernetes_secret;
use tally_ports::hsm::HsmError;

/// Longest PIN. PKCS#11 PINs are far shorter; this keeps a wrong path from being read whole.
const PIN_MAX_BYTES: usize = 256;

/// The first descriptor that is not standard input, output or error.
const DESCRIPTOR_MIN: u32 = 3;

/// The environment variable that names the directory of a systemd service's credentials.
const CREDENTIALS_DIR_ENV: &str = "CREDENTIALS_DIRECTORY";

/// Modes of a file that only its owner can read.
const PRIVATE_FILE_MODES: [u32; 2] = [0o400, 0o600];

/// Modes of a systemd credential. systemd grants the service's user access through an ACL, whose mask appears as the
/// group bits.
const CREDENTIAL_FILE_MODES: [u32; 3] = [0o400, 0o600, 0o440];

/// Where a PIN comes from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PinSource {
    /// A private file: see [`read_pin_file`].
    File(PathBuf),
    /// A descriptor that the parent process has left open. It can be read only once, unless it refers to a regular
    /// file.
    Descriptor(u32),
    /// A named credential, from `LoadCredential=` or `LoadCredentialEncrypted=` in the systemd unit.
    Credential(String),
}

impl PinSource {
    /// Reads the PIN: one line.
    ///
    /// # Errors
    /// [`HsmError::Configuration`] when it cannot be read, is not private, or is not exactly one line.
    pub fn read(&self) -> Result<SecretBytes, HsmError> {
        match self {
            Self::File(path) => read_pin_file(path),
            Self::Descriptor(number) => read_descriptor(*number),
            Self::Credential(name) => read_credential(std::env::var_os(CREDENTIALS_DIR_ENV).map(PathBuf::from), name),
        }
    }
}

impl PinSource {
    /// Refuses a descriptor that can be read only once: if the module's process has to be started again, it reads the
    /// PIN again.
    pub(crate) fn ensure_rereadable(&self) -> Result<(), HsmError> {
        let Self::Descriptor(number) = self else { return Ok(()) };
        let source = format!("the PIN's descriptor {number}");
        let metadata = std::fs::metadata(format!("/proc/self/fd/{number}")).map_err(|e| read_error(&source, &e))?;
        if metadata.is_file() {
            return Ok(());
        }
        Err(pin_error(
            &source,
            "is not a regular file, so it can be read only once: use a file, because the module's process reads the \
             PIN again when it restarts (or set `isolation = \"thread\"` under [hsm])",
        ))
    }
}

/// Reads a PIN from a private file. Its mode must be 0400 or 0600, or else 0440 with root as its owner.
///
/// # Errors
/// [`HsmError::Configuration`] when the file cannot be read, is not private, or is not exactly one line.
pub fn read_pin_file(path: &Path) -> Result<SecretBytes, HsmError> {
    let source = format!("the PIN file `{}`", path.display());
    read_private_line(path, &source, &PRIVATE_FILE_MODES)
}

fn read_descriptor(number: u32) -> Result<SecretBytes, HsmError> {
    let source = format!("the PIN's descriptor {number}");
    if number < DESCRIPTOR_MIN {
        return Err(pin_error(&source, "is standard input, output or error: use another descriptor"));
    }
    let file = File::open(format!("/proc/self/fd/{number}")).map_err(|e| read_error(&source, &e))?;
    read_single_line(file, &source)
}

fn read_credential(directory: Option<PathBuf>, name: &str) -> Result<SecretBytes, HsmError> {
    let source = format!("the PIN's credential `{name}`");
    let is_plain_name = !matches!(name, "" | "." | "..") && !name.contains('/');
    if !is_plain_name {
        return Err(pin_error(&source, "is not the name of a credential: give a name, not a path"));
    }
    let Some(directory) = directory.filter(|d| d.is_absolute()) else {
        return Err(pin_error(
            &source,
            "cannot be found: CREDENTIALS_DIRECTORY is not set (systemd sets it for units that load credentials)",
        ));
    };
    read_private_line(&directory.join(name), &source, &CREDENTIAL_FILE_MODES)
}

fn read_private_line(path: &Path, source: &str, modes: &[u32]) -> Result<SecretBytes, HsmError> {
    let file = File::open(path).map_err(|e| read_error(source, &e))?;
    let metadata: Metadata = file.metadata().map_err(|e| read_error(source, &e))?;
    let mode = metadata.mode() & 0o777;
    if !metadata.is_file() || !(modes.contains(&mode) || is_systemd_or_kubernetes_secret(mode, metadata.uid())) {
        return Err(pin_error(source, &format!("has mode {mode:04o}: make it a file of mode 0400 or 0600")));
    }
    read_single_line(file, source)
}

fn read_single_line(file: File, source: &str) -> Result<SecretBytes, HsmError> {
    // Allocate the full capacity up front, because a growing vector leaves copies in freed memory.
    let mut bytes = Vec::with_capacity(2 * PIN_MAX_BYTES);
    let read = file.take(PIN_MAX_BYTES as u64 + 1).read_to_end(&mut bytes);
    let bytes = SecretBytes::new(bytes);
    read.map_err(|e| read_error(source, &e))?;
    let pin = bytes.expose().strip_suffix(b"\n").unwrap_or(bytes.expose());
    if bytes.len() > PIN_MAX_BYTES {
        Err(pin_error(source, "is too long for a PIN"))
    } else if pin.is_empty() {
        Err(pin_error(source, "is empty"))
    } else if pin.iter().any(u8::is_ascii_control) {
        Err(pin_error(source, "has more than one line"))
    } else {
        Ok(SecretBytes::new(pin.to_vec()))
    }
}

fn pin_error(source: &str, reason: &str) -> HsmError {
    config_error(format!("{source} {reason}"))
}

fn read_error(source: &str, e: &std::io::Error) -> HsmError {
    pin_error(source, &format!("cannot be read: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn s_4_5_credential_must_be_a_private_file_in_the_systemd_directory() {
        let dir = tempfile::tempdir().unwrap();
        let read = |directory: Option<&Path>, name: &str| {
            read_credential(directory.map(Into::into), name).map(|pin| pin.expose().to_vec()).map_err(|e| e.to_string())
        };
        for mode in [0o400, 0o440] {
            let path = dir.path().join(format!("pin-{mode:o}"));
            std::fs::write(&path, "1234\n").unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(read(Some(dir.path()), &format!("pin-{mode:o}")).unwrap(), b"1234");
        }
        let world_readable = dir.path().join("open");
        std::fs::write(&world_readable, "1234\n").unwrap();
        std::fs::set_permissions(&world_readable, std::fs::Permissions::from_mode(0o444)).unwrap();
        assert!(read(Some(dir.path()), "open").unwrap_err().contains("has mode 0444"));
        for name in ["", ".", "..", "../pin-400", "/etc/hostname", "a/b"] {
            assert!(read(Some(dir.path()), name).unwrap_err().contains("not the name of a credential"), "{name}");
        }
        assert!(read(Some(dir.path()), "none").unwrap_err().contains("cannot be read"));
        for directory in [None, Some(Path::new("relative"))] {
            assert!(read(directory, "pin").unwrap_err().contains("CREDENTIALS_DIRECTORY is not set"));
        }
    }
}
