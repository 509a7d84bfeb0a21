"""Runs one command of a workflow in its sandbox, and packs the files that it has made (see _workflow.py)."""

import os
import pickle
import subprocess
import sys
import tarfile
from pathlib import Path

from .times import set_times

ORDER, ARCHIVE, PROJECT = "order.pickle", "outputs.tar", "project"


def _times() -> dict[Path, int]:
    files = (file for file in Path(PROJECT).rglob("*") if not any(part[0] == "." or part == "__pycache__" for part in file.parts))
    return {file.relative_to(PROJECT): file.lstat().st_mtime_ns for file in files if file.is_file()}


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
    code = subprocess.call(["/bin/sh", "-c", order["command"], "sh", os.getcwd()], cwd=folder, env={**os.environ, **order["env"]})
    left = sorted(file for file, time in _times().items() if before.get(file) != time and declared.isdisjoint([file, *file.parents]))
    for file in left:
        if not Path(PROJECT, file).stat().st_mode & 0o400:  # An overwritten stand-in.
            Path(PROJECT, file).chmod(0o644)
    with tarfile.open(ARCHIVE, "w", dereference=True) as archive:
        for name in [*order["products"], *(map(str, left) if code == 0 else ())]:
            if os.path.exists(path := os.path.join(PROJECT, name)):
                archive.add(path, name)
    sys.exit(code if code >= 0 else 128 - code)
