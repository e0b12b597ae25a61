//! Tests which configuration files are accepted.

use super::*;

const HSM_FIELDS: &str = "module = \"m.so\"\ntoken_label = \"a\"\ntoken_serial = \"1\"\n";

fn load(top: &str, hsm: &str) -> Result<Config, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.toml");
    let text = format!(
        "cluster = \"c\"\nname = \"node-1\"\nlisten = \"127.0.0.1:1\"\ndata_dir = \"d\"\nbundle_dir = \"b\"\n{top}\n\
         [tls]\nca = \"a\"\ncert = \"b\"\nkey = \"c\"\n[hsm]\n{HSM_FIELDS}{hsm}\n"
    );
    std::fs::write(&path, text).unwrap();
    Config::load(&path).map_err(|e| format!("{e:#}"))
}

#[test]
fn s_4_5_a_pin_comes_from_exactly_one_place_and_never_from_the_environment() {
    for (hsm, expected) in [
        ("pin_fd = 7", PinSource::Descriptor(7)),
        ("pin_credential = \"hsm-pin\"", PinSource::Credential("hsm-pin".into())),
        ("pin_file = \"/run/pin\"", PinSource::File("/run/pin".into())),
    ] {
        assert_eq!(load("", hsm).unwrap().hsm.pin().unwrap(), expected);
    }
    let two = "pin_file = \"p\"\npin_fd = 7";
    let all = "pin_file = \"p\"\npin_fd = 7\npin_credential = \"c\"";
    for bad in ["", two, all, "pin_fd = 7\npin_credential = \"c\""] {
        let message = load("", bad).unwrap_err();
        assert!(message.contains("[hsm] needs exactly one of `pin_file`, `pin_fd` and `pin_credential`"), "{message}");
        let message = load("", &format!("pin_fd = 9\n[hsm.standby]\n{HSM_FIELDS}{bad}")).unwrap_err();
        assert!(message.contains("[hsm.standby] needs exactly one"), "{message}");
    }
    for bad in ["pin = \"1234\"", "pin_env = \"PIN\""] {
        assert!(load("", bad).unwrap_err().contains("unknown field"), "{bad}");
    }
    assert!(load("", "pin_fd = -1").is_err());
}

#[test]
fn s_4_5_pin_in_the_config_file_is_not_printed() {
    for (bad, message) in [
        ("pin = \"998877\"", "unknown field `pin`, expected one of"),
        ("pin = 998877", "unknown field `pin`"),
        ("pin_fd = \"998877\"", "line 15, column 10: invalid type: string, expected u32"),
        ("pin_file = 998877", "invalid type: integer, expected"),
        ("isolation = \"998877\"", "unknown variant, expected `thread` or `process`"),
        ("isolation = \"998877, expected 998877\"", "unknown variant, expected `thread` or `process`"),
        ("pin_file = [998877]", "line 1"),
        ("pin_file = 998877x", "line 1"),
        ("pin_file = \"998877", "line 1"),
        ("pin_fd = 7\npin_fd = 998877", "duplicate key"),
    ] {
        let error = load("", bad).unwrap_err();
        assert!(error.contains(message) && !error.contains("99887"), "{bad}: {error}");
    }
}

#[test]
fn hsm_worker_count_must_be_between_1_and_64() {
    for bad in [0, 65] {
        let message = load("", &format!("pin_fd = 7\nworkers = {bad}")).unwrap_err();
        assert!(message.contains("1 to 64 workers"), "{message}");
    }
    load("", "pin_fd = 7\nworkers = 64").unwrap();
}

#[test]
fn slots_are_a_multiple_of_the_default() {
    let slots = |table: &str| load("", &format!("pin_fd = 7\n{table}")).map(|config| config.load.slots.count());
    assert_eq!(slots(""), Ok(32));
    assert_eq!(slots("[load]\nslots = 128"), Ok(128));
    for bad in [-32, 0, 33, 160] {
        let message = slots(&format!("[load]\nslots = {bad}")).unwrap_err();
        assert!(message.contains("must be 32, 64, 96 or 128"), "{message}");
    }
}

