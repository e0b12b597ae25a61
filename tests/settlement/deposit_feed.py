"""The two ways in which a ledger gets the reconciler's deposit events."""

import base64
import contextlib
import json
import os
import subprocess
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self

import cluster
from settlement import Reconciler

VERIFY = """
import json, sys, standardwebhooks
secret, posts = json.load(sys.stdin)
for body, headers in posts:
    assert standardwebhooks.Webhook(secret).verify(body, headers)["id"] == headers["webhook-id"]
"""


def events(reconciler: Reconciler, after: str = "0") -> list[Any]:
    """Up to 10,000 events of the list."""
    page = cluster.shared().tally(f"reconcile deposits --config {reconciler.file} --after {after} --limit 10000")
    return list(page["events"])


class Ledger(ThreadingHTTPServer):
    """A receiver, which adds itself to a configuration. It records each post, and then returns `answer()`."""

    def __init__(self, reconciler: Reconciler, name: str = "ledger") -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.posts: list[tuple[str, dict[str, str]]] = []
        self.answer: Callable[[], int] = lambda: 204
        self.retry_after: str | None = None
        self._secret_file = reconciler.folder / f"{name}.secret"
        self._secret_file.touch(0o600)
        self.secret = ""
        self.add_secret()
        url = f"http://127.0.0.1:{self.server_port}/private-path"
        webhook = {"name": name, "url": url, "secret_file": self._secret_file.name}
        reconciler.config.setdefault("webhook", []).append(webhook)

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    @property
    def events(self) -> list[Any]:
        return [json.loads(body) for body, _ in self.posts]

    def add_secret(self) -> None:
        """Begins a rotation, in a file as Windows saves it."""
        old = self.secret
        self.secret = "whsec_" + base64.b64encode(os.urandom(32)).decode()
        self._secret_file.write_text(f"{old}\r\n{self.secret}\r\n", "utf-16")

    def verify(self) -> None:
        """Checks the posts with the schema, and the libraries in the environment that EVENTS_PYTHON names."""
        python = os.environ["EVENTS_PYTHON"]
        subprocess.run([python, "-c", VERIFY], input=json.dumps([self.secret, self.posts]), text=True, check=True)
        check = [python, "tests/e2e/events/check.py", "docs/events.schema.json"]
        lines = "\n".join(body for body, _ in self.posts)
        subprocess.run(check, input=lines, cwd=cluster.ROOT, stdout=subprocess.DEVNULL, text=True, check=True)


class _Handler(BaseHTTPRequestHandler):
    server: Ledger

    def do_POST(self) -> None:
        length = int(self.headers["Content-Length"])
        # The reconciler may be killed at any moment.
        with contextlib.suppress(ConnectionError):
            if len(body := self.rfile.read(length)) == length:
                self.server.posts.append((body.decode(), dict(self.headers)))
                self.send_response_only(self.server.answer())
                if self.server.retry_after:
                    self.send_header("Retry-After", self.server.retry_after)
                self.end_headers()
