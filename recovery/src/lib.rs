//! Backups as bytes. `docs/reference/backup-format.md` describes them for a reader who does not have this code.
//!
//! Does: a node's recovery key, the custodians' parts that unlock its private half, the encrypted file, the grant with
//! which a new machine opens files, and the receipt of a drill.
//! Does not: read or write files, or check a share against its record (`tally-mpc` does).
//!
//! One exception to purity: AWS-LC draws RSA keys and OAEP's seeds from its own generator, and takes no other.

mod backup;
mod cipher;
pub mod drill;
mod error;
mod grant;
pub mod home;
mod key;
mod label;
mod part;
pub mod share;
mod split;

pub use backup::{Backup, Draft, FILE_MAX_BYTES, SECRET_MAX_BYTES};
pub use error::RecoveryError;
pub use grant::Grant;
pub use key::{KEY_FILE_MAX_BYTES, KeyBits, Opener, PrivateKey, RecoveryKey};
pub use label::{FILE_ENDING, FILES_MAX, Kind, Label};
pub use part::{PART_FILE_MAX_BYTES, Part};
pub use split::{PARTS_MAX, split, unlock};