#[test]
fn at_most_sixteen_keys_are_kept_ready_and_only_with_a_pool() {
    let keep_ready = |count: usize, presignatures: u16| {
        let keys = Vec::from_iter((0..count).map(|n| format!("key-{n}")));
        let table = format!("pin_fd = 7\n[signing]\npresignatures = {presignatures}\nkeep_ready = {keys:?}");
        load("", &table).map(|config| config.signing.keep_ready.len())
    };
    assert!(load("", "pin_fd = 7").unwrap().signing.keep_ready.is_empty());
    assert_eq!((keep_ready(16, 2), keep_ready(0, 0)), (Ok(16), Ok(0)));
    assert!(keep_ready(17, 2).unwrap_err().contains("at most 16"));
    assert!(keep_ready(1, 1).unwrap_err().contains("`presignatures` of at least 2"));
}

#[test]
fn a_standby_has_paths_and_a_pin_of_its_own() {
    let config = load("", &format!("pin_file = \"p1\"\n[hsm.standby]\n{HSM_FIELDS}pin_file = \"p2\"")).unwrap();
    let standby = config.hsm.standby.as_ref().unwrap();
    assert!(standby.module.is_absolute() && standby.module.ends_with("m.so"));
    assert!(standby.pin_file.as_ref().is_some_and(|p| p.is_absolute() && p.ends_with("p2")));
    assert!(config.hsm.pin_file.is_some_and(|p| p.is_absolute() && p.ends_with("p1")));
    let message = load("", &format!("pin_fd = 7\n[hsm.standby]\n{HSM_FIELDS}pin_fd = 7")).unwrap_err();
    assert!(message.contains("each needs its own"), "{message}");
    load("", &format!("pin_fd = 7\n[hsm.standby]\n{HSM_FIELDS}pin_fd = 8")).unwrap();
    let message = load("", &format!("pin_fd = 7\n[hsm.standby]\n{HSM_FIELDS}pin_fd = 8\nworkers = 3")).unwrap_err();
    assert!(message.contains("workers"), "{message}");
}

#[test]
fn standby_needs_a_separate_process_to_have_its_own_environment() {
    let with = |top: &str, env: &str| {
        load("", &format!("pin_fd = 7\nenv = {{ A = \"./one\" }}\n{top}\n[hsm.standby]\n{HSM_FIELDS}pin_fd = 8\n{env}"))
    };
    let env = with("", "env = { A = \"./two\" }").unwrap().hsm.standby.unwrap().env.unwrap();
    assert!(env.len() == 1 && env["A"].is_absolute() && env["A"].ends_with("two"), "{env:?}");
    assert_eq!(with("", "env = {}").unwrap().hsm.standby.unwrap().env.unwrap().len(), 0);
    assert!(with("", "").unwrap().hsm.standby.unwrap().env.is_none());
    let message = with("isolation = \"thread\"", "env = { A = \"./two\" }").unwrap_err();
    assert!(message.contains("isolation = \"process\"") && message.contains("[hsm.standby]"), "{message}");
    for same in ["", "env = { A = \"./one\" }"] {
        with("isolation = \"thread\"", same).unwrap();
    }
}

#[test]
fn node_mode_defaults_to_production() {
    assert_eq!(load("", "pin_fd = 7").unwrap().mode, Mode::Production);
    assert_eq!(load("mode = \"development\"", "pin_fd = 7").unwrap().mode, Mode::Development);
    assert!(load("mode = \"test\"", "pin_fd = 7").unwrap_err().contains("production"));
}

