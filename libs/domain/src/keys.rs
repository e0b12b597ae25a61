//! Threshold keys, HSM keys, key-encryption keys and token domains.

pub mod backup_image;
pub mod hsm_key;
pub mod hsm_key_spec;
pub mod hsm_object;
pub mod kek;
pub mod key;
pub mod token;
pub mod wrap;
