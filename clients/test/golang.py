"""Installs and tests the Go SDK, with the oldest Go that it supports."""

import fcntl
import os
import shutil
import subprocess
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOMAIN = "tigertally.example"
MODULE = f"{DOMAIN}/tigertally"
FOLDERS = {MODULE: "clients/go", f"{MODULE}/ethereum": "clients/go/ethereum"}
DRIVER = f"{MODULE}/ethereum/internal/driver"


def _run(*command: str | Path, cwd: Path, **env: str) -> str:
    with_go = [ROOT / "tests/go/run", *command]
    done = subprocess.run(with_go, cwd=cwd, env=os.environ | env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command} in {cwd}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


@contextmanager
def _fresh_copies() -> Iterator[None]:
    """Removes the SDK from the module cache, which assumes that a version never changes."""
    modules = Path(_run("go", "env", "GOMODCACHE", cwd=ROOT).strip())
    with modules.with_name("install.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for stale in (DOMAIN, f"cache/download/{DOMAIN}", "cache/vcs"):
            shutil.rmtree(modules / stale, ignore_errors=True)
        yield


def _new_module(folder: Path, version: str, *edits: str, **env: str) -> None:
    """Makes a module that depends on the SDK, with the commands of docs/integrate/go.md."""
    folder.mkdir()
    _run("go", "mod", "init", "shop.test/payouts", cwd=folder)
    requirements = [f"-require={module}@{version}" for module in FOLDERS]
    _run("go", "mod", "edit", *requirements, *edits, f"-tool={DRIVER}", cwd=folder)
    _run("go", "mod", "tidy", cwd=folder, **env)


def _sources(project: Path) -> dict[Path, bytes]:
    """The SDK's files as a module that depends on it sees them."""
    folders = _run("go", "list", "-f", "{{.Dir}}", *FOLDERS, cwd=project, GOPROXY="off").splitlines()
    return {
        Path(module, file.relative_to(folder)): file.read_bytes()
        for module, folder in zip(FOLDERS, folders, strict=True)
        for file in Path(folder).rglob("*")
        if file.is_file() and file.name != "LICENSE"
    }


def _package_settings(folder: Path) -> dict[str, str]:
    others = _run("go", "env", "GOPROXY", cwd=folder).strip()
    return {"GOPROXY": f"{(folder / 'proxy').as_uri()},{others}", "GONOSUMDB": DOMAIN}


def install(folder: Path, packages: Path, repository: Path) -> list[str]:
    """Installs the SDK from its package and from a git URL, and returns the command of the driver."""
    folder.mkdir()
    package = next(packages.glob("tigertally-go-*.zip"))
    version = package.stem.replace("tigertally-go-", "v")
    with zipfile.ZipFile(package) as archive:
        archive.extractall(folder / "proxy")
    commit = _run("git", "rev-parse", "HEAD", cwd=repository).strip()
    replacements = [f"-replace={module}={DOMAIN}/source.git/{path}@{commit}" for module, path in FOLDERS.items()]
    # This is `git config url.URL.insteadOf`, without a change to the user's configuration.
    git = {
        "GIT_CONFIG_COUNT": "1",
        "GIT_CONFIG_KEY_0": f"url.{repository.as_uri()}.insteadOf",
        "GIT_CONFIG_VALUE_0": f"https://{DOMAIN}/source",
    }
    with _fresh_copies():
        _new_module(folder / "from-package", version, **_package_settings(folder))
        _new_module(folder / "from-git", version, *replacements, GOPRIVATE=DOMAIN, **git)
        assert _sources(folder / "from-package") == _sources(folder / "from-git")
        _run("go", "build", "-o", folder / "driver", DRIVER, cwd=folder / "from-git", GOPROXY="off")
    return [str(folder / "driver")]


def test() -> None:
    """Runs the tests of both modules. Those that need a cluster read TALLY_PROFILE and FIXTURE (see sdks.py)."""
    assert os.environ["FIXTURE"]
    for folder in FOLDERS.values():
        print(_run("go", "test", "-vet=off", "-count=1", "-parallel=16", "./...", cwd=ROOT / folder))


def run_example(folder: Path, text: str) -> str:
    """Runs a program in the module that `install` has made from the package, and returns its output."""
    project = folder / "from-package"
    (project / "main.go").write_text(text)
    with _fresh_copies():
        _run("go", "mod", "tidy", cwd=project, **_package_settings(folder))
        return _run("go", "run", ".", cwd=project, GOPROXY="off")


def build(sources: list[Path], program: Path) -> None:
    """Builds a program with the SDK of the checkout."""
    _run("go", "build", "-o", program, *sources, cwd=ROOT / FOLDERS[f"{MODULE}/ethereum"])
