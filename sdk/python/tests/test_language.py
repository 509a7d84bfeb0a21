"""The newer parts of the language give a pool's result."""

import sys
from pathlib import Path

import pytest
from test_worker_state import run

COMPARE = """
import concurrent.futures, multiprocessing
def call_at(index): return CALLS[index]()
with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
    wanted = [repr(pool.submit(call_at, index).result()) for index in range(len(CALLS))]
with grid() as pool:
    for _ in range(2):
        for call, result in zip(CALLS, wanted):
            if (found := repr(pool.submit(call).result())) != result:
                print(found, "instead of", result)
        # This resolves lazy imports and caches annotations on the client.
        [call() for call in CALLS]
"""

ANNOTATIONS = """
import abc, annotationlib, dataclasses, enum, threading, typing
from typing import ClassVar
if typing.TYPE_CHECKING:
    from collections.abc import Sequence
lock = threading.Lock()

class Row:
    count: int
    next: Row | None
    def after(self, other: Later) -> Row: ...
class Later(abc.ABC):
    row: Row
class Color(enum.Enum):
    label: str
    RED = 1
@dataclasses.dataclass(slots=True)
class Box:
    items: dict[str, Sequence[int]]
class Pair(typing.NamedTuple):
    left: int
    right: Sequence[int]
class Options(typing.TypedDict):
    rate: float
def total(items: Sequence[int]) -> int:
    return invalid() + sum(items[1:]) + sum(map(lambda each: each[::2][0], [items]))
def invalid() -> "Row" | None:
    return 0
def local():
    @dataclasses.dataclass
    class Local:
        shared: ClassVar[int] = 1
        own: int = 2
    return [field.name for field in dataclasses.fields(Local)]

type Json = list[Json] | int
type Both[T] = tuple[T, T]
Id = typing.NewType("Id", int)
def generic[T, *Ts, **P](call: typing.Callable[P, T], data: Json, both: Both[T], id: Id, *rest: *Ts) -> T:
    return call()

class Grid:
    def __getitem__(self, index): return index

CALLS = [
    lambda: [str(typing.get_type_hints(each)) for each in (Row, Row.after, Later, Color, Options)],
    lambda: (Box({"a": [1]}), Pair(1, [2]), list(annotationlib.get_annotations(Pair, format=annotationlib.Format.FORWARDREF))),
    lambda: (total([1, 2, 3]), Grid()[:, 0], Grid()[1:2, ::-1, ...]),
    local,
    lambda: (generic(int, 1, (1, 2), Id(3)), Id(3), str(Json.__value__), str(Both[int]), generic.__annotations__["data"] is Json),
    lambda: [getattr(part, "value", part) for part in t"a{Row.__name__}"],
]
"""

LAZY = """
lazy import json, xml.dom.minidom, xml.sax.saxutils
lazy from fractions import Fraction as Ratio
lazy import absent.part
lazy from absent import thing
import own
MISSING = sentinel("MISSING")
TABLE = frozendict(a=[1])

def fallback(use):
    try:
        return use()
    except ImportError:
        return "absent"
def given(value=MISSING):
    return value is MISSING

CALLS = [
    lambda: (json.dumps([1]), Ratio(1, 2), xml.dom.minidom.parseString("<a/>").firstChild.tagName, xml.sax.saxutils.escape("<")),
    lambda: (fallback(lambda: absent.part), fallback(lambda: thing)),
    lambda: (given(), given(1), given(MISSING)),
    lambda: (TABLE, {TABLE["a"][0]: frozendict()}),
    lambda: (own.read(), own.Config.size),
]
own.SETTINGS["sizes"].append(2)
own.Config.size = 2
"""
OWN = """
lazy from sched import _sentinel as marker
lazy from fractions import _RATIONAL_FORMAT as pattern
lazy import colorsys, sched
SETTINGS = frozendict(sizes=[1])
class Config:
    size: int = 1
    guard = __import__("threading").Lock()
def read():
    return marker is sched._sentinel, pattern.groups, colorsys.ONE_THIRD, SETTINGS
"""


@pytest.mark.skipif(sys.version_info < (3, 14), reason="new in Python 3.14")
def test_annotations_aliases_and_slices_equal_a_pool(tmp_path: Path) -> None:
    assert run(tmp_path, ANNOTATIONS + COMPARE) == []


@pytest.mark.skipif(sys.version_info < (3, 15), reason="new in Python 3.15")
def test_lazy_imports_sentinels_and_frozen_dicts_equal_a_pool(tmp_path: Path) -> None:
    assert run(tmp_path, LAZY + COMPARE, OWN) == []


def test_a_pool_inside_a_call_starts_from_a_fork_server_with_the_scripts_definitions(tmp_path: Path) -> None:
    script = """
        import concurrent.futures, multiprocessing, typing
        class Row:
            count: int
        def tail(items):
            return items[1:], list(typing.get_type_hints(Row))
        def nested():
            with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("forkserver")) as pool:
                return pool.submit(tail, [1, 2]).result()
        with grid() as pool:
            print(pool.submit(nested).result())
    """
    assert run(tmp_path, script) == ["([2], ['count'])"]
