"""Run the command in the arguments, ask the demo that it starts for all flights, and stop it."""

import json
import re
import subprocess
import sys
import threading
import urllib.request
from collections.abc import Iterable

FLIGHTS = 336_776
DEADLINE_S = 900  # includes the installation


def main() -> None:
    """Exit with a message unless the demo counts all flights."""
    with subprocess.Popen(sys.argv[1:], stdout=subprocess.PIPE, text=True) as demo:  # noqa: S603
        deadline = threading.Timer(DEADLINE_S, demo.terminate)
        deadline.start()
        try:
            url = f"{read_address(demo.stdout or ())}/cubes/nyc/query?measures=flights&format=json"
            with urllib.request.urlopen(url, timeout=60) as answer:  # noqa: S310
                rows = json.load(answer)["rows"]
        finally:
            deadline.cancel()
            demo.terminate()
            demo.communicate()
    if rows != [[FLIGHTS]]:
        sys.exit(f"The demo answered {rows} instead of {FLIGHTS} flights.")
    sys.stdout.write(f"The demo answered with {FLIGHTS} flights.\n")


def read_address(lines: Iterable[str]) -> str:
    """Print the demo's output up to the link to the Studio, and return the address of that node."""
    for line in lines:
        sys.stdout.write(line)
        if found := re.search(r"(http://127\.0\.0\.1:\d+)/studio", line):
            return found[1]
    sys.exit("The demo ended before it printed the address of the Studio.")


if __name__ == "__main__":
    main()
