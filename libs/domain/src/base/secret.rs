//! Secret bytes: zeroed on drop, and without the traits that leak (no `Clone`, `Debug`, `Serialize`, `PartialEq`).

use zeroize::Zeroizing;

/// Whether a file has the mode and owner of a systemd 254 credential or a Kubernetes secret: owned by root, and
/// readable by the service's group. PostgreSQL accepts the same for its key file.
pub fn is_systemd_or_kubernetes_secret(mode: u32, owner: u32) -> bool {
    matches!(mode & 0o7777, 0o440 | 0o640) && owner == 0
}

/// A share, PIN or other secret as bytes. Only [`SecretBytes::expose`] reads it, so every use is easy to find.
pub struct SecretBytes(Zeroizing<Vec<u8>>);

impl SecretBytes {
    /// Takes ownership of the bytes, so that the caller keeps no copy.
    pub fn new(bytes: Vec<u8>) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// The bytes themselves.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the secret is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
