"""Measures the main workloads, and prints Markdown tables. Run it from the repository's root with `make bench`."""

import argparse
import json
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

# The benchmarks share cluster.py with the tests. Its folder comes last, because it also has a keys.py and a transit.py.
sys.path.append(str(Path(__file__).resolve().parents[3] / "clients/test"))

import archive
import compare
import count
import events
import forward
import keys
import replicas
import storage
import waits
import workloads

SECTIONS = {
    "workloads": workloads.run,
    "presignatures": workloads.presignatures,
    "forwards": forward.run,
    "events": events.run,
    "replicas": replicas.run,
    "sizes": storage.sizes,
    "audit": storage.audit,
    "archive": archive.run,
}
COMMANDS = {"compare": compare, "count": count, "waits": waits, "keys": keys}

PACKAGES = ["tallyd", "hsmd", "tally", "tally-policy", "tally-store", "tally-search-index", "tally-chains"]
PACKAGES += ["tally-helper", "tally-agent", "tally-risk"]
CRITERION = ["--bench", "--warm-up-time=0.5", "--measurement-time=1"]
# The benchmarks of single crates, with their arguments.
COMPONENTS: dict[str, list[str]] = {
    "decision": CRITERION,
    "psbt": CRITERION,
    "vault": ["--bench"],
    "search": ["--bench"],
    "risk": ["--bench"],
    "agent": ["--bench"],
}


def build() -> dict[str, Path]:
    """Builds all executables before the first measurement, and returns them by name."""
    command = ["cargo", "build", "--locked", "--release", "--bins", "--message-format=json-render-diagnostics"]
    command += [f"--package={name}" for name in PACKAGES] + [f"--bench={name}" for name in COMPONENTS]
    messages = map(json.loads, subprocess.check_output(command).splitlines())
    return {message["target"]["name"]: Path(message["executable"]) for message in messages if message.get("executable")}


def main() -> None:
    names = [*SECTIONS, *COMPONENTS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=names, help="measure only this section; can be repeated")
    parser.add_argument("--programs", type=Path, help="build nothing, and measure clusters of this folder's programs")
    commands = parser.add_subparsers(dest="command")
    for name, module in COMMANDS.items():
        module.add_arguments(commands.add_parser(name, help=module.__doc__))
    arguments = parser.parse_args()
    # Leaving by an exception stops the processes that have been started.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    if arguments.command:
        COMMANDS[arguments.command].run(arguments)
        return
    selected = arguments.only or (list(SECTIONS) if arguments.programs else names)
    if arguments.programs and not set(selected) <= set(SECTIONS):
        parser.error(f"with --programs, choose from: {', '.join(SECTIONS)}")
    executables = {"tally": arguments.programs.resolve() / "tally"} if arguments.programs else build()
    for name in selected:
        if name in SECTIONS:
            with ExitStack() as stack:
                SECTIONS[name](stack, executables["tally"].parent)
        else:
            print(f"\n## {name}\n", flush=True)
            subprocess.run([executables[name], *COMPONENTS[name]], check=True)


if __name__ == "__main__":
    main()
