"""Describes the client's Python, packages and own modules as fields of a job spec (docs/programs/python-environment.md)."""

from __future__ import annotations

import platform
import re
import sys
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

from .._connection import Connection
from .._errors import NotReproducibleError, grid_error
from .._file_set import upload_file_set
from .._program.imports import loaded_sources
from .._worker.messages import STUB
from .._worker.startup.sitecustomize import UNSENT
from .commands import commands_of
from .installed import Package, installed_packages
from .origin import WELL_KNOWN, is_for_other_system, private_reason
from .own_code import OwnCode
from .requirements import read_conda, read_pip
from .reuse import built_environments, bytecode_of
from .selection import Selector, conda_pin, never, pip_pin

_LISTED_HEADERS = ("metadata-version", "name", "version", "provides-extra")
_PACKAGES = ".packages"
_NOTEBOOK_TOOLS = ("ipykernel", "ipython", "debugpy", "matplotlib-inline", "pytest")


@dataclass(frozen=True)
class Plan:
    """What the workers get, and what they lack."""

    request: dict[str, Any]
    """The `environment` of the job spec."""
    package_files: dict[str, Path]
    added_files: dict[str, Path]
    """Of the packages that would be built, if the grid did not have an environment with the others."""
    stubs: list[str]
    """The modules of the packages that are built only once a call imports one of them."""
    own_files: dict[str, Path]
    absent: dict[str, str]
    """Why the workers cannot import a module of the client, by its name."""
    can_send: dict[str, bool]
    """For those of them that could exist on the workers' system: whether their package is public, so that it can be `wanted`."""
    incomplete: list[str]
    """The own packages whose files exceed the limits."""
    unsent: list[Package]
    """Those of `can_send`."""
    copied: list[Package]


@dataclass(frozen=True)
class Environment:
    spec: dict[str, Any]
    """The fields `environment`, `bundles`, `env` and `run` of the job spec."""
    absent: Mapping[str, str]
    own_files: Mapping[str, Path]
    can_send: Mapping[str, bool] = field(default_factory=dict)
    incomplete: Sequence[str] = ()

    def explain(self, module: str) -> str | None:
        """A note for a worker's ModuleNotFoundError, if the client has the module."""
        return self.absent.get(module) or self.absent.get(module.partition(".")[0])


def describe(
    connection: Connection,
    *,
    pip: str | Iterable[str] | None = None,
    conda: str | Iterable[str] | None = None,
    gpu: bool = False,
    systems: Sequence[str] = (),
    defers: bool = False,
    wanted: Collection[str] = (),
    lists_public: bool = False,
) -> Environment:
    """Uploads the files that the workers need. `wanted` are further modules, for which libraries have looked.

    `pip` and `conda` add packages, or replace the installed ones of the same names. The job runs `python -m corpgrid._worker`. With
    `defers`, the caller must handle `Outcome.NEEDS_PACKAGES`. The workers list the private packages that they lack, and with
    `lists_public` the others too.
    """
    given, from_conda = read_pip(pip), read_conda(conda)
    is_plain = not (given.packages or given.constraints or from_conda or gpu or set(systems) - {"linux"})
    built, is_alike = built_environments(connection, _python_package([])) if is_plain else ([], False)
    plan = make_plan(given.packages, from_conda, given.constraints, built, is_alike, systems, defers, wanted)
    loaded = loaded_sources()
    stubs = {f"{module}/__init__.py": STUB for module in plan.stubs}
    listed = [each for each in plan.unsent if lists_public or not all(map(plan.can_send.get, each.modules))]
    # A pure package may have programs, as PuLP has its solver, so the files keep their permission to be executed.
    # Separate sets, so that the machines download the large one once.
    parts: list[Mapping[str, Path | bytes]] = [
        plan.package_files,
        plan.added_files,
        bytecode_of(plan.added_files) | stubs | _metadata_of(listed) | commands_of(plan.copied, plan.unsent),
    ]
    sets: list[Mapping[str, Path | bytes]] = [
        *({f"{_PACKAGES}/{path}": file for path, file in part.items()} for part in parts),
        {path: loaded.get(str(file), file) for path, file in plan.own_files.items()},
    ]
    spec = {
        "environment": {**plan.request, **({"cuda": "12"} if gpu else {})},
        "bundles": [{"object": upload_file_set(connection, files, links={})} for files in sets if files],
        "env": {"PYTHONPATH": f"/work:/work/{_PACKAGES}"},
        "run": ["python", "-m", "corpgrid._worker"],
    }
    return Environment(spec, plan.absent, plan.own_files, plan.can_send, plan.incomplete)


