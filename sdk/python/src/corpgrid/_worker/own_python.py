"""Gives the Pythons that calls start the sent packages and the check of imports, whatever their variables and options."""

import contextlib
import os
import re
import shlex
import shutil
import site
import sys
from collections.abc import Iterator
from pathlib import Path

from .messages import COMMANDS
from .scan import exists_unrecorded, scan
from .startup import sitecustomize

_START = """import site, sys, _corpgrid_notes
sys.prefix, sys.exec_prefix = {prefixes!r}
sys.path += [each for each in {sent!r} if each not in sys.path]
for each in {installed!r}:
    site.addsitedir(each)
_corpgrid_notes.Notes({notes!r}).install()
"""
_COMMAND = """#!/bin/sh
'''exec' {line} "$@"
' '''
__import__("runpy").run_path({script!r}, run_name="__main__")
"""
"""A shell and Python both run it."""


def _python_commands(python: Path) -> Iterator[Path]:
    """Those on PATH that name this Python without options: in their first line, or in the second if pip or uv has found its path too long.

    The system's Python shares its folder with thousands of programs, which need none of the sent packages.
    """
    folder = re.escape(os.fsencode(python.parent))
    start = re.compile(rb"""#!(?:%b|/bin/sh\n'''exec' (?:["']?%b|"\$\(dirname .*\)"))/'?([\w.]+)(?:\n|["']? "\$0")""" % (folder, folder))
    for file in () if str(python.parent) in os.defpath.split(os.pathsep) else python.parent.iterdir():
        with contextlib.suppress(OSError), file.open("rb") as opened:
            match = start.match(opened.read(1024))
            if match and python.with_name(match[1].decode()).samefile(python) and shutil.which(file.name) == str(file):
                yield file


def use_own_python(top: str, notes: str) -> None:
    """Makes `sys.executable`, `python` and the packages' commands those of a virtual environment that stands for the present one.

    Windows would need copies.
    """
    if os.name != "posix":
        return
    folder, python = Path(top, ".packages", ".python"), Path(sys.executable)
    packages = folder / f"lib/python{sys.version_info[0]}.{sys.version_info[1]}{'t' * ('t' in sys.abiflags)}/site-packages"
    sent = [
        each for each in os.environ.get("PYTHONPATH", "").split(os.pathsep) if each not in ("", os.path.dirname(sitecustomize.__file__))
    ]
    packages.mkdir(parents=True, exist_ok=True)
    (folder / "commands").mkdir(exist_ok=True)
    (folder / "pyvenv.cfg").write_text(f"home = {python.resolve().parent}\ninclude-system-site-packages = false\n")
    (packages / "corpgrid.pth").write_text("import _corpgrid_start\n")
    start = _START.format(prefixes=(sys.prefix, sys.exec_prefix), sent=sent, installed=site.getsitepackages(), notes=notes)
    (packages / "_corpgrid_start.py").write_text(start, encoding="utf-8")
    # Programs look for tools beside `sys.executable`. On PATH, tools stay in their real folder, from which they find their data.
    commands = [name for name in ("python", "python3") if shutil.which(name) == str(python.with_name(name))]
    links = {folder / "bin": python.parent, packages / "_corpgrid_notes.py": Path(sitecustomize.__file__)}
    for link, target in (links | {folder / "commands" / name: python for name in commands}).items():
        with contextlib.suppress(FileExistsError):
            link.symlink_to(target)
    sys.executable = str(folder / "bin" / python.name)
    copied = [Path(path) for path, _ in scan(str(folder.with_name(COMMANDS)))]
    scripts = [each for each in copied if not exists_unrecorded(str(python.with_name(each.name)))]
    scripts += _python_commands(python) if commands else []
    for script in scripts:
        with script.open("rb") as file:
            line = [sys.executable, str(script)] if re.match(rb"#!.*(\n'''exec' .*)?python", file.read(1024)) else [str(script)]
        command = folder / "commands" / script.name
        command.write_text(_COMMAND.format(line=shlex.join(line), script=str(script)), encoding="utf-8")
        command.chmod(0o755)
    if commands or scripts:
        os.environ["PATH"] = f"{folder / 'commands'}{os.pathsep}{os.environ.get('PATH', os.defpath)}"
