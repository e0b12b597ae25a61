//! Connects to the node's HSMs (PKCS#11 tokens): either one, or a primary and its standby. Each module runs in the
//! node's process or in a separate one.

use crate::config::{Config, Isolation, LogFormat, Mode};
use anyhow::Context as _;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tally_domain::HsmLevel;
use tally_domain::dsse::VerifyingKey;
use tally_hsm_adapter::{HsmPair, Level, PinSource, Pkcs11Hsm, Profile, RemoteConfig, RemoteHsm, Role};
use tally_ports::hsm::{Hsm, HsmError, SealingKeyId};

/// Creates the identity key in the HSM if there is none, and returns its public key. If there are two HSMs, pairs them.
/// Prepares the data directory of a new node for its first start.
///
/// # Errors
/// When a module, HSM or PIN does not match the configuration.
pub fn init_identity(config: &Config) -> anyhow::Result<VerifyingKey> {
    let identity = provision(config)?;
    // A node can be enrolled on a machine that does not have its data volume.
    if let Err(error) = super::first_start::allow_after_enrolment(config, &identity) {
        tracing::warn!(error = format!("{error:#}"), "run `tallyd --new-store` before this node's first start");
    }
    Ok(identity)
}

fn provision(config: &Config) -> anyhow::Result<VerifyingKey> {
    let (primary, standby) = hsm_settings(config)?;
    Ok(match (config.hsm.isolation, standby) {
        (Isolation::Thread, None) => tally_hsm_adapter::provision(primary.in_process()?)?,
        (Isolation::Thread, Some(standby)) => {
            tally_hsm_adapter::provision_pair(primary.in_process()?, standby.in_process()?)?
        }
        (Isolation::Process, None) => tally_hsm_adapter::provision_remote(&primary.out_of_process()?)?,
        (Isolation::Process, Some(standby)) => {
            tally_hsm_adapter::provision_pair_remote(&primary.out_of_process()?, &standby.out_of_process()?)?
        }
    })
}

/// Connects to the HSM, or to both the primary and the standby.
pub fn connect(config: &Config) -> anyhow::Result<Arc<dyn Hsm>> {
    let (primary, standby) = hsm_settings(config)?;
    Ok(match (config.hsm.isolation, standby) {
        (Isolation::Thread, None) => Arc::new(Pkcs11Hsm::connect(primary.in_process()?)?),
        (Isolation::Thread, Some(standby)) => Arc::new(HsmPair::connect(primary.in_process()?, standby.in_process()?)?),
        (Isolation::Process, None) => Arc::new(RemoteHsm::connect(primary.out_of_process()?)?),
        (Isolation::Process, Some(standby)) => {
            Arc::new(HsmPair::connect_remote(primary.out_of_process()?, standby.out_of_process()?)?)
        }
    })
}

/// The configuration of one HSM. `HsmPair` assigns the primary and standby roles.
struct HsmSettings<'a> {
    config: &'a Config,
    env: &'a BTreeMap<String, PathBuf>,
    module: &'a Path,
    label: &'a str,
    serial: &'a str,
    pin: PinSource,
    profile: Option<Profile>,
    modifiable_keys: bool,
}

fn hsm_settings(config: &Config) -> anyhow::Result<(HsmSettings<'_>, Option<HsmSettings<'_>>)> {
    let hsm = &config.hsm;
    let primary = HsmSettings {
        config,
        env: &hsm.env,
        module: &hsm.module,
        label: &hsm.token_label,
        serial: &hsm.token_serial,
        pin: hsm.pin()?,
        profile: profile(hsm.profile.as_deref())?,
        modifiable_keys: hsm.modifiable_keys,
    };
    let env = &hsm.env;
    let Some(hsm) = &hsm.standby else { return Ok((primary, None)) };
    let standby = HsmSettings {
        config,
        env: hsm.env.as_ref().unwrap_or(env),
        module: &hsm.module,
        label: &hsm.token_label,
        serial: &hsm.token_serial,
        pin: hsm.pin()?,
        profile: profile(hsm.profile.as_deref())?,
        modifiable_keys: hsm.modifiable_keys,
    };
    Ok((primary, Some(standby)))
}

impl HsmSettings<'_> {
    /// Settings for a module in the node's own process.
    fn in_process(self) -> anyhow::Result<tally_hsm_adapter::Config> {
        Ok(tally_hsm_adapter::Config {
            module: self.module.to_owned(),
            token_label: self.label.to_owned(),
            token_serial: Some(self.serial.to_owned()),
            pin: self.pin.read()?,
            workers: self.config.hsm.workers,
            deadline: self.config.hsm.timeout.0,
            role: Role::Only,
            recoverable: self.config.recovery.is_some(),
            mode: mode(self.config),
            profile: self.profile,
            level: level(self.config),
            modifiable_keys: self.modifiable_keys,
        })
    }

    /// Settings for a module in a process of its own. Only that process reads the PIN.
    fn out_of_process(self) -> anyhow::Result<RemoteConfig> {
        Ok(RemoteConfig {
            program: tally_hsm_adapter::hsmd_path()?,
            env: self.env.clone(),
            module: self.module.to_owned(),
            token_label: self.label.to_owned(),
            token_serial: Some(self.serial.to_owned()),
            pin: self.pin,
            workers: self.config.hsm.workers,
            deadline: self.config.hsm.timeout.0,
            role: Role::Only,
            recoverable: self.config.recovery.is_some(),
            mode: mode(self.config),
            profile: self.profile,
            level: level(self.config),
            modifiable_keys: self.modifiable_keys,
            log_level: self.config.log.level.clone(),
            log_json: self.config.log.format == LogFormat::Json,
        })
    }
}

fn level(config: &Config) -> Level {
    match config.hsm.level {
        HsmLevel::Full => Level::Full,
        HsmLevel::Shares => Level::Shares {
            identity_key: config.hsm.identity_key.as_deref().unwrap_or(tally_hsm_adapter::IDENTITY_KEY_DEFAULT).into(),
            sealing_key: config.hsm.sealing_key.as_deref().unwrap_or(tally_hsm_adapter::SEALING_KEY_DEFAULT).into(),
        },
    }
}

fn mode(config: &Config) -> tally_hsm_adapter::Mode {
    match config.mode {
        Mode::Production => tally_hsm_adapter::Mode::Production,
        Mode::Development => tally_hsm_adapter::Mode::Development,
    }
}

/// Reads an HSM's capability file, if one is configured. `tally hsm doctor` writes this record of what the HSM
/// supports.
pub fn profile(path: Option<&Path>) -> anyhow::Result<Option<Profile>> {
    let Some(path) = path else { return Ok(None) };
    let path_name = path.display();
    let text = crate::config::file::read_text(path)
        .with_context(|| format!("cannot read the capability file {path_name}; `tally hsm doctor --out` writes one"))?;
    Profile::parse(&text).with_context(|| format!("the capability file {path_name} is not valid")).map(Some)
}

/// Creates a sealing key, unless an earlier attempt already did.
pub async fn create_sealing_key(hsm: &dyn Hsm, id: SealingKeyId) -> Result<(), HsmError> {
    match hsm.create_sealing_key(id).await {
        Err(HsmError::KeyExists { .. }) => Ok(()),
        outcome => outcome,
    }
}
