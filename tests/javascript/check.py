"""Runs Biome's linter and `tsc --checkJs` on every script that `unchecked.txt` does not list.

The list has the scripts that are older than these checks. Never add to it. `make check-javascript` installs the tools.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
TOOLS = ROOT / ".make/javascript"
BIN = TOOLS / "node_modules/.bin"
PATTERNS = ("*.js", "*.mjs", "*.cjs", "*.ts")
UNCHECKED = frozenset((HERE / "unchecked.txt").read_text().splitlines())


def main() -> int:
    scripts = find_scripts()
    if not scripts:
        return 0
    lint = [str(BIN / "biome"), "lint", "--error-on-warnings", f"--config-path={HERE}", *scripts]
    status = subprocess.run(lint, cwd=ROOT, check=False).returncode
    errors = find_type_errors(scripts)
    sys.stdout.writelines(errors)
    return 1 if status or errors else 0


def find_scripts() -> list[str]:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *PATTERNS]
    paths = subprocess.check_output(command, cwd=ROOT, text=True).split("\0")
    return [path for path in paths if path not in UNCHECKED and (ROOT / path).is_file()]


def find_type_errors(scripts: list[str]) -> list[str]:
    options = {
        "checkJs": True,
        "noEmit": True,
        "strict": True,
        "noImplicitAny": False,  # values from unchecked scripts and from JSON have no declared types
        "target": "es2023",
        "module": "preserve",
        "skipDefaultLibCheck": True,
        "types": [],
        # A node serves all of these as one folder, /assets.
        "rootDirs": [str(folder) for folder in ROOT.glob("app_framework/**/static")],
    }
    project = TOOLS / "tsconfig.json"
    project.write_text(json.dumps({"compilerOptions": options, "files": [str(ROOT / path) for path in scripts]}))
    command = [str(BIN / "tsc"), "--project", str(project), "--pretty", "false"]
    result = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    errors = re.findall(r"^\S.*\n(?: .*\n)*", result.stdout, re.MULTILINE)
    if not errors:
        result.check_returncode()
    # tsc also reports on whatever a script imports.
    return [error for error in errors if error.partition("(")[0] not in UNCHECKED]


if __name__ == "__main__":
    sys.exit(main())
