"""Chooses how each installed package reaches the workers: as files, by its name and version, or not at all."""

from __future__ import annotations

import re
import sys
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from .installed import Package
from .origin import WELL_KNOWN, Sources, conda_name, is_for_other_system, is_portable, private_reason
from .reuse import cheapest_base

SPARE_FILE_BYTES = 32 * 2**20
"""The room for files of packages that the program does not import. It may import them later, or by a computed name."""
SPARE_BUILD_BYTES = 256 * 2**20
"""If all such packages for the builder fit into this, calls can import all of them."""
CROWDED_BUILD_BYTES = 32 * 2**20
"""The room in the build if they do not."""
_INSTALLERS = ("pip", "setuptools", "wheel", "uv", "conda", "mamba", "libmambapy", "ruff", "mypy")


@dataclass
class Selection:
    copied: set[Package] = field(default_factory=set)
    named: set[Package] = field(default_factory=set)
    missing: dict[Package, str] = field(default_factory=dict)
    """Those that cannot be reproduced, with the reason."""
    extra: set[str] = field(default_factory=set)
    """Requirements that apply only on Linux, so the client does not have them."""
    unknown: dict[str, str] = field(default_factory=dict)
    """The names of such requirements that may be private, with the reason."""


class Selector:
    """`given` are the names in `pip` and `conda`, which replace the installed packages."""

    def __init__(self, packages: Mapping[str, Package], given: Iterable[str], systems: Iterable[str] = ()) -> None:
        self._systems = set(systems) or {"linux"}
        self._is_portable = self._systems != {"linux"}
        self._packages = packages
        self._given = set(given)
        self._sources = Sources()
        self.chosen = Selection()

    def add(self, roots: Iterable[Package], extras: Iterable[str] = ()) -> None:
        """Adds packages with their dependencies."""
        self._merge(self._closure(roots, frozenset(extras)))

    def left_to_builder(self) -> set[Package]:
        """Compiled packages that only the client's system needs, such as CUDA for PyTorch. Other systems may lack them."""
        needs = [need for package in self._packages.values() for need in package.requirements if self._is_portable and _is_by_system(need)]
        roots = [other for need in needs if (other := self._packages.get(canonicalize_name(need.name))) and not other.is_pure]
        return Selector(self._packages, self._given)._closure(roots).named

    def may_be_private(self, package: Package) -> bool:
        return bool(private_reason(package) or self._sources.doubt(package))

    def add_spare(self, first: Iterable[Package]) -> None:
        """Adds what fits and cannot fail the build: `first`, the optional dependencies of the chosen packages, and then the smallest."""
        preferred = {package.name for package in first}
        optional = {canonicalize_name(need.name) for package in self.chosen.copied | self.chosen.named for need in package.requirements}
        spare = [package for package in self._packages.values() if package.name not in _INSTALLERS]
        all_fit = sum(package.size for package in self._closure(spare).named - self.chosen.named) <= SPARE_BUILD_BYTES
        file_room, build_room = SPARE_FILE_BYTES, SPARE_BUILD_BYTES if all_fit else CROWDED_BUILD_BYTES
        for package in sorted(spare, key=lambda p: (p.name not in preferred, p.name not in optional, p.size, p.name)):
            more = self._closure([package])
            named = more.named - self.chosen.named
            to_copy, to_build = sum(each.size for each in more.copied - self.chosen.copied), sum(each.size for each in named)
            # The builder's channels may lack it.
            if package.conda is not None and package in named and package.name not in WELL_KNOWN:
                continue
            # Private code and its data travel only if the program names them. `OwnCode` decides that for editable packages.
            if any(private_reason(each) and (each.is_editable or each.name not in preferred) for each in more.copied - self.chosen.copied):
                continue
            is_complete = not (more.missing or more.extra - self.chosen.extra or more.unknown.keys() - self.chosen.unknown.keys())
            is_safe = is_complete and all(each.is_pure or (is_portable(each) and not self._is_portable) for each in named)
            fits = to_copy <= file_room and to_build <= (SPARE_BUILD_BYTES if package.name in preferred else build_room)
            if is_safe and fits:
                self._merge(more)
                file_room, build_room = file_room - to_copy, max(0, build_room - to_build)

    def defer(self, needed: set[Package]) -> set[Package]:
        """Takes out of the build the spare packages that a call can use only by importing them, and returns those."""
        named, sent = self.chosen.named, self.chosen.named | self.chosen.copied
        owners = Counter([*sys.stdlib_module_names, *(module for package in sent for module in package.modules)])

        def can_wait(package: Package) -> bool:
            acts_without_import = package.conda or re.search(r"^\.\.|\.pth,", package.text("RECORD"), re.M)
            return not acts_without_import and {owners[module] for module in package.modules} == {1}

        kept = self._closure((needed & sent) | {package for package in named if not can_wait(package)})
        self.chosen.named = named & {*kept.named, *kept.copied, *kept.missing}
        return named - self.chosen.named

    def reuse(self, built: Iterable[set[str]], is_alike: bool, deferred: set[Package]) -> set[Package]:
        """Names the packages of one of these environments instead, if the others can be copied. Returns those others."""
        by_pin = {pip_pin(package): package for package in self._packages.values() if package.conda is None}
        locks = [{by_pin[pin] for pin in pins} for pins in built if pins <= by_pin.keys()]
        # A lock lacks the dependencies that came with conda's Python.
        bases = [named for lock in locks if lock <= (named := self._closure(lock).named)]
        if (base := cheapest_base(self.chosen.named, bases, is_alike, deferred)) is None:
            return set()
        added = self.chosen.named - base
        self.chosen.named, self.chosen.copied = base, (self.chosen.copied | added) - base
        return added

    def overrides(self) -> set[str]:
        """What the builder must use in place of the dependencies that the named packages declare."""
        found = set()
        for package in self.chosen.named:
            for need in package.needs():
                other = self._packages.get(canonicalize_name(need.name))
                if other is None or other.name in self._given:
                    continue
                if private_reason(other):
                    found.add(never(other.name))
                elif package.conda is None and not need.specifier.contains(other.version, prereleases=True):
                    # The client works with this version, although the package does not allow it.
                    found.add(pip_pin(other))
        return found

    def _merge(self, more: Selection) -> None:
        chosen = self.chosen
        chosen.named |= more.named
        chosen.copied = (chosen.copied | more.copied) - chosen.named
        chosen.missing = {package: why for package, why in {**chosen.missing, **more.missing}.items() if package not in chosen.named}
        chosen.extra |= more.extra
        chosen.unknown |= more.unknown

    def _closure(self, roots: Iterable[Package], of_roots: frozenset[str] = frozenset()) -> Selection:
        found = Selection()
        pending: list[tuple[Package, frozenset[str], bool]] = [(root, of_roots, False) for root in roots]
        seen = set()
        while pending:
            package, extras, is_pulled = step = pending.pop()
            if step in seen or package.name in self._given:
                continue
            seen.add(step)
            is_named = self._place(found, package, is_pulled)
            if package in found.missing and not is_named:
                continue
            pending += [(self._packages[name], frozenset(), is_named) for name in package.conda_needs]
            by_system = [need for need in package.requirements if self._is_portable and _is_by_system(need)]
            for need in dict.fromkeys([*package.needs(extras), *by_system]):
                other = self._packages.get(canonicalize_name(need.name))
                if other is not None and (need not in by_system or other.is_pure or self.may_be_private(other)):
                    pending.append((other, frozenset(need.extras), is_named))
                elif not is_named and package.conda is None and (need in by_system or _is_only_for_linux(need)):
                    name = canonicalize_name(need.name)
                    if name in WELL_KNOWN or not self.may_be_private(package):
                        found.extra.add(f"{need.name}{need.specifier}" + (f"; {need.marker}" if need in by_system else ""))
                    elif name not in self._given:
                        system = "some systems" if need in by_system else "Linux"
                        found.unknown[name] = f"{package.name} needs it only on {system}, and both may be private"
        found.copied -= found.named
        found.missing = {package: why for package, why in found.missing.items() if package not in found.named}
        return found

    def _place(self, found: Selection, package: Package, is_pulled: bool) -> bool:
        """`is_pulled`: a public package depends on it, so it is public too, and the builder installs it in any case."""
        problem = private_reason(package)
        if package.is_pure and (problem or not (is_pulled or package.name in WELL_KNOWN or package.needs_conda_programs)):
            found.copied.add(package)
            return False
        if "linux" in self._systems and is_for_other_system(package):
            found.missing[package] = "it does not exist for Linux"
        elif problem := problem or (None if is_pulled else self._sources.doubt(package)):
            found.missing[package] = f"it has compiled code, and {problem}"
        else:
            found.named.add(package)
            return True
        return False


def pip_pin(package: Package) -> str:
    return f"{package.name}=={package.version.partition('+')[0]}"


def conda_pin(package: Package) -> str:
    return f"{conda_name(package.conda or {})}=={(package.conda or {})['version']}"


def never(name: str) -> str:
    """An override with which the builder neither looks a dependency up nor installs it."""
    return f'{name}; sys_platform == "never"'


def _is_by_system(need: Requirement) -> bool:
    marker = str(need.marker)
    return need.url is None and bool(re.search("sys_platform|platform_system|os_name", marker)) and "extra" not in marker


def _is_only_for_linux(need: Requirement) -> bool:
    return _is_by_system(need) and need.marker is not None and not need.marker.evaluate()
