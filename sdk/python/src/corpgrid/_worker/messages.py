"""What the client and the worker put into the input and the output of a shard.

The input is a pickled list of calls, whether the worker must run them all, and a `Turn` or None. A call has three `Pickled` values (the
function, `(args, kwargs)` and the `Settings`), its `Control`, and its `Inputs` or None.
The output is one byte with `HAS_PRINTED` and `HAS_HISTORY`, and a record for each call that ran: `RECORD`, then the payload. A worker
may stop after any call; the client sends the remaining ones again. An output with kept results is wrapped in a file set (kept.py).
"""

from __future__ import annotations

import enum
import stat
import struct
import sys
from collections.abc import Sequence
from typing import Any, NamedTuple

Part = bytes | tuple[str, int, int]
"""Bytes, or the name, offset and size of a range in one of the shard's files."""

Stream = tuple[int, tuple[Part, ...], tuple[Part, ...]]
"""The number of pickles in a stream (the last one is the value), the parts of that stream, and its out-of-band buffers."""

Key = tuple[str, str]
"""A module and one of its globals."""


class Variable(NamedTuple):
    key: Key
    digest: bytes
    """Of its pickle. Empty if it is as the top of the script has left it."""
    origin: Key | None
    """Where an imported module has the same object."""
    is_in_place: bool
    """The top of the script has made this object, and the program has changed its content."""
    is_kept: bool = False
    """The top has made this object of a library, and no copy can take its place. If its value is sent, it is only compared."""


class Script(NamedTuple):
    """The globals that a value needs of the modules whose code travels in pickles, such as `__main__` (script_state.py)."""

    groups: tuple[tuple[tuple[Variable, ...], Stream | None], ...]
    """Variables that share objects, with the list of their values unless the worker's own run of the top decides them.

    A group refers only to the definitions of earlier ones.
    """
    importable: tuple[str, ...]
    """The user's modules among them, whose own globals the worker uses if it can import them."""
    deleted: tuple[Key, ...] = ()
    """The globals that a worker may have, and the client no longer has."""
    unsent: tuple[tuple[Key, str], ...] = ()
    """The others that its code may find by a computed name, each with the kind of its value (withheld.py)."""


Pickled = tuple[Stream, Script | None]

Inputs = tuple[Pickled, tuple[str | None, ...], tuple[str | None, ...]]
"""The results of the futures in a call: the classes in kept results with a list of the other results, and then for the futures in the
function and for those in the arguments, the name of each result's file, or None for the next item of that list."""

RECORD = struct.Struct("<BfI")
"""The outcome, the seconds that the call took, and the size of the payload."""

CONTINUED = stat.S_IFIFO
RENEWED = 1 << 20
"""A bit of an output's mode: the call has put a new file in place of a link."""
DELETED = stat.S_IFSOCK

BATCH_BYTES = 4 * 2**20
"""A worker stops when its output has reached this size, so an output exceeds the limit of a result by little more than this."""

INITIALIZER_FILE = ".corpgrid-initializer"
SETUP_FILE = ".corpgrid-setup"
"""The pickled `Setup`."""
TIMES_FILE = ".corpgrid-times"
"""The pickled arguments of `set_times`. It is the first bundle of a job that has `fileTimes`."""
SAVED_FILE = ".corpgrid-saved"
"""In the same bundle: the pickled names of the files to copy before the top runs, because it may change them unnoticed."""
HOME_START = "~/"
TEMPORARY_START = "~tmp/"
"""Of the names of the files that calls leave in these folders of a worker."""
CALLS_VARIABLE = "GRID_CALLS_PER_WORKER"
"""The executor's `max_tasks_per_child`."""
PYTHON_VARIABLE = "GRID_CLIENT_PYTHON"
CLIENT_PATHS_VARIABLE = "GRID_CLIENT_PATHS"
"""Has `Layout.mounts` for the agent (contract/data/client-paths.ts)."""
HAS_PRINTED = 1
HAS_HISTORY = 2
"""The process had served calls of earlier shards, so it may have state that a new one lacks."""
RESTART_STATUS = 75
"""The exit status of a worker that asks for a new process. Where none can be forked, its calls must be sent again."""
RESTART_ITEM = 2**32 - 1
"""Such a worker marks it last, so that no call is taken for the cause."""


class Control(NamedTuple):
    retries: int = 0
    time_limit: float | None = None
    """In seconds, for each try."""
    keeps: bool = False
    """A large result stays on the grid."""
    needs_new_worker: bool = False
    is_quiet: bool = False
    """It repeats a call whose text the program has already got."""


class Update(NamedTuple):
    """A path that the client's program has changed, relative to the working directory."""

    name: str
    mode: int = 0
    """Zero if it was removed."""
    size: int = 0
    modified: int = 0
    content: str | None = None
    """The name of one of the shard's files. Without it, a file becomes a stand-in."""
    is_in_place: bool = False
    """The program has edited the file instead of replacing it, so a call that holds it open sees the change."""
    is_undo: bool = False
    """It only reverts a refused call, so an open file must not be replaced. Otherwise later writes to it would be lost."""
    link: tuple[str, str] | None = None
    """As in `Layout.links`."""
    is_doubt: bool = False
    """The program has only looked for this path of the worker, so nothing shows whether it would have removed it."""


class Turn(NamedTuple):
    """For a single worker, which keeps its state and its outputs."""

    earlier_shards: int
    """Of the job. A worker that has not run exactly these runs no call."""
    updates: Sequence[Update] = ()


class Change(NamedTuple):
    module: str
    key: tuple[str, ...]
    """The name of a variable, or those of a class and its attribute."""
    value: bytes | None
    """A pickle; None if it was deleted."""
    is_in_place: bool


