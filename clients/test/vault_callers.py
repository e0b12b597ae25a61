"""Starts a real Vault, and calls it or the agent through each of Vault's clients."""

import dataclasses
import http.client
import json
import os
import re
import secrets
import socket
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import cluster
import hvac


@dataclass(frozen=True)
class Call:
    """The programs in vault/ read it as a line of JSON, and print an `Answer` in the same way."""

    # status, login, list, read or write
    verb: str
    path: str = ""
    body: Any = None
    wrap_ttl: str = ""


@dataclass(frozen=True)
class Answer:
    status: int
    data: Any = None


Caller = Callable[[Call], Answer]


@dataclass(frozen=True)
class Server:
    url: str
    token: str
    home: Path

    def environment(self) -> dict[str, str]:
        """No proxy, token or configuration of the user applies."""
        own = {"VAULT_ADDR": self.url, "VAULT_TOKEN": self.token, "VAULT_CLIENT_TIMEOUT": str(cluster.DEADLINE_SECONDS)}
        return own | {"HOME": str(self.home), "PATH": os.environ["PATH"]}

    def http(self, path: str, body: Any = None, headers: Mapping[str, str] | None = None) -> Answer:
        """Sends GET, or POST with a body. Checks that an error has Vault's format."""
        address = self.url.removeprefix("http://")
        with closing(http.client.HTTPConnection(address, timeout=cluster.DEADLINE_SECONDS)) as connection:
            sent = {"X-Vault-Token": self.token, **(headers or {})}
            if body is None:
                connection.request("GET", f"/v1/{path}", headers=sent)
            else:
                connection.request("POST", f"/v1/{path}", json.dumps(body), sent)
            response = connection.getresponse()
            document = json.loads(response.read() or "{}")
        if response.status >= 400 and "data" not in document:
            assert response.headers["Content-Type"] == "application/json" and isinstance(document["errors"], list)
        return Answer(response.status, document.get("data"))


@contextmanager
def real_vault(home: Path) -> Iterator[Server]:
    home.mkdir()
    # Vault cannot report a port that it has chosen.
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    server = Server(f"http://{address}", secrets.token_hex(16), home)
    command = [os.environ["VAULT"], "server", "-dev", "-dev-no-store-token", f"-dev-listen-address={address}"]
    # It would otherwise listen on the next port too.
    (home / "vault.hcl").write_text("disable_clustering = true\n")
    command.append(f"-config={home}/vault.hcl")
    environment = server.environment() | {"VAULT_DEV_ROOT_TOKEN_ID": server.token}
    log = home / "vault.log"
    with log.open("w") as output, subprocess.Popen(command, env=environment, stdout=output, stderr=output) as process:
        try:
            cluster.wait_for("Vault", lambda: "Root Token:" in log.read_text() or process.poll() is not None)
            assert process.poll() is None, log.read_text()
            assert server.http("sys/mounts/transit", {"type": "transit"}).status == 204
            yield server
        finally:
            process.kill()


def run_vault(server: Server, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Runs the command line, which has only the token that `vault login` has stored."""
    environment = server.environment() | {"VAULT_FORMAT": "json", "VAULT_TOKEN": ""}
    command = [os.environ["VAULT"], *arguments]
    return subprocess.run(command, input=stdin, env=environment, capture_output=True, text=True, check=False)


@contextmanager
def command_line(server: Server) -> Iterator[Caller]:
    def send(call: Call) -> Answer:
        if call.verb == "status":
            done = run_vault(server, "status")
            assert done.returncode == 0, done
            return Answer(200, {"sealed": json.loads(done.stdout)["sealed"]})
        if call.verb == "login":
            run_vault(server, "login", "-format=table", "-", stdin=server.token).check_returncode()
            return Answer(200, {"id": (server.home / ".vault-token").read_text()})
        options = [f"-wrap-ttl={call.wrap_ttl}"] if call.wrap_ttl else []
        body = call.body or {}
        pairs = ["-"] if "batch_input" in body else [f"{name}={value}" for name, value in body.items()]
        done = run_vault(server, call.verb, *options, call.path, *pairs, stdin=json.dumps(body))
        if refusal := re.search(r"Code: (\d+)\. Errors:", done.stderr):
            return Answer(int(refusal[1]))
        assert done.returncode == 0, done
        document = json.loads(done.stdout)
        return Answer(200, {"keys": document} if call.verb == "list" else document["data"])

    yield send


@contextmanager
def python(server: Server) -> Iterator[Caller]:
    client = hvac.Client(server.url, server.token, timeout=cluster.DEADLINE_SECONDS)
    client.session.trust_env = False
    transit = client.secrets.transit

    def data(call: Call) -> Any:
        options = {"hash_input" if name == "input" else name: value for name, value in (call.body or {}).items()}
        match call.path.split("/")[1:]:
            case [] if call.verb == "status":
                assert client.sys.is_initialized()
                return {"sealed": client.sys.is_sealed() or not client.sys.read_health_status().ok}
            case []:
                return {"id": client.auth.token.lookup_self()["data"]["id"]}
            case ["keys"]:
                return transit.list_keys()["data"]
            case ["keys", name]:
                return transit.read_key(name)["data"]
            case ["datakey", form, name] if not call.wrap_ttl:
                return transit.generate_data_key(name, form, **options)["data"]
            case ["verify", name] if "batch_input" not in options:
                return transit.verify_signed_data(name, **options)["data"]
            case ["rewrap", name]:
                return transit.rewrap_data(name, **{"ciphertext": "required by hvac", **options})["data"]
            case ["encrypt" | "decrypt" | "sign" as operation, name]:
                return getattr(transit, f"{operation}_data")(name, **options)["data"]
        return client.write_data(call.path, data=call.body, wrap_ttl=call.wrap_ttl)["data"]

    def send(call: Call) -> Answer:
        try:
            return Answer(200, data(call))
        except hvac.exceptions.InvalidRequest:
            return Answer(400)

    with client.session:
        yield send


@contextmanager
def node(server: Server) -> Iterator[Caller]:
    yield from _program(server, "node", f"{os.environ['VAULT_CLIENTS']}/client.mjs")


@contextmanager
def go(server: Server) -> Iterator[Caller]:
    yield from _program(server, f"{os.environ['VAULT_CLIENTS']}/go-client")


def _program(server: Server, *command: str) -> Iterator[Caller]:
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=server.environment(), stdin=pipe, stdout=pipe, text=True) as process:

        def send(call: Call) -> Answer:
            assert process.stdout
            print(json.dumps(dataclasses.asdict(call)), file=process.stdin, flush=True)
            return Answer(**json.loads(process.stdout.readline()))

        yield send
