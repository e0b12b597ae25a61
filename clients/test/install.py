"""install.py PROGRAMS FOLDER: follows the installation page and the runbook for a lost node. It needs root."""

import sys
from pathlib import Path

from install_machines import Namespaces, isolate
from install_pages import Site


def main() -> None:
    isolate()
    programs, folder = (Path(argument).resolve() for argument in sys.argv[1:])
    machines = Namespaces(programs, folder)
    site = Site(machines)
    try:
        site.install()
        site.check_rights()
        site.replace()
    except Exception:
        machines.print_journals()
        raise


if __name__ == "__main__":
    main()
