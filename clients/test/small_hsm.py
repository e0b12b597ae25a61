"""The HSM level `shares` on tpm2-pkcs11, a module that we did not write.

Usage: python small_hsm.py PROGRAMS EMPTY_FOLDER setup|cluster
"""

import json
import re
import sys
import uuid
from pathlib import Path

from cluster import NODES, wait_for
from small_hsm_cluster import SHARES, MixedCluster, join_command, recovery_shares
from small_hsm_tokens import (
    IDENTITY_KEY,
    PIN,
    SEALING_KEY,
    Token,
    add_key_pairs,
    empty_softhsm,
    tpm,
    tpm_objects,
    with_pkcs11_tool,
    with_tpm2_ptool,
)

# The first endpoint of the profile, and so the default home of a cluster at the full level.
SMALL = "node-1"
ARCHIVE = f'[archive]\ndir = "../archive"\nrecipients = ["../custodians/{SMALL}/recovery-key.pem"]\ninterval = "1s"'
NEEDS_APPROVAL = 4
# Each of these needs a home node.
CREATIONS = (
    "key create in-hsm --backing hsm --scheme ecdsa-p256 --purpose message",
    "wrap create kek",
    "domain create cards",
)
IMPORT = "key import-request imported --backing hsm --scheme ecdsa-p256 --purpose message --out import.json"


def assert_says(text: str, *phrases: str) -> None:
    for phrase in phrases:
        assert phrase in " ".join(text.split()), f"{phrase!r} is not in:\n{text}"


def doctor_accepts_only_the_level_shares(cluster: MixedCluster, token: Token) -> None:
    def doctor(options: str, *, fails: bool = False) -> str:
        return cluster.program(f"tally hsm doctor {token.options} {options}", fails=fails, variables=token.variables)

    assert_says(doctor("", fails=True), "--level shares")
    assert_says(doctor("--level shares --identity-key absent", fails=True), "P-256 key labelled `absent`")

    doctor("--level shares --report report.json")
    report = (cluster.directory / "report.json").read_text()
    assert PIN not in report
    # The verdict `differs` means a slow device, which depends on the machine's load.
    passed = [job["job"] for job in json.loads(report)["jobs"] if job["verdict"] in ("ok", "differs")]
    assert passed == ["shares"], report


def init_refuses_missing_and_swapped_keys(cluster: MixedCluster, token: Token) -> None:
    init = cluster.init_command("refused", SMALL, token)
    for options, reason in (
        ("--identity-key absent", "P-256 key labelled `absent`"),
        ("--sealing-key absent", "RSA key labelled `absent`"),
        (f"--identity-key {SEALING_KEY} --sealing-key {IDENTITY_KEY}", "P-256"),
    ):
        assert_says(cluster.program(f"{init} {SHARES} {options}", fails=True), reason)
        assert not cluster.config("refused").exists()


def init_refuses_a_token_of_the_full_level(cluster: MixedCluster, _: Token) -> None:
    used = empty_softhsm(cluster.folder / "used")
    cluster.program(cluster.init_command("full", SMALL, used))
    add_key_pairs(used, "other-identity", "other-sealing")

    options = f"{SHARES} --identity-key other-identity --sealing-key other-sealing"
    refusal = cluster.program(f"{cluster.init_command('lowered', SMALL, used)} {options}", fails=True)
    assert_says(refusal, "replace the node to change its level")


def init_writes_the_level_and_states_the_loss(cluster: MixedCluster, token: Token) -> None:
    assert_says(cluster.move(SMALL, token, SHARES), "cannot erase")
    hsm = cluster.settings(SMALL)["hsm"]
    assert hsm["env"] == token.variables, hsm
    expected = {"level": "shares", "identity_key": IDENTITY_KEY, "sealing_key": SEALING_KEY, "timeout": "10s"}
    assert expected.items() <= hsm.items(), hsm


def standby_is_refused(cluster: MixedCluster, _: Token) -> None:
    hsm = cluster.settings("node-2")["hsm"]
    standby = "".join(f'{name} = "{hsm[name]}"\n' for name in ("module", "token_label", "token_serial"))
    config = cluster.config(SMALL).with_name("standby.toml")
    config.write_text(f'{cluster.config(SMALL).read_text()}\n[hsm.standby]\n{standby}pin_file = "../node-2/pin"\n')
    assert_says(cluster.program(f"tallyd --config {config} --init", fails=True), "a standby needs the full level")


def edited_level_is_refused(cluster: MixedCluster, _: Token) -> None:
    config = cluster.config(SMALL).with_name("raised.toml")
    config.write_text(re.sub(r"(?m)^(level|identity_key|sealing_key) = .*", "", cluster.config(SMALL).read_text()))
    refusal = cluster.program(f"tallyd --config {config} --init", fails=True)
    assert_says(refusal, "replace the node to change its level")


def older_bundle_is_refused(cluster: MixedCluster, _: Token) -> None:
    policy = cluster.directory / "policy"
    # The development policy uses features of the newest edition.
    for file in policy.glob("*.toml"):
        if file.name not in ("bundle.toml", "roster.toml"):
            file.unlink()
    (policy / "policy.cedar").write_text('@id("keys") permit (principal, action == Action::"create_key", resource);')
    (policy / "assets.toml").touch()
    settings = policy / "bundle.toml"
    settings.write_text(re.sub(r"edition = \d+", "edition = 4", settings.read_text()))

    join = join_command(SMALL, "policy.bundle", cluster.sign_first_bundle())
    assert_says(cluster.program(f"{join} --start", fails=True), "needs edition 5")


