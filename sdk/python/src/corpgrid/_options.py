"""The options of an executor, and the fields of the job spec that they become."""

import math
import os
import re
import sys
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from ._worker.messages import BATCH_BYTES, CALLS_VARIABLE, PYTHON_VARIABLE

MAX_RESULT_MIB = 4000
INITIALIZER = "the initializer or its arguments"
_MIB_OF = {"k": 1 / 1024, "m": 1, "": 1, "g": 1024, "t": 1024**2}
_SYSTEMS = {"linux": "linux", "windows": "win32", "win32": "win32", "macos": "darwin", "darwin": "darwin", "any": "linux darwin win32"}
_MAX_IDLE_SECONDS = 86_400
"""An agent does not end such a worker for a slot or a core (contract/jobs/worker.ts)."""
_OWN_FIELDS = ("version", "run", "open", "worker", "bundles", "environment", "shards")


def mebibytes(size: str | int, name: str, most: int) -> int:
    """`size` is text such as "512M" or "8 GiB", or a number of MiB."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?) ?(?:([kmgt])(?:i?b)?)?", str(size).strip().lower())
    value = math.ceil(float(match[1]) * _MIB_OF[match[2] or ""]) if match else 0
    if not 1 <= value <= most:
        raise ValueError(f'{name} must be a size such as "512M" or "8G", or a number of MiB, from 1 to {most:,} MiB; it is {size!r}')
    return value


Paths = str | os.PathLike[str] | Iterable[str | os.PathLike[str]] | None


def paths_of(given: Paths, name: str) -> tuple[str, ...]:
    paths = [os.fspath(path) for path in ([given] if isinstance(given, str | os.PathLike) else given or ())]
    if not all(type(path) is str and path for path in paths):
        raise ValueError(f"{name} takes paths and patterns that are not empty")
    if urls := [path for path in paths if re.match(r"[A-Za-z][\w+.-]+://", path)]:
        raise ValueError(f"{name} takes local paths, not the URL {urls[0]!r}")
    return tuple(map(os.path.expanduser, paths))


def output_patterns(given: Paths) -> tuple[str, ...]:
    """Relative to the working directory, and with slashes. The empty pattern is that directory."""
    patterns = [Path(os.path.relpath(pattern)) for pattern in paths_of(given, "outputs")]
    if outside := [pattern for pattern in patterns if ".." in pattern.parts]:
        raise ValueError(f"outputs must be below the working directory {os.getcwd()}, and {str(outside[0])!r} is not")
    return tuple("/".join(pattern.parts) for pattern in patterns)


def systems_of(given: str | Iterable[str] | None) -> tuple[str, ...]:
    """The systems in the words of the job spec. Empty for the default."""
    names = [] if given is None else given.split(",") if isinstance(given, str) else list(given)
    if (given is not None and not names) or any(str(name).strip() not in _SYSTEMS for name in names):
        raise ValueError(f'os must be "linux", "windows", "macos", a list of them, or "any"; it is {given!r}')
    return tuple(dict.fromkeys(system for name in names for system in _SYSTEMS[name.strip()].split()))


def uses_of(given: str | Mapping[str, int] | None) -> dict[str, int] | None:
    """The coordinator checks the names and amounts."""
    if not isinstance(given, str | Mapping | None):
        raise TypeError(f'uses must be a name such as "matlab", or amounts such as {{"matlab": 2}}; it is {given!r}')
    return {given: 1} if isinstance(given, str) else dict(given or {}) or None


def check_control(retries: int, time_limit: float | None) -> None:
    if type(retries) is not int or retries < 0:
        raise ValueError("retries must be a whole number, and not negative")
    if time_limit is not None and not 0 < time_limit < 1e9:
        raise ValueError("time_limit must be a number of seconds that is greater than 0")


@dataclass(frozen=True)
class Options:
    max_workers: int | None = None
    pip: str | Iterable[str] | None = None
    conda: str | Iterable[str] | None = None
    cpus: float = 1
    memory_mib: int | None = None
    gpus: int = 0
    gpu_mib: int | None = None
    gpu_type: str | None = None
    uses: Mapping[str, int] | None = None
    systems: tuple[str, ...] = ()
    power: str | None = None
    pools: tuple[str, ...] = ()
    initializer: bytes | None = None
    """The pickled function and its arguments."""
    start: object = field(default=None, compare=False)
    """The same, to be pickled again at the first call, at which a pool would fork."""
    run_main: bool = True
    pickle_results: bool = False
    result_mib: int = 256
    time_limit: float | None = None
    name: str = "python"
    job: Mapping[str, Any] | None = None
    progress: bool = True
    retries: int = 0
    max_tasks_per_child: int | None = None
    durable: bool = True
    copies: bool = True
    watch: bool = True
    background: bool = False
    env: Mapping[str, str] = field(default_factory=dict)
    files: tuple[str, ...] = ()
    outputs: tuple[str, ...] | None = None
    cwd: Path = field(default_factory=Path.cwd)
    """To which `files` and `outputs` are relative."""
    created_at: int = field(default_factory=time.time_ns, compare=False)

    def __post_init__(self) -> None:
        if self.max_workers is not None and self.max_workers <= 0:
            raise ValueError("max_workers must be greater than 0")
        if self.max_tasks_per_child is not None and type(self.max_tasks_per_child) is not int:
            raise TypeError("max_tasks_per_child must be an integer")
        if self.max_tasks_per_child is not None and self.max_tasks_per_child < 1:
            raise ValueError("max_tasks_per_child must be >= 1")
        if self.is_single and self.uses:
            raise ValueError("a worker with uses ends when idle, so max_workers=1 cannot keep its state; add max_tasks_per_child=1")
        if not self.cpus > 0:
            raise ValueError("cpus must be greater than 0")
        if not isinstance(self.gpus, int) or self.gpus < 0:
            raise ValueError("gpus must be a whole number, and not negative")
        if not isinstance(self.gpu_type, str | None):
            raise TypeError(f'gpu_type must be text such as "A100" or "integrated"; it is {self.gpu_type!r}')
        if self.power not in (None, "mains", "any"):
            raise ValueError(f'power must be "mains" or "any"; it is {self.power!r}')
        check_control(self.retries, self.time_limit)
        for name, value in self.env.items():
            if not (isinstance(name, str) and isinstance(value, str)):
                raise TypeError(f"env takes names and values that are strings; check {name!r}")
            if name == "PYTHONPATH":
                raise ValueError("env cannot set PYTHONPATH: the modules that the program imports are sent without it")
        for name in ("pickle_results", "durable", "copies", "watch", "run_main", "background"):
            if not isinstance(getattr(self, name), bool):
                raise TypeError(f"{name} must be True or False")
        if own := [name for name in self.job or {} if name in _OWN_FIELDS]:
            raise ValueError(f"job cannot set {own[0]!r}, which the executor sets")

    def in_working_directory(self) -> "Options":
        """A pool's workers start in that of the first call. `files` and `outputs` keep their meaning."""
        if (cwd := Path.cwd()) == self.cwd:
            return self
        outputs = self.outputs and output_patterns(self.cwd / each for each in self.outputs)
        return replace(self, cwd=cwd, files=tuple(str(self.cwd / each) for each in self.files), outputs=outputs)

    @property
    def variables(self) -> set[str]:
        """The environment variables that the workers get."""
        return {*self.env, *(self.job or {}).get("env", ()), *(self.job or {}).get("secrets", ())}

    @property
    def is_single(self) -> bool:
        """Whether each call is due the state that the earlier ones have left."""
        return self.max_workers == 1 and self.max_tasks_per_child != 1

    @property
    def takes_default_system(self) -> bool:
        """Only Linux offers a network, secrets and shared folders."""
        job = self.job or {}
        return not (self.systems or self.pools or "pools" in job.get("constraints", {}) or job.keys() & {"network", "secrets", "mounts"})

    def spec(self, environment: Mapping[str, Any], bundles: list[dict[str, Any]]) -> dict[str, Any]:
        """`environment` has the fields that start the worker program, and `bundles` are further files, which do not replace its own."""
        spec: dict[str, Any] = {"version": 1, "name": self.name, "open": {}, "worker": {}, **(self.job or {})}
        gpu = {"count": self.gpus, "minMemoryMiB": self.gpu_mib, "type": self.gpu_type}
        # Forked workers share the seed of their strings' hashes. A fixed one also keeps repeated runs comparable.
        seed = spec.get("env", {}).get("PYTHONHASHSEED") or os.environ.get("PYTHONHASHSEED", "")
        calls = self.max_tasks_per_child and str(self.max_tasks_per_child)
        variables = {"PYTHONHASHSEED": seed if seed.isdecimal() else "0", CALLS_VARIABLE: calls}
        variables[PYTHON_VARIABLE] = (sys.executable or "").replace("{", "")  # A brace would start a placeholder.
        digits = getattr(sys.flags, "int_max_str_digits", -1)
        variables["PYTHONOPTIMIZE"] = str(sys.flags.optimize) if sys.flags.optimize else None
        variables["PYTHONINTMAXSTRDIGITS"] = None if digits in (-1, 4300) else str(digits)
        fields = {
            **environment,
            "run": [*environment["run"], "portable", str(self.result_mib * 2**20), "pickle" if self.pickle_results else "data"],
            "bundles": [*bundles, *environment["bundles"]],
            "env": {**variables, **self.env, **environment.get("env", {})},
            "maxParallel": self.max_workers,
            "copies": None if self.copies and not self.is_single else False,
            "worker": {"idleSeconds": _MAX_IDLE_SECONDS} if self.is_single else None,
            "watch": None if self.watch else False,
            "limits": {
                "memoryMiB": self.memory_mib,
                "outputMiB": self.result_mib + BATCH_BYTES // 2**20 + 1,
                "timeoutSeconds": self.time_limit and math.ceil(self.time_limit),
            },
            "resources": {"cores": self.cpus, "gpu": gpu if self.gpus else None, "uses": self.uses},
            "constraints": {
                "os": list(self.systems) or None,
                "power": self.power,
                "pools": list(self.pools) or None,
                "trusted": self.pickle_results or None,
            },
        }
        return merged(spec, fields)

    def workers_on(self, devices: Iterable[Mapping[str, Any]]) -> int:
        """An estimate of the calls that these devices can run at the same time, and at least 1."""

        def workers(device: Mapping[str, Any]) -> int:
            if device["state"] != "present" or (self.pickle_results and not device["trusted"]):
                return 0
            if device.get("os", "linux") not in (self.systems or ["linux"]):
                return 0
            if self.pools and not set(self.pools) & set(device.get("pools", ())):
                return 0
            offered = sum("notOffered" not in gpu or self.gpu_type == "integrated" for gpu in device["gpus"])
            gpus = offered // self.gpus if self.gpus else math.inf
            memory = (device["memoryBytes"] or 0) // ((self.memory_mib or 2048) * 2**20)
            return int(min(device["slots"] or 0, (device["cores"] or 0) // self.cpus, memory, gpus))

        return max(1, sum(map(workers, devices)))


def reservations(cpus: float | None, memory: str | int | None, job: Mapping[str, Any]) -> dict[str, Any]:
    """Fields of `Options`. The same setting in `job` replaces the default of an option, but never a value that was given."""
    cores, mib = job.get("resources", {}).get("cores", Options.cpus), job.get("limits", {}).get("memoryMiB", Options.memory_mib)
    return {"cpus": cores if cpus is None else cpus, "memory_mib": mib if memory is None else mebibytes(memory, "memory", 2**24)}


def merged(base: Mapping[str, Any], fields: Mapping[str, Any], is_strict: bool = True) -> dict[str, Any]:
    """`fields` replace those of `base` at every level, unless they are None. If it `is_strict`, it raises ValueError for a conflict."""
    result = dict(base)
    for name, value in fields.items():
        if value is not None:
            if is_strict and not isinstance(value, dict) and result.get(name, value) != value:
                raise ValueError(f"remove the field {name!r} from job, because the executor sets it to {value!r}")
            result[name] = merged(result.get(name, {}), value, is_strict) if isinstance(value, dict) else value
    return result
