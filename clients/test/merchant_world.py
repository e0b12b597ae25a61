"""The processes of `tally dev shop`, each of which can be killed, and a record of the agent's answers."""

import json
import os
import shutil
import socket
import sqlite3
import subprocess
import sys
import tomllib
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.parse import urlsplit

from cluster import DEADLINE_SECONDS, NODES, wait_for
from merchant_checker import Answer, Issued, Json
from merchant_generator import HOME

PEERS = [node for node in NODES if node != HOME]
CARDS = "/v1/domains/cards"
JSON = {"Content-Type": "application/json"}
NO_RESPONSE = 0
# Long enough for some orders to stay in doubt across a restore, and short enough to wait for.
GIVE_UP_SECONDS = 20


@dataclass(frozen=True)
class Reply:
    status: int
    text: str = "{}"
    location: str = ""

    @property
    def body(self) -> Json:
        return json.loads(self.text)


def request(url: str, body: str | None = None, headers: dict[str, str] | None = None) -> Reply:
    """A POST if there is a body, and a GET otherwise."""
    parts = urlsplit(url)
    assert parts.hostname == "127.0.0.1", url
    with closing(HTTPConnection(parts.netloc, timeout=DEADLINE_SECONDS)) as connection:
        try:
            connection.request("GET" if body is None else "POST", url.partition(parts.netloc)[2], body, headers or {})
            response = connection.getresponse()
            return Reply(response.status, response.read().decode(), response.headers.get("Location", ""))
        except (ConnectionError, HTTPException):
            return Reply(NO_RESPONSE)


class Relay(BaseHTTPRequestHandler):
    """Stands between the shop and the agent, so that the answers to the shop are recorded too."""

    def do_POST(self) -> None:
        content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = json.loads(content or "{}") if self.command == "POST" else None
        reply = self.server.world.agent(self.path, body, self.headers["Idempotency-Key"])
        if reply.status != NO_RESPONSE:
            with suppress(ConnectionError):  # The shop may have been killed.
                self.send_response_only(reply.status)
                self.end_headers()
                self.wfile.write(reply.text.encode())

    do_GET = do_POST


