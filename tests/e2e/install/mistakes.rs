//! Mistakes of operators: a missing data disk, a wrong file, a wrong name, and options that exclude each other.

use crate::harness::cluster::Cluster;
use crate::harness::requests::{create_fast, message_params, sign};
use std::fs;

const TALLYD: &str = "tallyd --config node-1/node.toml";

#[track_caller]
fn assert_prints(cluster: &Cluster, code: i32, line: &str, phrase: &str) {
    let text = cluster.run_text(code, line);
    assert!(text.contains(phrase), "{line}: {text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_without_the_data_disk_is_refused_and_leaves_nothing() {
    let mut cluster = Cluster::prepare(3);
    // Enrolment has left nothing that a disk mounted afterwards would hide.
    fs::create_dir(cluster.file("node-1/data")).unwrap();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    create_fast(&cluster.at(0)).await;
    cluster.stop(0);
    assert_prints(&cluster, 1, &format!("{TALLYD} --new-store"), "already contains a store");
    assert_prints(&cluster, 1, &format!("{TALLYD} --accept-restore node-9"), "peers are node-2, node-3");
    assert_prints(&cluster, 1, &format!("{TALLYD} --accept-restore node-1"), "its own restore");

    let data = cluster.file("node-1/data");
    let disk = cluster.file("disk");
    fs::rename(&data, &disk).unwrap();
    assert!(cluster.refuses_to_start(0).contains("contains no store") && !data.exists());
    fs::create_dir_all(data.join("lost+found")).unwrap();
    cluster.run_text(0, &format!("{TALLYD} --init"));
    assert!(cluster.refuses_to_start(0).contains("--new-store"));
    for task in ["--check-config", "--accept-restore node-2", "--lift-ban fast node-2", "--restore-request request"] {
        assert_prints(&cluster, 1, &format!("{TALLYD} {task}"), "contains no store");
    }
    assert_eq!(fs::read_dir(&data).unwrap().count(), 1);
    fs::write(data.join("tally.db"), "").unwrap();
    assert!(cluster.refuses_to_start(0).contains("contains no store"));

    fs::remove_dir_all(&data).unwrap();
    fs::rename(&disk, &data).unwrap();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    sign(&cluster.at(0), message_params("not fenced")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_start_survives_crashes_and_is_allowed_only_once() {
    let mut cluster = Cluster::prepare(3);
    // A node that was enrolled by 0.2.0, or on another machine, has no marker.
    fs::remove_file(cluster.file("node-1/data.first-start")).unwrap();
    assert!(cluster.refuses_to_start(0).contains("If the node has never run"));
    assert_prints(&cluster, 0, &format!("{TALLYD} --new-store"), "Next (the operator of node-1): start the node");
    // A crash can leave an empty database file, or a complete one beside the marker.
    for leftover in ["node-1/data/tally.db", "node-1/data/first-start"] {
        fs::write(cluster.file(leftover), "").unwrap();
        cluster.launch(0, &[]);
        cluster.wait_serving(0).await;
        cluster.kill(0);
    }
    fs::remove_file(cluster.file("node-1/data/tally.db")).unwrap();
    assert!(cluster.refuses_to_start(0).contains("contains no store"));
}

#[test]
fn enrolment_marks_a_data_directory_that_is_elsewhere() {
    let cluster = Cluster::prepare(1);
    let config = fs::read_to_string(cluster.file("node-1/node.toml")).unwrap().replace("\"data\"", "\"../var\"");
    fs::write(cluster.file("node-1/node.toml"), &config).unwrap();
    assert_prints(&cluster, 1, &format!("{TALLYD} --check-config"), "contains no store");
    fs::write(cluster.file("node-1/new.toml"), config.replace("bundle_dir", "# bundle_dir")).unwrap();
    cluster.run_text(0, "tallyd --config node-1/new.toml --init");
    assert!(cluster.file("var/first-start").exists());
    cluster.run_text(0, &format!("{TALLYD} --check-config"));
}

#[test]
fn wrong_files_and_conflicting_options_are_named() {
    let cluster = Cluster::prepare(1);
    for tasks in [
        "--init --check-config",
        "--accept-restore node-2 --lift-ban hot node-2",
        "--accept-node node-2=none --accept-restore node-2",
        "--lift-ban hot node-2 --lift-ban hot node-3",
        "--new-store --man",
    ] {
        assert_prints(&cluster, 2, &format!("{TALLYD} {tasks}"), "cannot be used with");
    }
    assert_prints(&cluster, 0, &format!("{TALLYD} --man"), ".TH tallyd");
    assert_prints(&cluster, 0, "hsmd --version", env!("CARGO_PKG_VERSION"));

    fs::File::create(cluster.file("big")).unwrap().set_len(8 << 30).unwrap();
    assert_prints(&cluster, 1, "tallyd --config big", "is larger than");
    let config = fs::read_to_string(cluster.file("node-1/node.toml")).unwrap();
    let module = cluster.nodes[0].hsm.module.display().to_string();
    for (from, to, phrase) in [
        ("node.pem", "../big", "is larger than"),
        ("node.key", "../big", "too large"),
        (module.as_str(), "../big", "too large"),
        ("[hsm]\n", "[hsm]\nprofile = \"../big\"\n", "is larger than"),
        ("cluster = ", "cluster =\u{a0}", "line 1, column 10: there is a no-break space (U+00A0)"),
    ] {
        fs::write(cluster.file("node-1/node.toml"), config.replace(from, to)).unwrap();
        assert_prints(&cluster, 1, &format!("{TALLYD} --check-config"), phrase);
    }
    assert_prints(&cluster, 2, "tally cert renew node-1", "a no-break space");
}