def make_plan(
    pip: list[str],
    conda: list[str],
    limits: Sequence[str] = (),
    built: Sequence[set[str]] = (),
    is_alike: bool = False,
    systems: Sequence[str] = (),
    defers: bool = False,
    wanted: Collection[str] = (),
) -> Plan:
    """Reads only this machine. `limits` are pip's constraints; `built` and `is_alike` are the result of `built_environments`."""
    packages = installed_packages()
    limited = {_name_of(line): line for line in limits}
    unmet = _unmet(limited, packages)
    pip = [*(line for line in pip if canonicalize_name(line) not in map(_name_of, unmet)), *unmet]
    pip, asked = _with_installed_versions(pip, packages)
    code = OwnCode(packages.values())
    code.find()
    selector = Selector(packages, map(_name_of, pip + conda), systems)
    loaded = {owner for name in list(sys.modules) if name.count(".") < 2 for owner in code.owners_of(name)}
    tools = Selector(packages, ())
    tools.add(packages[name] for name in _NOTEBOOK_TOOLS if name in packages and packages[name] in loaded)
    # A library may have loaded a package by a computed name. What only the notebook's kernel or the test runner has loaded is not needed.
    loaded_by_libraries = loaded - tools.chosen.copied - tools.chosen.named - set(tools.chosen.missing) - {packages.get("setuptools")}
    loaded_by_libraries -= selector.left_to_builder()
    own = [packages[name] for name in ("corpgrid", "cloudpickle", "packaging") if name in packages]
    selector.add([*own, *(code.used - {packages.get("ipython"), packages.get("ipykernel")}), *loaded_by_libraries])
    selector.add(package for package in packages.values() if not package.modules.isdisjoint(wanted) and not private_reason(package))
    for package, extras in asked:
        selector.add([package], extras)
    chosen = selector.chosen
    needed = chosen.named | chosen.copied | code.mentioned | loaded
    if not pip and not conda:
        # Their files would hide the versions that the given packages need.
        selector.add_spare(code.mentioned)
    # A child process with its own variables would not find the stubs.
    deferred = selector.defer(needed) if defers and not code.uses_subprocess and "win32" not in systems else set()
    added = set() if chosen.extra else selector.reuse(built, is_alike, deferred)
    deferred -= chosen.named
    code.add_editable(chosen.copied)
    code.add_unimported()

    request = package_request(selector, packages, pip, conda, limits)
    private = {package: why for package in packages.values() if (why := private_reason(package))}
    replaced = set(map(_name_of, pip + conda))
    missing = {package: f"it has compiled code, and {why}" for package, why in private.items() if not package.is_pure}
    missing = {package: why for package, why in {**missing, **chosen.missing}.items() if package.name not in replaced}
    absent = {module: f"{module} was not sent to the workers: {why}." for module, why in code.problems.items()}
    can_send = dict.fromkeys(absent, False)
    lacking = [each for each in (set(packages.values()) - chosen.copied - chosen.named).union(chosen.missing) if each.name not in replaced]
    unsent = sorted((each for each in lacking if not is_for_other_system(each)), key=lambda each: each.name)
    for package in lacking:
        why = missing.get(package, "the program did not import it when the job started")
        if package.is_pure:
            fix = f'Name it: Executor(pip=["{package.name}"])'
        elif package in private:
            fix = "A stranger may own its name on PyPI; see docs/programs/python-environment.md"
        elif selector.may_be_private(package):
            fix = f'A stranger may own its name on PyPI. If you know that it is public, add Executor(pip=["{pip_pin(package)}"])'
        else:
            fix = f'Name it: Executor(pip=["{pip_pin(package)}"])'
        note = f"{package.name} was not sent to the workers: {why}. {fix}."
        absent.update(dict.fromkeys(package.modules, note))
        if package in unsent:
            can_send.update(dict.fromkeys(package.modules, package not in missing and package not in private))
    files = {**files_of(chosen.copied - added, deferred), **_client_files(replaced)}
    stubs = [name for each in deferred for name in each.modules]
    copied = sorted(chosen.copied | added, key=lambda each: each.name)
    return Plan(request, files, files_of(added), stubs, code.files, absent, can_send, code.incomplete, unsent, copied)


