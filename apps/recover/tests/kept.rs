//! Backups stay in safes for years, so files of format 1 must always be readable. The fixtures are of a throw-away
//! Taproot key. BDK 3.1 imports the descriptors and WIFs in `exported.txt`, and shows the addresses listed beside them.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

#[test]
fn format_1_files_recover_the_keys_that_a_wallet_imported() {
    let dir = tempfile::tempdir().unwrap();
    let output = std::process::Command::new(tally_checkout::program("tally-recover"))
        .current_dir(tally_checkout::path("apps/recover/tests/format-1"))
        .args("export tap . --testnet --path m/0/7 --out".split(' '))
        .arg(dir.path().join("key"))
        .args(["1.part-1", "2.part-2", "2.part-1", "1.part-2"].map(|part| format!("--part=node-{part}")))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(std::fs::read_to_string(dir.path().join("key")).unwrap(), include_str!("format-1/exported.txt"));
}