def mixed_cluster_starts_healthy(cluster: MixedCluster, _: Token) -> None:
    (cluster.directory / "archive").mkdir()
    cluster.configure(SMALL, ARCHIVE)
    cluster.start()
    cluster.create_key("notes")
    assert_serves_at_level(cluster, "shares")
    assert_says(cluster.run("node status"), "cannot erase")
    assert_says(cluster.run("hsm status"), "cannot erase")


def assert_serves_at_level(cluster: MixedCluster, level: str) -> None:
    cluster.wait_until_healthy()
    for node in NODES:
        cluster.sign_at(node)
    assert [node["hsm_level"] for node in cluster.statuses()] == [level, "full", "full"]


def small_node_is_no_home_and_takes_no_name(cluster: MixedCluster, _: Token) -> None:
    for command in (*CREATIONS, IMPORT):
        refusal = cluster.program(f"tally --json {command} --home {SMALL}", fails=True)
        assert_says(refusal, "HSM_NOT_OFFERED", "only protects shares; choose another home node")

    for command in CREATIONS:
        created = cluster.tally(command)
        assert created["home"] == "node-2", created
    assert_says(cluster.run(IMPORT), "node-2")


def refresh_and_destruction_name_the_small_node(cluster: MixedCluster, _: Token) -> None:
    erasure = {"cannot_erase": [SMALL], "unknown": []}
    assert_says(cluster.run("key refresh notes"), f"{SMALL} cannot erase old shares")

    # An ECDSA share is much larger than an Ed25519 share.
    cluster.run("key create old --scheme ecdsa-secp256k1 --threshold 2")
    reshare = cluster.tally(f"key reshare old --threshold 3 --nodes {','.join(NODES)} --dry-run")
    assert reshare["erasure"] == erasure, reshare

    cluster.run("key retire old --yes")
    request_id = uuid.uuid4().hex
    destroy = f"key destroy old --yes --request-id {request_id}"
    cluster.run(destroy, codes=[NEEDS_APPROVAL])
    cluster.approve(request_id)
    destroyed = cluster.tally(destroy)
    assert destroyed["erasure"] == erasure, destroyed
    wait_for("the destruction", lambda: cluster.tally("key show old")["state"] == "destroyed")


def share_and_archive_key_open_after_a_kill(cluster: MixedCluster, _: Token) -> None:
    wait_for_archive(cluster)
    with cluster.down(SMALL):
        cluster.sign_at("node-2")
    cluster.sign_at(SMALL)
    wait_for_archive(cluster)


def wait_for_archive(cluster: MixedCluster) -> None:
    size = cluster.statuses()[0]["log_size"]
    wait_for("the archive", lambda: cluster.tally("archive status")["nodes"][0]["archived_entries"] >= size)


def drill_and_audit_pass(cluster: MixedCluster, _: Token) -> None:
    cluster.wait_until_healthy()
    drill = cluster.program(f"tally-recover drill backups/{SMALL} {recovery_shares(SMALL)}")
    assert_says(drill, "notes", "matches its public share")
    assert_says(cluster.audit(), "cannot erase")


def node_moves_up_to_the_full_level(cluster: MixedCluster, _: Token) -> None:
    cluster.replace(SMALL, empty_softhsm(cluster.folder / "full"))
    cluster.run("key refresh notes")
    assert_serves_at_level(cluster, "full")


def node_moves_down_to_a_new_tpm(cluster: MixedCluster, _: Token) -> None:
    token = cluster.keep(tpm(with_pkcs11_tool))
    objects = tpm_objects(token)
    cluster.replace(SMALL, token, SHARES)
    assert_says(cluster.run("key refresh notes"), f"{SMALL} cannot erase old shares")
    assert_serves_at_level(cluster, "shares")
    assert tpm_objects(token) == objects


def home_node_cannot_move_down(cluster: MixedCluster, _: Token) -> None:
    token = empty_softhsm(cluster.folder / "small")
    add_key_pairs(token)
    restore = cluster.prepare_replacement("node-2", token, SHARES)
    assert_says(cluster.program(restore, fails=True), "only protects shares, but the backup has")


# Each step continues from the state that the one before it has left.
SCENARIOS = {
    "setup": (
        doctor_accepts_only_the_level_shares,
        init_refuses_missing_and_swapped_keys,
        init_refuses_a_token_of_the_full_level,
        init_writes_the_level_and_states_the_loss,
        standby_is_refused,
        edited_level_is_refused,
        older_bundle_is_refused,
    ),
    "cluster": (
        init_writes_the_level_and_states_the_loss,
        mixed_cluster_starts_healthy,
        small_node_is_no_home_and_takes_no_name,
        refresh_and_destruction_name_the_small_node,
        share_and_archive_key_open_after_a_kill,
        drill_and_audit_pass,
        node_moves_up_to_the_full_level,
        node_moves_down_to_a_new_tpm,
        drill_and_audit_pass,
        home_node_cannot_move_down,
    ),
}


def main() -> None:
    programs, folder, scenario = sys.argv[1:]
    with MixedCluster(Path(programs), Path(folder)) as cluster:
        token = cluster.keep(tpm(with_tpm2_ptool))
        objects = tpm_objects(token)
        assert objects
        for step in SCENARIOS[scenario]:
            print(step.__name__, flush=True)
            step(cluster, token)
            assert tpm_objects(token) == objects, "the token's objects have changed"


if __name__ == "__main__":
    main()
