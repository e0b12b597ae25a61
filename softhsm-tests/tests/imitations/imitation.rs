//! A throw-away HSM that follows rules of `p11fault`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tally_hsm_adapter::testing::SoftHsmToken;
use tally_hsm_adapter::{Level, Mode, PinSource, RemoteConfig, RemoteHsm, Role, provision_remote};
use tally_ports::hsm::HsmError;
use tally_softhsm_tests::faults::Faults;
use tally_softhsm_tests::kind::LONG_TIMEOUT;
use tempfile::TempDir;

pub const CLOUDHSM: &str = "device cloudhsm-5";
pub const LUNA: &str = "device luna-7-fips";
pub const LUNA_FOR_EXPORT: &str = "device luna-7-fips-export";
pub const ONLY_MODIFIABLE: &str = "habit only-modifiable";

pub struct Imitation {
    pub rules: String,
    pub token: SoftHsmToken,
    pub config: RemoteConfig,
    pub faults: Faults,
    dir: TempDir,
}

impl Imitation {
    /// An empty HSM, configured as for a node with `[recovery]`. Keys are modifiable only if the rules demand it.
    pub fn new(rules: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let token = SoftHsmToken::create(dir.path(), "node-1").unwrap();
        let faults = Faults::in_dir(dir.path());
        faults.set(rules);

        let env = [
            (token.env.0, token.env.1.clone()),
            ("P11FAULT_MODULE", token.module.clone()),
            ("P11FAULT_FILE", dir.path().join("faults")),
        ];
        let config = RemoteConfig {
            program: tally_checkout::program("hsmd"),
            env: env.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            module: Faults::module(),
            token_label: token.label.clone(),
            token_serial: Some(token.serial.clone()),
            pin: PinSource::File(token.pin_file.clone()),
            workers: 2,
            deadline: LONG_TIMEOUT,
            role: Role::Only,
            level: Level::Full,
            modifiable_keys: rules.contains(CLOUDHSM) || rules.contains(ONLY_MODIFIABLE),
            recoverable: true,
            mode: Mode::Production,
            profile: None,
            log_level: "warn".into(),
            log_json: false,
        };
        Self { rules: rules.into(), token, config, faults, dir }
    }

    /// Another empty HSM with the same rules and profile.
    pub fn twin(&self) -> Self {
        let mut twin = Self::new(&self.rules);
        twin.config.profile.clone_from(&self.config.profile);
        twin
    }

    pub fn start(&self) -> Result<RemoteHsm, HsmError> {
        provision_remote(&self.config)?;
        RemoteHsm::connect(self.config.clone())
    }

    /// SoftHSM's files of stored objects. `token.object` is none, and changes with every login.
    pub fn objects(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let tokens = list(&self.dir.path().join("tokens")).into_iter().filter(|path| path.is_dir());
        tokens
            .flat_map(|token| list(&token))
            .filter(|path| path.extension().is_some_and(|end| end == "object") && !path.ends_with("token.object"))
            .map(|path| (path.clone(), std::fs::read(path).unwrap()))
            .collect()
    }
}

fn list(dir: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect()
}
