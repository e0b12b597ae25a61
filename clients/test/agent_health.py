"""The agent's probes, metrics and log, its Kubernetes example, and `--check`."""

import fcntl
import http.client
import json
import os
import re
import subprocess
import textwrap
import tomllib
import unittest
from contextlib import closing

import cluster
from agents import Agent
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

RULES = """
@id("health") permit (principal, action == Action::"sign_message", resource)
when { [Key::"health-hsm", Key::"health-shared", Key::"health-old"].contains(resource) };
"""
# More than the smallest pipe and the agent's queue hold together.
LOG_LINES = 1_200


def new_agent(settings: str) -> Agent:
    shared = cluster.shared()
    return Agent(shared.programs, shared.profile, shared.folder, f'monitor_listen = "127.0.0.1:0"\n{settings}\n')


def probe(agent: Agent, path: str) -> tuple[int, str]:
    """Calls like a kubelet: without a token, and with a Host that the agent does not know."""
    with closing(http.client.HTTPConnection(agent.monitor, timeout=cluster.DEADLINE_SECONDS)) as connection:
        connection.request("GET", path, headers={"Host": "pod.example"})
        response = connection.getresponse()
        return response.status, response.read().decode().strip()


def wait_until(agent: Agent, verdict: str) -> None:
    cluster.wait_for(verdict, lambda: probe(agent, "/readyz") == (200 if verdict == "ready" else 503, verdict))


def metrics(agent: Agent) -> dict[str, float]:
    samples = re.findall(r"^tally_agent_(\S+) (\S+)$", probe(agent, "/metrics")[1], re.MULTILINE)
    return {name: float(value) for name, value in samples}


