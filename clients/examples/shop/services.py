"""The shop's settings, and its calls to `tally agent` and to the processors."""

import json
import logging
import ssl
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

Json = dict[str, Any]

SETTINGS: Json = json.loads(Path(sys.argv[1]).read_bytes())
FOLDER = Path(sys.argv[1]).parent
TIMEOUT_SECONDS = 90  # A node may need 70 for a forward.
log = logging.getLogger("shop")


class CallFailed(Exception):
    """A call has no result. It may still have been carried out."""

    def __init__(self, service: str, status: int, problem: Json) -> None:
        super().__init__(f"{service}: status {status} {problem.get('reason', '')} {problem.get('detail', '')}")
        self.problem = problem


@contextmanager
def logging_errors() -> Iterator[None]:
    try:
        yield
    except Exception:
        log.exception("this step will be repeated")


def read_secret(path: str) -> str:
    secret = (FOLDER / path).read_text("utf-8-sig").strip()
    if not secret:  # Anyone could sign a webhook with it.
        raise ValueError(f"{path} is empty")
    return secret


def call(service: str, method: str, path: str, body: Json, idempotency_key: str = "") -> Json:
    settings = SETTINGS[service]
    secret = read_secret(settings["secret_file"])
    headers = {"X-API-Key": secret} if service == "adyen" else {"Authorization": f"Bearer {secret}"}
    if body:
        headers["Content-Type"] = "application/json"
    if idempotency_key:
        headers["Idempotency-Key"] = idempotency_key
    url = urlsplit(settings["url"])
    if url.scheme == "http":
        connection = HTTPConnection(url.netloc, timeout=TIMEOUT_SECONDS)
    else:
        tls = ssl.create_default_context(cafile=FOLDER / settings["ca"] if "ca" in settings else None)
        connection = HTTPSConnection(url.netloc, timeout=TIMEOUT_SECONDS, context=tls)
    try:
        connection.request(method, url.path + path, json.dumps(body) if body else None, headers)
        response = connection.getresponse()
        result: Json = json.load(response)
    except (OSError, HTTPException, json.JSONDecodeError) as error:
        raise CallFailed(service, 502, {"detail": str(error)}) from error
    finally:
        connection.close()
    if response.status != 200:
        raise CallFailed(service, response.status, result)
    return result


def vault(action: str, idempotency_key: str = "", **body: object) -> Json:
    return call("agent", "POST", f"/v1/domains/{SETTINGS['domain']}/{action}", body, idempotency_key)


def saved_cards(customer: str) -> list[Json]:
    pages = [vault("list", subject=customer)]
    while after := pages[-1]["next"]:
        pages.append(vault("list", subject=customer, after=after))
    return [card for page in pages for card in page["tokens"]]
