//! `tallyd --check-config`: reports every fault of a configuration that can be found without starting the node, each
//! with its remedy.
//!
//! The check does not log in to the HSM, which counts wrong PINs. `tally hsm doctor` tests the PIN.

use crate::api::json_rpc;
use crate::boot::{first_start, hsm, processors, startup_bundle};
use crate::config::{self, Config, Isolation};
use crate::net::tls::{self, Tls};
use anyhow::{Context as _, anyhow, ensure};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use tally_hsm_adapter::PinSource;
use tally_policy::Bundle;

/// Returns one message for each fault in the configuration.
pub fn check_config(file: &Path) -> Vec<String> {
    let config = match Config::load(file) {
        Ok(config) => config,
        // Nothing else can be checked.
        Err(error) => return vec![format!("{error:#}")],
    };
    let loaded_bundle = startup_bundle::load_configured(&config);
    let bundle = loaded_bundle.as_ref().ok();
    let check_store = |()| if config.store.is_some() { Ok(()) } else { first_start::check(&config) };
    let mut outcomes = vec![config.log.filter().map(drop), check_data_dir(&config.data_dir).and_then(check_store)];
    outcomes.extend(check_listeners(&config));
    outcomes.push(loaded_bundle.as_ref().map(drop).map_err(|error| anyhow!("{error:#}")));
    outcomes.extend(bundle.into_iter().flat_map(|bundle| {
        [startup_bundle::check_cluster(&config, bundle), startup_bundle::own_roster_node(&config, bundle).map(drop)]
    }));
    outcomes.extend(check_certificates(&config, bundle));
    outcomes.extend(check_hsms(&config));
    outcomes.extend(check_sections(&config, bundle));
    outcomes
        .extend(config.store.as_ref().map(|section| Ok(super::store::settings(&config, section)?.database.check()?)));
    outcomes.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect()
}

/// Checks the files that the optional sections name.
pub(super) fn check_sections(config: &Config, bundle: Option<&Bundle>) -> Vec<anyhow::Result<()>> {
    let mut outcomes = Vec::new();
    if let Some(tpm) = &config.tpm {
        let advice = "install tpm2-tools, or correct the path";
        outcomes.push(check_file_exists("[tpm] `quote_program`", &tpm.quote_program, advice));
    }
    outcomes.extend(crate::features::archive::check(config));
    if let Some(recovery) = &config.recovery {
        outcomes.extend([recovery.read_key(config.mode).map(drop), recovery.check_backup_dir(config)]);
    }
    outcomes.extend(config.rpc.as_ref().map(|rpc| check_rpc(config, rpc, bundle)));
    outcomes.extend(config.console.as_ref().map(|section| crate::api::helper::console::check(config, section)));
    outcomes.extend(crate::features::events::check(config));
    outcomes.extend(config.processors.iter().map(|table| processors::read(table).map(drop)));
    outcomes
}

/// Checks that the data directory exists and is writable, or that the node can create it at its start.
fn check_data_dir(dir: &Path) -> anyhow::Result<()> {
    let existing = dir.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("/"));
    let path_name = dir.display();
    let existing_name = existing.display();
    ensure!(
        existing.is_dir(),
        "cannot create `data_dir` {path_name}, because there is a file and no directory at {existing_name}: name \
         another directory"
    );
    let writable = rustix::fs::access(existing, rustix::fs::Access::WRITE_OK);
    writable.with_context(|| {
        format!(
            "`data_dir` {path_name}: this user cannot write in {existing_name}; create the directory and make this \
             user its owner"
        )
    })
}

/// Checks that each address belongs to this machine, and that no two are the same. Does not check whether a port is
/// free: if the node already runs, it uses the port itself.
fn check_listeners(config: &Config) -> Vec<anyhow::Result<()>> {
    let metrics = config.metrics.as_ref().map(|metrics| ("metrics.listen", metrics.listen));
    let rpc = config.rpc.as_ref().map(|rpc| ("rpc.listen", rpc.listen));
    let console = config.console.as_ref().map(|console| ("console.listen", console.listen));
    let direct = config.store.as_ref().and_then(|store| Some(("store.direct_listen", store.direct_listen?)));
    let all: Vec<_> = [Some(("listen", config.listen)), metrics, rpc, console, direct].into_iter().flatten().collect();
    let pairs = all.iter().enumerate().flat_map(|(i, one)| all.iter().skip(i + 1).map(move |other| (one, other)));
    let distinct = pairs.map(|((one, address), (other, other_address))| {
        // With port 0 the system picks one that is free.
        ensure!(
            address != other_address || address.port() == 0,
            "`{one}` and `{other}` are both {address}: give each a port of its own"
        );
        Ok(())
    });
    let local_checks = all.iter().map(|(name, address)| check_local_address(name, *address));
    distinct.chain(local_checks).collect()
}

fn check_local_address(name: &str, address: SocketAddr) -> anyhow::Result<()> {
    let bound = TcpListener::bind((address.ip(), 0));
    let is_not_local = bound.is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable);
    let ip = address.ip();
    ensure!(
        !is_not_local,
        "`{name}` is {address}, and this machine has no address {ip}: use one that it has, or 0.0.0.0 for all"
    );
    Ok(())
}

