"""Runs `tally`, which the script's arguments name, as its users do."""

import json
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

Answer = dict[str, Any]


def tally(*arguments: str, code: int = 0) -> Answer:
    """Runs the command once, checks its exit code and returns its JSON."""
    done = subprocess.run([*sys.argv[1:], *arguments, "--json"], capture_output=True, text=True, check=False)
    assert done.returncode == code, f"{arguments}: {done.returncode} {done.stdout} {done.stderr}"
    answer: Answer = json.loads(done.stdout)
    return answer


def saved(content: bytes) -> str:
    """A file with this content."""
    Path("unsigned").write_bytes(content)
    return "unsigned"


def refused(answer: Answer, reason: str, said: str) -> None:
    """Checks the reason of a refusal, and a part of its details."""
    assert answer["reason"] == reason and said in json.dumps(answer["metadata"]), answer


def approved(waiting: Answer) -> Answer:
    """The result of a request that alice and bob approve, once the nodes have signed it by themselves."""
    request = waiting["request_id"]
    for person in ["alice", "bob"]:
        tally("approve", request, "--key", f"{person}.key", "--yes")
    for _ in range(180):
        result: Answer | None = tally("request", "show", request)["result"]
        if result:
            return result
        time.sleep(0.5)
    raise AssertionError(f"nobody has signed {request}")
