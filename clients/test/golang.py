"""Lints, installs and tests the Go SDK for sdks.py, with the oldest Go that it supports. As a program, it lints."""

import fcntl
import functools
import os
import shutil
import subprocess
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CACHE = Path(os.environ.get("TALLY_CACHE", Path.home() / ".cache/tigertally") or ROOT / "target/cache").resolve() / "go"
DOMAIN = "tigertally.example"
MODULE = f"{DOMAIN}/tigertally"
FOLDERS = {MODULE: "clients/go", f"{MODULE}/ethereum": "clients/go/ethereum"}
DRIVER = f"{MODULE}/ethereum/internal/driver"
# One release under its two version numbers. Later releases need a newer Go to compile.
STATICCHECK_RELEASE, STATICCHECK_MODULE = "2025.1.1", "honnef.co/go/tools/cmd/staticcheck@v0.6.1"


@functools.cache
def _settings() -> dict[str, str]:
    environment = os.environ | {"TALLY_CACHE": str(CACHE.parent)}
    root = subprocess.check_output([ROOT / "tests/go/toolchain"], env=environment, text=True).strip()
    return {
        "GOROOT": root,
        "PATH": f"{root}/bin:{os.environ['PATH']}",
        "GOTOOLCHAIN": "local",
        "GOWORK": "off",
        "CGO_ENABLED": "0",
        # The index of the module cache would keep the imports of an earlier copy of the SDK with the same version.
        "GODEBUG": "goindex=0",
        "GOFLAGS": "-trimpath -modcacherw -buildvcs=false",
        "GOCACHE": str(CACHE / "build"),
        "GOMODCACHE": str(CACHE / "modules"),
        "STATICCHECK_CACHE": str(CACHE / "staticcheck-cache"),
    }


def _run(*command: str | Path, cwd: Path, **env: str) -> str:
    environment = os.environ | _settings() | env
    done = subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command} in {cwd}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def _staticcheck() -> Path:
    """Downloads the program if the machine has micromamba, and otherwise compiles it."""
    prefix = CACHE / f"staticcheck-{STATICCHECK_RELEASE}"
    program = prefix / "bin/staticcheck"
    if not program.exists() and shutil.which("micromamba"):
        create = ["micromamba", "create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge"]
        subprocess.run([*create, "--prefix", str(prefix), f"staticcheck={STATICCHECK_RELEASE}"], check=False)
    if not program.exists():
        _run("go", "install", STATICCHECK_MODULE, cwd=ROOT, GOBIN=str(program.parent))
    return program


def lint() -> None:
    unformatted = _run("gofmt", "-l", ".", cwd=ROOT / FOLDERS[MODULE])
    assert not unformatted, f"run gofmt -w in clients/go on:\n{unformatted}"
    for folder in FOLDERS.values():
        _run("go", "mod", "tidy", "-diff", cwd=ROOT / folder)
        _run("go", "vet", "./...", cwd=ROOT / folder)
        _run(_staticcheck(), "./...", cwd=ROOT / folder)


@contextmanager
def _fresh_copies() -> Iterator[None]:
    """Removes the SDK from the module cache, which assumes that a version never changes."""
    _settings()
    with (CACHE / "install.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for stale in (DOMAIN, f"cache/download/{DOMAIN}", "cache/vcs"):
            shutil.rmtree(CACHE / "modules" / stale, ignore_errors=True)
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


if __name__ == "__main__":
    lint()