#[test]
fn minimum_kek_destroy_delay_defaults_to_one_day_and_is_configurable() {
    let delay = |wrap: &str| load("", &format!("pin_fd = 7\n{wrap}")).map(|c| c.wrap.destroy_delay_min.ms / 1_000);
    assert_eq!(delay(""), Ok(86_400));
    assert_eq!(delay("[wrap]"), Ok(86_400));
    assert_eq!(delay("[wrap]\ndestroy_delay_min = \"2s\""), Ok(2));
    let position = "line 17, column 21";
    for (bad, expected) in [("\"31d\"", "`destroy_delay_min`"), ("\"soon\"", "`destroy_delay_min`"), ("2", position)] {
        let message = delay(&format!("[wrap]\ndestroy_delay_min = {bad}")).unwrap_err();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn every_key_of_every_release_is_read_and_has_the_default_that_it_had() {
    for version in include_str!("../../../../tests/compat/versions").lines() {
        let file = tally_checkout::path(format!("tests/compat/{version}/node.toml"));
        let all = Config::load(&file).unwrap();
        let rpc = all.rpc.unwrap();
        assert_eq!((all.hsm.workers, all.wrap.destroy_delay_min.ms, rpc.accounts.len()), (4, 7 * 24 * 3_600_000, 2));
        assert!(all.hsm.standby.is_some() && all.metrics.is_some() && all.traces.unwrap().sample_ratio.0 < 1.0);
        if version != "0.1.0" {
            assert_eq!((all.hsm.timeout.0.as_secs(), all.signing.presignatures), (20, 64));
            assert!(all.store.is_some() && all.recovery.is_some() && all.console.is_some() && all.sinks.len() >= 5);
        }
    }

    let minimal = load("", "pin_fd = 7").unwrap();
    assert_eq!(
        (minimal.mode, minimal.log.format, minimal.log.level.as_str()),
        (Mode::Production, LogFormat::Text, "info")
    );
    assert_eq!((minimal.hsm.workers, minimal.hsm.isolation), (2, Isolation::Process));
    assert_eq!(minimal.wrap.destroy_delay_min.ms, 24 * 3_600_000);
    let disabled =
        (minimal.metrics.is_none(), minimal.traces.is_none(), minimal.rpc.is_none(), minimal.policy.is_none());
    assert_eq!(disabled, (true, true, true, true));
    assert_eq!((minimal.hsm.timeout.0.as_secs(), minimal.signing.presignatures), (2, 512));
    assert!(
        minimal.store.is_none() && minimal.recovery.is_none() && minimal.console.is_none() && minimal.sinks.is_empty()
    );

    let sections = "pin_fd = 7\n[store]\nengine = \"postgres\"\nurl_file = \"u\"\nadvertise = \"a:1\"\n\
                    [[sink]]\nname = \"s\"\nkind = \"slack\"\nurl_file = \"u\"\ntenants = [\"*\"]";
    let minimal = load("", sections).unwrap();
    let store = minimal.store.unwrap();
    let sink = &minimal.sinks[0];
    assert!(store.synchronous_standby && store.synchronous_commit == tally_store_replica::SynchronousCommit::On);
    assert!(!sink.details && !sink.only_direct_requests && sink.allow.is_empty() && sink.since.is_none());
}

#[test]
fn module_environment_keeps_device_addresses() {
    let read = |value: &str| load("", &format!("pin_fd = 7\nenv = {{ A = {value:?} }}")).unwrap().hsm.env["A"].clone();
    for address in ["device:/dev/tpmrm0", "unix:path=/x", "swtpm:path=run/tpm.db"] {
        assert_eq!(read(address), Path::new(address));
    }
    assert!(read("./a:b").is_absolute() && read("logs/12:00").is_absolute());
}

#[test]
fn settings_of_the_other_level_are_refused() {
    let shares = "pin_fd = 7\nlevel = \"shares\"";
    assert_eq!(load("", shares).unwrap().hsm.level, HsmLevel::Shares);
    for (hsm, message) in [
        (format!("{shares}\n[hsm.standby]\n{HSM_FIELDS}pin_fd = 8"), "a standby needs the full level"),
        (format!("{shares}\nmodifiable_keys = true"), "needs the full level"),
        ("pin_fd = 7\nidentity_key = \"a\"".into(), "need `level"),
        ("pin_fd = 7\nsealing_key = \"a\"".into(), "need `level"),
    ] {
        assert!(load("", &hsm).unwrap_err().contains(message), "{hsm}");
    }
}

#[test]
fn module_environment_value_is_made_absolute_only_if_it_is_a_path() {
    let env = "pin_fd = 7\nenv = { A = \"1\", B = \"softhsm2.conf\", C = \"standby/conf\", D = \"/etc/d\", E = \"https://hsm.example\" }";
    let config = load("", env).unwrap();
    let value = |name: &str| config.hsm.env[name].to_str().unwrap().to_owned();
    assert_eq!([value("A"), value("D"), value("E")], ["1", "/etc/d", "https://hsm.example"]);
    assert!(value("B").starts_with('/') && value("B").ends_with("/softhsm2.conf") && value("C").starts_with('/'));
}

#[test]
fn module_environment_treats_files_beside_the_config_as_paths_but_not_hosts() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("token.node-1"), "").unwrap();
    let is_path = |value: &str| is_path(dir.path(), Path::new(value));
    for host in ["10.0.0.5", "10.0.0.5:1792", "hsm.example", "hsm-1.internal:1792"] {
        assert!(!is_path(host), "{host}");
    }
    for file in ["token.node-1", "./hsm.example", "module.log", "softhsm2.CONF", "logs/module"] {
        assert!(is_path(file), "{file}");
    }
}

