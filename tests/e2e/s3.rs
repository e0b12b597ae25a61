//! The archive's S3 client against a real server.

use crate::harness::s3::{S3Server, SECRET};
use std::sync::Arc;
use tally_archive::testing::{self, Log};
use tally_archive::{ArchiveError, Storage as _};
use tally_archive_s3::{S3, S3Config};

#[test]
fn bucket_with_object_lock_stores_an_archive_over_tls_with_rotating_credentials() {
    let server = S3Server::start_with_tls();
    let s3 = Arc::new(S3::new(server.config()).unwrap());
    assert_eq!(s3.get("a/b", 0..1), Err(ArchiveError::Missing { object: "a/b".into() }));
    s3.put("a/b", b"first").unwrap();
    s3.put("a/b", b"second").unwrap();
    for (range, expected) in [(0..99, "first"), (1..3, "ir"), (4..99, "t"), (9..99, "")] {
        assert_eq!(s3.get("a/b", range).unwrap(), expected.as_bytes());
    }

    let archive = testing::archive(s3, 1);
    let mut log = Log::new(512);
    log.0[7] = vec![7; 5 << 20];
    archive.create().unwrap();
    let id = log.write(&archive, 0..512).unwrap();
    assert_eq!(log.write(&archive, 0..512).unwrap(), id);
    let block = archive.block(&id, 1, &log.root(256..512)).unwrap();
    assert_eq!(archive.entries(&block, 400..403, usize::MAX).unwrap(), log.0[400..403]);

    server.write_credentials("revoked");
    assert!(archive.verify(&id).unwrap_err().to_string().contains("403 SignatureDoesNotMatch"));
    server.write_credentials(SECRET);
    archive.verify(&id).unwrap();

    for (config, expected) in [
        (S3Config { ca_file: None, ..server.config() }, "certificate"),
        (S3Config { bucket: "other".into(), ..server.config() }, "NoSuchBucket"),
        (S3Config { prefix: "other".into(), ..server.config() }, "archive.txt was not found"),
    ] {
        let error = testing::archive(Arc::new(S3::new(config).unwrap()), 1).verify(&id).unwrap_err();
        assert!(matches!(&error, ArchiveError::Unavailable { detail } if detail.contains(expected)), "{error}");
    }
}
