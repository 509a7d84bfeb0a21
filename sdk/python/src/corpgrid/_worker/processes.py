"""Finds the processes that calls have left, and tells a server from one that still has work to do. Only Linux shows that."""

import contextlib
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

WORKER_VARIABLE = "STUB_WORKER_PID"


class Process(NamedTuple):
    parent: int
    state: str
    command: str


def _read(path: str) -> str:
    try:
        return os.fsdecode(Path(f"/proc/{path}").read_bytes())
    except OSError:
        return ""


def left_processes() -> dict[int, Process]:
    """The descendants of this one. Those whose parent has ended are found by its process group or its variable."""
    own, found, others = os.getpid(), {}, {}
    group = os.getpgrp() if sys.platform == "linux" and os.getpgrp() == os.getppid() else None
    for pid in map(int, filter(str.isdecimal, os.listdir("/proc") if sys.platform == "linux" else ())):
        if pid not in (own, os.getppid()) and (fields := _read(f"{pid}/stat").rpartition(")")[2].split()) and fields[0] != "Z":
            others[pid] = int(fields[1]), fields[0]
            if int(fields[2]) == group or (pid != 1 and f"{WORKER_VARIABLE}={own}" in _read(f"{pid}/environ").split("\0")):
                found[pid] = others[pid]
    while new := {pid: each for pid, each in others.items() if pid not in found and (each[0] == own or each[0] in found)}:
        found |= new
    return {pid: Process(*each, _read(f"{pid}/cmdline").replace("\0", " ").strip()) for pid, each in found.items()}


def open_files(pid: int) -> Iterator[tuple[int, str, int]]:
    """Its descriptors, each with its target and its access mode."""
    with contextlib.suppress(OSError):
        for name in os.listdir(f"/proc/{pid}/fd"):
            with contextlib.suppress(OSError):
                if flags := re.search(r"flags:\s*(\d+)", _read(f"{pid}/fdinfo/{name}")):
                    yield int(name), os.readlink(f"/proc/{pid}/fd/{name}"), int(flags[1], 8) & os.O_ACCMODE


def is_fed(pid: int) -> bool:
    """Whether it reads a pipe that this process can write to."""
    own = {target for _, target, mode in open_files(os.getpid()) if mode == os.O_WRONLY and target.startswith("pipe:")}
    return any(target in own and mode == os.O_RDONLY for _, target, mode in open_files(pid))


def has_socket(pid: int) -> bool:
    """On which it waits for requests. A connection over TCP may be a download."""
    rows = [line.split() for name in ("tcp", "tcp6") for line in _read(f"net/{name}").splitlines()[1:]]
    connections = {f"socket:[{row[9]}]" for row in rows if row[3] != "0A"}
    return any(number > 2 and target.startswith("socket:") and target not in connections for number, target, _ in open_files(pid))


def is_server(pid: int, processes: dict[int, Process]) -> bool:
    """Whether it only waits for requests, or belongs to a process that does."""
    family = {pid}
    while (pid := processes[pid].parent) in processes:
        family.add(pid)
    return any(has_socket(each) or is_fed(each) for each in family)


def is_working(pid: int, process: Process) -> bool:
    return process.state in "RD" or ("nanosleep" in _read(f"{pid}/wchan") and not has_socket(pid))
