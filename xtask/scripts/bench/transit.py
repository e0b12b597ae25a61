"""Vault's transit engine on loopback, with TLS, a token with a policy, and a file audit device. Needs vault and wrk."""

import base64
import json
import secrets
import shutil
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from cluster import free_port, wait_for
from measure import process_cpu_ms

POLICY = 'path "transit/sign/bench" { capabilities = ["update"] }'

# The script of wrk. It has no callback for requests or responses, so wrk runs no Lua code under load.
SCRIPT = """
wrk.method = "POST"
wrk.body = '{"input": "%s"}'
wrk.headers["X-Vault-Token"] = os.getenv("VAULT_TOKEN")
function done(run)
  local e = run.errors
  print(run.requests, run.duration, e.connect + e.read + e.write + e.status + e.timeout)
end
"""


def missing_programs() -> list[str]:
    return [name for name in ("vault", "wrk") if not shutil.which(name)]


class Transit:
    """A Vault server in development mode, which keeps its keys in memory. It runs until the stack closes."""

    def __init__(self, stack: ExitStack) -> None:
        self.folder, address = Path(stack.enter_context(tempfile.TemporaryDirectory())), f"127.0.0.1:{free_port()}"
        root_token = secrets.token_hex(16)
        # Nothing is inherited, so the user's own Vault, token and proxy play no part.
        self.env = {
            "HOME": str(self.folder),
            "VAULT_ADDR": f"https://{address}",
            "VAULT_CACERT": str(self.folder / "vault-ca.pem"),
            "VAULT_TOKEN": root_token,
            "VAULT_DEV_ROOT_TOKEN_ID": root_token,
            # Otherwise, one of Vault's libraries may start a D-Bus daemon and leave it running.
            "DBUS_SESSION_BUS_ADDRESS": "/dev/null",
        }
        options = [f"-dev-tls-cert-dir={self.folder}", f"-dev-listen-address={address}", "-dev-no-store-token"]
        command, log = [shutil.which("vault") or "vault", "server", "-dev-tls", *options], self.folder / "log"
        with log.open("w") as output:
            server = stack.enter_context(subprocess.Popen(command, env=self.env, stdout=output, stderr=output))
        stack.callback(server.terminate)
        wait_for("Vault", lambda: server.poll() is not None or "Root Token:" in log.read_text())
        if server.poll() is not None:
            raise SystemExit(f"Vault does not start: {log.read_text()}")
        self.pid = server.pid
        self.run("vault", f"audit enable file file_path={self.folder}/audit.log")
        self.run("vault", "secrets enable transit")
        self.run("vault", "write transit/keys/bench type=ecdsa-p256")
        self.run("vault", "policy write bench -", POLICY)
        token = json.loads(self.run("vault", "token create -policy=bench -format=json"))
        self.env["VAULT_TOKEN"] = token["auth"]["client_token"]
        self.version = self.run("vault", "version").split()[1].strip("v,")
        (self.folder / "sign.lua").write_text(SCRIPT % base64.b64encode(bytes(40)).decode())

    def run(self, program: str, arguments: str, stdin: str = "") -> str:
        command = [shutil.which(program) or program, *arguments.split()]
        result = subprocess.run(
            command, input=stdin, env=self.env, cwd=self.folder, capture_output=True, text=True, check=False
        )
        if result.returncode != 0:
            raise SystemExit(f"`{program} {arguments}` failed: {result.stderr}")
        return result.stdout

    def cost(self, seconds: int) -> dict[str, float]:
        """Signs with 16 callers."""
        url, before = f"{self.env['VAULT_ADDR']}/v1/transit/sign/bench", process_cpu_ms(self.pid)
        output = self.run("wrk", f"--threads 1 --connections 16 --duration {seconds}s --script sign.lua {url}")
        calls, microseconds, errors = map(float, output.splitlines()[-1].split())
        if errors or not calls:
            raise SystemExit(f"calls of Vault failed: {output}")
        return {"cpu_ms": (process_cpu_ms(self.pid) - before) / calls, "rate": 1e6 * calls / microseconds}
