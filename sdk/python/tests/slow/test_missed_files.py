"""Calls whose C libraries and subprocesses miss files, which only the sandbox can see."""

import json
import os
import re
import subprocess
import sys
import uuid
from pathlib import Path

import pytest

import corpgrid

SHOP = """
import os, sqlite3
db = sqlite3.connect("data/shop.db", isolation_level=None)
db.executescript("pragma journal_mode=wal; create table t (n); insert into t values (1); pragma wal_checkpoint; insert into t values (2)")
os.remove("data/shop.db-shm")
os._exit(0)
"""
PROGRAM = """
import importlib.metadata, json, os, sqlite3, subprocess, sys, uuid, corpgrid
def count(_):
    return sqlite3.connect("data/shop.db").execute("select count(*) from t").fetchone()[0]
def shell(line):
    return subprocess.run(line, shell=True, capture_output=True, text=True).stdout.split()
def crowded(pattern, line):
    for number in range(1500):
        os.makedirs(os.path.dirname(name := pattern.format(number)), exist_ok=True)
        sqlite3.connect(name).executescript("pragma synchronous=off; create table t (n)").connection.close()
        os.remove(name)
    return shell(line)
with corpgrid.Executor(2, cpus=0.2, memory="256M", pip="packaging", progress=False, **json.loads(sys.argv[1])) as grid:
    print(eval(sys.argv[2]))
"""
DELETIONS = """
import json, os, sys, corpgrid
with corpgrid.Executor(1, cpus=0.2, memory="256M", pip="packaging", progress=False, **json.loads(sys.argv[1])) as grid:
    grid.submit(os.system, "for name in 0 1 2 3; do echo text > $name; done").result()
    open("input", "w").write("sent later")
    print(grid.submit(lambda large: not os.remove("0"), os.urandom(2**21)).result(), os.path.exists("0"))
    for name, folder in enumerate(["$TMPDIR", "~/.cache", "/dev/shm"], 1):
        error = grid.submit(os.system, f"mkdir -p {folder}; gzip < {name} > {folder}/kept; rm {name}").exception()
        print(type(error).__name__, os.path.exists(str(name)))
        grid.submit(os.system, f"rm {folder}/kept").result()
"""
COUNT = "grid.submit(count, 0).result()"


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "project/data").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "project")
    Path("main.py").write_text(PROGRAM)
    subprocess.run([sys.executable, "-c", SHOP], check=True)


def run(expression: str, **options: object) -> tuple[str, list[str]]:
    """The value, and the files that an error recommends."""
    env = {**os.environ, "PYTHONPATH": str(Path(corpgrid.__file__).parents[1])}
    command = [sys.executable, "main.py", json.dumps(options), expression]
    ended = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    advised = [name for names in re.findall(r"files=(\[.*?\])", ended.stderr) for name in json.loads(names)]
    assert (ended.returncode, bool(ended.stderr)) == (int(bool(advised)), bool(advised)), ended.stderr
    return ended.stdout.strip(), advised


@pytest.mark.parametrize("durable", [True, False])
def test_a_call_that_runs_again_prints_once(durable: bool) -> None:
    Path("data/a.txt").write_text("found\n")
    expression = "[grid.submit(os.system, line).result() for line in ('echo first', 'echo second; cat data/a.txt')]"
    assert run(expression, durable=durable) == ("first\nsecond\nfound\n[0, 0]", [])


@pytest.mark.parametrize("durable", [True, False])
def test_sqlite_without_its_log_runs_again_with_it(durable: bool) -> None:
    assert run(COUNT, durable=durable, files=["data/shop.db"], outputs=[]) == ("2", [])


@pytest.mark.parametrize("pattern", ["data/{}.db", "new/{}/a.db"])
def test_many_databases_neither_hide_a_miss_nor_cause_a_warning(pattern: str) -> None:
    Path("data/a.txt").write_text("found")
    assert run(f"grid.submit(crowded, {pattern!r}, 'cat data/a.txt').result()") == ("['found']", [])


def test_a_call_that_cannot_run_again_raises_and_the_advice_works() -> None:
    expression = "next(grid.map(count, [0], detach=uuid.uuid4().hex))"
    assert run(expression, files=["data/shop.db"], outputs=[]) == ("", ["data/shop.db-wal"])
    assert run(expression, files=["data/shop.db", "data/shop.db-wal"], outputs=[]) == ("2", [])


