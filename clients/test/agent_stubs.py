"""The agent's gRPC service with stock tools: buf, grpcurl, and stubs for Python, Go and Java.

GRPC_TOOLS names the folder with buf and grpcurl, and PROTOC_PYTHON a Python with grpcio-tools. GO_EXAMPLE and
JAVA_EXAMPLE name the compiled programs of clients/examples/grpc.
"""

import base64
import functools
import json
import os
import subprocess
import sys
import unittest
import uuid
from pathlib import Path
from typing import Any

import cluster
import fixtures
import scenarios
import verifiers
from agents import DEADLINE_SECONDS, Agent
from cluster import ROOT

PROTO = ROOT / "tools/agent/proto"
SERVICE = "tally.agent.v1.AgentService"
# The key that grpcurl and the examples use.
KEY = "raw-p256"

SLOW_RSA = "RSA keys take long to create"
SKIPPED_SCENARIOS = {
    "a result for another address is not returned": "the agent's configuration pins keys, and a call cannot",
    "RSA-2048": SLOW_RSA,
    "RSA-4096": SLOW_RSA,
    "keys are created and read": "the agent creates no keys",
    "a saved card is shown, updated and deleted": "only the JSON API manages saved cards",
    "a customer's cards are listed in pages, and only those are deleted": "only the JSON API manages saved cards",
    "a ticket says which fields the card form asks for": "only the JSON API issues tickets",
    "a signature has an outcome, an event and a proof": "the agent has no calls for these",
    "a malformed request ID is not sent": "the agent derives the request ID",
}
# The agent's counterparts of the errors of the SDKs, by their reason or exact reason.
ERRORS = {
    "REQUEST_ID_CONFLICT": {"code": "ALREADY_EXISTS", "reason": "IDEMPOTENCY_KEY_REUSED", "mentions": "carried out"},
    "FORWARD_IN_DOUBT": {"code": "UNKNOWN"},
    "KEY_PURPOSE": {"code": "INVALID_ARGUMENT"},
}


def why_skipped(step: Any) -> str | None:
    """Why one step of a scenario does not apply."""
    key = step.get("key", "")
    if fixtures.HSM_KEYS.get(key, ("",))[0].startswith("rsa"):
        return SLOW_RSA
    if step.get("call") == "create_key" or key.startswith("$id."):
        return "the agent creates no keys"
    if step.get("error", {}).get("class") in ("wrong_answer", "usage"):
        return "an SDK checks the address or public key that its caller expects"
    if (key, step.get("digest")) in (("raw-p256", "$digests.sha384"), ("raw-p384", "$digests.sha512")):
        return "only an SDK shortens a digest that is longer than the curve"
    return None


def for_agent(step: Any) -> Any:
    if error := step.get("error"):
        return step | {"error": error | ERRORS.get(error.get("reason") or error.get("exact_reason"), {})}
    return step


class Scenario(scenarios.Scenario):
    def approve(self, approver: str) -> None:
        self.call({"call": "agent_request_id", "request_id": self.id["uuid"], "as": "pending"})
        self.cluster.decide("approve", self.names["pending"]["id"], approver)


@functools.cache
def values() -> dict[str, Any]:
    return fixtures.create(cluster.shared(), without_rsa=True)


def tool(name: str) -> Path:
    return Path(os.environ["GRPC_TOOLS"], name)


def run(*command: str | Path, succeeds: bool = True, **variables: str) -> str:
    """Returns the output of a command that succeeds, or the error output of one that must fail."""
    environment = os.environ | variables
    done = subprocess.run(
        command, env=environment, capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=False
    )
    assert (done.returncode == 0) == succeeds, f"{command}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout if succeeds else done.stderr


class Contract(unittest.TestCase):
    def test_buf_lint_passes(self) -> None:
        run(tool("buf"), "lint", PROTO)


class AgentTest(unittest.TestCase):
    agent: Agent
    address: str

    @classmethod
    def setUpClass(cls) -> None:
        keys = [name for name in (*fixtures.THRESHOLD_KEYS, *fixtures.HSM_KEYS) if name in values()]
        settings = "".join(f"[keys.{name}]\n" for name in (*keys, "data"))
        settings += "[domains.cards]\ntokenize = true\nreveal = true\nforward = true\n"
        shared = cluster.shared()
        cls.agent = cls.enterClassContext(Agent(shared.programs, shared.profile, shared.folder, settings))
        cls.address = cls.agent.url.partition("//")[2]

    def setUp(self) -> None:
        self.digest = os.urandom(32)

    def verify(self, signature: bytes) -> None:
        call = {"key": KEY, "public_key": values()[KEY]["spki"], "digest": self.digest.hex()}
        verifiers.digest(cluster.shared(), call, {"signature": signature.hex()})


