//! The capability file: a profile of the examined HSM, for `[hsm] profile` in a node's configuration.
//!
//! A profile is a TOML file that describes the capabilities and quirks of an HSM model.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use tally_hsm_adapter::Profile;

/// The observation that a setting must be left out, whatever the built-in profile says.
pub const OMITTED: &str = "omitted";

/// Returns the text of the file, or `None` if the HSM was not examined at all. Capabilities that were not observed come
/// from the `given` profile, or else the built-in one of the HSM's model.
pub fn render_file(observed: &BTreeMap<String, String>, given: Option<&str>) -> Option<String> {
    let manufacturer = observed.get("manufacturer")?;
    let model = observed.get("model")?;
    let base = given.map_or_else(|| Profile::for_model(manufacturer, model), Profile::parse).ok()?;
    let mut text = String::from(
        "# Written by `tally hsm doctor`: the observed capabilities of an HSM. For [hsm] profile = \"FILE\".\n",
    );
    let quote = |text: &str| toml::Value::from(text).to_string();
    let mut write_setting = |key: &str, value: &str, note: &str| {
        let note = if note.is_empty() { String::new() } else { format!("   # {note}") };
        // Writing to a string does not fail.
        let _written = writeln!(text, "{key} = {value}{note}");
    };
    write_setting("name", &quote(&format!("{manufacturer} {model}")), "");
    write_setting("run", &base.run.to_string(), "whether the project's test suite covers this model");
    write_setting("manufacturer", &quote(manufacturer), "");
    write_setting("model", &quote(model), "");
    let defaults = toml::Value::try_from(&base).ok()?;
    for key in ["gcm_iv", "ec_point", "unwrap_value_len"] {
        match observed.get(key) {
            Some(value) => write_setting(key, &quote(value), ""),
            None => write_setting(key, &defaults.get(key)?.to_string(), "not observed: taken from the base profile"),
        }
    }
    for (key, known) in [
        ("kw_mechanism", base.kw_mechanism),
        ("kwp_mechanism", base.kwp_mechanism),
        ("hmac_key_gen_mechanism", base.hmac_key_gen_mechanism),
    ] {
        match (observed.get(key).map(String::as_str), known) {
            (Some(OMITTED), _) | (None, None) => {}
            (Some(number), _) => write_setting(key, number, ""),
            (None, Some(number)) => {
                write_setting(key, &format!("{number:#06x}"), "not observed: taken from the base profile")
            }
        }
    }
    match observed.get("restart") {
        Some(value) => write_setting("restart", value, ""),
        None => write_setting("restart", "false", "not observed"),
    }
    match observed.get("templates").map(String::as_str) {
        Some(OMITTED) => {}
        Some(table) => write_setting("templates", table, ""),
        None => write_setting("templates", &defaults.get("templates")?.to_string(), "not observed"),
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capability_file_round_trips_with_any_hsm_name() {
        for name in ["ACME", "", "A \"quoted\" name", "back\\slash", "new\nline", "# not a comment"] {
            let reported = [("manufacturer", name), ("model", name), ("gcm_iv", "token"), ("kwp_mechanism", "8459")];
            let observed = reported.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
            let profile = Profile::parse(&render_file(&observed, None).unwrap()).unwrap();
            assert!(!profile.run, "an examination is not the suite");
            assert_eq!(
                (profile.gcm_iv, profile.kwp_mechanism),
                (tally_hsm_adapter::internals::GcmIv::Token, Some(0x210b)),
                "{name}"
            );
        }
        assert_eq!(render_file(&BTreeMap::new(), None), None);
    }

    #[test]
    fn unobserved_key_wrap_is_kept() {
        for (manufacturer, expected) in [("Marvell", Some(0x8000_216f)), ("ACME", Some(0x210b))] {
            let observed = [("manufacturer".into(), manufacturer.into()), ("model".into(), String::new())];
            assert_eq!(Profile::parse(&render_file(&observed.into(), None).unwrap()).unwrap().kwp_mechanism, expected);
        }
    }
}
