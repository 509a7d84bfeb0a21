"""The packages that are installed on the client, read from their metadata. Nothing is imported."""

from __future__ import annotations

import base64
import csv
import hashlib
import json
import os
import re
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from email.parser import HeaderParser
from functools import cache, cached_property
from pathlib import Path
from typing import Any

from packaging.markers import Marker
from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

NATIVE_FILE = re.compile(r"\.(so(\.\d+)*|pyd|dylib)$")
_LINUX = {"os_name": "posix", "sys_platform": "linux", "platform_system": "Linux", "platform_machine": "x86_64", "platform_release": "4.18"}


@dataclass(eq=False)
class Package:
    """A distribution in a folder of `sys.path`."""

    name: str
    """Normalized, as in PEP 503."""
    version: str
    info: Path
    """Its .dist-info or .egg-info."""
    headers: dict[str, list[str]] = field(repr=False)
    conda: dict[str, Any] | None = field(default=None, repr=False)
    """The record of the conda package that installed it."""
    conda_needs: list[str] = field(default_factory=list, repr=False)
    needs_conda_programs: bool = False
    """It depends on a conda package that is not a Python package, such as a program or a C library."""

    def text(self, name: str) -> str:
        return _read(self.info / name)

    @cached_property
    def direct_url(self) -> dict[str, Any] | None:
        """Where it came from, unless that is an index (PEP 610). In a conda package, the file names a folder of the package's builder."""
        if self.conda is not None or not (self.info / "direct_url.json").is_file():
            return None
        return _json(self.info / "direct_url.json")

    @cached_property
    def is_editable(self) -> bool:
        if self.direct_url is not None:
            return bool(self.direct_url.get("dir_info", {}).get("editable"))
        # `setup.py develop` and every build with setuptools leave an .egg-info beside the sources.
        return self.info.suffix == ".egg-info" and self.info.parent.name not in ("site-packages", "dist-packages")

    @cached_property
    def tags(self) -> list[str]:
        """The platforms of its wheel, such as `any` or `manylinux_2_17_x86_64`."""
        return [tag for line in re.findall(r"^Tag: \S+-(\S+)", self.text("WHEEL"), re.M) for tag in line.split(".")]

    @cached_property
    def files(self) -> dict[str, int]:
        """The size of each file, by its path relative to the folder of `sys.path`. Without bytecode, scripts and metadata."""
        if self.is_editable:
            return {}
        rows = [row for row in csv.reader(self.text("RECORD").splitlines()) if len(row) == 3]
        found = {path.replace("\\", "/"): int(size) if size.isdigit() else 0 for path, _, size in rows} or dict(self._unrecorded_files())
        outside = re.compile(rf"\.\./|/|\w:|{re.escape(self.info.name)}/|[^/]*\.pth$|(.*/)?__pycache__/")
        return {path: size for path, size in found.items() if not outside.match(path)}

    def _unrecorded_files(self) -> Iterator[tuple[str, int]]:
        """The packages of Linux distributions, and old conda packages, have no RECORD."""
        site = self.info.parent
        for name in self._declared_modules:
            for file in [*site.glob(f"{name}.py"), *site.glob(f"{name}.*so"), *site.glob(f"{name}/**/*")]:
                if file.is_file():
                    yield file.relative_to(site).as_posix(), file.stat().st_size

    @cached_property
    def _declared_modules(self) -> list[str]:
        return [name for name in self.text("top_level.txt").split() if name.isidentifier()] or [self.name.replace("-", "_")]

    @cached_property
    def modules(self) -> set[str]:
        """The top-level names that it makes importable."""
        if self.is_editable:
            return set(self._declared_modules)
        return {re.split(r"[/.]", path, maxsplit=1)[0] for path in self.files if path.endswith(".py") or NATIVE_FILE.search(path)}

    @cached_property
    def is_edited(self) -> bool:
        """A module is newer than the installation, and no package has installed these contents."""
        site, record = self.info.parent, self.text("RECORD")
        installed_at = _modified_at(f"{self.info}/RECORD")
        for path in self.files if "sha256=" in record else ():
            if path.endswith(".py") and _modified_at(f"{site}/{path}") > installed_at:
                digest = base64.urlsafe_b64encode(hashlib.sha256((site / path).read_bytes()).digest()).decode().rstrip("=")
                if digest not in record and not any(digest in _read(other) for other in site.glob("*.dist-info/RECORD")):
                    return True
        return False

    @cached_property
    def size(self) -> int:
        return sum(self.files.values())

    @cached_property
    def is_pure(self) -> bool:
        """Its files work on every system."""
        return self.is_editable or (set(self.tags) <= {"any"} and not any(NATIVE_FILE.search(path) for path in self.files))

    @cached_property
    def requirements(self) -> list[Requirement]:
        found = []
        for line in self.headers.get("requires-dist") or _egg_requirements(self.text("requires.txt")):
            try:
                found.append(Requirement(line))
            except InvalidRequirement:
                continue
        return found

    def needs(self, extras: Iterable[str] = ()) -> list[Requirement]:
        """Its requirements on Linux, where the workers run."""
        return [each for each in self.requirements if any(_applies(each.marker, extra) for extra in ("", *extras))]


