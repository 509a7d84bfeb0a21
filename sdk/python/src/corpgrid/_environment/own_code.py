"""Follows the imports of the user's program, to find its own modules and the packages that they use. Nothing is imported."""

from __future__ import annotations

import ast
import contextlib
import functools
import importlib.util
import itertools
import os
import re
import subprocess
import sys
import sysconfig
import types
import warnings
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from .._program.imports import loaded_sources
from .._program.secrets import is_secret_file
from .installed import NATIVE_FILE, Package

MAX_UNIMPORTED_FILES = 2000
"""A folder with more modules sends only those that are imported."""
MAX_DATA_BYTES = 32 * 2**20
"""Of the data files of one package. The smallest are sent."""
_LIBRARY = [*(Path(sysconfig.get_path(name)) for name in ("stdlib", "platstdlib")), Path(sys.base_prefix, "DLLs")]
_TOOLS = re.compile(
    r"__main__|__mp_main__|(site|user)customize|__editable__|_editable_|_virtualenv|_distutils_hack|_?pydev|_?debugpy|apport"
)
_SECRET_NAME = re.compile(r"(^|[/_])(secrets?|credentials?|creds|passwords?|api_?keys?|local_settings)(_\w+)?(\.py$|/)", re.I)
_DEFINITION = re.compile(rb"^(def|class) ", re.M)
_DOTTED_NAME = re.compile(r"[A-Za-z_]\w*(\.\w+)*")


