"""Which changes of a program's modules the client finds. tests/slow/test_comparison.py shows that they take effect."""

import decimal
import importlib
import pickle
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from corpgrid import NotReproducibleError
from corpgrid._program.changes import Changes
from corpgrid._program.secrets import holds_secret, is_secret_variable, secret_lines

SOURCE = """
import dataclasses, enum, functools, logging, os, pathlib, re, threading, time, typing
import numpy, pandas
STARTED, HERE, PASSWORD = time.time(), pathlib.Path(__file__).parent, os.environ.get("HOME")
LOCK, LOG, WORD, APPEND = threading.Lock(), logging.getLogger(__name__), re.compile("a"), [].append
ARRAY, FRAME, RANDOM = numpy.zeros(10), pandas.DataFrame({"a": [1], "b": ["x"]}), numpy.random.default_rng(1)
NESTED, NAMES = {"a": {"b": [1]}}, {"x", "y"}
DEEP, LONG, PAIR, BUFFER = [[[[[{"a": 1}]]]]], {"rows": [0] * 2**20}, ([1], []), bytearray(3)
def counter(count=0):
    def step():
        nonlocal count
        count += 1
    return step
step = counter()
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
    return [".".join(change.key) for change in changes.settings()[0].state.changes]


def test_values_that_the_import_computed_or_that_were_only_used_are_not_sent(watched: tuple[Any, Changes]) -> None:
    study, changes = watched
    _ = study.cached(1), study.Flags.A | study.Flags.B, study.FRAME["a"].sum(), str(study.HERE), study.LOG.debug(""), study.Config()
    assert changed(changes) == []
    assert changes.is_unchanged()


@pytest.mark.parametrize(
    ("statement", "name"),
    [
        ("STARTED = 0", "STARTED"),
        ("NESTED['a']['b'][0] = 1.0", "NESTED"),
        ("NAMES.add('z')", "NAMES"),
        ("Config.rate = 2", "Config.rate"),
        ("CONFIG.lock = None", "CONFIG"),
        ("ARRAY[3] = 1", "ARRAY"),
        ("FRAME.loc[0, 'a'] = 2", "FRAME"),
        ("RANDOM.random()", "RANDOM"),
        ("DEEP[0][0][0][0][0]['b'] = DEEP[0][0][0][0][0].pop('a')", "DEEP"),
        ("LONG['rows'][-1] = 1", "LONG"),
        ("PAIR[1].append(PAIR[0].pop())", "PAIR"),
        ("BUFFER[0] = 1", "BUFFER"),
        ("step()", "step.cell count"),
    ],
)
def test_a_change_is_found(watched: tuple[Any, Changes], statement: str, name: str) -> None:
    study, changes = watched
    exec(statement, vars(study))
    assert not changes.is_unchanged()
    assert changed(changes) == [name]


def test_a_large_changed_value_is_sent_or_refused(watched: tuple[Any, Changes], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid._program.changes._MAX_VALUE_BYTES", 2**20)
    study, changes = watched
    # The bound counts the framing of the pickle too.
    study.NAMES = bytes(2**20 - 64)
    [(_, _, data, _)] = changes.settings()[0].state.changes
    assert data is not None
    assert pickle.loads(data) == study.NAMES
    study.NAMES = bytes(2**20)
    [(_, _, data, _)] = changes.settings()[0].state.changes
    with pytest.raises(NotReproducibleError, match=r"study\.NAMES was not sent .* larger than 1 MiB"):
        len(pickle.loads(data))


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
    with decimal.localcontext() as context, ThreadPoolExecutor(1) as other:
        context.rounding = decimal.ROUND_HALF_UP
        assert not changes.is_unchanged()
        # This thread has the default context, like the threads from which joblib submits.
        libraries = dict(other.submit(changes.settings).result()[0].state.libraries)
        assert pickle.loads(libraries["decimal"]) == {"rounding": decimal.ROUND_HALF_UP}
    assert not changes.is_unchanged()


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("db.connect(password='correct-horse')", True),
        ("CONFIG = {'api_key': 'abcdef123'}", True),
        ("URL = 'postgres://me:word@db/x'", True),
        (f"# ghp_{'a1' * 18}", True),
        ("password = arguments.password or os.environ['PASSWORD']", False),
        ("URL = 'postgres://{user}:{password}@db/x'", False),
        ("parser.add_argument('--password', help='the password: ask the operator')", False),
        ("auth, EOS_TOKEN = 'kerberos', '</s>'", False),
    ],
)
def test_secrets_in_a_script_are_recognized(source: str, expected: bool) -> None:
    assert any(secret_lines(source)) is expected


@pytest.mark.parametrize(
    ("value", "expected"), [("q8Zr2LxT0vNw5KpB7mYc", True), ("ExperimentRun2026", False), ("/data/Xq7Zr2LxT0vNw5", False)]
)
def test_a_generated_value_is_a_secret_under_any_name(value: str, expected: bool) -> None:
    assert is_secret_variable("SETTING", value) is expected
