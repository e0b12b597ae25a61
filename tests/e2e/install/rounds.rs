//! The installation page and the runbook for a lost node, with a Unix user for each person (`clients/test/install.py`).

use crate::packages::run_script;

#[test]
fn separate_people_install_a_cluster_in_three_rounds_and_replace_a_lost_node() {
    run_script("install.py", |python| python);
}
