//! The call for an archive in S3.
//!
//! The outgoing process serves it. Each call names the bucket, so a restarted process needs no setup. The node
//! encrypts every object first.

use crate::{Call, Proto};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

/// A call makes up to three attempts, and a failed upload is followed by a read.
const REQUESTS_MAX: u32 = 6;

/// Covers the pauses between the attempts, and reading the credentials for each.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(30);

/// The settings under `[archive.s3]`.
#[derive(Clone, Serialize, Deserialize)]
pub struct Bucket {
    pub endpoint: String,
    pub region: String,
    pub name: String,
    pub prefix: String,
    pub is_virtual_host: bool,
    pub credentials_file: PathBuf,
    pub ca_file: Option<PathBuf>,
    pub proxy: Option<String>,
    pub timeout: Duration,
}

#[derive(Serialize, Deserialize)]
pub struct UseBucket {
    /// The same in all calls to one process.
    pub bucket: Bucket,
    pub operation: Operation,
}

/// What a node can do with its bucket.
#[derive(Serialize, Deserialize)]
pub enum Operation {
    /// Checks the settings and their files, without contacting the store.
    Check,
    /// Stores an object. The largest has 32 MiB, so it fits into one call.
    Put { name: String, bytes: Proto<Vec<u8>> },
    /// Reads a part of an object.
    Get { name: String, range: Range<u64> },
}

#[derive(Serialize, Deserialize)]
pub enum Outcome {
    /// It has succeeded. Only a read returns bytes.
    Done(Proto<Vec<u8>>),
    /// The store has answered a read with "no such object".
    Missing,
    /// Any other failure, as a message for the operator.
    Failed(String),
}

impl Call for UseBucket {
    const NAME: &'static str = concat!(module_path!(), "::UseBucket");
    type Reply = Outcome;

    fn timeout(&self) -> Duration {
        self.bucket.timeout * REQUESTS_MAX + TIMEOUT_MARGIN
    }
}
