"""Which changes of a program's modules the client finds. tests/slow/test_comparison.py shows that they take effect."""

import decimal
import importlib
import os
import pickle
import re
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from corpgrid import NotReproducibleWarning
from corpgrid._pickler import variable_names
from corpgrid._pickling import pickle_whole
from corpgrid._program import process
from corpgrid._program.changes import Changes
from corpgrid._program.secrets import holds_secret
from corpgrid._worker.messages import Settings
from corpgrid._worker.settings import AppliedSettings

SOURCE = """
import dataclasses, enum, functools, logging, os, pathlib, re, threading, time, typing
import numpy, pandas
STARTED, HERE, PASSWORD = time.time(), pathlib.Path(__file__).parent, os.environ.get("HOME")
LOCK, LOG, WORD, APPEND = threading.Lock(), logging.getLogger(__name__), re.compile("a"), [].append
ARRAY, FRAME, RANDOM = numpy.zeros(10), pandas.DataFrame({"a": [1], "b": ["x"]}), numpy.random.default_rng(1)
NESTED, NAMES = {"a": {"b": [1]}}, {"x", "y"}
class Flags(enum.Flag):
    A, B = 1, 2
@dataclasses.dataclass
class Config:
    rate: float = 1
    lock: typing.Any = LOCK
CONFIG = Config()
@functools.cache
def cached(x):
    return x
"""


@pytest.fixture
def watched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[Any, Changes]]:
    (tmp_path / "study.py").write_text(SOURCE)
    monkeypatch.syspath_prepend(tmp_path)
    module, changes = importlib.import_module("study"), Changes(())
    changes.note_sent({"study.py": tmp_path / "study.py"})
    changes.settings()
    yield module, changes
    del sys.modules["study"]


def changed(changes: Changes) -> list[str]:
    return [".".join(change.key) for change in changes.settings()[0].changes]


def test_values_that_the_import_computed_or_that_were_only_used_are_not_sent(watched: tuple[Any, Changes]) -> None:
    study, changes = watched
    _ = study.cached(1), study.Flags.A | study.Flags.B, study.FRAME["a"].sum(), str(study.HERE), study.LOG.debug(""), study.Config()
    assert changed(changes) == []
    assert changes.seems_unchanged()


@pytest.mark.parametrize(
    ("statement", "name", "is_quick"),
    [
        ("STARTED = 0", "STARTED", True),
        ("NESTED['a']['b'][0] = 1.0", "NESTED", True),
        ("NAMES.add('z')", "NAMES", True),
        ("Config.rate = 2", "Config.rate", True),
        ("CONFIG.lock = None", "CONFIG", True),
        ("ARRAY[3] = 1", "ARRAY", False),
        ("FRAME.loc[0, 'a'] = 2", "FRAME", False),
        ("RANDOM.random()", "RANDOM", False),
    ],
)
def test_a_change_is_found(watched: tuple[Any, Changes], statement: str, name: str, is_quick: bool) -> None:
    study, changes = watched
    exec(statement, vars(study))
    assert changes.seems_unchanged() is not is_quick
    assert changed(changes) == [name]


def test_a_large_changed_value_is_sent_or_named(watched: tuple[Any, Changes], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid._program.changes._MAX_VALUE_BYTES", 2**20)
    study, changes = watched
    # The bound counts the framing of the pickle too.
    study.NAMES = bytes(2**20 - 64)
    [(_, _, data, _)] = changes.settings()[0].changes
    assert data is not None
    assert pickle.loads(data) == study.NAMES
    study.NAMES = bytes(2**20)
    with pytest.warns(NotReproducibleWarning, match=r"study\.NAMES: it is larger than 1 MiB\. Pass it as an argument"):
        assert changed(changes) == []


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("DB_PASSWORD", "x", True),
        ("API_KEYS", ["one"], True),
        ("CONFIG", [{"apiKey": ""}, {"apiKey": "abc"}], True),
        ("URL", "postgres://me:word@db/x", True),
        ("HEADERS", {"x": b"Bearer 12345678"}, True),
        ("DB_PASSWORD_PROD", "x", True),
        ("AUTH", ("me", "word"), True),
        ("DSN", "host=db user=me password=word", True),
        ("URL", "https://example.org/rows?access_token=abc", True),
        ("CONFIG", {"user": "me", "pwd": "word"}, True),
        ("CONFIG", {"api_keys": ["one", "two"]}, True),
        ("URL", "https://example.org/rows?token={token}", False),
        ("PASSWORD", None, False),
        ("EOS_TOKEN", "<|endoftext|>", False),
        ("SORT_KEY", "created_at", False),
        ("CONFIG", {"max_tokens": 5, "tokenizer": "bert-base-uncased"}, False),
    ],
)
def test_secrets_are_recognized(name: str, value: object, expected: bool) -> None:
    assert holds_secret(name, pickle.dumps(value, 5)) is expected


def test_a_worker_rounds_as_the_submitting_thread_does(watched: tuple[Any, Changes]) -> None:
    _, changes = watched

    def rounded() -> str:
        # This thread has the default context, like a worker and like the threads from which joblib submits.
        AppliedSettings().apply(Settings(decimal_context=changes.settings()[0].decimal_context))
        return str(decimal.Decimal("2.665").quantize(decimal.Decimal("0.01")))

    with decimal.localcontext() as context, ThreadPoolExecutor(1) as other:
        context.rounding = decimal.ROUND_HALF_UP
        assert not changes.seems_unchanged()
        assert other.submit(rounded).result() == "2.67"
    assert not changes.seems_unchanged()


def test_a_variable_of_the_shell_that_a_module_reads_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "scaled.py").write_text('import os\nFACTOR = os.getenv("SCALE"), os.getenv("GIVEN"), os.getenv("TERM")\nRATE = 1\n')
    monkeypatch.syspath_prepend(tmp_path)
    changes = Changes({"GIVEN"})
    for name in ("SCALE", "GIVEN", "TERM", "RATE"):
        monkeypatch.setenv(name, "2")
    # The shell has set them, not the program.
    monkeypatch.setattr(process, "variables_set", lambda *_: [])
    importlib.import_module("scaled")
    with pytest.warns(NotReproducibleWarning) as caught:
        changes.settings()
    del sys.modules["scaled"]
    assert re.findall(r"variable (\w+)", str(caught[0].message)) == ["SCALE"]


def test_a_variable_that_a_pickled_function_reads_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SCALE", "2")
    variable_names.clear()
    pickle_whole(lambda: [os.environ.get("SCALE", "unset") for _ in range(2)], "the function")
    with pytest.warns(NotReproducibleWarning, match="the environment variable SCALE: [^\n]*$"):
        Changes(()).warn_of_variables(variable_names)