class OwnCode:
    """What the program imports: `__main__` or the notebook's cells, the loaded modules of no package, and what those import in turn."""

    def __init__(self, packages: Collection[Package]) -> None:
        self.files: dict[str, Path] = {}
        """The own modules and the data files of their packages, by their path in the worker's folder."""
        self.uses_subprocess = False
        self.used: set[Package] = set()
        self.mentioned: set[Package] = set()
        """Named in a string, as for `importlib.import_module`."""
        self.problems: dict[str, str] = {}
        """Why a module stays behind, by its name."""
        self.incomplete: list[str] = []
        """The own packages whose files exceed the limits."""
        self._owners: dict[str, list[Package]] = {}
        for package in packages:
            for module in package.modules:
                self._owners.setdefault(module, []).append(package)
        self._sites = {package.info.parent for package in packages if not package.is_editable}
        self._scanned: set[str] = set()
        self._loaded = loaded_sources()
        self._pending: list[tuple[str, bool]] = []
        self._folders: dict[str, Path] = {}
        self._locate = functools.cache(_locate)
        self._is_own = functools.cache(self._is_own_uncached)
        self._top_owners = functools.cache(self._top_owners_uncached)

    def find(self) -> None:
        main = sys.modules.get("__main__")
        statements, strings = _main_imports(main)
        self.uses_subprocess = "subprocess" in statements
        self.add([*statements, *(name for name in list(sys.modules) if not self.owners_of(name))], strings)
        # A later cell may import a module that no cell names yet.
        if not getattr(main, "__file__", None) and Path.cwd() not in (Path(os.path.expanduser("~")), Path(Path.cwd().anchor)):
            self._folders[""] = Path.cwd()

    def add_editable(self, packages: Iterable[Package]) -> None:
        """Adds the modules of those packages that are editable, with all that they import."""
        modules = [module for package in packages if package.is_editable for module in package.modules]
        self._folders.update((name, place) for name in modules for place in self._locate(name) if place.is_dir())
        self.add(modules)

    def add(self, modules: Iterable[str], strings: Iterable[str] = ()) -> None:
        """Adds modules with all that they import."""
        self._note(modules, strings, is_needed=False)
        while self._pending:
            name, is_needed = self._pending.pop()
            parts = name.split(".")
            if name in self._scanned or _TOOLS.match(name) or not all(map(str.isidentifier, parts)):
                continue
            owners = self.owners_of(name)
            self.used.update(owners)
            if all(owner.is_editable for owner in owners) and parts[0] != "corpgrid" and self._is_own(parts[0]):
                self._add_module(name, is_needed)

    def add_unimported(self) -> None:
        """Adds the other modules of the own packages, which may be imported by a computed name."""
        for name, folder in self._folders.items():
            found = dict(zip(range(MAX_UNIMPORTED_FILES + 1), _modules_below(folder), strict=False))
            if len(found) <= MAX_UNIMPORTED_FILES and name != "corpgrid":
                for file in not_ignored(folder, list(found.values())):
                    path = Path(*name.split("."), file.relative_to(folder)).as_posix()
                    if not _SECRET_NAME.search(path):
                        self.files.setdefault(path, file)
            elif name != "corpgrid":
                self.incomplete.append(name or str(folder))
                self.problems[f"the modules in {folder} that nothing imports"] = (
                    f"it has over {MAX_UNIMPORTED_FILES}; import those that calls need"
                )
            if name not in ("", "corpgrid"):
                self._add_data(name, folder)

    def _add_data(self, package: str, folder: Path) -> None:
        found = list(itertools.islice(_data_below(folder), 10 * MAX_UNIMPORTED_FILES + 1))
        if len(found) > 10 * MAX_UNIMPORTED_FILES:
            self.incomplete.append(package)
            self.problems[f"the data of {package}"] = "its folder has too many files to examine; name them in Executor(files=[...])"
        found = not_ignored(folder, found)
        room = MAX_DATA_BYTES
        for count, (size, file) in enumerate(sorted((file.stat().st_size, file) for file in found)):
            if is_secret_file(name := file.relative_to(folder).as_posix()):
                continue
            if (room := room - size) < 0 or count >= MAX_UNIMPORTED_FILES:
                self.incomplete.append(package)
                self.problems[f"the data of {package}"] = f"{name} and larger files exceed the limit; name them in Executor(files=[...])"
                return
            self.files.setdefault(f"{package.replace('.', '/')}/{name}", file)

    def own_places(self, top: str) -> list[Path]:
        """Where a top-level module is, unless Python or a package that is not editable provides it."""
        return self._locate(top) if all(owner.is_editable for owner in self.owners_of(top)) and self._is_own(top) else []

    def owners_of(self, module: str) -> list[Package]:
        """The packages that provide a module, unless a file of the project hides them."""
        owners = self._top_owners(module.partition(".")[0])
        if len(owners) > 1:
            # Several packages share a namespace such as `google`.
            prefix = "/".join(module.split(".")[:2])
            return [owner for owner in owners if any(path.startswith(prefix) for path in owner.files)] or owners
        return owners

    def _top_owners_uncached(self, top: str) -> list[Package]:
        sites = {place.parent for place in self._locate(top)} if top in self._owners else set()
        return [owner for owner in self._owners.get(top, []) if owner.is_editable or owner.info.parent in sites or not sites]

    def _note(self, modules: Iterable[str], strings: Iterable[str], is_needed: bool) -> None:
        self._pending += [(name, is_needed) for name in modules]
        self.uses_subprocess |= is_needed and "subprocess" in modules
        for name in strings:
            owners = self.owners_of(name)
            self.mentioned.update(owners)
            is_own = not any(not owner.is_editable for owner in owners) and not _SECRET_NAME.search(f"{name.replace('.', '/')}/")
            if is_own and any(not_ignored(place.parent, [place]) for place in self._locate(name) if self._is_own(name.partition(".")[0])):
                self._pending.append((name, False))

    def _is_own_uncached(self, top: str) -> bool:
        places = self._locate(top)
        is_standard = any(
            p.is_relative_to(folder) and not {"site-packages", "dist-packages"} & set(p.parts) for p in places for folder in _LIBRARY
        )
        # Cython registers some modules of a package under a second, top-level name.
        is_alias = any(parent.parent in self._sites and parent.name in self._owners for place in places for parent in place.parents)
        return bool(places) and not is_standard and not is_alias

    def _add_module(self, name: str, is_needed: bool) -> None:
        """`is_needed`: another module imports it, which would fail without it."""
        if "." in name:
            self._pending.append((name.rpartition(".")[0], is_needed))
        for place in self._locate(name):
            is_package = place.is_dir()
            file = place / "__init__.py" if is_package else place
            path = name.replace(".", "/") + ("/__init__.py" if is_package else ".py")
            if NATIVE_FILE.search(file.name):
                self.problems[name] = "it is a compiled module of your project"
            elif _SECRET_NAME.search(path) and not is_needed and not _DEFINITION.search(_read_source(file)):
                self.problems[name] = "its name suggests secrets, it defines no function, and no other module imports it"
                return
            elif file.suffix == ".py" and file.is_file():
                self.problems.pop(name, None)
                self.files[path] = file
                if is_package and not any(place.is_relative_to(folder) for folder in self._folders.values()):
                    self._folders[name] = place
                source = self._loaded.get(str(file)) or _read_source(file)
                self._note(*_imports_of(source, name if is_package else name.rpartition(".")[0]), is_needed=True)
        self._scanned.add(name)


def _locate(module: str) -> list[Path]:
    """The file of a module, or the folders of a package."""
    try:
        # Any ordinary access would load a lazy module.
        loaded = object.__getattribute__(sys.modules[module], "__dict__")
    except (KeyError, AttributeError):
        loaded = {}
    parent, _, last = module.rpartition(".")
    if isinstance(file := loaded.get("__file__"), str) and os.path.isfile(file):
        place = Path(file).absolute()
        return [place.parent if place.stem == "__init__" else place]
    if parent:
        for folder in _locate(parent):
            found = [folder / last, folder / f"{last}.py", *(file for file in folder.glob(f"{last}.*") if NATIVE_FILE.search(file.name))]
            if places := sorted((place for place in found if place.exists()), key=lambda place: place.is_dir() and not _is_package(place)):
                return places[:1]
        return []
    try:
        spec = importlib.util.find_spec(module)
    except (ImportError, ValueError, AttributeError):
        return []
    if spec is None:
        return []
    return [
        Path(place).absolute() for place in spec.submodule_search_locations or ([spec.origin] if spec.has_location and spec.origin else [])
    ]


