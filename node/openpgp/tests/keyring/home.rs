//! A temporary GnuPG home directory with a test key, for the tests of all crates that need `gpg`.
//!
//! The key is an Ed25519 primary key with an RSA-3072 encryption subkey. It is committed because generating an RSA key
//! takes seconds. Its secret half is public, so it protects nothing.
#![allow(dead_code, reason = "each crate's tests use a part")]

use std::io::{Seek as _, Write as _};
use std::path::Path;
use std::process::{Command, Output};

/// The public key, ASCII-armored.
pub const PUBLIC_KEY: &str = include_str!("public.asc");

/// The fingerprint of the primary key.
pub const PRIMARY: &str = "56805A7A62DA2D6495008D5906879D1B4490163D";

/// The fingerprint of the encryption subkey.
pub const SUBKEY: &str = "9214A80789EB02923597E970FABA7C43B2B80A42";

/// A home directory. Its agent is stopped on drop.
pub struct Keyring(tempfile::TempDir);

impl Keyring {
    pub fn empty() -> Self {
        // The agent's socket is in the directory, and the path of a socket has at most 107 bytes.
        Self(tempfile::tempdir_in("/tmp").unwrap())
    }

    pub fn with_secret_key() -> Self {
        let keyring = Self::empty();
        keyring.output(&["--import"], include_bytes!("test-only-secret.asc"));
        keyring
    }

    /// The value for `GNUPGHOME`.
    pub fn home(&self) -> &Path {
        self.0.path()
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new("gpg");
        command.env("GNUPGHOME", self.home());
        command
    }

    pub fn run(&self, arguments: &[&str], input: &[u8]) -> Output {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(input).unwrap();
        file.rewind().unwrap();
        let options = ["--batch", "--trust-model=always", "--pinentry-mode=loopback", "--passphrase="];
        self.command().args(options).args(arguments).stdin(file).output().expect("`make setup` installs gpg")
    }

    /// Returns the output of a run that must succeed.
    pub fn output(&self, arguments: &[&str], input: &[u8]) -> Vec<u8> {
        let output = self.run(arguments, input);
        assert!(output.status.success(), "gpg {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    }

    pub fn encrypt(&self, options: &[&str], plaintext: &[u8]) -> Vec<u8> {
        self.output(&[options, &["--encrypt", "--recipient", PRIMARY]].concat(), plaintext)
    }

    pub fn decrypt(&self, message: &[u8]) -> Vec<u8> {
        self.output(&["--decrypt"], message)
    }
}

impl Drop for Keyring {
    fn drop(&mut self) {
        drop(Command::new("gpgconf").env("GNUPGHOME", self.home()).args(["--kill", "gpg-agent"]).output());
    }
}
