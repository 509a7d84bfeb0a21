"""Finds the processes that calls have left. Only Linux shows them."""

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path

WORKER_VARIABLE = "STUB_WORKER_PID"


def _read(path: str) -> str:
    try:
        return os.fsdecode(Path(f"/proc/{path}").read_bytes())
    except OSError:
        return ""


def has_children() -> bool:
    """It takes one system call, and also knows those that compiled code has started."""
    try:
        if sys.platform == "linux":
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return sys.platform == "linux"


def left_processes() -> dict[int, str]:
    """The descendants of this one, with their commands. Those whose parent has ended are found by its process group or its variable."""
    own, found, parents = os.getpid(), set[int](), {}
    group = os.getpgrp() if sys.platform == "linux" and os.getpgrp() == os.getppid() else None
    for pid in map(int, filter(str.isdecimal, os.listdir("/proc") if sys.platform == "linux" else ())):
        if pid not in (own, os.getppid()) and (fields := _read(f"{pid}/stat").rpartition(")")[2].split()) and fields[0] != "Z":
            parents[pid] = int(fields[1])
            if int(fields[2]) == group or (pid != 1 and f"{WORKER_VARIABLE}={own}" in _read(f"{pid}/environ").split("\0")):
                found.add(pid)
    while new := {pid for pid, parent in parents.items() if pid not in found and (parent == own or parent in found)}:
        found |= new
    return {pid: _read(f"{pid}/cmdline").replace("\0", " ").strip() for pid in sorted(found)}


def open_files(pid: int) -> Iterator[str]:
    with contextlib.suppress(OSError):
        for name in os.listdir(f"/proc/{pid}/fd"):
            with contextlib.suppress(OSError):
                yield os.readlink(f"/proc/{pid}/fd/{name}")
