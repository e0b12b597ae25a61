//! Reads the files that `[[processor]]` tables name. The outbound process cannot open files, so it gets their contents.

use super::outbound_files::{read_pem, read_secret};
use crate::config;
use anyhow::Context as _;
use std::path::PathBuf;
use tally_domain::SecretBytes;
use tally_outbound::{OutboundTls, Processor, ProcessorSecrets, ProcessorSettings};

/// Reads and checks all processors.
///
/// # Errors
/// An error message for the operator.
pub fn read_all(tables: &[config::Processor]) -> anyhow::Result<Vec<Processor>> {
    tables.iter().map(read).collect()
}

/// Reads and checks one processor, without opening a connection.
///
/// # Errors
/// An error message for the operator.
pub fn read(table: &config::Processor) -> anyhow::Result<Processor> {
    let read = || {
        let ca = table.ca.as_deref();
        let cert = table.cert.as_deref();
        let key = table.key.as_deref();
        let (tls, tls_key) = OutboundTls { ca, cert, key, ..OutboundTls::default() }.read(&read_pem)?;
        let settings = ProcessorSettings {
            name: table.name.clone(),
            host: table.host.clone(),
            port: table.port,
            allow: table.allow.clone(),
            proxy: table.proxy.clone(),
            slots: table.slots,
            tls,
            auth: table.method(),
        };
        let auth = secret(table.secret_file.as_ref(), "secret_file")?;
        let proxy = secret(table.proxy_credentials_file.as_ref(), "proxy_credentials_file")?;
        Processor::new(settings, ProcessorSecrets { auth, tls_key, proxy })
    };
    read().with_context(|| format!("[[processor]] `{}`", table.name))
}

fn secret(file: Option<&PathBuf>, setting: &str) -> anyhow::Result<Option<SecretBytes>> {
    file.map(|file| Ok(SecretBytes::new(read_secret(file, setting)?.as_bytes().to_vec()))).transpose()
}
