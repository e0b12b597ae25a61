//! Reads and writes the archive's objects in S3. The node has encrypted them, and checks what it reads.

use crate::process::Process;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use tally_archive::{ArchiveError, Storage as _};
use tally_archive_s3::{Addressing, ReadFile, S3, S3Config, S3ConfigError};
use tally_channel::Proto;
use tally_channel::s3::{Bucket, Operation, Outcome, UseBucket};

struct Store {
    read_file: ReadFile,
    /// Kept between calls, so that connections are reused.
    client: OnceLock<S3>,
}

/// Serves the node's calls for its bucket.
pub fn register(process: &Process) {
    let files = process.clone();
    let read_file = Arc::new(move |path: &Path| files.read_file(path).map_err(|error| format!("{error:#}")));
    let store = Arc::new(Store { read_file, client: OnceLock::new() });
    process.handlers.on_blocking(&store, |store, call: UseBucket| {
        Ok(store.run(call).unwrap_or_else(|error| Outcome::Failed(format!("[archive.s3]: {error}"))))
    });
}

impl Store {
    fn run(&self, call: UseBucket) -> Result<Outcome, S3ConfigError> {
        let client = self.client(call.bucket)?;
        let result = match call.operation {
            Operation::Check => return client.check_credentials().map(|()| Outcome::Done(Proto::default())),
            Operation::Put { name, bytes } => client.put(&name, &bytes.0).map(|()| Vec::new()),
            Operation::Get { name, range } => client.get(&name, range),
        };
        Ok(match result {
            Ok(bytes) => Outcome::Done(Proto(bytes)),
            Err(ArchiveError::Missing { .. }) => Outcome::Missing,
            Err(ArchiveError::Unavailable { detail }) => Outcome::Failed(detail),
            Err(other) => Outcome::Failed(other.to_string()),
        })
    }

    fn client(&self, bucket: Bucket) -> Result<&S3, S3ConfigError> {
        if let Some(client) = self.client.get() {
            return Ok(client);
        }
        let client = S3::new(S3Config {
            endpoint: bucket.endpoint,
            region: bucket.region,
            bucket: bucket.name,
            prefix: bucket.prefix,
            addressing: if bucket.is_virtual_host { Addressing::VirtualHost } else { Addressing::Path },
            credentials_file: bucket.credentials_file,
            ca_file: bucket.ca_file,
            read_file: self.read_file.clone(),
            proxy: bucket.proxy,
            timeout: bucket.timeout,
        })?;
        Ok(self.client.get_or_init(|| client))
    }
}
