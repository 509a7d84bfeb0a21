"""Describes the client's Python, packages and own modules as fields of a job spec (docs/programs/python-environment.md)."""

from __future__ import annotations

import platform
import re
import sys
import warnings
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import cloudpickle
from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

from .._connection import Connection
from .._errors import NotReproducibleError, NotReproducibleWarning, grid_error
from .._file_set import upload_file_set
from .installed import Package, installed_packages
from .origin import WELL_KNOWN, private_reason
from .own_code import OwnCode
from .selection import Selector, conda_pin, never, pip_pin

_PACKAGES = ".packages"
_NOTEBOOK_TOOLS = ("ipykernel", "ipython", "debugpy", "matplotlib-inline", "pytest")


@dataclass(frozen=True)
class Plan:
    """What the workers get, and what they lack."""

    request: dict[str, Any]
    """The `environment` of the job spec."""
    package_files: dict[str, Path]
    own_files: dict[str, Path]
    problems: dict[str, str]
    """The packages and modules to warn of, with the reason."""
    absent: dict[str, str]
    """Why the workers cannot import a module of the client, by its name."""


@dataclass(frozen=True)
class Environment:
    spec: dict[str, Any]
    """The fields `environment`, `bundles`, `env` and `run` of the job spec."""
    absent: Mapping[str, str]
    own_files: Mapping[str, Path]

    def explain(self, module: str) -> str | None:
        """A note for a worker's ModuleNotFoundError, if the client has the module."""
        return self.absent.get(module) or self.absent.get(module.partition(".")[0])


def describe(
    connection: Connection, *, pip: str | Iterable[str] | None = None, conda: str | Iterable[str] | None = None, gpu: bool = False
) -> Environment:
    """Uploads the files that the workers need, and warns with NotReproducibleWarning of what they will lack.

    `pip` and `conda` add packages, or replace the installed ones of the same names. The job runs `python -m corpgrid._worker`.
    """
    plan = make_plan(_listed("pip", pip), _listed("conda", conda))
    if plan.problems:
        lines = "".join(f"\n  {name}: {why}" for name, why in sorted(plan.problems.items()))
        fix = 'Calls that import one of them will fail. If the grid\'s own index has it, name it: Executor(pip=["NAME==VERSION"]).'
        warnings.warn(f"the workers will not have:{lines}\n{fix}", NotReproducibleWarning, stacklevel=2)
    sets = [{f"{_PACKAGES}/{path}": file for path, file in plan.package_files.items()}, plan.own_files]
    spec = {
        "environment": {**plan.request, **({"cuda": "12"} if gpu else {})},
        "bundles": [{"object": upload_file_set(connection, files)} for files in sets if files],
        "env": {"PYTHONPATH": f"/work:/work/{_PACKAGES}"},
        "run": ["python", "-m", "corpgrid._worker"],
    }
    return Environment(spec, plan.absent, plan.own_files)


def make_plan(pip: list[str], conda: list[str]) -> Plan:
    """Reads only this machine."""
    python = _python_package(conda)
    packages = installed_packages()
    pip, asked = _with_installed_versions(pip, packages)
    code = OwnCode(packages.values())
    code.find()
    selector = Selector(packages, map(_name_of, pip + conda))
    loaded = {owner for name in list(sys.modules) if name.count(".") < 2 for owner in code.owners_of(name)}
    tools = Selector(packages, ())
    tools.add(packages[name] for name in _NOTEBOOK_TOOLS if name in packages and packages[name] in loaded)
    # A library may have loaded a package by a computed name. What only the notebook's kernel or the test runner has loaded is not needed.
    loaded_by_libraries = loaded - tools.chosen.copied - tools.chosen.named - set(tools.chosen.missing) - {packages.get("setuptools")}
    own = [packages[name] for name in ("corpgrid", "cloudpickle", "packaging") if name in packages]
    selector.add([*own, *(code.used - {packages.get("ipython"), packages.get("ipykernel")}), *loaded_by_libraries])
    for package, extras in asked:
        selector.add([package], extras)
    if not pip and not conda:
        # Their files would hide the versions that the given packages need.
        selector.add_spare(code.mentioned)
    chosen = selector.chosen
    code.add_editable(chosen.copied)
    code.add_unimported()

    named = sorted(chosen.named, key=lambda package: package.name)
    private = {package: why for package in packages.values() if (why := private_reason(package))}
    replaced = set(map(_name_of, pip + conda))
    overrides = selector.overrides()
    constraints = []
    if pip or chosen.extra:
        # The client does not know the dependencies of these.
        overrides |= {never(package.name) for package in private if package.name not in replaced} | {never("corpgrid")}
        constraints = [pip_pin(package) for package in chosen.copied if package not in private]
    request = {
        "conda": [python, *(each for each in conda if _name_of(each) != "python"), *(conda_pin(each) for each in named if each.conda)],
        "pip": [*pip, *sorted(chosen.extra), *(pip_pin(each) for each in named if not each.conda)],
        "pipConstraints": sorted(constraints),
        "pipOverrides": sorted(overrides),
    }
    request = {key: value for key, value in request.items() if value and (key == "conda" or request["pip"])}

    missing = {package: f"it has compiled code, and {why}" for package, why in private.items() if not package.is_pure}
    missing = {package: why for package, why in {**missing, **chosen.missing}.items() if package.name not in replaced}
    absent = {module: f"{module} was not sent to the workers: {why}." for module, why in code.problems.items()}
    for package in set(packages.values()) - chosen.copied - chosen.named:
        why = missing.get(package, "the program did not import it when the job started")
        if package.is_pure:
            fix = f'Name it: Executor(pip=["{package.name}"])'
        elif selector.may_be_private(package):
            fix = "A stranger may own its name on PyPI; see docs/programs/python-environment.md"
        else:
            fix = f'Name it: Executor(pip=["{pip_pin(package)}"])'
        note = f"{package.name} was not sent to the workers: {why}. {fix}."
        absent.update((module, note) for module in package.modules if package.name not in replaced)
    problems = {**{f"{package.name} {package.version}": why for package, why in missing.items()}, **chosen.unknown, **code.problems}
    return Plan(request, _files_of(chosen.copied, replaced), code.files, problems, absent)


