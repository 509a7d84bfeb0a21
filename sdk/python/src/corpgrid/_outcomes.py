"""Turns the output of a shard, which may be forged, into the results and exceptions of its calls."""

import contextlib
import linecache
import re
from typing import Any, NamedTuple

from ._console import Console, printable
from ._decode import decode, malformed
from ._decode.checks import exact
from ._errors import RUN_MAIN_FIX, GridError, RemoteTraceback, ResultError, StartError, TooLargeError, UnpicklableError, not_data
from ._kept import KeptOutput
from ._options import MAX_RESULT_MIB, Options
from ._pickler import source_files
from ._worker.kept import unpickle_result
from ._worker.messages import HAS_HISTORY, HAS_PRINTED, RECORD, Outcome

_FRAME_WITHOUT_LINE = re.compile(r'^  File "(.{1,1000})", line (\d{1,9}), in .{1,200}\n(?!    )', re.MULTILINE)


class Record(NamedTuple):
    outcome: int
    seconds: float
    payload: bytes
    files: bytes = b""
    """The payload of the `Outcome.FILES` that follows it, and likewise the next ones."""
    report: bytes = b""
    printed: bytes = b""
    dropped: bytes = b""
    has_history: bool = False
    """That of its shard."""


_ADDITIONS: dict[int, str] = {Outcome.FILES: "files", Outcome.REPORT: "report", Outcome.PRINTED: "printed", Outcome.DROPPED: "dropped"}
ONE_WORKER_FIX = "If calls do not depend on what earlier ones have left in their process, raise max_workers, or set max_tasks_per_child=1."
FAILED_STARTS = (Outcome.INITIALIZER_RAISED, Outcome.TOP_RAISED)


def read_records(output: bytes, calls: int) -> tuple[bool, list[Record]]:
    """Whether the calls printed, and the records of at least the first of them."""
    records: list[Record] = []
    at = 1
    while at + RECORD.size <= len(output) and len(records) <= calls:
        outcome, seconds, size = RECORD.unpack_from(output, at)
        at += RECORD.size + size
        if outcome in _ADDITIONS and records and not getattr(records[-1], _ADDITIONS[outcome]):
            records[-1] = records[-1]._replace(**{_ADDITIONS[outcome]: output[at - size : at]})  # type: ignore[arg-type]
        elif outcome != Outcome.REMARKS:
            records.append(
                Record(outcome, seconds if 0 <= seconds < 1e7 else 1.0, output[at - size : at], has_history=bool(output[0] & HAS_HISTORY))
            )
    if at != len(output) or not 0 < len(records) <= calls:
        raise malformed("its records do not match the calls")
    return bool(output[0] & HAS_PRINTED), records


def needs_same_process(record: Record, options: Options) -> bool:
    """Whether a repetition in a new process could give a result that no pool gives.

    A pool of several workers promises no call a certain process, but a pool of one gives each call the state of the earlier ones.
    """
    return options.is_single and record.has_history


def ending_of(record: Record, options: Options, device: str, kept: KeptOutput | None = None) -> tuple[Any, BaseException | None]:
    """The result of a call, or its exception."""
    outcome, payload = record.outcome, record.payload
    try:
        if outcome == Outcome.VALUE:
            return decode(payload), None
        if outcome == Outcome.KEPT and kept is not None:
            return kept.result_of(payload), None
        if outcome == Outcome.PICKLE and options.pickle_results:
            return _unpickled(payload), None
        if outcome in (Outcome.RAISED, *FAILED_STARTS):
            error = _exception(decode(payload), options, device)
            if outcome == Outcome.RAISED:
                return None, error
            failure = StartError("WORKER_START_FAILED", f"The initializer raised {type(error).__name__} on {device}.")
            if outcome == Outcome.TOP_RAISED:
                message = f"The script raised {type(error).__name__} above its __main__ guard on {device}."
                failure = _top_error(message, error)
            failure.__cause__ = error
            return None, failure
        if outcome == Outcome.TOO_LARGE:
            message = f"The result{'' if options.outputs == () else ' with its files'} exceeds the limit of {options.result_mib} MiB."
            higher = min(4 * options.result_mib, MAX_RESULT_MIB)
            other = f'raise the limit, as in Executor(result_limit="{higher}M")' if higher > options.result_mib else "use several calls"
            return None, TooLargeError("TOO_LARGE", message, fix=f"Return less, or {other}.")
        if outcome == Outcome.GENERATOR:
            fix = "Return a list, as in submit(lambda: list(rows()))."
            return None, ResultError("RESULT_NOT_DATA", "The result is a generator, which cannot leave its process.", fix=fix)
        if outcome in (Outcome.NOT_DATA, Outcome.NOT_PICKLABLE) and type(text := decode(payload)) is str:
            text = printable(text[:1000])
            return None, not_data(text) if outcome == Outcome.NOT_DATA else UnpicklableError(
                "UNPICKLABLE", f"Cannot pickle the result: {text}"
            )
        return None, malformed("the outcome of a call is invalid")
    except ResultError as error:
        return None, error.with_traceback(None)


def _top_error(message: str, error: BaseException) -> StartError:
    fixes = [RUN_MAIN_FIX]
    if isinstance(error, GridError):
        message += f" {printable(str(error.message))[:1000]}"
        own = [printable(str(error.fix))[:1000]] if error.fix else []
        # A missing package is missing below the guard too.
        fixes = own if getattr(error, "modules", None) else [*own, *fixes]
    return StartError("WORKER_START_FAILED", message, path="run_main", fix=" ".join(fixes))


def show_printed(record: Record, console: Console, shard: int) -> None:
    """Call it after the log was read, which has the earlier text."""
    with contextlib.suppress(ResultError, TypeError, ValueError):
        for descriptor, data in decode(record.printed) if record.printed else ():
            console.show("stdout" if descriptor == 1 else "stderr", exact(data, bytes), shard)


def _unpickled(payload: bytes) -> Any:
    try:
        return unpickle_result(payload)
    except BaseException as error:
        raise ResultError("RESULT_MALFORMED", f"The client cannot unpickle the result: {error!r}") from error


def _exception(parts: Any, options: Options, device: str) -> BaseException:
    if not (type(parts) is tuple and len(parts) == 3 and isinstance(parts[0], BaseException) and type(parts[1]) is str):
        raise malformed("an exception is invalid")
    error: BaseException = parts[0]
    if options.pickle_results and parts[2] is not None:
        # The pickle also has the attributes that are not data, but many exceptions do not survive pickling.
        with contextlib.suppress(Exception):
            if isinstance(whole := unpickle_result(parts[2]), BaseException) and str(whole) == str(error):
                error = whole
    text = _FRAME_WITHOUT_LINE.sub(_with_line, printable(parts[1][-100_000:]))
    # Not by assignment, which the class may have overridden.
    vars(BaseException)["__cause__"].__set__(error, RemoteTraceback(f"on {device}\n{text.rstrip()}"))
    return error


def _with_line(frame: re.Match[str]) -> str:
    line = linecache.getline(frame[1], int(frame[2])).strip() if frame[1] in source_files else ""
    return f"{frame[0]}    {line}\n" if line else frame[0]
