"""Lets a program use an environment that the grid has built for another one, and send further packages as files (decision 0072)."""

from __future__ import annotations

import contextlib
import importlib.util
import os
import platform
import struct
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path

from .._connection import Connection
from .._errors import GridError
from .installed import NATIVE_FILE, Package
from .origin import is_manylinux

MAX_COPIED_BYTES = 256 * 2**20
_MAX_CANDIDATES = 8
_PLATFORMS = {"x86_64": "linux-x64", "aarch64": "linux-arm64"}


def built_environments(connection: Connection, python: str) -> tuple[list[set[str]], bool]:
    """The pip packages of the latest environments with only this Python, and whether the client's compiled code runs on all machines."""
    with contextlib.suppress(GridError):
        ready = [
            each
            for each in connection.request("GET", "/api/environments")
            if each["state"] == "ready" and each.get("platform", "linux")[:5] == "linux"
        ]
        ours = [each for each in ready if each["name"].partition("; pip: ")[0] == f"conda: {python}" and "; npm: " not in each["name"]]
        latest = sorted(ours, key=lambda each: -each["usedAt"])[:_MAX_CANDIDATES]
        locks = [connection.request("GET", f"/api/environments/{each['id']}/lock") for each in latest]
        machines = (
            {f"linux-{each['arch']}" for each in connection.request("GET", "/api/devices") if each["os"] == "linux"} if locks else set()
        )
        is_alike = sys.platform == "linux" and machines == {_PLATFORMS.get(platform.machine())}
        return [{line.split()[0] for line in lock.get("pip", ())} for lock in locks], is_alike
    return [], False


def can_be_copied(package: Package, is_alike: bool) -> bool:
    """Whether its installed files work on the workers. A bundle runs no .pth file, and has no programs."""
    if package.conda is not None or ".pth," in package.text("RECORD") or not (package.is_pure or (is_alike and is_manylinux(package))):
        return False
    others = (package.info.parent / path for path in package.files if "." not in path.rpartition("/")[2] and not NATIVE_FILE.search(path))
    return not any(os.access(file, os.X_OK) for file in others)


def bytecode_of(files: Mapping[str, Path]) -> dict[str, bytes]:
    """The client's up-to-date bytecode of these modules, marked so that Python does not compare it with their times (PEP 552)."""
    found = {}
    for path, file in files.items():
        if path.endswith(".py") and not sys.flags.optimize:
            with contextlib.suppress(OSError):
                cache, status = Path(importlib.util.cache_from_source(str(file))), file.stat()
                data = cache.read_bytes()
                if data[:16] == importlib.util.MAGIC_NUMBER + struct.pack("<III", 0, int(status.st_mtime) % 2**32, status.st_size % 2**32):
                    found[Path(path).parent.joinpath("__pycache__", cache.name).as_posix()] = (
                        data[:4] + struct.pack("<IQ", 1, 0) + data[16:]
                    )
    return found


def cheapest_base(needed: set[Package], bases: Iterable[set[Package]], is_alike: bool, spare: set[Package]) -> set[Package] | None:
    """The packages of the environment to which the fewest bytes must be added; None if a new build is needed."""

    def cost(base: set[Package]) -> int:
        return sum(package.size for package in needed - base)

    for base in sorted(bases, key=lambda base: (cost(base), len(spare - base), len(base), sorted(package.name for package in base))):
        # Packages that install into one folder, such as PyQt5 and PyQt5-sip, do not find each other in two places.
        is_apart = all(added.modules.isdisjoint(built.modules) for added in needed - base for built in base)
        if cost(base) <= MAX_COPIED_BYTES and is_apart and all(can_be_copied(package, is_alike) for package in needed - base):
            return base
    return None
