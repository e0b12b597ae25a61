"""released_programs.py PROGRAMS EMPTY_FOLDER PACKAGES: runs the drivers in tests/compat with today's SDKs and nodes.

PACKAGES has the output of `deploy/package.py --only sdks`. The variable NODE_MODULES names the folder with the
dependencies of the TypeScript SDK.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import fixtures
import golang
import scenarios
from cluster import ROOT, Cluster

PROGRAMS, FOLDER, PACKAGES = map(Path, sys.argv[1:])
PROJECT = FOLDER / "project"


def unpack_sdks() -> None:
    shutil.unpack_archive(next(PACKAGES.glob("*.whl")), FOLDER / "python", "zip")
    os.environ["PYTHONPATH"] = str(FOLDER / "python")
    package = PROJECT / "node_modules/@tigertally/client"
    package.mkdir(parents=True)
    subprocess.run(["tar", "-xzf", next(PACKAGES.glob("*.tgz")), "--strip-components=1", "-C", package], check=True)
    # Node.js also looks for packages above the project.
    (FOLDER / "node_modules").symlink_to(os.environ["NODE_MODULES"])


def run_release(recorded: Path) -> int:
    """Returns how many scenarios failed."""
    version = recorded.parent.name
    copy = shutil.copytree(recorded, PROJECT / version)
    golang.build(sorted(recorded.glob("go/*.go")), copy / "go/driver")
    drivers = {
        "Python": [sys.executable, "-B", copy / "python/driver.py", "blocking"],
        "asyncio": [sys.executable, "-B", copy / "python/driver.py", "asyncio"],
        "TypeScript": ["node", copy / "typescript/driver.mjs"],
        "Go": [copy / "go/driver"],
    }
    with Cluster(PROGRAMS, copy, fixtures.RULES, files={"contracts.toml": fixtures.CONTRACTS}) as cluster:
        values = fixtures.create(cluster, without_rsa=True)
        return sum(
            scenarios.run(cluster, values, f"{name} of {version}", command, file=recorded / "scenarios.json")
            for name, command in drivers.items()
        )


if __name__ == "__main__":
    releases = sorted(ROOT.glob("tests/compat/*/sdk"))
    assert releases
    unpack_sdks()
    sys.exit(1 if sum(map(run_release, releases)) else 0)