def _metadata_of(unsent: Iterable[Package]) -> dict[str, bytes]:
    """A library that looks for plugins then finds these packages, and the worker sees their import fail."""
    files = {}
    for package in unsent:
        folder = f"{UNSENT}/{package.name.replace('-', '_')}-{package.version}.dist-info"
        headers = [f"{name}: {value}\n" for name in _LISTED_HEADERS for value in package.headers.get(name, ())]
        headers += [f"requires-dist: {_without_url(each)}\n" for each in package.requirements]
        files[f"{folder}/METADATA"] = "".join(headers).encode()
        files |= {f"{folder}/{name}": text.encode() for name in ("entry_points.txt", "top_level.txt") if (text := package.text(name))}
    return files


def _without_url(requirement: Requirement) -> Requirement:
    """A URL may hold a password or a token."""
    public = Requirement(str(requirement))
    public.url = None
    return public


def package_request(
    selector: Selector, packages: Mapping[str, Package], pip: list[str], conda: list[str], limits: Sequence[str] = ()
) -> dict[str, Any]:
    """The `environment` of a job spec, with the given packages and those that the selector has named."""
    chosen = selector.chosen
    limited = set(map(_name_of, limits))
    named = sorted(chosen.named, key=lambda package: package.name)
    private = {package for package in packages.values() if private_reason(package)}
    replaced = set(map(_name_of, pip + conda))
    overrides = selector.overrides()
    constraints = []
    if pip or chosen.extra:
        # The client does not know the dependencies of these.
        overrides |= {never(package.name) for package in private if package.name not in replaced} | {never("corpgrid")}
        constraints = [pip_pin(package) for package in chosen.copied if package not in private]
    if any(" --hash" in line for line in pip):
        # The builder then installs nothing that lacks a hash.
        chosen.missing |= {package: "the requirements have hashes, and do not list it" for package in named if not package.conda}
        named, chosen.extra = [package for package in named if package.conda], set()
    request = {
        "conda": [
            _python_package(conda),
            *(each for each in conda if _name_of(each) != "python"),
            *(conda_pin(each) for each in named if each.conda),
        ],
        "pip": [*pip, *sorted(chosen.extra), *(pip_pin(each) for each in named if not each.conda)],
        "pipConstraints": sorted([*limits, *(pin for pin in constraints if _name_of(pin) not in limited)]),
        "pipOverrides": sorted(overrides),
    }
    return {key: value for key, value in request.items() if value and (key == "conda" or request["pip"])}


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
            need = Requirement(line.partition(" --hash")[0])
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


def _unmet(limits: Mapping[str, str], packages: Mapping[str, Package]) -> list[str]:
    """The constraints that installed packages violate. They replace those packages, as given ones do."""
    needs = {name: Requirement(line.partition(" --hash")[0]) for name, line in limits.items() if name in packages}
    return [limits[name] for name, need in needs.items() if not need.specifier.contains(packages[name].version, prereleases=True)]


def files_of(packages: set[Package], metadata_only: Iterable[Package] = ()) -> dict[str, Path]:
    files: dict[str, Path] = {}
    for package in sorted([*packages, *metadata_only], key=lambda package: package.name):
        site = package.info.parent
        files.update((path, site / path) for path in package.files if package in packages and not path.endswith(".pyc"))
        # direct_url.json may hold a password, and RECORD differs between equal installations.
        for name in ("METADATA", "PKG-INFO", "entry_points.txt", "top_level.txt"):
            files[f"{package.info.name}/{name}"] = package.info / name
    return {path: file for path, file in files.items() if file.is_file()}


def _client_files(replaced: set[str]) -> dict[str, Path]:
    """These packages may be on the path without being installed."""
    import cloudpickle  # The command line uses this module without it.

    files: dict[str, Path] = {}
    for name, folder in {"corpgrid": Path(__file__).parent.parent, "cloudpickle": Path(cloudpickle.__file__).parent}.items():
        if name not in replaced:
            found = [*folder.rglob("*.py"), *folder.glob("*.json")]
            files.update((f"{name}/{file.relative_to(folder).as_posix()}", file) for file in found)
    return files


def _name_of(requirement: str) -> str:
    return canonicalize_name(re.split(r"[^\w.-]", requirement.rpartition("::")[2], maxsplit=1)[0])
