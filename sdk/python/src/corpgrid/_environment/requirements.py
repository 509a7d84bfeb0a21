"""Reads `pip` and `conda`, by the rules of the command line (sdk/client/pack/environment/ and read-lines.ts)."""

from __future__ import annotations

import importlib
import re
import sys
import warnings
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from .._errors import GridError, MissingFileError, grid_error
from .installed import installed_packages

_MAX_DEPTH = 16
_IGNORED = ("--prefer-binary", "--only-binary", "--no-binary", "--trusted-host", "--use-feature")
_SOURCES = ("-i", "--index-url", "--extra-index-url", "-f", "--find-links", "--no-index")
_FROM_INDEX = "remove it: packages come from the indexes that the builder's uv is configured with"
_AS_UTF8 = "save the file as plain text in UTF-8"


@dataclass
class Requirements:
    packages: list[str] = field(default_factory=list)
    constraints: list[str] = field(default_factory=list)


def _bad(message: str, fix: str, path: str = "pip") -> GridError:
    # An address may contain a password.
    return grid_error("BAD_SPEC", f"{path}: {re.sub(r'//[^/@ ]*@', '//...@', message)}", path=path, fix=fix)


def _strings(name: str, given: str | Iterable[str] | None) -> Iterator[str]:
    for each in [given] if isinstance(given, str) else given or []:
        if not isinstance(each, str):
            raise TypeError(f"{name} takes strings, not {type(each).__name__}")
        if each.strip():
            yield each.strip()


def read_conda(given: str | Iterable[str] | None) -> list[str]:
    names = list(_strings("conda", given))
    for name in names:
        if not name[0].isalnum() or (re.search(r"\.(txt|ya?ml)$", name, re.I) and not name.startswith("ruamel")):
            raise _bad(f"{name!r} is not a package with an optional version", "list the packages; give a requirements file to pip", "conda")
    return names


def read_pip(given: str | Iterable[str] | None) -> Requirements:
    """Each item is a package, a requirements file (.txt or .in), a script with a header, or the folder of an installed project."""
    found = Requirements()
    for name in _strings("pip", given):
        # Packages such as discord.py have the name of a script.
        if name.endswith(".py") and (Path(name).name != name or Path(name).exists()):
            found.packages += [_requirement(line, f"the header of {name}") for line in _script_header(Path(name))]
        elif re.search(r"\.(txt|in)$", name, re.I):
            _read_file(Path(name), found, found.packages, 0)
        elif re.search(r"\.(toml|lock|cfg|ya?ml)$", name) and Path(name).exists():
            raise _bad(f"{name} is not a requirements file", "write one with `uv export` or `pip freeze`")
        else:
            found.packages.append(_requirement(name, "the package"))
    return found


def _lines(file: Path) -> list[str]:
    """UTF-8 and UTF-16, each with or without a byte order mark."""
    if re.search(r"(^|/)[A-Za-z][\w+.-]+:/", file.as_posix()):
        raise ValueError("pip: a URL is not a local path. Download the requirements file first.")
    try:
        data = file.read_bytes()
    except FileNotFoundError as error:
        missing = MissingFileError("NOT_FOUND", f"pip: cannot read {file}: {error.strerror}", path="pip", fix="correct the path")
        missing.errno, missing.strerror, missing.filename = error.errno, error.strerror, error.filename
        raise missing from None
    even, odd = data[0:512:2].count(0), data[1:512:2].count(0)
    encoding = "utf-8"
    if data[:2] in (b"\xff\xfe", b"\xfe\xff"):
        encoding = "utf-16"
    elif max(even, odd) > max(1, min(len(data), 512) / 16, 4 * min(even, odd)):
        encoding = "utf-16-le" if odd > even else "utf-16-be"
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError:
        text = None
    if text is None or "\0" in text:
        raise _bad(f"{file} is not text in UTF-8 or UTF-16", _AS_UTF8)
    return [line.lstrip("\ufeff") for line in re.split(r"\r\n|\r|\n", text.removesuffix("\x1a"))]


def _read_file(file: Path, found: Requirements, target: list[str], depth: int) -> None:
    if depth > _MAX_DEPTH:
        raise _bad(f"{file} includes itself", "remove the -r or -c line that leads back to it")
    lines: list[tuple[int, str]] = []
    for number, line in enumerate([*_lines(file), ""], 1):
        first, start = lines.pop() if lines and lines[-1][1].endswith("\\") else (number, "")
        lines.append((first, start[:-1] + re.sub(r"(^|\s)#.*", "", line).rstrip()))
    lines = [(number, text.strip()) for number, text in lines if text.strip()]
    for number, text in lines:
        where = f"line {number} of {file}"
        option, value = match.groups() if (match := re.fullmatch(r"(--[\w-]+|-\w)[ =]*(.*)", text)) else ("", "")
        if option in ("", "-e", "--editable"):
            target.append(_requirement(text, where))
        elif option in ("-r", "--requirement", "-c", "--constraint"):
            named = file.parent / value.strip("\"'").removeprefix("file:")
            _read_file(named, found, target if option in ("-r", "--requirement") else found.constraints, depth + 1)
        elif option in _IGNORED:
            warnings.warn(f"{where}: {option} is ignored, so the build may take longer or fail", stacklevel=1)
        elif option != "--require-hashes" and not (option in _SOURCES and re.fullmatch(r"https://pypi\.(python\.)?org/simple/?", value)):
            raise _bad(f"{where}: the option {option} is not supported", _FROM_INDEX if option in _SOURCES else "remove the line")


def _requirement(text: str, where: str) -> str:
    """A project's folder becomes the name under which the client has installed it."""
    line = " ".join(text.split())
    if re.match(r"[A-Za-z0-9][\w.-]*( *[\[(=<>!~;@][ -~]*)?$", line, re.A) and not re.match(r"[^@]*\.(whl|tar\.gz|zip)$", line):
        return line
    folder, bracket, extras = re.sub(r"^(-e|--editable)[ =]*", "", line).strip("\"'").partition("[")
    address = Path(re.sub("^file:(//)?", "", folder)).resolve().as_uri()
    for package in installed_packages().values():
        if (package.direct_url or {}).get("url") == address:
            return f"{package.name}{bracket}{extras}"
    fix = "name a package of the index, or write NAME @ https://...; install a project of your own on the client first"
    raise _bad(f"{where}: {line[:100]!r} is not a package with an optional version", fix)


def _script_header(file: Path) -> list[str]:
    """The dependencies in inline script metadata (PEP 723)."""
    match = re.search(r"^# /// script\n((?:#(?: .*)?\n)+)# ///$", "\n".join(line.rstrip() for line in _lines(file)), re.M)
    if match is None:
        raise _bad(f'{file} has no "# /// script" header', f"add one with `uv add --script {file} PACKAGE`")
    try:
        header = importlib.import_module("tomllib" if sys.version_info >= (3, 11) else "tomli").loads(re.sub(r"(?m)^# ?", "", match[1]))
    except (ValueError, ImportError) as error:
        raise _bad(f"the header of {file} cannot be read: {error}", 'write it as in: dependencies = ["numpy>=2"]') from None
    for setting in header.get("tool", {}).get("uv", {}):
        if setting in ("sources", "index") or f"--{setting}" in _SOURCES:
            raise _bad(f"the header of {file}: tool.uv.{setting} is not supported", _FROM_INDEX)
        raise _bad(f"the header of {file}: tool.uv.{setting} is not supported", "remove it, and give exact versions in dependencies")
    return list(_strings("dependencies", header.get("dependencies")))