def installed_packages() -> dict[str, Package]:
    """By name. Of two with one name, the first on `sys.path` counts, as for imports."""
    packages: dict[str, Package] = {}
    for folder in dict.fromkeys(Path(entry).absolute() for entry in sys.path):
        for info in [*sorted(folder.glob("*.dist-info")), *sorted(folder.glob("*.egg-info"))]:
            text = _read(info) if info.is_file() else _read(info / "METADATA") or _read(info / "PKG-INFO")
            headers: dict[str, list[str]] = {}
            for key, value in HeaderParser().parsestr(text.partition("\n\n")[0]).items():
                headers.setdefault(key.lower(), []).append(value)
            if "name" in headers and "version" in headers:
                name = canonicalize_name(headers["name"][0])
                packages.setdefault(name, Package(name, headers["version"][0], info, headers))
    _add_conda_records(packages)
    return packages


def conda_records(prefix: Path) -> list[dict[str, Any]]:
    return [record for file in sorted((prefix / "conda-meta").glob("*.json")) if "name" in (record := _json(file))]


def _add_conda_records(packages: dict[str, Package]) -> None:
    # A record stays when pip replaces the conda package, even by a checkout with the same version.
    candidates = {package.info: package for package in packages.values() if package.text("INSTALLER").strip() in ("", "conda")}
    by_conda_name: dict[str, Package] = {}
    for prefix in {Path(sys.prefix), Path(sys.base_prefix)}:
        for record in conda_records(prefix):
            for path in record.pop("files", []):
                match = "-info" in path and re.match(r".*?site-packages/[^/]+\.(dist|egg)-info", path.replace("\\", "/"))
                if match and (package := candidates.get(prefix / match[0])):
                    package.conda = {key: record.get(key) for key in ("name", "version", "channel", "url", "depends")}
                    by_conda_name[record["name"]] = package
    for package in by_conda_name.values():
        names = [need.split()[0] for need in (package.conda or {})["depends"] or []]
        package.conda_needs = [by_conda_name[name].name for name in names if name in by_conda_name]
        package.needs_conda_programs = any(name not in by_conda_name and not re.match(r"_|python(_abi)?$", name) for name in names)


@cache
def _applies(marker: Marker | None, extra: str) -> bool:
    try:
        return marker is None or marker.evaluate({**_LINUX, "extra": extra})
    except ValueError:
        return False


def _egg_requirements(text: str) -> Iterator[str]:
    """The lines of a requires.txt, whose sections are `[EXTRA:MARKER]`."""
    conditions: list[str] = []
    for line in filter(None, map(str.strip, text.splitlines())):
        if line.startswith("["):
            extra, _, marker = line.strip("[]").partition(":")
            conditions = [*([f'extra == "{extra}"'] if extra else []), *([f"({marker})"] if marker else [])]
        else:
            yield f"{line} ; {' and '.join(conditions)}" if conditions else line


def _modified_at(file: str) -> float:
    try:
        return os.stat(file).st_mtime
    except OSError:
        return 0


def _read(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


def _json(file: Path) -> dict[str, Any]:
    try:
        found = json.loads(_read(file))
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}
