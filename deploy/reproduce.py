"""Builds the packages of the last commit twice, in different folders, and compares their bytes.

Any arguments go to package.py. Both results stay in target/reproducible, for a tool such as diffoscope.
"""

import filecmp
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
RESULTS = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"), "reproducible").resolve()


def build(commit: str, folder: str, out: Path) -> None:
    with tempfile.TemporaryDirectory(dir=RESULTS) as scratch:
        checkout = Path(scratch, folder)
        subprocess.run(["git", "clone", "--quiet", "--shared", "--no-checkout", ROOT, checkout], check=True)
        subprocess.run(["git", "checkout", "--quiet", "--detach", commit], cwd=checkout, check=True)
        # With a shared target directory or a compiler cache, the second build would only copy the first.
        environment = os.environ | {
            "CARGO_TARGET_DIR": str(checkout / "target"),
            "RUSTC_WRAPPER": "",
            "RUSTC_WORKSPACE_WRAPPER": "",
            "CCACHE_DISABLE": "1",
        }
        command = [sys.executable, "deploy/package.py", *sys.argv[1:], "--out", str(out)]
        if subprocess.run(command, cwd=checkout, env=environment, check=False).returncode != 0:
            sys.exit(f"the {out.name} build failed")


def compare(first: Path, second: Path) -> None:
    names = sorted({file.name for folder in (first, second) for file in folder.iterdir()})
    same, different, missing = filecmp.cmpfiles(first, second, names, shallow=False)
    if different or missing:
        sys.exit(f"NOT REPRODUCIBLE: {first} and {second} differ in {', '.join(different + missing)}")
    if not same:
        sys.exit("the builds wrote no files")
    print(f"REPRODUCIBLE: both builds wrote the same {len(same)} files")


def main() -> None:
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=ROOT, text=True).strip()
    print(f"building {commit} twice, without any uncommitted changes", flush=True)
    shutil.rmtree(RESULTS, ignore_errors=True)
    RESULTS.mkdir(parents=True)
    # The paths differ in length and depth too, because either can leak into a program.
    build(commit, "a", RESULTS / "first")
    build(commit, "another/checkout", RESULTS / "second")
    compare(RESULTS / "first", RESULTS / "second")


if __name__ == "__main__":
    main()
