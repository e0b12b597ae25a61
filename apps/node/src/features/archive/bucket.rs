//! An S3 bucket, which the node reaches through its outgoing process.

use crate::config::archive::{self, Addressing};
use crate::net::helper::{Helper, NamedFile, printable};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tally_archive::{ArchiveError, Storage};
use tally_channel::Proto;
use tally_channel::s3::{self, Operation, Outcome, UseBucket};

pub(super) struct Bucket {
    helper: Arc<Helper>,
    settings: s3::Bucket,
}

impl Bucket {
    /// Lets the helper read the bucket's files. Does not start it.
    pub(super) fn new(helper: Arc<Helper>, config: archive::Bucket) -> Self {
        let mut files = vec![NamedFile { path: config.credentials_file.clone(), is_secret: true }];
        files.extend(config.ca.clone().map(|path| NamedFile { path, is_secret: false }));
        helper.allow_files("archive", files);
        let settings = s3::Bucket {
            endpoint: config.endpoint,
            region: config.region,
            name: config.bucket,
            prefix: config.prefix,
            is_virtual_host: matches!(config.addressing, Addressing::VirtualHost),
            credentials_file: config.credentials_file,
            ca_file: config.ca,
            proxy: config.proxy,
            timeout: Duration::from_millis(config.timeout.ms),
        };
        Self { helper, settings }
    }

    /// Checks the settings and their files, without contacting the store.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        match self.call(Operation::Check) {
            Outcome::Done(_) => Ok(()),
            other => Err(anyhow::Error::msg(describe(other))),
        }
    }

    fn call(&self, operation: Operation) -> Outcome {
        let reply = self.helper.call_blocking(UseBucket { bucket: self.settings.clone(), operation });
        // Without a reply, nothing is known about the object.
        reply.unwrap_or_else(|refusal| Outcome::Failed(format!("the outgoing process cannot use S3: {refusal}")))
    }
}

fn describe(failure: Outcome) -> String {
    let Outcome::Failed(detail) = failure else { return "the outgoing process gave an invalid reply".into() };
    printable(&detail)
}

impl Storage for Bucket {
    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), ArchiveError> {
        match self.call(Operation::Put { name: name.into(), bytes: Proto(bytes.to_vec()) }) {
            Outcome::Done(_) => Ok(()),
            other => Err(ArchiveError::Unavailable { detail: describe(other) }),
        }
    }

    fn get(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>, ArchiveError> {
        let length = range.end.saturating_sub(range.start);
        match self.call(Operation::Get { name: name.into(), range }) {
            Outcome::Done(Proto(bytes)) if bytes.len() as u64 <= length => Ok(bytes),
            Outcome::Missing => Err(ArchiveError::Missing { object: name.into() }),
            other => Err(ArchiveError::Unavailable { detail: describe(other) }),
        }
    }
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "s3://{}/{}", self.settings.name, self.settings.prefix)
    }
}
