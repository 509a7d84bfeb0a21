"""Calls that use files, run by the worker's code in a process of its own and delivered by the client's."""

import os
import pickle
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

import corpgrid
from corpgrid._detached import Collection
from corpgrid._files.inputs import Inputs
from corpgrid._files.outputs import Outputs
from corpgrid._options import Options
from corpgrid._outcomes import read_records

WORKER = """
import glob, os, pathlib, pickle, sys, types
from corpgrid._worker.calls import Control, Runner, Settings, Shard, WorkFolder
layout, source, args, count = pickle.load(sys.stdin.buffer)
function = eval("lambda *args: " + source)
call = [((1, (pickle.dumps(value),), ()), None) for value in (types.SimpleNamespace, (args, {}), Settings())]
runner = Runner(2**20, True, WorkFolder(layout))
runner._function = lambda *_: function
shards = [Shard({}, [(*call, Control(), None)], False) for _ in range(count)]
pickle.dump([shard.records for shard in shards if runner.run(shard, int)], sys.stdout.buffer)
"""
APPEND = "print('new', file=open('log', 'a'), flush=True)"


class Project:
    def __init__(self, folder: Path, *outputs: str) -> None:
        self._inputs = Inputs(folder, [], outputs)
        self._outputs = Outputs(Mock(), Options(cwd=folder, outputs=outputs))

    def run(self, source: str, *args: object, count: int = 1) -> Any:
        """The exception of the last call's delivery."""
        layout, files, _ = self._inputs.place({})
        env = {**os.environ, "PYTHONPATH": str(Path(corpgrid.__file__).parents[1])}
        with tempfile.TemporaryDirectory() as work:
            for name, file in files.items():
                Path(work, name).parent.mkdir(exist_ok=True)
                shutil.copy(file, Path(work, name))
            request = pickle.dumps((layout, source, args, count))
            batches = pickle.loads(subprocess.check_output([sys.executable, "-c", WORKER], input=request, cwd=work, env=env))
        records = [read_records(b"\0" + bytes(batch), 1)[1][0] for batch in batches]
        return [self._outputs.deliver(record.files, {}, None) if record.files else None for record in records][-1]


def test_an_append_keeps_the_earlier_lines(tmp_path: Path) -> None:
    (tmp_path / "log").write_text("old\n")
    assert Project(tmp_path, "log").run(APPEND) is None
    assert (tmp_path / "log").read_text() == "old\nnew\n"


def test_equal_appends_do_not_collapse_and_a_deleted_output_can_be_written_again(tmp_path: Path) -> None:
    project = Project(tmp_path, "log")
    assert "also written by another call" in str(project.run(APPEND, count=2))
    (tmp_path / "log").unlink()
    assert project.run("pathlib.Path('log').write_text('other')", count=2) is None
    assert (tmp_path / "log").read_text() == "other"


def test_the_file_of_a_last_call_is_named_after_a_slow_scan(tmp_path: Path) -> None:
    source = "open('last.txt', 'w').close() if os.path.exists('many') else [os.makedirs(f'many/{n}') for n in range(500)]"
    with pytest.warns(corpgrid.FileWarning, match=r"last\.txt"):
        Project(tmp_path).run(source, count=2)


@pytest.mark.parametrize("source", ["os.listdir('data')", "list(pathlib.Path('data').iterdir())", "glob.glob('data/*')"])
def test_an_empty_listing_of_a_folder_with_unsent_files_warns(tmp_path: Path, source: str) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data/a").touch()
    with pytest.warns(corpgrid.FileWarning, match=r'files=\["data"\]'):
        Project(tmp_path, "data").run(source)


@pytest.mark.filterwarnings("error")
def test_a_result_that_translated_paths_may_change_warns(tmp_path: Path) -> None:
    assert "relative paths" in str(Project(tmp_path, "a").run("len(args[0])", f"{tmp_path}/a"))
    assert "relative paths" in str(Project(tmp_path, "a").run("types.SimpleNamespace(path=os.path.abspath('a'))"))
    assert Project(tmp_path, "a").run("len(args[0])", "a") is None


def test_pickles_are_not_collected_from_a_job_for_all_devices() -> None:
    job = {"id": "1", "name": "n", "tenant": "t", "submittedBy": "ann", "open": {}}
    caller = {"tenant": "t", "name": "ann"}
    connection = Mock()
    connection.request.side_effect = [caller, [job], {"command": ["pickle"], "env": {"DETACHED_CALLS": "1 1 1 x"}}]
    with pytest.raises(corpgrid.ConflictError, match="not limited to trusted devices"):
        Collection(connection, Options(pickle_results=True), "n", Mock())


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("source", ["os.path.exists('a.cfg')", "pathlib.Path('a.cfg').is_file()"])
def test_a_check_for_a_file_warns_if_only_the_client_has_it(tmp_path: Path, source: str) -> None:
    assert Project(tmp_path).run(source) is None
    (tmp_path / "a.cfg").touch()
    assert 'files=["a.cfg"]' in str(Project(tmp_path).run(source))


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("search", ["glob.glob('*.csv')", "os.scandir('.')", "os.listdir()", "pathlib.Path().rglob('*.csv')"])
def test_a_search_warns_if_it_finds_only_some_of_the_files(tmp_path: Path, search: str) -> None:
    (tmp_path / "sent.csv").touch()
    assert Project(tmp_path, "sent.csv").run(f"len(list({search}))") is None
    (tmp_path / "other.csv").touch()
    assert "found only some of" in str(Project(tmp_path, "sent.csv").run(f"len(list({search}))"))
