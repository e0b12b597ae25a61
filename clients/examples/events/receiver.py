"""Receives the nodes' webhooks, checks their signatures, and prints each event once (docs/integrate/events.md)."""

import argparse
import json
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Lock

from standardwebhooks.webhooks import Webhook, WebhookVerificationError

BODY_MAX_BYTES = 64 * 1024


class Receiver(ThreadingHTTPServer):
    def __init__(self, port: int, secret: str) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.webhook = Webhook(secret)
        # In production, store these IDs in the same database transaction that handles the event.
        self.seen: set[tuple[str, str]] = set()
        self.lock = Lock()

    def handle_event(self, body: bytes, headers: dict[str, str]) -> HTTPStatus:
        try:
            event = self.webhook.verify(body, headers)
        except (WebhookVerificationError, ValueError):
            return HTTPStatus.UNAUTHORIZED
        with self.lock:
            if (event["source"], event["id"]) not in self.seen:
                self.seen.add((event["source"], event["id"]))
                print(json.dumps(event), flush=True)
        return HTTPStatus.NO_CONTENT


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Receiver

    def do_POST(self) -> None:
        size = self.headers.get("Content-Length", "")
        if not size.isdecimal() or int(size) > BODY_MAX_BYTES:
            return self.send_error(HTTPStatus.BAD_REQUEST)
        status = self.server.handle_event(self.rfile.read(int(size)), dict(self.headers))
        if status != HTTPStatus.NO_CONTENT:
            return self.send_error(status)
        self.send_response_only(status)
        self.end_headers()


def main() -> None:
    parser = argparse.ArgumentParser(description="Prints the events that arrive at http://127.0.0.1:PORT.")
    parser.add_argument("--port", type=int, default=8088)
    parser.add_argument("--secret-file", type=Path, required=True, help="the sink's `secret_file`")
    arguments = parser.parse_args()
    Receiver(arguments.port, arguments.secret_file.read_text().split()[0]).serve_forever()


if __name__ == "__main__":
    main()