def test_a_subprocess_of_a_later_call_misses_a_hidden_file_and_one_above_the_project() -> None:
    Path(".settings").write_text("hidden\n")
    Path("../rates.txt").write_text("above\n")
    expression = "[grid.submit(shell, line).result() for line in ('true', 'cat .settings ../rates.txt nowhere')][1]"
    assert run(expression) == ("", ["../rates.txt", ".settings"])
    assert run(expression, files=["../rates.txt"]) == ("", [".settings"])
    assert run(expression, files=["../rates.txt", ".settings"]) == ("['hidden', 'above']", [])
    assert run(expression, watch=False) == ("[]", [])


@pytest.mark.parametrize("line", ["echo 1 > data/new", "mkdir data/new", "touch a; mv a data/new", "touch a; ln -s ../a data/new"])
def test_a_subprocess_that_writes_into_an_unsent_folder_runs_again(line: str) -> None:
    assert run(f"grid.submit(shell, '{line} && echo written').result()") == ("['written']", [])
    assert Path("data/new").exists()


def test_the_listing_of_a_subprocess_counts_and_that_of_the_worker_does_not() -> None:
    assert run("grid.submit(shell, 'ls data').result()", files=["data/shop.db"]) == ("['shop.db', 'shop.db-wal']", [])
    Path("secrets.yaml").touch()
    assert run("grid.submit(importlib.metadata.version, 'packaging').result()", files=["data/shop.db"])[1] == []


@pytest.mark.parametrize(("line", "missed"), [("cat plain", "plain"), ("cat .rate", ".rate"), ("ls data", "shop.db"), ("cat none", "")])
def test_collecting_in_another_folder_hides_no_miss_of_a_subprocess(line: str, missed: str) -> None:
    for name in ("plain", ".rate"):
        Path(name).touch()
    name = uuid.uuid4().hex
    assert run(f"bool(grid.map(shell, [{line!r}], detach={name!r}))") == ("True", [])
    os.renames("main.py", "../other/folder/main.py")
    os.chdir("../other/folder")
    value, advised = run(f"list(grid.collect({name!r}))")
    assert any(each.endswith(missed) for each in advised) if missed else value == "[[]]"


def test_a_subprocess_that_looks_for_the_programs_python_raises() -> None:
    line = f"echo {sys.executable} | while read python; do $python -V; done"
    assert run(f"grid.submit(shell, {line!r}).exception().fix") == ("Read sys.executable inside the call.", [])
    added = "os.environ.update(PATH=os.path.dirname(sys.executable) + ':' + os.environ['PATH'])"
    assert run(f"{added} or grid.submit(shell, 'python -c \"print(1)\"').result()") == ("['1']", [])


def test_a_call_has_the_clients_paths() -> None:
    line = "pwd -P | gzip > where.gz; pwd -P | md5sum; ls $PWD/data"
    expected = subprocess.getoutput(line).split()
    os.remove("where.gz")
    assert run(f"grid.submit(shell, {line!r}).result()", files=["data"]) == (str(expected), [])
    assert subprocess.getoutput("gunzip < where.gz") == os.getcwd()


def test_a_subprocess_lists_what_is_not_sent_but_cannot_read_it() -> None:
    for name in (".settings", "data/server.key", ".git/refs/main"):
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text("text")
    assert run("grid.submit(shell, 'find . | sort').result()") == (str(subprocess.getoutput("find . | sort").split()), [])
    assert run("grid.submit(shell, 'test -f .settings && cat .settings').result()", files=["data"]) == ("", [".settings"])
    assert run("grid.submit(shell, 'test -r .settings').result()", files=["data"]) == ("", [".settings"])
    Path(".config").mkdir()
    Path(".config/rate").touch()
    assert run("grid.submit(shell, 'cat .config/rate').result()", files=["data"]) == ("", [".config/rate"])


def test_a_package_below_src_has_the_clients_path() -> None:
    Path("src/study").mkdir(parents=True)
    Path("src/study/__init__.py").write_text("import os\ndef f(): return __file__[::-1], os.listdir(f'{__file__[:-21]}/data') != []")
    Path("main.py").write_text(f"import sys; sys.path.append({os.path.abspath('src')!r}); import study\n{PROGRAM}")
    assert run("grid.submit(study.f).result()") == (str((os.path.abspath("src/study/__init__.py")[::-1], True)), [])


@pytest.mark.parametrize("durable", [True, False])
def test_a_deletion_arrives_and_its_file_is_kept_if_the_sandbox_has_the_content(durable: bool) -> None:
    Path("main.py").write_text(DELETIONS)
    assert run("", durable=durable) == ("True False" + "\nNoneType False" * 3, [])
    kept = {file.name: file.read_text() for file in Path(".corpgrid-replaced-by-apply").glob("*/[123]")}
    assert kept == dict.fromkeys("123", "text\n")
