//! Key export: t backups yield a key that other libraries can use, and t - 1 yield nothing.

use crate::harness::cluster::Cluster;
use crate::harness::custody::recovery_share_args;
use crate::harness::requests::key;
use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use secp256k1::{SECP256K1, SecretKey};
use std::os::unix::fs::PermissionsExt as _;
use tally_domain::DerivationPath;

const FORMAT: &str = include_str!("../../../docs/reference/backup-format.md");

pub async fn all_schemes(cluster: &Cluster) {
    for backup_dirs in ["medium-1", "medium-1 medium-1"] {
        let one = cluster
            .run_json(1, &format!("tally-recover export hot {backup_dirs} --out hot.txt {}", recovery_share_args(0)));
        assert!(one["reason"] == "TOO_FEW_SHARES" && !cluster.file("hot.txt").exists(), "{one}");
    }
    for name in ["hot", "tap", "fast"] {
        let line = format!(
            "tally-recover export {name} medium-1 medium-3 --path m/0/7 --out {name}.txt {} {}",
            recovery_share_args(2),
            recovery_share_args(0)
        );
        cluster.run_text(0, &format!("{line} --dry-run"));
        let printed = cluster.run_text(0, &line);
        let file = cluster.file(&format!("{name}.txt"));
        assert!(cluster.run_text(1, &line).contains("will not be overwritten"));
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let text = std::fs::read_to_string(file).unwrap();
        let values = |name: &str| text.lines().filter_map(|line| line.strip_prefix(name)).collect::<Vec<_>>();
        let secrets = values(if name == "fast" { "scalar: " } else { "private-key: " });
        assert!(secrets[0] == export_with_documented_script(cluster, name) && !printed.contains(secrets[0]));
        let split = format!("tally-recover split {name}.txt --dry-run --expect {}", values("address: ")[1]);
        assert_eq!(cluster.run_json(0, &split)["path"], "m/0/7", "the exported file can be imported");
        let child =
            cluster.at(0).derive(&key(name), &DerivationPath::parse("m/0/7").unwrap()).await.unwrap().public_key;
        if name == "fast" {
            let signed = cluster.run_json(0, "tally-recover sign fast.txt --path m/0/7 --message ca.pem");
            let signature = hex::decode(signed["signature"].as_str().unwrap()).unwrap();
            UnparsedPublicKey::new(&ED25519, child)
                .verify(&std::fs::read(cluster.file("ca.pem")).unwrap(), &signature)
                .unwrap();
            continue;
        }
        let public = secrets[1].parse::<SecretKey>().unwrap().public_key(SECP256K1);
        let output = tally_mpc::output_key(&public.x_only_public_key().0.serialize(), None).unwrap();
        assert_eq!(child, if name == "hot" { public.serialize().to_vec() } else { output.to_vec() });
        let xpub = values("xprv: ")[0].parse::<bip32::XPrv>().unwrap().public_key().to_string(bip32::Prefix::XPUB);
        assert_eq!(cluster.at(0).key(&key(name)).await.unwrap().xpub(), Some(xpub.as_str()));
    }
}

/// Reconstructs the key from a different pair of backups, with the script in the manual.
fn export_with_documented_script(cluster: &Cluster, name: &str) -> String {
    let script = FORMAT.split("```python\n").nth(1).unwrap().split("```").next().unwrap();
    let share = |i: usize| {
        format!("{},node-{1}.part-2,node-{1}.part-3", cluster.backup_files(i, &format!("share.{name}"))[0], i + 1)
    };
    let mut python = std::process::Command::new("python3");
    let out = format!("{name}.hex");
    let done =
        python.args(["-c", script, &out, &share(0), &share(1)]).current_dir(cluster.dir.path()).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    std::fs::read_to_string(cluster.file(&out)).unwrap().trim().into()
}
