//! A grant lets one machine decrypt specific files while the recovery key stays offline. The grant is itself a backup,
//! encrypted to a key that the machine generated. Its secret holds the plaintexts of those files' RSA ciphertexts.

use crate::{Backup, BackupKind, Decryptor, Draft, Label, RecoveryError};
use std::collections::BTreeMap;
use tally_domain::{ClusterId, Digest, NodeName, SecretBytes};

/// Decrypts the files that were added to it, and no others.
pub struct Grant {
    recovery_key: Digest,
    /// Plaintexts by the digest of their ciphertext.
    keys: BTreeMap<Digest, SecretBytes>,
}

impl Grant {
    pub fn new(recovery_key: Digest) -> Self {
        Self { recovery_key, keys: BTreeMap::new() }
    }

    /// Adds a file with its wrapped keys.
    ///
    /// # Errors
    /// Any error of the `decryptor`.
    pub fn add(&mut self, backup: &Backup, decryptor: &dyn Decryptor) -> Result<(), RecoveryError> {
        for ciphertext in backup.wrapped.iter().chain([&backup.file_key]) {
            self.keys.insert(Digest::of(ciphertext), decryptor.decrypt(ciphertext)?);
        }
        Ok(())
    }

    /// Returns the grant as a draft, to be encrypted to the new machine's key.
    pub fn to_draft(&self, cluster: ClusterId, node: NodeName) -> Draft {
        let mut bytes = Vec::with_capacity(self.keys.values().map(|key| 32 + 2 + key.len()).sum());
        for (digest, key) in &self.keys {
            bytes.extend(digest.0);
            bytes.extend(u16::try_from(key.len()).unwrap_or(u16::MAX).to_be_bytes());
            bytes.extend(key.expose());
        }
        let label =
            Label { kind: BackupKind::Grant, cluster, name: node.to_string(), node, version: 1, id: self.recovery_key };
        Draft { label, fields: BTreeMap::new(), wrapped: Vec::new(), secret: SecretBytes::new(bytes) }
    }

    /// Decrypts a grant with the new machine's key.
    ///
    /// # Errors
    /// As [`Backup::open`]; [`RecoveryError::Damaged`].
    pub fn open(file: &Backup, machine_key: &dyn Decryptor) -> Result<Self, RecoveryError> {
        if file.label.kind != BackupKind::Grant {
            return Err(RecoveryError::Damaged { field: "kind" });
        }
        Self::read(file.label.id, file.open(machine_key)?.expose()).ok_or(RecoveryError::Damaged { field: "data" })
    }

    fn read(recovery_key: Digest, mut bytes: &[u8]) -> Option<Self> {
        let mut grant = Self::new(recovery_key);
        while !bytes.is_empty() {
            let (digest, rest) = bytes.split_first_chunk()?;
            let (length, rest) = rest.split_first_chunk()?;
            let (key, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
            grant.keys.insert(Digest(*digest), SecretBytes::new(key.to_vec()));
            bytes = rest;
        }
        Some(grant)
    }
}

impl Decryptor for Grant {
    fn id(&self) -> Digest {
        self.recovery_key
    }

    fn decrypt(&self, ciphertext: &[u8]) -> Result<SecretBytes, RecoveryError> {
        let key = self.keys.get(&Digest::of(ciphertext)).ok_or(RecoveryError::NotGranted)?;
        Ok(SecretBytes::new(key.expose().to_vec()))
    }
}