/// Checks each file of `[tls]` by itself and, if all are valid, whether the private key, the certificate, the CA and
/// the roster match.
pub(super) fn check_certificates(config: &Config, bundle: Option<&Bundle>) -> Vec<anyhow::Result<()>> {
    let files = &config.tls;
    let file_checks = [
        tls::certificates(&files.ca, "ca").map(drop),
        tls::certificates(&files.cert, "cert").map(drop),
        tls::check_private(&files.key).context("[tls] `key`"),
    ];
    if file_checks.iter().any(Result::is_err) {
        return file_checks.into();
    }
    let roster_entry = bundle.map(Bundle::roster).and_then(|roster| Some((roster, roster.node(&config.name)?)));
    vec![
        Tls::load(files)
            .and_then(|tls| roster_entry.map_or(Ok(()), |(roster, roster_entry)| tls.check(roster, roster_entry))),
    ]
}

fn check_hsms(config: &Config) -> Vec<anyhow::Result<()>> {
    let hsm = &config.hsm;
    let mut outcomes = vec![
        check_module("[hsm] `module`", &hsm.module),
        check_softhsm("[hsm]", &hsm.env),
        check_pin("[hsm]", &hsm.pin()),
        hsm::profile(hsm.profile.as_deref()).map(drop),
    ];
    if hsm.isolation == Isolation::Process {
        outcomes.push(tally_hsm_adapter::hsmd_path().map_err(anyhow::Error::from).and_then(|program| {
            let advice = "install `hsmd` beside `tallyd`, or set `isolation = \"thread\"` under [hsm]";
            check_file_exists("the HSM host program", &program, advice)
        }));
    }
    if let Some(standby) = &hsm.standby {
        outcomes.push(check_module("[hsm.standby] `module`", &standby.module));
        outcomes.extend(standby.env.as_ref().map(|env| check_softhsm("[hsm.standby]", env)));
        outcomes.push(check_pin("[hsm.standby]", &standby.pin()));
        outcomes.push(hsm::profile(standby.profile.as_deref()).map(drop));
    }
    outcomes
}

/// Checks that a file is a library with the entry function of PKCS#11 modules. Does not load the library: that would
/// run it.
fn check_module(setting: &str, path: &Path) -> anyhow::Result<()> {
    check_file_exists(setting, path, "install the PKCS#11 module, or correct the path")?;
    let path_name = path.display();
    ensure!(
        path.metadata().is_ok_and(|file| file.len() <= MODULE_MAX_BYTES),
        "{setting}: {path_name} is too large for a PKCS#11 module: correct the path"
    );
    let library = std::fs::read(path).with_context(|| format!("{setting}: cannot read {path_name}"))?;
    // A library contains the names of its functions as plain text.
    let has_entry_point = library.windows(ENTRY_POINT.len()).any(|window| window == ENTRY_POINT);
    ensure!(
        has_entry_point,
        "{setting}: {path_name} is not a PKCS#11 module, because it has no function C_GetFunctionList: correct the path"
    );
    Ok(())
}

/// The check reads a module whole. This leaves room for a statically linked one with debug symbols.
const MODULE_MAX_BYTES: u64 = 512 * 1024 * 1024;

/// Entry function of a PKCS#11 module (PKCS#11, 5.2).
const ENTRY_POINT: &[u8] = b"C_GetFunctionList";

/// Checks that SoftHSM's configuration file exists. Without it, SoftHSM silently uses the system-wide PKCS#11 tokens.
/// The environment variables of other modules are unknown.
fn check_softhsm(section: &str, env: &BTreeMap<String, PathBuf>) -> anyhow::Result<()> {
    let Some(file) = env.get("SOFTHSM2_CONF") else { return Ok(()) };
    check_file_exists(
        &format!("{section} `env`"),
        file,
        "put SoftHSM's configuration there, or correct `SOFTHSM2_CONF`",
    )
}

fn check_pin(section: &str, source: &anyhow::Result<PinSource>) -> anyhow::Result<()> {
    // Only a PIN file is checked. Reading a file descriptor may consume the PIN, and a credential exists only when
    // systemd starts the node.
    let Ok(source @ PinSource::File(_)) = source else { return Ok(()) };
    let read = source.read().map(drop);
    read.map_err(|error| {
        anyhow!("{section}: {error}; `pin_file` must name a file with one line, the PIN, that only its owner can read")
    })
}

/// Checks the JSON-RPC endpoint's intent key, and its client in the roster. If the node has run before, a later bundle
/// in its store may have added the client, so the roster is not checked.
fn check_rpc(config: &Config, rpc: &config::Rpc, bundle: Option<&Bundle>) -> anyhow::Result<()> {
    let key = json_rpc::intent_key(&rpc.intent_key).context("[rpc] `intent_key`")?;
    let may_have_newer_bundle = config.policy.is_some() && startup_bundle::has_run(config);
    let Some(bundle) = bundle.filter(|_| !may_have_newer_bundle) else { return Ok(()) };
    let client = &rpc.client;
    let path_name = rpc.intent_key.display();
    let roster_client = bundle.roster().client(client).with_context(|| {
        format!(
            "[rpc] `client`: the roster has no client `{client}`: correct the name, or have it added to the \
             policy bundle"
        )
    })?;
    ensure!(
        roster_client.intent_key == key.verifying_key(),
        "[rpc] `intent_key`: {path_name} is not the key that the roster names for client `{client}`: use that \
         client's own file"
    );
    Ok(())
}

fn check_file_exists(setting: &str, path: &Path, advice: &str) -> anyhow::Result<()> {
    ensure!(path.is_file(), "{setting}: {} is not a file: {advice}", path.display());
    Ok(())
}