class Grpcurl(AgentTest):
    """grpcurl gets no .proto file, so all that it knows comes from reflection."""

    def grpcurl(self, *arguments: str, succeeds: bool = True) -> str:
        header = ("-expand-headers", "-H", "authorization: Bearer ${AGENT_TOKEN}")
        return run(tool("grpcurl"), "-plaintext", *header, *arguments, succeeds=succeeds, AGENT_TOKEN=self.agent.token)

    def signing_request(self, key: str = KEY) -> str:
        digest = base64.b64encode(self.digest).decode()
        return json.dumps({"key": key, "idempotency_key": str(uuid.uuid4()), "digest": digest})

    def test_reflection_lists_and_describes_the_service(self) -> None:
        self.assertLessEqual({SERVICE, "grpc.health.v1.Health"}, set(self.grpcurl(self.address, "list").split()))
        contract = (PROTO / "tally/agent/v1/agent.proto").read_text().splitlines()
        methods = [line.split()[1].partition("(")[0] for line in contract if line.startswith("  rpc ")]
        listed = self.grpcurl(self.address, "list", SERVICE).split()
        self.assertCountEqual(listed, [f"{SERVICE}.{method}" for method in methods])
        self.assertIn("rpc SignDigest", self.grpcurl(self.address, "describe", SERVICE))
        self.assertIn("bytes digest = 3;", self.grpcurl(self.address, "describe", "tally.agent.v1.SignDigestRequest"))

    def test_every_listed_service_can_be_described(self) -> None:
        described = self.grpcurl(self.address, "describe")
        for service in self.grpcurl(self.address, "list").split():
            self.assertIn(f"{service} is a service", described)

    def test_reflection_needs_the_access_token(self) -> None:
        for header in ((), ("-H", "authorization: Bearer " + "0" * len(self.agent.token))):
            refusal = run(tool("grpcurl"), "-plaintext", *header, self.address, "list", succeeds=False)
            self.assertIn("Unauthenticated", refusal)

    def test_health_check_is_served(self) -> None:
        def is_serving() -> bool:
            return json.loads(self.grpcurl(self.address, "grpc.health.v1.Health/Check"))["status"] == "SERVING"

        cluster.wait_for("the agent's readiness", is_serving)

    def test_one_command_signs(self) -> None:
        signed = json.loads(self.grpcurl("-d", self.signing_request(), self.address, f"{SERVICE}/SignDigest"))
        self.verify(base64.b64decode(signed["signature"]))

    def test_one_command_signs_on_the_socket_without_a_token(self) -> None:
        target = (f"unix://{self.agent.socket}", f"{SERVICE}/SignDigest")
        signed = json.loads(run(tool("grpcurl"), "-plaintext", "-d", self.signing_request(), *target))
        self.verify(base64.b64decode(signed["signature"]))

    def test_the_reason_of_an_error_is_readable(self) -> None:
        request = self.signing_request("unlisted")
        error = self.grpcurl("-d", request, self.address, f"{SERVICE}/SignDigest", succeeds=False)
        for text in ("Code: NotFound", "google.rpc.ErrorInfo", '"reason": "NOT_SERVED"'):
            self.assertIn(text, error)


class Stubs(AgentTest):
    def check_example(self, *program: str) -> None:
        """The example signs, and its retry signs nothing more."""
        before = len(cluster.shared().signatures(KEY))
        command = (*program, self.address, KEY, str(uuid.uuid4()), self.digest.hex())
        signature = run(*command, AGENT_TOKEN=self.agent.token)
        self.verify(bytes.fromhex(signature))
        self.assertEqual(run(*command, AGENT_TOKEN=self.agent.token), signature)
        self.assertEqual(len(cluster.shared().signatures(KEY)), before + 1)

    def test_go_example_signs(self) -> None:
        self.check_example(os.environ["GO_EXAMPLE"])

    def test_java_example_signs(self) -> None:
        self.check_example("java", "-jar", os.environ["JAVA_EXAMPLE"])

    def test_python_passes_the_scenarios(self) -> None:
        stubs = self.agent.folder
        outputs = (f"--python_out={stubs}", f"--grpc_python_out={stubs}")
        protoc = (os.environ["PROTOC_PYTHON"], "-m", "grpc_tools.protoc")
        run(*protoc, f"--proto_path={PROTO}", *outputs, "tally/agent/v1/agent.proto")
        listed = json.loads(scenarios.FILE.read_text())["scenarios"]
        self.assertLessEqual(set(SKIPPED_SCENARIOS), {scenario["name"] for scenario in listed})

        program = Path(__file__).with_name("agent_stubs_driver.py")
        command = [sys.executable, "-B", program, self.address, self.agent.token_file]
        environment = os.environ | {"PYTHONPATH": str(stubs)}
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=environment) as driver:
            for scenario in listed:
                with self.subTest(scenario["name"]):
                    self.run_scenario(driver, scenario)

    def run_scenario(self, driver: "subprocess.Popen[str]", scenario: Any) -> None:
        name = scenario["name"]
        if name in SKIPPED_SCENARIOS:
            self.skipTest(SKIPPED_SCENARIOS[name])
        if scenario.get("long") and not os.environ.get("TALLY_LONG_RUN"):
            self.skipTest("part of the long run `tools`")
        steps = []
        for number, step in enumerate(scenario["steps"], start=1):
            if reason := why_skipped(step):
                print(f"skipped step {number} of {name!r}: {reason}", flush=True)
            else:
                steps.append(for_agent(step))
        self.assertTrue(steps, "no step applies, so list the scenario in SKIPPED_SCENARIOS")
        Scenario(cluster.shared(), driver, values()).run(steps)
        print(f"ok      Python stubs: {name}", flush=True)


if __name__ == "__main__":
    cluster.main(fixtures.RULES, files={"contracts.toml": fixtures.CONTRACTS})