def _is_package(folder: Path) -> bool:
    return os.path.isfile(folder / "__init__.py")


def _main_imports(main: types.ModuleType | None) -> tuple[set[str], set[str]]:
    names = dict(getattr(main, "__dict__", {}))
    modules = {value.__name__ for value in names.values() if type(value) is types.ModuleType}
    strings: set[str] = set()
    # `python -c` and the REPL keep no source, so the functions are examined too.
    for value in names.values():
        for each in [value, *(vars(value).values() if issubclass(type(value), type) else ())]:
            if type(each) is types.FunctionType and each.__module__ == "__main__":
                strings.update(_names_in(each.__code__))
        if type(value) is types.FunctionType or issubclass(type(value), type):
            modules.add(str(value.__module__))
    for source in main_sources():
        found = _imports_of(source, names.get("__package__") or "")
        modules |= found[0]
        strings |= found[1]
    return modules, strings


def main_sources() -> list[str]:
    """The script, the notebook's cells, or the text after `python -c`."""
    names = getattr(sys.modules.get("__main__"), "__dict__", {})
    if cells := names.get("_ih") if "get_ipython" in names else None:
        return list(cells)
    if names.get("__file__"):
        with contextlib.suppress(SyntaxError, UnicodeError):
            return [importlib.util.decode_source(_read_source(Path(names["__file__"])))]
    return sys.orig_argv[-len(sys.argv) :][:1] if sys.argv[:1] == ["-c"] else []


def _names_in(code: types.CodeType) -> Iterator[str]:
    yield from filter(_DOTTED_NAME.fullmatch, code.co_names)
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _names_in(constant)


def _read_source(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError:
        return b""


@functools.lru_cache(maxsize=4096)
def _imports_of(source: str | bytes, package: str) -> tuple[frozenset[str], frozenset[str]]:
    """The modules that import statements may name, and the strings that look like names of modules."""
    modules: set[str] = set()
    strings: set[str] = set()
    with contextlib.suppress(SyntaxError, ValueError, RecursionError), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Import):
                modules.update(alias.name for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                with contextlib.suppress(ImportError):
                    base = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
                    modules.update([base, *(f"{base}.{alias.name}" for alias in node.names)])
            elif isinstance(node, ast.Constant) and isinstance(node.value, str) and _DOTTED_NAME.fullmatch(node.value[:200]):
                strings.add(node.value[:200])
    return frozenset(modules), frozenset(strings)


def _modules_below(folder: Path) -> Iterator[Path]:
    """The modules of a folder and of its packages. A virtual environment or a folder of data is not a package."""
    with contextlib.suppress(OSError):
        for entry in sorted(folder.iterdir()):
            if entry.suffix == ".py" and entry.stem.isidentifier() and entry.is_file():
                yield entry
            elif entry.name.isidentifier() and not entry.is_symlink() and _is_package(entry):
                yield from _modules_below(entry)


def _data_below(folder: Path) -> Iterator[Path]:
    with contextlib.suppress(OSError):
        for entry in [] if (folder / "pyvenv.cfg").exists() else sorted(folder.iterdir()):
            if entry.name.startswith(".") or entry.name in ("__pycache__", "node_modules") or entry.is_symlink():
                continue
            if entry.is_dir():
                yield from _data_below(entry)
            elif (
                entry.suffix not in (".py", ".pyc") and not NATIVE_FILE.search(entry.name) and entry.is_file() and os.access(entry, os.R_OK)
            ):
                yield entry


def not_ignored(folder: Path, files: list[Path]) -> list[Path]:
    """The files that git does not ignore. In a repository that git cannot read, any of them may be ignored."""
    if not files or not any((parent / ".git").exists() for parent in (folder, *folder.parents)):
        return files
    names = b"\0".join(os.fsencode(file.relative_to(folder).as_posix()) for file in files)
    try:
        run = subprocess.run(
            ["git", "check-ignore", "-z", "--stdin"], cwd=folder, input=names, capture_output=True, timeout=30, check=False
        )
    except (OSError, subprocess.TimeoutExpired):
        return []
    if run.returncode not in (0, 1):
        return []
    ignored = {folder / os.fsdecode(name) for name in run.stdout.split(b"\0") if name}
    return [file for file in files if file not in ignored]