class HandlerSetting(NamedTuple):
    kind: str
    filters: Sequence[str]
    level: int
    output: str
    """The stream and format of one that can run on a worker, because it prints or has a class of the script. Else empty."""


class LoggerSetting(NamedTuple):
    name: str
    level: int
    propagates: bool
    is_disabled: bool
    handler_level: int | None
    """The lowest level of its handlers; None if it has none."""
    is_stdout: bool
    """Its records must keep their order with printed text."""
    handlers: Sequence[HandlerSetting] = ()


def handler_setting(handler: Any) -> HandlerSetting:
    kind, stream = type(handler), getattr(handler, "stream", None)
    console = "stdout" if stream is sys.stdout else "stderr" if stream is sys.stderr else ""
    is_of_script = kind.__module__ in ("__main__", "__mp_main__") and stream is None and not hasattr(handler, "baseFilename")
    formats = [type(handler.formatter).__qualname__, *(getattr(handler.formatter, name, None) for name in ("_fmt", "datefmt"))]
    filters = [getattr(each, "__qualname__", type(each).__qualname__) for each in handler.filters]
    return HandlerSetting(kind.__qualname__, filters, handler.level, repr((console, formats)) if console or is_of_script else "")


LOG_RECORD = '\x1e{"logger": '
"""Starts a log record in the output of a worker. From the brace to the end of the line, it is JSON."""

WarningFilter = tuple[str, Any, tuple[str, str], Any, int]
"""As in `warnings.filters`, with the module and the name of the category."""


def portable_filter(entry: Any) -> WarningFilter:
    action, text, kind, module, line = entry
    return action, text, (kind.__module__, kind.__qualname__), module, line


class State(NamedTuple):
    """What the client's program has changed, and results can depend on. A process has one state for its whole life."""

    changes: Sequence[Change] = ()
    libraries: Sequence[tuple[str, bytes]] = ()
    """The names of libraries.py, each with its pickled settings."""
    variables: Sequence[tuple[str, str | bool]] = ()
    """The changes to `Setup.variables`. False stands for a removed one."""
    arguments: Sequence[str | None] = ()
    """`sys.argv`, with None for what looks secret."""


class Settings(NamedTuple):
    state: State = State()
    first: Sequence[str] = ()
    """The modules to import before the changes are made."""
    loggers: Sequence[LoggerSetting] = ()
    disabled_level: int = 0
    filters: Sequence[WarningFilter] = ()


class Layout(NamedTuple):
    """Where the client's files are, relative to the folder in which the worker starts."""

    cwd: str = "."
    roots: Sequence[tuple[str, str]] = ()
    """Absolute paths of the client, each with its place."""
    translates: bool = False
    """Whether such paths in arguments and globals become the worker's."""
    script: str = ""
    outputs: Sequence[str] | None = None
    """None takes all files but caches."""
    folders: Sequence[str] = ()
    """To be created. Like `outputs` and `start`, they are relative to `cwd`."""
    start: str = "."
    """Where the top of the script runs."""
    modules: Sequence[tuple[str, Sequence[str]]] = ()
    """The folders from which the program imports, each with the modules and their data that belong into it."""
    umask: int = 0o022
    links: Sequence[tuple[str, str, str]] = ()
    """Each with its text, and the name of the file or folder to which it leads in the end."""
    mounts: Sequence[tuple[str, str]] = ()
    """Places, each with the client's path at which the sandbox may also show it."""
    stand_ins: Sequence[tuple[str, int, int]] = ()
    """The files of which only the name, the size and the time are sent."""


class Search(NamedTuple):
    pattern: str
    matches: int | None = None
    """On the worker, if it has counted them."""
    is_own: bool = False
    """The program itself has made it, so caches count too."""
    has_hidden: bool = False
    """Its wildcards match a leading dot."""


class TopSource(NamedTuple):
    """The script above its `__main__` guard."""

    text: str
    file: str
    package: str | None


class Setup(NamedTuple):
    """What all calls of a job share."""

    layout: Layout = Layout()
    settings: Settings = Settings()
    """Those with which a worker starts."""
    variables: Sequence[tuple[str, str | bool]] = ()
    """The client's environment variables. True stands for a withheld one."""
    top: TopSource | None = None
    allows_background: bool = False
    absent_modules: Sequence[tuple[str, str]] = ()
    """The modules that only the client has, each with the reason."""


COMMANDS = ".commands"
"""The folder beside the copied packages that has their commands."""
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
    """It belongs to the preceding call. The payload encodes its outputs by name, their earlier hashes, the names of those that
    were appended to, read first, or are folders with a new mode, and their modes and times, with zero for an ordinary one.
    The name of a folder ends with a slash. The content of a link is its target. With the mode `CONTINUED`, it is what the call has
    added to a file that the top has opened. With `DELETED`, the call has removed or renamed the file or folder."""
    NEEDS_PACKAGES = 9
    """The worker has imported a `STUB`, so the call must run in an environment with all packages."""
    REMARKS = 10
    """Only in the stored results of 0.5.0. Readers skip it."""
    KEPT = 11
    """The payload encodes the name of the file with the result, and the names of the classes in it."""
    TOP_RAISED = 12
    REPORT = 13
    """It follows a call that may have used files. The payload encodes each `Search`, its changes that cannot be returned, the
    files that imports or the top of the script have written, each with its hash if they first checked for it, the folders of the
    functions whose results `joblib.Memory` has stored, the other new files that stay on the worker, and whether any data may stay there."""
    PRINTED = 14
    """The payload encodes what the preceding call has printed beyond the size of the log, as pairs of a descriptor and bytes."""
    REPLACED = 15
    """The only record of a worker whose `Turn` it is not."""
    DROPPED = 16
    """It follows a call whose changes of files the worker has refused. The payload says for each name whether it was written."""
