"""Runs one command of a workflow in its sandbox, and packs the files that it has made (see _workflow.py)."""

import mmap
import os
import pickle
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from .._errors import GridError, OutputError
from . import paths
from .absent import AbsentModules
from .rename import replace
from .times import set_times

ORDER = "order.pickle"
ARCHIVE = "outputs.tar"
PROJECT = "corpgrid-project"
OUTSIDE = "corpgrid-outside"
"""No other text looks like a path of these two folders."""


def _times() -> dict[Path, int]:
    files = (file for file in Path(PROJECT).rglob("*") if not any(part[0] == "." or part == "__pycache__" for part in file.parts))
    return {file.relative_to(PROJECT): file.lstat().st_mtime_ns for file in files if file.is_file()}


def _restore_paths(file: Path) -> None:
    """Gives a text file the client's paths in place of the worker's. Those of another length would damage a binary one."""
    if not file.is_file() or file.stat().st_size == 0:
        return
    with file.open("rb") as opened, mmap.mmap(opened.fileno(), 0, access=mmap.ACCESS_READ) as data:
        if all(data.find(os.fsencode(os.path.abspath(folder))) < 0 for folder in (PROJECT, OUTSIDE)):
            return
        if data.find(b"\0") >= 0 or data[:4].startswith((b"\x80", b"%PDF")):
            if kept := next(filter(None, map(paths.worker_path_in, opened)), None):
                message = f"The binary file {file.relative_to(PROJECT)} contains the worker's path {kept}, which cannot be translated."
                raise OutputError("OUTPUT_REFUSED", message, fix="Use relative paths, or add `localrule: True`.")
            return
        with tempfile.NamedTemporaryFile(dir=".", delete=False) as copy:
            copy.writelines(map(paths.client_text, opened))
    shutil.copymode(file, copy.name)
    replace(copy.name, file)


if __name__ == "__main__":
    order = pickle.loads(Path(ORDER).read_bytes())
    folder = os.path.join(PROJECT, order["cwd"])
    for name in order["outdated"]:
        os.remove(name)
    for name in [folder, *order["folders"]]:
        os.makedirs(name, exist_ok=True)
    # A workflow that lists a folder must see the same names as on the client. The sandbox records a read of a stand-in as a miss.
    for name, size in order["absent"].items():
        with open(name, "wb") as stand_in:
            stand_in.truncate(size)
        os.chmod(name, 0o200)
    set_times((path, time, 0) for path, time in [*order["times"].items(), *order["folders"].items()])
    before, declared = _times(), set(map(Path, order["products"]))
    absent = AbsentModules(order["modules"], os.getcwd())
    code = subprocess.call(["/bin/sh", "-c", order["command"], "sh", os.getcwd()], cwd=folder, env={**os.environ, **order["env"]})
    left = sorted(file for file, time in _times().items() if before.get(file) != time and declared.isdisjoint([file, *file.parents]))
    for file in left:
        if not Path(PROJECT, file).stat().st_mode & 0o400:  # An overwritten stand-in.
            Path(PROJECT, file).chmod(0o644)
    places = {**order["places"], "": OUTSIDE}
    paths.roots[:] = [(client, os.path.abspath(place)) for client, place in places.items()]
    try:
        absent.raise_if_missed()
        for made in (Path(PROJECT, name) for name in (*declared, *left)):
            for file in (made, *made.rglob("*")):
                _restore_paths(file)
    except GridError as error:
        print(error, file=sys.stderr)
        code = code or 1
    with tarfile.open(ARCHIVE, "w", dereference=True) as archive:
        for name in [*order["products"], *(map(str, left) if code == 0 else ())]:
            if os.path.exists(path := os.path.join(PROJECT, name)):
                archive.add(path, name)
    sys.exit(code if code >= 0 else 128 - code)
