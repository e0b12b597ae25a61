//! Calls for an archive in S3.
