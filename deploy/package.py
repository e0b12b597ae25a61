"""Builds the release artifacts: the Debian package, the SDKs' packages, an SBOM and their checksums."""

import argparse
import gzip
import hashlib
import io
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
VERSION: str = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
PROGRAMS = ("tallyd", "hsmd", "tally-helper", "tally", "tally-collect", "tally-recover")
MODULE = "libtally_pkcs11.so"
CRATES = [word for crate in (*PROGRAMS, "tally-pkcs11") for word in ("-p", crate)]
# The compilers of this version's packages. Any others would produce other programs. After a change, run the
# long runs `constant-time` and `reproducible`.
RUSTC_VERSION = "1.95.0"
GCC_VERSION = "12.2.0"
GO_MODULE = "tigertally.example/tigertally"
DOC = "usr/share/doc/tigertally"
# Debian requires an address. The default is in a reserved domain, because only the builder knows the right one.
MAINTAINER = os.environ.get("DEB_MAINTAINER", "Local build <nobody@build.invalid>")
FILES = {
    "deploy/systemd/tallyd.service": "usr/lib/systemd/system/tallyd.service",
    "deploy/systemd/tally-collect.service": "usr/lib/systemd/system/tally-collect.service",
    "deploy/systemd/tally-risk-provider.service": "usr/lib/systemd/system/tally-risk-provider.service",
    "deploy/systemd/tally-agent@.service": "usr/lib/systemd/system/tally-agent@.service",
    "deploy/systemd/tigertally.sysusers": "usr/lib/sysusers.d/tigertally.conf",
    "deploy/systemd/tigertally.tmpfiles": "usr/lib/tmpfiles.d/tigertally.conf",
    "deploy/systemd/tallyd-admin": "usr/sbin/tallyd-admin",
    "deploy/systemd/module.conf": f"{DOC}/examples/module.conf",
    "deploy/systemd/tpm.conf": f"{DOC}/examples/tpm.conf",
    "deploy/systemd/agent.toml": f"{DOC}/examples/agent.toml",
    "tools/agent/openapi.json": "usr/share/tigertally/openapi.json",
    "tools/agent/proto/tally/agent/v1/agent.proto": "usr/share/tigertally/agent.proto",
    "deploy/alerts.yml": f"{DOC}/examples/alerts.yml",
    "deploy/alerts-payments.yml": f"{DOC}/examples/alerts-payments.yml",
    "deploy/grafana/tally.json": f"{DOC}/examples/grafana.json",
    "deploy/deb/postinst": "DEBIAN/postinst",
    "deploy/deb/prerm": "DEBIAN/prerm",
    "deploy/deb/postrm": "DEBIAN/postrm",
    "LICENSE": f"{DOC}/copyright",
}
COMPLETIONS = {
    "bash": "usr/share/bash-completion/completions/{}",
    "zsh": "usr/share/zsh/vendor-completions/_{}",
    "fish": "usr/share/fish/vendor_completions.d/{}.fish",
}


def run(*command: str | Path, cwd: Path = ROOT) -> bytes:
    return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE).stdout


def check_tags() -> None:
    """A tagged commit is a release: its tag, its version and its dated notes must agree."""
    if not (ROOT / ".git").exists():
        return
    is_dated = re.search(
        rf"^## {re.escape(VERSION)} - \d{{4}}-\d\d-\d\d$", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE
    )
    for tag in run("git", "tag", "--points-at", "HEAD", "--list", "v[0-9]*").decode().split():
        if tag != f"v{VERSION}":
            sys.exit(f"the tag {tag} does not match the version {VERSION} in Cargo.toml")
        if not is_dated:
            sys.exit(
                f"the commit has the tag {tag}: give its heading in CHANGELOG.md a date, as `## {VERSION} - 2026-12-31`"
            )


def recorded_compiler(variable: str, default: str, version: str) -> str:
    """Returns the compiler that the environment selects, or exits unless it has this version."""
    compiler = os.environ.get(variable, default)
    found = run(compiler, "--version").decode().partition("\n")[0] if shutil.which(compiler) else "not installed"
    if version not in found.split():
        sys.exit(
            f"packages are built with {default} {version}, but `{compiler}` is {found}: install that version, and put "
            f"it on the PATH or name it in {variable} (docs/operate/packages.md#reproducible-builds)"
        )
    return compiler


def build() -> Path:
    """Builds the binaries with local paths remapped. A separate target directory avoids invalidating other builds."""
    cargo = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
    names = {ROOT: "/build", cargo: "/cargo", TARGET: "/target"}
    environment = os.environ | {
        "RUSTC": recorded_compiler("RUSTC", "rustc", RUSTC_VERSION),
        "CC": recorded_compiler("CC", "cc", GCC_VERSION),
        "CARGO_ENCODED_RUSTFLAGS": "\x1f".join(f"--remap-path-prefix={path}={name}" for path, name in names.items()),
        "CFLAGS": " ".join(f"-ffile-prefix-map={path}={name}" for path, name in names.items()),
        "CARGO_TARGET_DIR": str(TARGET / "packaged"),
    }
    subprocess.run(["cargo", "build", "--locked", "--release", *CRATES], cwd=ROOT, env=environment, check=True)
    return TARGET / "packaged/release"


