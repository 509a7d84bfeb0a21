"""Describes a whole virtual or conda environment for `corpgrid run`, whose command may use any of its packages."""

from __future__ import annotations

import csv
import os
import pkgutil
import re
import site
import sys
from collections.abc import Collection, Iterable
from importlib.metadata import PathDistribution
from pathlib import Path
from typing import Any

from .._file_patterns import shared_pattern
from . import files_of, package_request
from .installed import Package, conda_records, installed_packages
from .origin import conda_name, private_reason
from .own_code import OwnCode
from .selection import Selector, pip_pin


def describe_active(prefix: str, workdir: str | None, is_alike: bool, keeps_paths: bool = False) -> dict[str, Any]:
    """The result is `PackageDescription` in sdk/client/installed/active-environment.ts.

    `is_alike`: the machines have the client's platform. `keeps_paths`: a shard can have files outside the working directory at their paths.
    """
    conda, problems = _conda_packages(Path(prefix), is_alike)
    if not os.path.samefile(prefix, sys.prefix):
        # A conda environment without Python.
        return {"request": {"conda": conda}, "problems": problems}
    if sys.implementation.name != "cpython":
        sys.exit("the grid builds only CPython")
    packages = installed_packages()
    from_conda = [name for name, package in packages.items() if conda and package.conda and not private_reason(package)]
    # Many environments have this large package only because `venv` installs it.
    tools = [each for each in packages.values() if each.name == "setuptools" and not each.conda and not private_reason(each)]
    selector = Selector(packages, [*from_conda, "pip", *(each.name for each in tools)])
    selector.add(packages.values())
    chosen = selector.chosen
    chosen.copied |= {each for each in chosen.missing if is_alike and not each.conda and each.info.is_relative_to(sys.prefix)}
    request = package_request(selector, packages, [pip_pin(each) for each in tools], conda)
    code, outer, in_place = _unpackaged_code(packages.values(), workdir, keeps_paths)
    roots, modules = _import_places(in_place, workdir)
    problems |= {package.name: why for package, why in chosen.missing.items() if package not in chosen.copied}
    for package in chosen.copied:
        problems.pop((package.conda or {}).get("name", ""), None)
    files = {f"packages/{path}": file for path, file in {**code.files, **files_of(chosen.copied)}.items()}
    metadata = [file for root in map(Path, roots) if root.is_absolute() for file in root.glob("*.egg-info/*")]
    entries = [entry for package in chosen.copied for entry in PathDistribution(package.info).entry_points]
    return {
        "request": request if site.ENABLE_USER_SITE is not False else {**request, "isolated": True},
        "problems": {**problems, **chosen.unknown, **code.problems},
        "files": {path: str(file.resolve()) for path, file in {**files, **_other_files(chosen.copied)}.items()},
        "scripts": {entry.name: entry.value for entry in entries if entry.group == "console_scripts"},
        "importRoots": roots,
        "modules": modules,
        "outerFiles": [str(file) for file in (*outer.files.values(), *metadata)],
    }


def _conda_packages(prefix: Path, is_alike: bool) -> tuple[list[str], dict[str, str]]:
    """The pins, and the packages without one. Libraries differ between platforms and distributions, so there the builder chooses them."""
    records = conda_records(prefix)
    needed = {need.split()[0] for record in records for need in record.get("depends", [])}
    pins: list[str] = []
    problems: dict[str, str] = {}
    # Such a package only states the level of the processor for which the others were chosen. The builder chooses for every processor.
    for record in [each for each in records if not each["name"].endswith("-microarch-level")]:
        is_python = record["name"] == "python" or any("site-packages" in path for path in record.get("files", []))
        is_exact = is_alike and "/pkgs/" not in record.get("url", "")
        if (name := conda_name(record)) is None:
            problems[record["name"]] = "it is from a private conda channel"
        elif is_exact or is_python or record["name"] not in needed:
            pins.append(f"{name}=={record['version']}")
    return pins, problems


def _unpackaged_code(packages: Collection[Package], workdir: str | None, keeps_paths: bool) -> tuple[OwnCode, OwnCode, dict[Path, str]]:
    """Editable projects and modules without a package: those to copy, the outer ones, and the names of all that keep their paths."""
    copied, outer = OwnCode(packages), OwnCode(packages)
    sites = {Path(folder).resolve() for folder in [*site.getsitepackages(), site.getusersitepackages()]}
    editable = sorted(name for package in packages if package.is_editable for name in package.modules)
    in_place: dict[Path, str] = {}
    for name in [*(module.name for module in pkgutil.iter_modules() if module.name not in sys.stdlib_module_names), *editable]:
        for place in (each.parent.resolve() / each.name for each in copied.own_places(name)):
            if workdir is not None and place.is_relative_to(workdir) and place.parent not in sites:
                in_place[place] = name
            elif keeps_paths and name != "corpgrid" and place.parent not in sites and _is_compared(place):
                in_place[place] = name
                outer.add([name])
            else:
                copied.add([name])
    copied.add_unimported()
    outer.add_unimported()
    # A copied module may import one of the others.
    names = set(in_place.values())
    copied.files = {path: file for path, file in copied.files.items() if path.partition("/")[0].removesuffix(".py") not in names}
    return copied, outer, in_place


def _import_places(in_place: dict[Path, str], workdir: str | None) -> tuple[list[str], dict[str, str]]:
    """The folders on Python's path, and the modules that an import hook finds instead, as that of setuptools does in a flat project."""

    def path_of(place: Path) -> str:
        return place.relative_to(workdir).as_posix() if workdir is not None and place.is_relative_to(workdir) else str(place)

    searched = {Path(folder).resolve() for folder in sys.path}
    roots = dict.fromkeys(path_of(place.parent) for place in in_place if place.parent in searched)
    return list(roots), {name: path_of(place) for place, name in in_place.items() if place.parent not in searched}


def _is_compared(folder: Path) -> bool:
    """Whether a shard of `run` must get the user's answers for it. See `counts` in sdk/client/missed/counted-paths.ts."""
    is_installed = folder.is_relative_to(Path(sys.prefix).resolve()) or shared_pattern("systemPath").search(str(folder))
    return not is_installed and ".cache" not in folder.parts


def _other_files(packages: Iterable[Package]) -> dict[str, Path]:
    """Their programs, their data outside site-packages, and their .pth files."""
    files: dict[str, Path] = {}
    for package in packages:
        for path, *_ in filter(None, csv.reader(package.text("RECORD").splitlines())):
            if match := re.fullmatch(r"(?:\.\./)+((?:bin|share|etc)/(?!.*__pycache__).+)", path):
                files[match[1]] = package.info.parent / path
            elif path.endswith(".pth") and "/" not in path and not package.is_editable:
                files[f"packages/{path}"] = package.info.parent / path
    return {path: file for path, file in files.items() if file.is_file()}
