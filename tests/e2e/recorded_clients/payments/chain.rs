//! Saves and loads the chain. Its blocks keep their hashes, which the sender and the reconciler have stored.

use crate::harness::anvil::Anvil;
use crate::recorded_clients::site::Site;
use serde_json::json;

/// The settings that the sender and the reconciler share. Anvil mines no blocks while it is idle.
pub const SETTINGS: &str = "rpc = [{ name = \"anvil\", url_file = \"anvil.url\" }]\nconfirmations = 1\n";

const STATE_FILE: &str = "chain.json.gz";

pub async fn start(site: &Site) -> Anvil {
    let anvil = Anvil::start().await;
    site.write_secret("anvil.url", &anvil.url());
    anvil
}

pub async fn save(site: &Site, anvil: &Anvil) {
    let with_earlier_states = true;
    let state = anvil.rpc("anvil_dumpState", json!([with_earlier_states])).await;
    let state = hex::decode(state.as_str().unwrap().trim_start_matches("0x")).unwrap();
    std::fs::write(site.cluster.file(STATE_FILE), state).unwrap();
}

/// Starts the saved chain, with a clock that runs on from `time_ms`.
pub async fn load(site: &Site, time_ms: u64) -> Anvil {
    let anvil = start(site).await;
    let state = hex::encode(std::fs::read(site.cluster.file(STATE_FILE)).unwrap());
    assert_eq!(anvil.rpc("anvil_loadState", json!([format!("0x{state}")])).await, true);
    anvil.rpc("evm_setTime", json!([time_ms / 1_000])).await;
    anvil
}
