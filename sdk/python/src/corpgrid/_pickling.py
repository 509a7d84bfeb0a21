"""Pickles functions and arguments, and uploads their large parts once.

A pickle is cut where the pickler has written a large value, and arrays stay out of band. The pieces are recognized by their content, so a
value that has changed is uploaded again, and a bad cut can cost only time.
"""

import hashlib
import itertools
import pickle
import threading
import time
import zlib
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future
from typing import Any, NamedTuple

from ._chunks import changed
from ._pickler import Pickler
from ._program.top import Top
from ._script_globals import Dump, Global, Piece, deleted_globals, gather, is_importable, unsent_globals
from ._worker.messages import Key, Part, Pickled, Script, Stream, Variable
from ._worker.unpickling import load, shared_bytes

MAX_FILES = 16
"""Of one pickled value. A shard has at most 64 bundles."""
_NUMBERS = frozenset((int, float, bool, type(None)))
_SHARED_BYTES = 32 * 2**10
"""A piece of this size is uploaded as a file when it is seen for the second time."""
_LARGE_BYTES = 2**20
"""A piece of this size is always uploaded as a file."""
_COPIED_BYTES = 2**30
"""A larger piece is hashed for each call, and uploaded from where it is, because a copy would double the memory in use."""
_PAYLOAD_BYTES = 160 * 2**10
"""More than a frame of a pickle, so a write of this size is the content of one bytes object or string."""
_PART_BYTES = 128
"""About what describes a part and its variable."""
_REMEMBERED_SECONDS = 600
_REMEMBERED_PIECES = 4096

Reference = dict[str, Any]


class Packed(NamedTuple):
    pickled: Pickled
    size: int
    """Of the inline parts."""
    files: tuple[tuple[str, Reference], ...]
    """The name and the file set of each uploaded part."""
    futures: Sequence[Future[Any]] = ()
    """Those in the value, whose results the worker needs to load it."""


class _LargeBytes:
    """Travels out of band, so that a worker need not copy it for each call."""

    def __init__(self, data: bytes) -> None:
        self._data = data

    def __reduce__(self) -> tuple[Any, ...]:
        return shared_bytes, (pickle.PickleBuffer(self._data),)


def _wrapped(value: Any) -> Any:
    return _LargeBytes(value) if type(value) is bytes and len(value) >= _LARGE_BYTES else value


class _Writes(list[Any]):
    write = list.append


def _dump(
    values: list[Any],
    what: str,
    roots: tuple[str, ...],
    defined: Sequence[Key] = (),
    takes_futures: bool = False,
    translates_texts: bool = True,
    kind: type[Pickler] = Pickler,
) -> Dump:
    writes = _Writes()
    buffers: list[Piece] = []

    def is_in_band(buffer: pickle.PickleBuffer) -> bool:
        view = buffer.raw()
        if len(view) >= _SHARED_BYTES:
            buffers.append(view.obj if type(view.obj) is bytes and len(view.obj) == len(view) else view)
        return len(view) < _SHARED_BYTES

    pickler = kind(writes, is_in_band, defined, roots, translates_texts)
    pickler.futures = [] if takes_futures else None
    stream: list[Piece] = []
    for value in values:
        pickler.write(value, what)
        stream += _cut(writes) if writes else ()
        writes.clear()
    if pickler.has_paths_as_data():
        return _dump(values, what, roots, defined, takes_futures, False, kind)
    return Dump(pickler, len(values), stream, buffers)


def _needs_script(dump: Dump, top: Top | None, also: Sequence[Key] | None) -> bool:
    return bool(also or dump.pickler.needs() or dump.pickler.modules or (also is not None and top and top.indirect))