#[test]
fn metrics_hosts_must_be_plain_host_names() {
    let load = |hosts: &str| load(&format!("[metrics]\nlisten = \"127.0.0.1:0\"\nhosts = {hosts}\n"), "pin_fd = 7");
    assert_eq!(load("[\"node-1.internal\"]").unwrap().metrics.unwrap().hosts, ["node-1.internal"]);
    for bad in ["[\"node-1:9464\"]", "[\"http://node-1\"]", "[\"*\"]", "[\"\"]"] {
        assert!(load(bad).unwrap_err().contains("`hosts` under [metrics] must be names"), "{bad}");
    }
}

#[test]
fn console_trial_keys_are_rejected_in_production_and_on_non_loopback_addresses() {
    let console =
        |mode: &str, section: &str| load(mode, &format!("pin_fd = 7\n[console]\n{section}")).err().unwrap_or_default();
    let development = "mode = \"development\"";
    let trial = "listen = \"127.0.0.1:2\"\ntrial_keys = \"k\"";
    assert_eq!(console(development, trial), "");
    assert!(console("", trial).contains("`trial_keys` lets anybody who opens the console approve"));
    let open = "listen = \"0.0.0.0:2\"\ncert = \"c\"\nkey = \"k\"";
    assert_eq!(console("", open), "");
    assert!(console(development, &format!("{open}\ntrial_keys = \"k\"")).contains("trial_keys"));
    assert!(console("", "listen = \"0.0.0.0:2\"").contains("needs `cert` and `key`"));
}

#[test]
fn store_config_identifies_this_replica_and_never_shows_its_password() {
    let with = |url_file: &str, more: &str| {
        let store = format!("[store]\nengine = \"postgres\"\nurl_file = \"{url_file}\"\n{more}\n");
        let text = "cluster = \"c\"\nname = \"n\"\nlisten = \"127.0.0.1:1\"\ndata_dir = \"d\"\n[tls]\nca = \"a\"\ncert = \"b\"\nkey = \"c\"\n\
                    [hsm]\nmodule = \"m\"\ntoken_label = \"l\"\ntoken_serial = \"s\"\npin_file = \"p\"\ntimeout = \"25s\"\n";
        Config::parse(&[text, &store].concat(), Path::new("/etc/node.toml")).map_err(|error| format!("{error:#}"))
    };
    let good = with("url", "advertise = \"[fd00::1]:7101\"").unwrap();
    let store = good.store.unwrap();
    assert!(store.synchronous_standby && store.url_file == Path::new("/etc/url") && good.hsm.timeout.0.as_secs() == 25);
    for bad in ["0.0.0.0:7101", "host", "host:0", "https://host:7101"] {
        assert!(with("url", &format!("advertise = \"{bad}\"")).unwrap_err().contains("`advertise`"), "{bad}");
    }
    assert!(with("url", "advertise = \"h:1\"\nsynchronous_commit = \"off\"").is_err());
    let fault = with("postgresql://tally:secret@db/tally", "advertise = \"h:1\"").unwrap_err();
    assert!(fault.contains("not the URL itself") && !fault.contains("secret"), "{fault}");
}

#[test]
fn renamed_keys_are_accepted_under_both_names() {
    for [dir, ratio, direct] in
        [["backup_dir", "sample_ratio", "only_direct_requests"], ["medium", "share", "only_asked_here"]]
    {
        let recovery: Recovery = toml::from_str(&format!("key = 'k'\n{dir} = '/backup'")).unwrap();
        assert_eq!(recovery.backup_dir, Path::new("/backup"));
        let traces: Traces = toml::from_str(&format!("endpoint = 'http://localhost:1'\n{ratio} = 0.5")).unwrap();
        assert_eq!(traces.sample_ratio.0, 0.5);
        let sink: Sink =
            toml::from_str(&format!("name = 'chat'\nkind = 'slack'\ntenants = ['*']\n{direct} = true")).unwrap();
        assert!(sink.only_direct_requests);
    }
    assert!(toml::from_str::<Recovery>("key = 'k'\nmedium = 'a'\nbackup_dir = 'b'").is_err());
}
