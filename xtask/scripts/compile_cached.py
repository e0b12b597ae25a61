"""Runs one compilation for cargo, or copies its results from the build cache. The arguments are the compiler's command.

An entry is the folder `$TALLY_CACHE/crates/COMMAND/INPUTS`. COMMAND is a digest of the compiler, its options and the
libraries that it is given. INPUTS is a digest of the files and variables that the compiler has reported reading, which
the entry lists. Neither depends on a modification time or on the checkout's path.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import asdict, dataclass
from pathlib import Path

# Room for about three builds of the workspace. The entries that were used least recently are removed first.
CACHE_MAX_BYTES = 10 * 1024**3

INPUTS_FILE = "inputs.json"

# Starts the line for an environment variable in rustc's dependency file (The rustc book, `--emit dep-info`).
VARIABLE_PREFIX = "# env-dep:"


def digest(parts: list[str]) -> str:
    return hashlib.blake2b(json.dumps(parts).encode(), digest_size=16).hexdigest()


def file_digest(path: Path) -> str:
    return hashlib.blake2b(path.read_bytes()).hexdigest()


def variable_line(name: str) -> str:
    value = os.environ.get(name)
    if value is None:
        return f"{VARIABLE_PREFIX}{name}\n"
    escaped = value.replace("\\", "\\\\").replace("\n", "\\n").replace("\r", "\\r")
    return f"{VARIABLE_PREFIX}{name}={escaped}\n"


@dataclass
class Inputs:
    """The files and variables that a compilation has read. Files of the checkout have relative paths."""

    files: list[str]
    variables: list[str]

    @staticmethod
    def parse(dependency_file: Path) -> Inputs:
        inputs = Inputs([], [])
        for line in dependency_file.read_text().splitlines():
            if line.startswith(VARIABLE_PREFIX):
                inputs.variables.append(line.removeprefix(VARIABLE_PREFIX).partition("=")[0])
            elif line.endswith(":"):
                inputs.files.append(line[:-1].replace("\\ ", " ").removeprefix(f"{Path.cwd()}/"))
        return inputs

    def write(self, dependency_file: Path) -> None:
        """Tells cargo which changes in this checkout require another compilation."""
        files = " ".join(file.replace(" ", "\\ ") for file in self.files)
        variables = "".join(variable_line(name) for name in [*self.variables, "TALLY_COMPILER_ID"])
        dependency_file.write_text(f"{dependency_file.name}: {files}\n{variables}")

    def digest(self) -> str:
        contents = [file_digest(Path(file)) for file in self.files]
        return digest([*self.files, *contents, *map(variable_line, self.variables)])


def command_digest(command: list[str], out_dir: Path) -> str:
    parts = [os.environ["TALLY_TOOLCHAIN"]]
    # Macros such as clap's read these without telling the compiler.
    parts += [variable_line(name) for name in sorted(os.environ) if name.startswith("CARGO_PKG_")]
    # Clippy reports only the settings that it has read. A new file nearer to the crate would take their place.
    crate = Path(os.environ["CARGO_MANIFEST_DIR"]).resolve()
    for folder in [crate, *crate.parents]:
        if Path.cwd() in folder.parents:
            parts += map(file_digest, sorted(folder.glob("*clippy.toml")))
    previous = ""
    for argument in command:
        name, _, value = argument.partition("=")
        if name != "--diagnostic-width":
            parts.append(argument.replace(str(out_dir.parent), ""))
        if previous == "--extern" and value:
            # A library's metadata is smaller than its code. It has a hash of that code, and of each library below it.
            metadata = Path(value).with_suffix(".rmeta")
            parts.append(file_digest(metadata if metadata.exists() else Path(value)))
        elif previous == "-L" and name == "native":
            parts += map(file_digest, sorted(Path(value).glob("*.a")))
        previous = argument
    return digest(parts)


def restore(entry: Path, out_dir: Path) -> bool:
    """Copies an entry's files if its inputs are unchanged."""
    try:
        listing = json.loads((entry / INPUTS_FILE).read_text())
        inputs = Inputs(**listing["inputs"])
        if inputs.digest() != entry.name:
            return False
        for name, size in listing["outputs"].items():
            # The old file may be running, and cargo has linked it under a second name.
            output = out_dir / name
            output.unlink(missing_ok=True)
            shutil.copy(entry / name, output)
            if output.stat().st_size != size:
                raise ValueError("a crash has truncated the file")
            if output.suffix == ".d":
                inputs.write(output)
        os.utime(entry)
    except (OSError, ValueError):
        # An input is gone, the entry is damaged, or another build is removing it.
        return False
    return True


def save(entries: Path, inputs: Inputs, outputs: list[Path], started_ns: int) -> None:
    entry = entries / inputs.digest()
    # The compiler may have read an earlier version of a file that was edited while it ran.
    if any(os.stat(file).st_ctime_ns >= started_ns for file in inputs.files):
        return
    entries.mkdir(parents=True, exist_ok=True)
    partial = Path(tempfile.mkdtemp(dir=entries))
    for output in outputs:
        shutil.copy(output, partial)
    sizes = {output.name: output.stat().st_size for output in outputs}
    (partial / INPUTS_FILE).write_text(json.dumps({"inputs": asdict(inputs), "outputs": sizes}))
    shutil.rmtree(entry, ignore_errors=True)
    partial.rename(entry)


def prune(crates: Path) -> None:
    total = 0
    for entry in sorted(crates.glob("*/*"), key=os.path.getmtime, reverse=True):
        total += sum(file.stat().st_size for file in entry.iterdir())
        if total > CACHE_MAX_BYTES:
            shutil.rmtree(entry)
            if not any(entry.parent.iterdir()):
                entry.parent.rmdir()


def compile_crate(command: list[str], out_dir: Path, entries: Path | None) -> int:
    # The file system's clock lags behind the system's, so the start is read from a new file.
    with tempfile.TemporaryFile(dir=out_dir) as stamp:
        started_ns = os.fstat(stamp.fileno()).st_ctime_ns
    outputs: list[Path] = []
    has_warnings = False
    # The compiler inherits the descriptors of cargo's job server.
    with subprocess.Popen(command, stderr=subprocess.PIPE, close_fds=False) as compiler:
        for line in compiler.stderr or []:
            # Cargo starts dependent crates as soon as it reads that the metadata is written.
            sys.stderr.buffer.write(line)
            sys.stderr.buffer.flush()
            if line.startswith(b'{"$message_type":"artifact"'):
                outputs.append(Path(json.loads(line)["artifact"]))
            elif line.startswith(b"{"):
                has_warnings = True
    if compiler.returncode != 0:
        return compiler.returncode
    (dependency_file,) = (output for output in outputs if output.suffix == ".d")
    inputs = Inputs.parse(dependency_file)
    inputs.write(dependency_file)
    # The gate must see a warning in every checkout, so such a crate is not kept.
    if entries and not has_warnings:
        # A cache that cannot be written only costs time.
        with contextlib.suppress(OSError):
            save(entries, inputs, outputs, started_ns)
            prune(entries.parent)
    return 0


def main(command: list[str]) -> int:
    if "--out-dir" not in command:
        # Cargo only asks the compiler about itself.
        os.execvp(command[0], command)
    out_dir = Path(command[command.index("--out-dir") + 1])
    cache = os.environ.get("TALLY_CACHE")
    entries = Path(cache, "crates", command_digest(command, out_dir)) if cache else None
    if entries and any(restore(entry, out_dir) for entry in entries.glob("*")):
        return 0
    return compile_crate(command, out_dir, entries)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