def _python_package(conda: list[str]) -> str:
    """Pickled functions hold bytecode, which stays the same within a minor version of CPython."""
    version = f"{sys.version_info.major}.{sys.version_info.minor}"
    if sys.implementation.name != "cpython":
        message = f"the workers run CPython, which cannot load the functions of {platform.python_implementation()}"
        raise NotReproducibleError("BAD_SPEC", message, fix="run this program with CPython")
    given = next((each for each in conda if _name_of(each) == "python" and each != "python"), f"python={version}")
    if not re.match(rf"python[ =]+{re.escape(version)}(?!\d)", given):
        message = f"the workers need this program's Python {version} to load its functions, not {given}"
        raise NotReproducibleError("BAD_SPEC", message, path="conda", fix="leave Python out, or run this program with the other version")
    return given


def _with_installed_versions(pip: list[str], packages: Mapping[str, Package]) -> tuple[list[str], list[tuple[Package, set[str]]]]:
    """A bare name means the installed package, and so does the name of a private one with extras or versions.

    Returns the requirements for the builder, and the packages that travel as files, with their extras.
    """
    lines, asked = [], []
    for line in pip:
        package = packages.get(_name_of(line))
        if _name_of(line) == "corpgrid":
            continue
        if package is None:
            lines.append(line)
            continue
        try:
            need = Requirement(line)
        except InvalidRequirement:
            raise grid_error("BAD_SPEC", f"pip: {line!r} is not a package with an optional version", path="pip") from None
        why, is_bare = private_reason(package), line == need.name
        is_pinned = any(each.operator == "==" and "*" not in each.version for each in need.specifier)
        if not is_bare and (why is None or need.url or package.name in WELL_KNOWN or (is_pinned and not package.is_pure)):
            lines.append(line)
        elif package.is_pure and (not need.specifier or need.specifier.contains(package.version, prereleases=True)):
            asked.append((package, need.extras))
        elif package.is_pure:
            message = f"{package.name} {package.version} does not match {line!r}, and is not looked up by its name, because {why}"
            raise NotReproducibleError("BAD_SPEC", message, path="pip", fix="install that version on the client")
        elif why:
            fix = "a stranger may own its name on PyPI; only if the grid's own index has it, name its exact version with =="
            raise NotReproducibleError("BAD_SPEC", f"{package.name} has compiled code, and {why}", path="pip", fix=fix)
        else:
            lines.append(pip_pin(package))
    return lines, asked


def _files_of(packages: Iterable[Package], replaced: set[str]) -> dict[str, Path]:
    files: dict[str, Path] = {}
    for package in sorted(packages, key=lambda package: package.name):
        site = package.info.parent
        files.update((path, site / path) for path in package.files if not path.endswith(".pyc"))
        # direct_url.json may hold a password, and RECORD differs between equal installations.
        for name in ("METADATA", "PKG-INFO", "entry_points.txt", "top_level.txt"):
            files[f"{package.info.name}/{name}"] = package.info / name
    # These may be on the path without being installed.
    for name, folder in {"corpgrid": Path(__file__).parent.parent, "cloudpickle": Path(cloudpickle.__file__).parent}.items():
        if name not in replaced:
            files.update((f"{name}/{file.relative_to(folder).as_posix()}", file) for file in folder.rglob("*.py"))
    return {path: file for path, file in files.items() if file.is_file()}


def _listed(field: str, given: str | Iterable[str] | None) -> list[str]:
    """The packages of an argument. For `pip`, a name that ends in .txt is a requirements file."""
    lines: list[str] = []
    for each in [given] if isinstance(given, str) else given or []:
        if not isinstance(each, str):
            raise TypeError(f"{field} takes strings, not {type(each).__name__}")
        if field == "pip" and each.endswith(".txt"):
            if re.match(r"[A-Za-z][\w+.-]+://", each):
                raise ValueError("pip: a URL is not a local path. Download the requirements file first.")
            lines += [re.sub(r"(^|\s)#.*", "", line) for line in Path(each).read_text(encoding="utf-8-sig").splitlines()]
        else:
            lines.append(each)
    lines = [line.strip() for line in lines if line.strip()]
    for line in lines:
        if not line[0].isalnum() or " --hash" in line or (re.search(r"\.ya?ml$", line) and not line.startswith("ruamel")):
            fix = "list names and versions; your own modules and the packages that are installed from folders are sent without being named"
            raise grid_error("BAD_SPEC", f"{field}: {line!r} is not a package with an optional version", path=field, fix=fix)
    return lines


def _name_of(requirement: str) -> str:
    return canonicalize_name(re.split(r"[^\w.-]", requirement.rpartition("::")[2], maxsplit=1)[0])
