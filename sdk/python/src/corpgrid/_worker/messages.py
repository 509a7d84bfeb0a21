"""What the client and the worker put into the input and the output of a shard.

The input is a pickled list of calls, and whether the worker must run them all. A call has three `Pickled` values (the function,
`(args, kwargs)` and the `Settings`), its `Control`, and its `Inputs` or None.
The output is one byte that says whether the calls printed, and a record for each call that ran: `RECORD`, then the payload. A worker may
stop after any call; the client sends the remaining ones again. An output with kept results is wrapped in a file set (kept.py).
"""

from __future__ import annotations

import enum
import struct
from collections.abc import Sequence
from typing import Any, NamedTuple

Part = bytes | tuple[str, int, int]
"""Bytes, or the name, offset and size of a range in one of the shard's files."""

Stream = tuple[int, tuple[Part, ...], tuple[Part, ...]]
"""The number of pickles in a stream (the last one is the value), the parts of that stream, and its out-of-band buffers."""

Key = tuple[str, str]
"""A module and one of its globals."""

IMPORTED: Key = ("", "")
"""Stands for the variables of the user's modules that the worker imports, which `Settings` changes."""


class Uses(NamedTuple):
    """The globals that a pickled value uses."""

    needs: tuple[Key, ...]
    changes: tuple[Key, ...]
    """Those in which its code can store something."""
    assigns: tuple[Key, ...]


class Variable(NamedTuple):
    key: Key
    digest: bytes
    """Of its pickle."""
    uses: Uses
    origin: Key | None
    """Where an imported module has the same object."""


class Script(NamedTuple):
    """The globals that a value needs of the modules whose code travels in pickles, such as `__main__` (script_state.py)."""

    uses: Uses
    groups: tuple[tuple[tuple[Variable, ...], Stream], ...]
    """Variables that share objects, with the list of their values. A group refers only to the definitions of earlier ones."""
    importable: tuple[str, ...]
    """The user's modules among them, whose own globals the worker uses if it can import them."""
    deleted: tuple[Key, ...] = ()
    """The globals that the client has sent, and no longer has."""
    unsent: tuple[Key, ...] = ()
    """If its code can look up globals by computed names: the others that the client has."""


Pickled = tuple[Stream, Script | None]

Inputs = tuple[Pickled, tuple[str | None, ...], tuple[str | None, ...]]
"""The results of the futures in a call: the classes in kept results with a list of the other results, and then for the futures in the
function and for those in the arguments, the name of each result's file, or None for the next item of that list."""

RECORD = struct.Struct("<BfI")
"""The outcome, the seconds that the call took, and the size of the payload."""

BATCH_BYTES = 4 * 2**20
"""A worker stops when its output has reached this size, so an output exceeds the limit of a result by little more than this."""

INITIALIZER_FILE = ".corpgrid-initializer"
SETUP_FILE = ".corpgrid-setup"
"""The pickled `Layout`, and the `Settings` for the initializer."""
TIMES_FILE = ".corpgrid-times"
"""The pickled arguments of `set_times`. It is the first bundle of a job that has `fileTimes`."""
CALLS_VARIABLE = "GRID_CALLS_PER_WORKER"
"""The executor's `max_tasks_per_child`."""
RESTART_STATUS = 75
"""The exit status of a worker that cannot restart itself. Its calls must be sent again."""


class Control(NamedTuple):
    retries: int = 0
    time_limit: float | None = None
    """In seconds, for each try."""
    keeps: bool = False
    """A large result stays on the grid."""
    needs_new_worker: bool = False


class Change(NamedTuple):
    module: str
    key: tuple[str, ...]
    """The name of a variable, or those of a class and its attribute."""
    value: bytes | None
    """A pickle; None if it was deleted."""
    is_in_place: bool


class OutputSetting(NamedTuple):
    is_stdout: bool
    level: int
    format: tuple[Any, ...]
    """The arguments of a `logging.Formatter`."""


class LoggerSetting(NamedTuple):
    name: str
    level: int
    propagates: bool
    is_disabled: bool
    outputs: list[OutputSetting]


WarningFilter = tuple[str, Any, tuple[str, str], Any, int]
"""As in `warnings.filters`, with the module and the name of the category."""


def portable_filter(entry: Any) -> WarningFilter:
    action, text, kind, module, line = entry
    return action, text, (kind.__module__, kind.__qualname__), module, line


class Settings(NamedTuple):
    """What the client's program has changed."""

    first: Sequence[str] = ()
    """The modules to import before the changes are made."""
    changes: Sequence[Change] = ()
    loggers: Sequence[LoggerSetting] = ()
    disabled_level: int = 0
    filters: Sequence[WarningFilter] = ()
    decimal_context: tuple[object, ...] = ()
    """The arguments of `decimal.Context`."""


class Layout(NamedTuple):
    """Where the client's files are, relative to the folder in which the worker starts."""

    cwd: str = "."
    roots: Sequence[tuple[str, str]] = ()
    """Absolute paths of the client, each with its place."""
    outputs: Sequence[str] = ()
    folders: Sequence[str] = ()
    """To be created. Like `outputs`, they are relative to `cwd`."""


STUB_MARK = ".stub-imported"
STUB = f"""import os, signal
open(__path__[0] + "/../{STUB_MARK}", "x").close()
os.kill(int(os.environ["STUB_WORKER_PID"]), signal.SIGINT)
raise RuntimeError(__name__ + " is not installed yet, so corpgrid will repeat this call")""".encode()
"""Stands in for a package that is not built yet. Its first import leaves a file and interrupts the call, also from a child process."""


class Outcome(enum.IntEnum):
    VALUE = 0
    """The payload is the encoded result."""
    PICKLE = 1
    """The payload is a pickle, which the client reads only with `pickle_results`."""
    RAISED = 2
    """The payload encodes the exception, its traceback as text, and with `pickle_results` its pickle or None."""
    INITIALIZER_RAISED = 3
    NOT_DATA = 4
    """The payload encodes the description of the part that is not data."""
    NOT_PICKLABLE = 5
    TOO_LARGE = 6
    GENERATOR = 7
    FILES = 8
    """It belongs to the preceding call. The payload encodes its outputs by name, other written files, searches that found nothing,
    the outputs' earlier hashes, the outputs that were appended to or read first, and whether translated paths may have changed a result."""
    NEEDS_PACKAGES = 9
    """The worker has imported a `STUB`, so the call must run in an environment with all packages."""
    REMARKS = 10
    """It belongs to the preceding call. The payload encodes a list of `Remark`."""
    KEPT = 11
    """The payload encodes the name of the file with the result, and the names of the classes in it."""


Remark = tuple[str, str, bytes]
"""How a call has differed from a local one: a kind of `corpgrid._remarks`, the name of the object, and a digest for generators.

The kind `imported` has the name of a module, and the encoded digests of its values.
"""