def _with_script(
    dump: Dump,
    what: str,
    roots: tuple[str, ...],
    top: Top | None,
    parts_of: Callable[[list[Piece]], Sequence[Part]],
    max_files: int = 0,
    also: Sequence[Key] | None = None,
) -> Pickled:
    """Adds the globals that the value needs, and for the function of a call those in `also`. `parts_of` decides how pieces travel."""
    needs = (*(also or ()), *dump.pickler.needs())
    groups = gather(needs, lambda values, keys, kind: _dump([values], what, roots, keys, kind=kind), top)
    pieces = [piece for each in (dump, *(each for _, each in groups)) if each for piece in (*each.stream, *each.buffers)]
    parts = parts_of(pieces)
    remaining = iter(parts)

    def stream_of(each: Dump) -> Stream:
        return each.pickles, tuple(itertools.islice(remaining, len(each.stream))), tuple(itertools.islice(remaining, len(each.buffers)))

    stream = stream_of(dump)
    if not _needs_script(dump, top, also):
        return stream, None
    # A file with one piece is named by its hash.
    is_hashed = sum(len(piece) >= _SHARED_BYTES for piece in pieces) <= max_files
    hashes = {id(piece): part[0] for piece, part in zip(pieces, parts, strict=True) if is_hashed and not isinstance(part, bytes)}

    def variable_of(each: Global) -> Variable:
        if each.is_from_top:
            return Variable(each.key, b"", each.origin, each.key[0] == "__main__", top is not None and top.is_kept(each.key[1]))
        own = [hashes.get(id(piece)) or hashlib.sha256(piece).hexdigest() for piece in (*each.alone.stream, *each.alone.buffers)]
        module, name = each.key
        is_in_place = top is not None and module == "__main__" and top.ids.get(name) == id(vars(top.script.module)[name])
        return Variable(each.key, hashlib.sha256("".join(own).encode()).digest()[:16], each.origin, is_in_place)

    sent = tuple((tuple(map(variable_of, members)), each and stream_of(each)) for members, each in groups)
    found = {each.key: each.alone.pickler for members, _ in groups for each in members}
    picklers = [dump.pickler, *found.values()]
    importable = tuple(filter(is_importable, sorted({module for each in picklers for module in each.modules})))
    return stream, Script(sent, importable, deleted_globals(top), unsent_globals(picklers, found, top, is_call=also is not None))


class _Whole(NamedTuple):
    pickled: Pickled

    def __reduce__(self) -> tuple[Any, ...]:
        return load, (self.pickled, {})


def pickle_whole(value: object, what: str, top: Top | None = None) -> bytes:
    """An ordinary pickle, which needs no files."""
    dump = _dump([value], what, ())
    if not dump.buffers and not dump.pickler.needs() and not dump.pickler.modules:
        return b"".join(dump.stream)
    return pickle.dumps(_Whole(_with_script(dump, what, (), top, lambda pieces: list(map(bytes, pieces)))), 5)


def globals_of(value: object, what: str) -> tuple[Key, ...]:
    return _dump([value], what, ()).pickler.needs()


def _flat(write: Any) -> Piece:
    return write if type(write) is bytes else pickle.PickleBuffer(write).raw()


def may_be_large(value: Any) -> bool:
    kind = type(value)
    if kind in (list, tuple, dict, set, frozenset, str, bytes):
        return len(value) >= 256
    return str(kind.__module__).startswith(("numpy", "pandas", "scipy"))


def _cut(writes: list[Any]) -> list[Piece]:
    """The first and the last frame hold the small values around a large one, which may differ from call to call."""
    pieces: list[Piece] = [_flat(writes[0])]
    for is_payload, group in itertools.groupby(map(_flat, writes[1:-1]), lambda write: len(write) >= _PAYLOAD_BYTES):
        run = list(group)
        pieces += run if is_payload else [b"".join(run)]
    return [*pieces, _flat(writes[-1])] if len(writes) > 1 else pieces


def _remember(recent: dict[Any, Any], key: object, value: object) -> None:
    recent.pop(key, None)
    recent[key] = value
    if len(recent) > _REMEMBERED_PIECES:
        del recent[next(iter(recent))]