def bill_of_materials() -> bytes:
    """Returns a CycloneDX 1.5 SBOM of the crates linked into the binaries."""
    locked = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    sums = {(crate["name"], crate["version"]): crate.get("checksum") for crate in locked}
    tree = run("cargo", "tree", "--locked", *CRATES, "-e", "normal,no-proc-macro", "--prefix=none", "-f", "{p}|{l}|")
    components = [
        {
            "type": "library",
            "name": name,
            "version": version,
            "purl": f"pkg:cargo/{name}@{version.replace('+', '%2B')}",
            "licenses": [{"expression": licence.replace("/", " OR ")}] if licence else [],
            "hashes": [{"alg": "SHA-256", "content": sums[name, version]}] if sums[name, version] else [],
        }
        for name, version, licence in sorted(
            set(re.findall(r"^(\S+) v([^ |]+).*?\|(.*)\|", tree.decode(), re.MULTILINE))
        )
    ]
    metadata = {"component": {"type": "application", "name": "tigertally", "version": VERSION}}
    sbom = {"bomFormat": "CycloneDX", "specVersion": "1.5", "metadata": metadata, "components": components}
    return json.dumps(sbom, indent=1).encode() + b"\n"


def debian(programs: Path, sbom: bytes, scratch: Path, out: Path) -> None:
    def put(name: str, content: bytes) -> None:
        file = scratch / "deb" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        file.chmod(0o755 if content.startswith((b"#!/", b"\x7fELF")) and file.name != MODULE else 0o644)

    for source, name in FILES.items():
        put(name, (ROOT / source).read_bytes())
    for name in ("*.md", "docs/**/*", "policy/examples/**/*", "policy/src/schema.cedarschema"):
        for file in filter(Path.is_file, ROOT.glob(name)):
            put(f"{DOC}/{file.relative_to(ROOT)}", file.read_bytes())
    put(f"{DOC}/changelog.gz", gzip.compress((ROOT / "CHANGELOG.md").read_bytes(), mtime=0))
    put(f"{DOC}/bom.cdx.json", sbom)
    modules = f"usr/lib/{run('cc', '-print-multiarch').decode().strip()}/pkcs11"
    binaries = dict.fromkeys(PROGRAMS, "usr/bin") | {MODULE: modules}
    for name, folder in binaries.items():
        run("strip", "-o", scratch / name, programs / name)
        put(f"{folder}/{name}", (scratch / name).read_bytes())
    for shell, place in COMPLETIONS.items():
        put(place.format("tally"), run(programs / "tally", "completion", shell))
        put(place.format("tallyd"), run(programs / "tallyd", "--completion", shell))
    run(programs / "tally", "man", scratch / "man")
    (scratch / "man/tallyd.1").write_bytes(run(programs / "tallyd", "--man"))
    run(programs / "tally-collect", "man", scratch / "man")
    run(programs / "tally-recover", "man", scratch / "man")
    for page in [*(scratch / "man").iterdir(), *(ROOT / "deploy/man").iterdir()]:
        put(f"usr/share/man/man{page.suffix[1:]}/{page.name}.gz", gzip.compress(page.read_bytes(), mtime=0))
    needed = run("objdump", "--private-headers", *(scratch / name for name in binaries))
    glibc = max(map(int, re.findall(rb"GLIBC_2\.(\d+)", needed)))
    size = sum(file.stat().st_size for file in (scratch / "deb").rglob("*") if file.is_file())
    control = f"""Package: tigertally
Version: {VERSION}-1
Architecture: {run("dpkg", "--print-architecture").decode().strip()}
Maintainer: {MAINTAINER}
Installed-Size: {size // 1024}
Depends: ca-certificates, libc6 (>= 2.{glibc}), libgcc-s1, procps, systemd (>= 247)
Suggests: python3, softhsm2
Section: admin
Priority: optional
Description: threshold and HSM signing under policy
 A node, its command line, the agent and its PKCS#11 module, the card form's
 server, and the offline tool for backups.
"""
    put("DEBIAN/control", control.encode())
    run("dpkg-deb", "--root-owner-group", "--build", scratch / "deb", out)


def clients(scratch: Path, out: Path) -> None:
    """Builds the client packages from a copy, so that nothing is installed into the checkout."""
    shutil.copytree(ROOT / "clients", scratch / "clients", ignore=shutil.ignore_patterns("node_modules", "dist", "gen"))
    shutil.copytree(ROOT / "proto/src/generated", scratch / "proto/src/generated")
    run(sys.executable, "-m", "venv", scratch / "venv")
    run(scratch / "venv/bin/pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", out, scratch / "clients/python")
    typescript = scratch / "clients/typescript"
    run("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline", cwd=typescript)
    run("npm", "pack", "--silent", "--pack-destination", out, cwd=typescript)
    for file in (f"tigertally-{VERSION}-py3-none-any.whl", f"tigertally-client-{VERSION}.tgz"):
        if not (out / file).exists():
            sys.exit(f"{file} was not built; set the clients' versions to the version in Cargo.toml")


