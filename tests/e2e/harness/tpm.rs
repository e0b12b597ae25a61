//! A software TPM with an attestation key: Debian's swtpm on a private socket, driven by tpm2-tools.

use super::cluster::KillOnDrop;
use super::stock::run_ok;
use super::wait::wait_blocking;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use tally_domain::Digest;
use tempfile::TempDir;

const PCRS: &str = "sha256:0,4,11";
const SIGNATURE_BYTES: usize = 72;

pub struct Tpm {
    _server: KillOnDrop,
    dir: TempDir,
}

impl Tpm {
    pub fn start() -> Self {
        // The path of a socket must be short.
        let dir = TempDir::new_in("/tmp").unwrap();
        let options = "socket --tpm2 --tpmstate dir=. --server type=unixio,path=tpm --ctrl type=unixio,path=tpm.ctrl \
                       --flags not-need-init,startup-clear";
        let server = KillOnDrop(
            Command::new("swtpm").args(options.split(' ')).current_dir(&dir).stderr(Stdio::null()).spawn().unwrap(),
        );
        let tpm = Self { _server: server, dir };
        wait_blocking("swtpm serves", || tpm.succeeds("tpm2_pcrread").then_some(()));
        for line in [
            "tpm2_createek -c ek.ctx -G ecc",
            "tpm2_createak -C ek.ctx -c ak.ctx -G ecc -g sha256 -s ecdsa -u ak.pub",
            "tpm2_evictcontrol -c ak.ctx 0x81010002",
        ] {
            run_ok(&mut tpm.tool(line));
            // With a real TPM, the kernel does this.
            run_ok(&mut tpm.tool("tpm2_flushcontext --transient-object"));
        }
        tpm.measure("kernel");
        run_ok(&mut tpm.tool(&format!("tpm2_pcrread {PCRS} -o first.pcrs")));
        tpm
    }

    fn address(&self) -> String {
        format!("swtpm:path={}/tpm", self.dir.path().display())
    }

    fn tool(&self, line: &str) -> Command {
        let mut words = line.split(' ');
        let mut command = Command::new(words.next().unwrap());
        command.args(words).current_dir(&self.dir).env("TPM2TOOLS_TCTI", self.address());
        command
    }

    fn succeeds(&self, line: &str) -> bool {
        self.tool(line).output().unwrap().status.success()
    }

    pub fn measure(&self, software: &str) {
        run_ok(&mut self.tool(&format!("tpm2_pcrextend 4:sha256={}", Digest::of(software.as_bytes()))));
    }

    /// Makes a node use this TPM from its next start on.
    pub fn attach(&self, config: &Path) {
        let line = format!("-T {} -Q -c 0x81010002 -l {PCRS} -s /dev/stdout -m /dev/stdout -q", self.address());
        set_command(config, "/usr/bin/tpm2_quote", &line.split(' ').collect::<Vec<_>>());
    }

    /// Pins this TPM and its first measurement for the roster's first node. The text ends within that node's table.
    pub fn pins(&self, roster: &Path) -> String {
        let roster = fs::read_to_string(roster).unwrap();
        let identity = roster.lines().find(|line| line.starts_with("identity")).unwrap();
        let key = BASE64_STANDARD.encode(fs::read(self.dir.path().join("ak.pub")).unwrap());
        let values = fs::read(self.dir.path().join("first.pcrs")).unwrap();
        let values: Vec<_> = values.chunks(32).map(hex::encode).collect();
        format!(
            "[measurement.first]\n0 = '{}'\n4 = '{}'\n11 = '{}'\n\
             [[node]]\nname = 'node-1'\n{identity}\nattestation_keys = ['{key}']\nmeasurements = ['first']\n",
            values[0], values[1], values[2]
        )
    }

    /// Whether `tpm2_checkquote` accepts a quote, under the key and the measurement of [`Self::pins`].
    pub fn checkquote(&self, quote: &[u8], nonce: Digest) -> bool {
        let (signature, message) = quote.split_at(SIGNATURE_BYTES);
        fs::write(self.dir.path().join("signature"), signature).unwrap();
        fs::write(self.dir.path().join("message"), message).unwrap();
        self.succeeds(&format!("tpm2_checkquote -u ak.pub -s signature -m message -f first.pcrs -l {PCRS} -q {nonce}"))
    }
}

/// Sets or replaces the quote command in a node's configuration.
pub fn set_command(config: &Path, program: &str, arguments: &[&str]) {
    let text = fs::read_to_string(config).unwrap();
    let rest: String = text.split_inclusive('\n').filter(|line| !line.starts_with("tpm = ")).collect();
    fs::write(config, format!("tpm = {{ quote_program = {program:?}, quote_arguments = {arguments:?} }}\n{rest}"))
        .unwrap();
}
