"""The commands of the packages that the builder does not install. The worker puts them on its PATH."""

import re
import shutil
from collections.abc import Sequence
from importlib.metadata import PathDistribution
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
        for entry in PathDistribution(package.info).entry_points.select(group="console_scripts"):
            files[entry.name] = _SCRIPT.format(re.sub(r"\s|\[.*", "", entry.value)).encode()
    return {f"{COMMANDS}/{name}": file for name, file in files.items() if re.fullmatch(r"\w[\w.+-]*", name) and shutil.which(name)}