class Health(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cluster.shared().tally("key create health-hsm --backing hsm --scheme ecdsa-p384 --home node-3")
        cluster.shared().tally("key create health-shared --scheme ed25519 --threshold 2 --purpose message")

    def assert_check(self, settings: str, code: int, text: str) -> None:
        done = subprocess.run([*new_agent(settings).command, "--check"], capture_output=True, text=True, check=False)
        self.assertIn(text, done.stdout + done.stderr)
        self.assertEqual((done.returncode, "is valid" in done.stdout), (code, text == "is valid"))

    def test_readiness_follows_freezes_and_the_nodes_that_each_key_needs(self) -> None:
        shared = cluster.shared()
        with new_agent("[keys.health-hsm]") as hsm, new_agent("[keys.health-shared]") as threshold:
            wait_until(hsm, "ready")
            wait_until(threshold, "ready")
            with shared.frozen("health-hsm"):
                wait_until(hsm, "key_frozen")
            self.assertIn("not ready: key_frozen: health-hsm is frozen", hsm.log())
            with shared.down("node-3"):
                wait_until(hsm, "nodes_unavailable")
                wait_until(threshold, "ready")
                shared.kill("node-2")
                wait_until(threshold, "nodes_unavailable")
                shared.restart("node-2")
                self.assertEqual((probe(hsm, "/healthz"), metrics(hsm)["ready"]), ((200, "alive"), 0))
            wait_until(hsm, "ready")
            wait_until(threshold, "ready")
        self.assertEqual(len(shared.requests("health-shared")), 1, "only its creation is a request")

    def test_missing_key_and_wrong_pin_are_not_ready(self) -> None:
        for settings in ("[keys.health-none]", f'[keys.health-hsm]\npublic_key = "{"00" * 32}"'):
            with new_agent(settings) as agent:
                wait_until(agent, "key_unusable")

    def test_check_reports_a_retired_key_and_a_missing_rule(self) -> None:
        shared = cluster.shared()
        shared.tally("key create health-old --backing hsm --scheme ecdsa-p256")
        self.assert_check("[keys.health-old]", 0, "is valid")
        shared.tally("key retire health-old --yes")
        self.assert_check("[keys.health-old]", 1, "key health-old is retired")
        shared.tally("key create health-jwt --backing hsm --scheme ecdsa-p256 --purpose jwt")
        published = '[keys.health-jwt]\nkid = "1"\n[jwks.all]\nkeys = ["health-jwt"]'
        checked = subprocess.check_output([*new_agent(published).command, "--check", "--json"])
        self.assertIs(json.loads(checked)["valid"], True)
        shared.tally("key retire health-jwt --yes")
        self.assert_check(published, 1, "key health-jwt is retired")
        shared.tally("wrap create health-kek")
        self.assert_check("[keys.health-kek]", 1, "no rule lets client payouts-1 use key health-kek")
        shared.tally("domain create health-cards")
        self.assert_check("[domains.health-cards]\nreveal = true", 1, "no rule permits `reveal`")

    def test_metrics_name_no_key_and_show_the_certificate_and_a_refused_file(self) -> None:
        with new_agent("[keys.health-hsm]") as agent:
            wait_until(agent, "ready")
            for path, status in (("/healthz", 200), ("/readyz", 200), ("/metrics", 401)):
                self.assertEqual(agent.call("GET", path, headers={"Authorization": None}).status, status)
            self.assertEqual(probe(agent, "/v1/keys/health-hsm")[0], 404)
            agent.call("GET", "/v1/keys/health-hsm")
            agent.token_file.write_text("short")
            cluster.wait_for("the refusal", lambda: metrics(agent)["reload_ok"] == 0)
            values = metrics(agent)
        self.assertNotIn("health-hsm", str(values))
        self.assertEqual(values['calls_total{api="json",status="200"}'], 1)
        self.assertGreater(values["reload_failures_total"], 0)
        certificate = x509.load_pem_x509_certificate(cluster.shared().profile.with_name("client.pem").read_bytes())
        expiry = values['certificate_expiry_timestamp_seconds{certificate="client"}']
        self.assertEqual(expiry, certificate.not_valid_after_utc.timestamp())

    def test_blocked_log_stops_neither_calls_nor_the_exit(self) -> None:
        agent = new_agent("[keys.health-hsm]")
        os.mkfifo(agent.folder / "agent.log")
        unread = os.open(agent.folder / "agent.log", os.O_RDONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, unread)
        fcntl.fcntl(unread, fcntl.F_SETPIPE_SZ, 4096)
        with agent:
            for _ in range(LOG_LINES):
                self.assertEqual(agent.call("GET", "/v1/unknown", over_socket=True).status, 404)
            self.assertEqual(agent.call("POST", "/v1/keys/health-hsm/sign/message", {"message": "a"}).status, 200)
            self.assertGreater(metrics(agent)["log_lines_dropped_total"], 0)
            self.assertEqual(agent.stop(), 0)

    def test_sidecar_signs_with_files_as_kubernetes_mounts_them(self) -> None:
        example = (cluster.ROOT / "deploy/container/kubernetes-agent.yaml").read_text()
        agent = new_agent("")
        volume = agent.folder / "profile"
        (volume / "..1").mkdir(parents=True)
        (volume / "..data").symlink_to("..1")
        profile = cluster.shared().profile.read_text()
        files = {}
        for setting in ("ca", "cert", "key", "intent_key"):
            name = tomllib.loads(profile)[setting]
            files[setting] = (cluster.shared().profile.parent / name).read_text()
            profile = profile.replace(f'"{name}"', f'"{setting}"')
        # A Secret's files belong to root, and fsGroup lets the group read them. Only root can imitate that.
        mode = int(re.findall(r"defaultMode: (\d+)", example)[0]) | (0o440 if os.getuid() == 0 else 0)
        for name, text in {**files, "profile.toml": profile}.items():
            (volume / name).symlink_to(f"..data/{name}")
            (volume / name).write_text(text)
            (volume / name).chmod(mode)
        config = textwrap.dedent(example.partition("agent.toml: |\n")[2].partition("---")[0])
        config = config.replace("/run/tally-profile", str(volume)).replace("/run/tally-agent", str(agent.socket.parent))
        agent.config.write_text(config.replace("0.0.0.0:9465", "127.0.0.1:0").replace("service-tokens", "health-hsm"))
        with agent:
            wait_until(agent, "ready")
            signed = agent.call("POST", "/v1/keys/health-hsm/sign/message", {"message": "a"}, over_socket=True).json
        key = serialization.load_der_public_key(bytes.fromhex(signed["public_key"]))
        assert isinstance(key, ec.EllipticCurvePublicKey)
        key.verify(bytes.fromhex(signed["signature_der"]), b"a", ec.ECDSA(hashes.SHA384()))


if __name__ == "__main__":
    cluster.main(RULES)
