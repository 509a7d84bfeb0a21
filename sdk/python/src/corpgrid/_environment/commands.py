"""The commands of the packages that the builder does not install. The worker puts them on its PATH."""

import re
import shutil
from collections.abc import Sequence
from pathlib import Path

from .._worker.messages import COMMANDS
from .installed import Package

_SCRIPT = "#!python\nimport pkgutil, sys\nsys.exit(pkgutil.resolve_name({!r})())\n"


def commands_of(copied: Sequence[Package], unsent: Sequence[Package]) -> dict[str, Path | bytes]:
    """Those that this program finds on its PATH. That of an unsent package fails at an import, which the worker notices."""
    files: dict[str, Path | bytes] = {}
    for package in [*unsent, *copied]:
        for path, name in re.findall(r"^((?:\.\./)+bin/([^/,]+)),", package.text("RECORD"), re.M):
            if package in copied and (file := package.info.parent / path).is_file():
                files[name] = file
            elif package in unsent and package.modules:
                files[name] = _SCRIPT.format(f"{min(package.modules)}:").encode()
        # `importlib.metadata` raises for an invalid entry of any group.
        section = re.sub(r"[ \t]", "", package.text("entry_points.txt")).partition("[console_scripts]")[2].partition("\n[")[0]
        files.update((name, _SCRIPT.format(function).encode()) for name, function in re.findall(r"^(\S+?)=([\w.:]+)", section, re.M))
    return {f"{COMMANDS}/{name}": file for name, file in files.items() if re.fullmatch(r"\w[\w.+-]*", name) and shutil.which(name)}
