//! Recognizes modules that record the calls passing through them, the PIN included (S-4.5).
//!
//! A module is an HSM vendor's PKCS#11 library.

use crate::fault::config_error;
use std::path::Path;
use tally_ports::hsm::HsmError;

/// The file name of OpenSC's `pkcs11-spy`.
const SPY_FILE_NAME: &str = "pkcs11-spy";

/// The variable that tells `pkcs11-spy` which module is behind it. `pkcs11-spy` passes `C_GetInfo` on to that module,
/// so if its file is renamed, only this text in the file gives it away.
const VARIABLE: &[u8] = b"PKCS11SPY";

/// Whether the file has the name of such a module.
pub fn has_spy_name(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().to_ascii_lowercase().contains(SPY_FILE_NAME))
}

/// Whether the file contains `VARIABLE`. A file that cannot be read cannot be loaded either.
pub fn has_spy_marker(path: &Path) -> bool {
    use std::io::Read as _;
    /// A spy only forwards calls, so it is far smaller than this. A wrong path may name a file of any size.
    const SEARCHED_MAX_BYTES: u64 = 64 * 1024 * 1024;
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(SEARCHED_MAX_BYTES).read_to_end(&mut bytes));
    read.is_ok() && bytes.windows(VARIABLE.len()).any(|part| part == VARIABLE)
}

/// Whether a module describes itself as a spy.
pub fn reports_as_spy(manufacturer: &str, description: &str) -> bool {
    let word = |text: &str| text.to_ascii_lowercase().split(|c: char| !c.is_alphanumeric()).any(|word| word == "spy");
    word(manufacturer) || word(description)
}

pub fn spy_module_error(path: &Path) -> HsmError {
    config_error(format!(
        "the module `{}` logs the data that passes through it, including the PIN, so it is refused in production \
         mode",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s_4_5_spy_module_is_detected_by_name_and_by_its_reported_info() {
        for name in ["/usr/lib/pkcs11-spy.so", "pkcs11-spy.so.0", "/opt/PKCS11-SPY.SO"] {
            assert!(has_spy_name(Path::new(name)), "{name}");
        }
        assert!(!has_spy_name(Path::new("/usr/lib/pkcs11-spy/libsofthsm2.so")));
        assert!(reports_as_spy("OpenSC Project", "PKCS#11 Spy"));
        assert!(!reports_as_spy("Spyrus", "PKCS#11 module"));
    }
}
