"""Starts `tally agent` for a test, and calls it."""

import http.client
import json
import secrets
import socket
import subprocess
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

# Only ends a hung test. No test depends on its value.
DEADLINE_SECONDS = 300


@dataclass(frozen=True)
class Reply:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Agent:
    """An agent on a Unix socket and on a private loopback port. `settings` continues its configuration file."""

    def __init__(self, programs: Path, profile: Path, folder: Path, settings: str = "") -> None:
        self.environment: Mapping[str, str] | None = None
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = Path(tempfile.mkdtemp(prefix="agent-", dir=folder))
        self.config, self.token_file = self.folder / "agent.toml", self.folder / "agent.token"
        self.token, self.url = secrets.token_hex(32), ""
        self.token_file.touch(0o600)
        self.token_file.write_text(self.token + "\n")
        # A socket's path has at most 107 bytes, which the test's folder may exceed.
        self._socket_folder = tempfile.TemporaryDirectory(dir="/tmp")
        self.socket = Path(self._socket_folder.name) / "agent.sock"
        self.config.write_text(
            f'profile = "{profile}"\nsocket = "{self.socket}"\nlisten = "127.0.0.1:0"\ntoken_file = "agent.token"\n'
            + settings
        )
        self.command = [str(programs / "tally"), "agent", "--config", str(self.config)]

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._socket_folder.cleanup()

    def start(self) -> None:
        """Starts the agent, and waits until it listens. Each start gives a new `url`."""
        with (self.folder / "agent.log").open("a") as log:
            self.process = subprocess.Popen(
                self.command, stdout=subprocess.PIPE, stderr=log, text=True, env=self.environment
            )
        assert self.process.stdout
        with self.process.stdout as lines:
            for line in lines:
                if line.startswith("listening on http"):
                    self.url = line.split()[-1]
                if line.startswith("monitoring on"):
                    self.monitor = line.split()[-1]
                if line == "ready\n":
                    return
        raise AssertionError(f"the agent exited with {self.process.wait()}: {self.log()}")

    def stop(self) -> int:
        """Sends SIGTERM, and returns the exit code."""
        self.process.terminate()
        return self.process.wait()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def log(self) -> str:
        return (self.folder / "agent.log").read_text()

    def connect(self, over_socket: bool = False) -> http.client.HTTPConnection:
        if not over_socket:
            return http.client.HTTPConnection(self.url.partition("//")[2], timeout=DEADLINE_SECONDS)
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(DEADLINE_SECONDS)
        connection.sock.connect(str(self.socket))
        return connection

    def call(
        self,
        method: str,
        path: str,
        body: Any = None,
        headers: Mapping[str, str | None] | None = None,
        over_socket: bool = False,
    ) -> Reply:
        """Sends `body` as JSON, unless it is bytes. TCP calls have the access token. A header of None is omitted."""
        defaults: dict[str, str | None] = {} if over_socket else {"Authorization": f"Bearer {self.token}"}
        sent = {name: value for name, value in {**defaults, **(headers or {})}.items() if value is not None}
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        connection = self.connect(over_socket)
        try:
            connection.request(method, path, data, sent)
            response = connection.getresponse()
            return Reply(response.status, response.headers, response.read())
        finally:
            connection.close()