class Packer:
    """Threads may share it. `upload` stores one file under its SHA-256, and returns the reference to its file set."""

    def __init__(self, upload: Callable[[str, Piece], Reference]) -> None:
        self._upload = upload
        self._lock = threading.Lock()
        self._uploaded: dict[str, tuple[float, Reference]] = {}
        self._checksums: dict[int, None] = {}
        """Of the pieces that travelled with a call. A false match only makes a piece a file."""
        self._copies: dict[str, bytes] = {}
        """Of the pieces that were seen twice. Comparing with a copy is several times as fast as hashing."""
        self.roots: tuple[str, ...] = ()
        """The client's folders that have other paths on a worker."""
        self.top: Top | None = None

    def pack_arguments(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Packed:
        # Only to save time: numbers need no pickler of their own.
        if not kwargs and _NUMBERS.issuperset(map(type, args)) and len(data := pickle.dumps((args, kwargs), 5)) < _SHARED_BYTES:
            return Packed(((1, (data,), ()), None), len(data), (), ())
        args, kwargs = tuple(map(_wrapped, args)), {name: _wrapped(value) for name, value in kwargs.items()}
        return self.pack((args, kwargs), "the arguments", filter(may_be_large, (*args, *kwargs.values())), takes_futures=True)

    def pack_results(self, results: list[Any], classes: list[type], max_files: int) -> Packed:
        """The results, after the classes that kept results need."""
        wrapped = list(map(_wrapped, results))
        return self.pack((classes, wrapped), "the result of a future", filter(may_be_large, wrapped), max_files=min(max_files, MAX_FILES))

    def pack(
        self,
        value: object,
        what: str,
        first: Iterable[object] = (),
        takes_futures: bool = False,
        max_files: int = MAX_FILES,
        also: Sequence[Key] | None = None,
    ) -> Packed:
        """`first` are parts of the value that may be large. Each is pickled before the rest, so its bytes do not depend on the rest."""
        dump = _dump([*first, value], what, self.roots, (), takes_futures)
        futures = dump.pickler.futures or ()
        if not dump.buffers and sum(map(len, dump.stream)) < _SHARED_BYTES and not _needs_script(dump, self.top, also):
            data = b"".join(dump.stream)
            return Packed(((dump.pickles, (data,), ()), None), len(data), (), futures)
        files: dict[str, Reference] = {}
        parts: list[Part] = []

        def parts_of(pieces: list[Piece]) -> list[Part]:
            with self._lock:
                parts.extend(self._parts(pieces, files, max_files))
            return parts

        pickled = _with_script(dump, what, self.roots, self.top, parts_of, max_files, also)
        size = sum(_PART_BYTES + (len(part) if isinstance(part, bytes) else 0) for part in parts)
        return Packed(pickled, size, tuple(files.items()), futures)

    def drop_copies(self) -> None:
        self._copies = {}

    def _parts(self, pieces: list[Piece], files: dict[str, Reference], max_files: int) -> list[Part]:
        large = [piece for piece in pieces if len(piece) >= _SHARED_BYTES]
        if len(large) <= max_files:
            names = [self._store(piece, files) if len(piece) >= _SHARED_BYTES else None for piece in pieces]
            return [bytes(piece) if name is None else (name, 0, len(piece)) for piece, name in zip(pieces, names, strict=True)]
        # Arrays are aligned, as they are in memory.
        name = self._store(b"".join(each for piece in large for each in (piece, bytes(-len(piece) % 64))), files)
        offsets = itertools.accumulate((len(piece) + -len(piece) % 64 for piece in large), initial=0)
        return [bytes(piece) if name is None or len(piece) < _SHARED_BYTES else (name, next(offsets), len(piece)) for piece in pieces]

    def _store(self, piece: Piece, files: dict[str, Reference]) -> str | None:
        """The name of the file with this content; None if it travels with the call."""
        copies = self._copies
        name = next((name for name, copy in copies.items() if copy is piece or (len(copy) == len(piece) and copy.startswith(piece))), None)
        is_small = len(piece) < _LARGE_BYTES
        if name is None and is_small:
            is_new = (checksum := zlib.crc32(piece)) not in self._checksums
            _remember(self._checksums, checksum, None)
            if is_new:
                return None
        data: Piece = copies.pop(name) if name else piece if len(piece) > _COPIED_BYTES else bytes(piece)
        name = name or hashlib.sha256(data).hexdigest()
        is_repeated = is_small or name in self._uploaded
        since, reference = self._uploaded.get(name, (0, None))
        # The grid removes an object that no job names any longer.
        if reference is None or time.monotonic() - since > _REMEMBERED_SECONDS:
            since, reference = time.monotonic(), self._upload(name, data)
            if isinstance(data, memoryview) and hashlib.sha256(data).hexdigest() != name:
                raise changed("an argument")
        _remember(self._uploaded, name, (since, reference))
        if is_repeated and isinstance(data, bytes):
            copies[name] = data
            while len(copies) > 2 * MAX_FILES or (len(copies) > 2 and sum(map(len, copies.values())) > 2**29):
                del copies[next(iter(copies))]
        files[name] = reference
        return name