def go_modules(out: Path) -> None:
    """Packs the Go SDK's two modules as the file tree of a module proxy, which `GOPROXY=file://...` reads."""

    def add(archive: zipfile.ZipFile, name: str, content: bytes) -> None:
        # A ZipInfo has a fixed date, which makes the archive reproducible.
        entry = zipfile.ZipInfo(name)
        entry.external_attr = 0o644 << 16
        archive.writestr(entry, content, zipfile.ZIP_DEFLATED)

    source, version = ROOT / "clients/go", f"v{VERSION}"
    ethereum = source / "ethereum"
    if f"{GO_MODULE} {version}\n" not in (ethereum / "go.mod").read_text():
        sys.exit(f"clients/go/ethereum/go.mod must require {GO_MODULE} {version}, the version in Cargo.toml")
    with zipfile.ZipFile(out / f"tigertally-go-{VERSION}.zip", "w") as tree:
        for module, folder in ((GO_MODULE, source), (f"{GO_MODULE}/ethereum", ethereum)):
            content = io.BytesIO()
            with zipfile.ZipFile(content, "w") as archive:
                add(archive, f"{module}@{version}/LICENSE", (ROOT / "LICENSE").read_bytes())
                for file in sorted(filter(Path.is_file, folder.rglob("*"))):
                    if folder == ethereum or not file.is_relative_to(ethereum):
                        add(archive, f"{module}@{version}/{file.relative_to(folder)}", file.read_bytes())
            add(tree, f"{module}/@v/list", f"{version}\n".encode())
            add(tree, f"{module}/@v/{version}.info", json.dumps({"Version": version}).encode())
            add(tree, f"{module}/@v/{version}.mod", (folder / "go.mod").read_bytes())
            add(tree, f"{module}/@v/{version}.zip", content.getvalue())


def checksums(files: list[Path]) -> str:
    """Returns the lines that `sha256sum --check` reads."""
    return "".join(f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in sorted(files))


def gpg(failure: str, *arguments: str | Path) -> None:
    if shutil.which("gpg") is None:
        sys.exit("signing needs gpg: install the package gnupg")
    if subprocess.run(["gpg", *arguments], check=False, stdout=subprocess.DEVNULL).returncode != 0:
        sys.exit(failure)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, help="use the binaries in this directory instead of building them")
    parser.add_argument("--out", type=Path, default=TARGET / "package")
    parser.add_argument("--sign", metavar="KEY", help="sign SHA256SUMS with this key of your GnuPG keyring")
    parser.add_argument("--only", choices=("debian", "sdks"), help="build one part; the SDKs need no Rust compiler")
    arguments = parser.parse_args()
    if arguments.sign:
        # The build takes long, so a mistyped key is reported first.
        gpg(f"your GnuPG keyring has no secret key `{arguments.sign}`", "--list-secret-keys", "--", arguments.sign)
    if not re.fullmatch(r"[^<>\n]+ <[^<>@\s]+@[^<>@\s]+>", MAINTAINER):
        sys.exit("DEB_MAINTAINER must have the form `NAME <EMAIL_ADDRESS>`")
    # dpkg-deb and hatchling use this for all timestamps, which makes their output reproducible.
    if "SOURCE_DATE_EPOCH" not in os.environ:
        os.environ["SOURCE_DATE_EPOCH"] = run("git", "log", "-1", "--format=%ct").decode().strip()
    os.umask(0o022)
    check_tags()
    with tempfile.TemporaryDirectory() as folder:
        scratch, artifacts = Path(folder), Path(folder, "out")
        artifacts.mkdir()
        if arguments.only != "sdks":
            programs, sbom = (arguments.programs or build()).resolve(), bill_of_materials()
            (artifacts / f"tigertally-{VERSION}.cdx.json").write_bytes(sbom)
            debian(programs, sbom, scratch, artifacts)
            # These are the digests of the installed files, which nodes log at their start.
            (artifacts / "PROGRAMS.sha256").write_text(checksums([scratch / name for name in PROGRAMS]))
        if arguments.only != "debian":
            clients(scratch, artifacts)
            go_modules(artifacts)
        sums = checksums(list(artifacts.iterdir()))
        (artifacts / "SHA256SUMS").write_text(sums)
        if arguments.sign:
            options = ("--local-user", arguments.sign, "--armor", "--detach-sign")
            gpg("gpg could not sign SHA256SUMS; no package was written", *options, artifacts / "SHA256SUMS")
        # The signature of an earlier build would not match.
        (arguments.out / "SHA256SUMS.asc").unlink(missing_ok=True)
        shutil.copytree(artifacts, arguments.out, dirs_exist_ok=True)
    print(f"{sums}in {arguments.out}")


if __name__ == "__main__":
    main()