class World:
    """With `is_release`, it leaves out what 0.4.0 lacks."""

    def __init__(self, stack: ExitStack, programs: Path, folder: Path, is_release: bool) -> None:
        self.programs = programs.resolve()
        self.folder = folder.resolve()
        self.is_release = is_release
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.issued: list[Issued] = []
        self.answers: list[Answer] = []
        self.references: dict[str, str] = {}  # By request ID.
        self.restores = 0
        self.before_forward: Callable[[], None] = lambda: None

        self._create()
        self.ports = tomllib.loads((folder / "ports.toml").read_text())
        self.settings = json.loads((folder / "shop.json").read_text())
        self.pages = f"http://127.0.0.1:{self.ports['processor_pages']}"
        self._configure(stack)
        stack.callback(lambda: self.kill(*self.running))
        self.start(*NODES)
        self.start("collector", "agent", "processor", "shop")

    def _create(self) -> None:
        command = [self.programs / "tally", "dev", "shop", "--port", "0", "--dir", self.folder]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as shop:
            headline = shop.stdout.readline()
            shop.terminate()
            shop.communicate()
        assert b"The shop is at" in headline, headline

    def _configure(self, stack: ExitStack) -> None:
        relay = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Relay))
        relay.world = self
        Thread(target=relay.serve_forever).start()
        stack.callback(relay.shutdown)

        agent = self.settings["agent"] | {"url": f"http://127.0.0.1:{relay.server_port}"}
        settings = self.settings | {"agent": agent, "give_up_seconds": GIVE_UP_SECONDS}
        (self.folder / "shop.json").write_text(json.dumps(settings))
        collector = self.folder / "collector/collect.toml"
        collector.write_text("attempts_per_ip = 1000\n" + collector.read_text())

    def _command(self, name: str) -> list[str | Path]:
        if name in NODES:
            return [self.programs / "tallyd", "--config", self.folder / name / "node.toml"]
        options = f"--port {self.ports['processor']} --pages-port {self.ports['processor_pages']}"
        options += " --cert processor/tls.pem --key processor/tls.key --secret-file processor/api.secret"
        if not self.is_release:
            options += f" --webhook-url {self.settings['url']}/webhooks"
            options += f" --webhook-secret-file {self.settings['stripe']['webhook_secret_file']}"
        return {
            "collector": [self.programs / "tally-collect", "serve", "--config", "collector/collect.toml"],
            "agent": [self.programs / "tally", "agent", "--config", "agent.toml"],
            "processor": [sys.executable, "example/test_processor.py", *options.split()],
            "shop": [sys.executable, "example/shop.py", "shop.json"],
        }[name]

    def _spawn(self, name: str) -> None:
        environment = os.environ | {"TALLY_TEST_TIMINGS": "1"}
        with (self.folder / f"{name}.log").open("a") as log:
            process = subprocess.Popen(self._command(name), cwd=self.folder, env=environment, stdout=log, stderr=log)
        self.running[name] = process

    def start(self, *names: str) -> None:
        for name in names:
            self._spawn(name)
        wait_for(f"the start of {names}", lambda: all(map(self._is_ready, names)))

    def _is_ready(self, name: str) -> bool:
        self.assert_none_exited()
        if name in NODES:
            return self._is_cluster_ready()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.ports["processor_pages" if name == "processor" else name])) == 0

    def _nodes(self) -> list[Json]:
        return json.loads(self.tally("node status").stdout).get("nodes", [])

    def _is_cluster_ready(self) -> bool:
        """Whether all nodes serve, and each has seen the present start of the others."""
        nodes = [node for node in self._nodes() if node["up"] and not node["recovering"]]
        starts = {node["node"]: node["incarnation"] for node in nodes}
        views = [peer for node in nodes for peer in node["peers"]]
        return len(nodes) == len(NODES) and all(
            peer["reachable"] and not peer["fenced"] and peer["incarnation"] == starts[peer["node"]] for peer in views
        )

    def assert_none_exited(self) -> None:
        for name, process in self.running.items():
            assert process.poll() is None, f"{name} has exited:\n{self.log(name)}"

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def kill(self, *names: str) -> None:
        for name in names:
            with self.running.pop(name) as process:
                process.kill()

    def copy_disk(self) -> None:
        """The peers see the start that follows the copy, so they will notice a return to it."""
        self.kill(HOME)
        shutil.copytree(self.folder / HOME / "data", self.folder / "copy")
        self.start(HOME)

    def restore_disk(self) -> None:
        """Follows docs/runbooks/restore.md, and accepts the loss of everything after the copy."""
        self.kill(HOME)
        self.restores += 1
        shutil.rmtree(self.folder / HOME / "data")
        (self.folder / "copy").rename(self.folder / HOME / "data")
        self._maintain(HOME, "--accept-loss")
        self._spawn(HOME)

        def is_fenced() -> bool:
            self.assert_none_exited()
            return sum(peer["fenced"] for node in self._nodes() for peer in node.get("peers", [])) == len(PEERS)

        wait_for("the peers to notice the restore", is_fenced)
        self.kill(*PEERS)
        for peer in PEERS:
            self._maintain(peer, "--accept-restore", HOME)
        self.start(*PEERS)

    def _maintain(self, node: str, *options: str) -> None:
        done = subprocess.run([*self._command(node), *options], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done

    def tally(self, arguments: str) -> subprocess.CompletedProcess[str]:
        command = [self.programs / "tally", "--json", *arguments.split()]
        return subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=False)

    def agent(self, path: str, body: Json | None = None, key: str | None = None) -> Reply:
        headers = JSON | {"Authorization": "Bearer " + (self.folder / "agent.token").read_text().strip()}
        if key:
            headers["Idempotency-Key"] = key
        if path.endswith("/forward"):
            self.before_forward()
        reply = request(self.settings["agent"]["url"] + path, None if body is None else json.dumps(body), headers)
        self._record(path, body or {}, reply)
        return reply

    def _record(self, path: str, body: Json, reply: Reply) -> None:
        if path.endswith("/forward"):
            call = "forward"
            reference = body["values"]["reference"]
            if request_id := reply.body.get("request_id"):
                self.references[request_id] = reference
        elif path.startswith("/v1/requests/"):
            call = "cancel" if path.endswith("/cancel") else "lookup"
            reference = self.references[path.split("/")[3]]
        else:
            return
        answer = Answer(
            call,
            reference,
            "first_attempt_at" in body,
            reply.status,
            reply.body,
            had_arrived=any(each["reference"] == reference for each in self.received()),
            home_was_up=HOME in self.running,
            restores=self.restores,
        )
        self.answers.append(answer)

    def charges(self) -> list[Json]:
        return json.loads(request(f"{self.pages}/charges").text)

    def received(self) -> list[Json]:
        """Every request with a card. The test processor of 0.4.0 lists only the first under each key."""
        return self.charges() if self.is_release else json.loads(request(f"{self.pages}/received").text)

    def orders(self) -> list[Json]:
        with closing(sqlite3.connect(self.folder / self.settings["database"], timeout=DEADLINE_SECONDS)) as database:
            database.row_factory = sqlite3.Row
            return [dict(row) for row in database.execute("SELECT * FROM orders")]

    def cards(self, subject: str) -> list[Json]:
        reply = self.agent(f"{CARDS}/list", {"subject": subject})
        assert reply.status == 200 and not reply.body["next"], reply
        return reply.body["tokens"]
