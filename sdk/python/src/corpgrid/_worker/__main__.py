"""Serves shards as a persistent worker (docs/reference/workers.md).

Arguments: `portable`, which tells the coordinator that it runs on every system; the limit of a result in bytes; `pickle` or `data`.
"""

import faulthandler
import json
import os
import pickle
import struct
import sys
from pathlib import Path

from . import background, script, script_state
from .absent import AbsentModules
from .calls import Runner, Shard
from .files.folder import WorkFolder
from .messages import CALLS_VARIABLE, INITIALIZER_FILE, PYTHON_VARIABLE, RESTART_ITEM, SAVED_FILE, SETUP_FILE, TIMES_FILE, Outcome, Setup
from .output import Output
from .own_python import use_own_python
from .processes import WORKER_VARIABLE
from .redirection import redirect_commands
from .restart import Processes
from .times import set_times

_SIZES = struct.Struct("<II")


def main(result_limit: str, results: str) -> None:
    os.set_inheritable(3, False)
    os.set_inheritable(4, False)
    requests, replies = os.fdopen(3, "rb"), os.fdopen(4, "wb")
    output = Output()

    def send(header: bytes, *body: bytes | bytearray) -> None:
        replies.writelines([_SIZES.pack(len(header), sum(map(len, body))), header, *body])
        replies.flush()

    def mark(item: int) -> None:
        send(b'{"type":"mark","item":%d}' % item)

    def serve(shard: Shard) -> None:
        is_finished = runner.run(shard, mark)
        shard.has_printed |= output.finish()
        if not is_finished:
            if sys.platform == "win32":
                mark(RESTART_ITEM)
            processes.restart((shard, folder.deletions))
        send(b'{"type":"result","traced":true}' if shard.has_printed or shard.has_report else b'{"type":"result"}', *shard.output())

    pickled, initializer = (Path(name).read_bytes() if Path(name).exists() else None for name in (SETUP_FILE, INITIALIZER_FILE))
    setup = pickle.loads(pickled) if pickled else Setup()
    if Path(TIMES_FILE).exists():
        set_times(pickle.loads(Path(TIMES_FILE).read_bytes()))
    processes, top = Processes(), os.getcwd()
    folder = WorkFolder(setup.layout, pickle.loads(Path(SAVED_FILE).read_bytes()) if Path(SAVED_FILE).exists() else ())
    script.install(setup.top, folder.script)
    background.watch(setup.allows_background)
    absent = AbsentModules(dict(setup.absent_modules), top)
    python = sys.executable
    use_own_python(top, absent.file)
    redirect_commands(os.environ.pop(PYTHON_VARIABLE, ""), python)
    absent.install()
    handover = processes.fork(output)
    folder.forget_subprocesses()
    # The sandbox recognizes the listing of an import only if this process has made the folder's finder.
    for name in (top, os.getcwd()):
        sys.path_importer_cache.pop(name, None)
    os.environ[WORKER_VARIABLE] = str(os.getpid())
    faulthandler.enable()
    max_calls = int(os.environ.get(CALLS_VARIABLE, 0))
    runner = Runner(int(result_limit), results == "pickle", folder, absent, output, setup, initializer, max_calls)
    served = 0
    if handover is not None:
        unfinished, folder.deletions = handover
        served = unfinished.turn.earlier_shards + 1 if unfinished.turn else 0
        folder.deletions.is_resumed = True
        folder.discard_writes()
        serve(unfinished)
        del handover, unfinished
    else:
        # Here it does not count towards the time limit of a call. On Windows, a restart must not end in the same state.
        if sys.platform != "win32":
            runner.start(setup.settings)
            script_state.is_new = False
        send(b'{"type":"ready"}')
    while sizes := requests.read(_SIZES.size):
        header_size, body_size = _SIZES.unpack(sizes)
        files = json.loads(requests.read(header_size)).get("files", {})
        output.start_shard()
        # An agent without leases runs an empty input in place of one.
        shard = Shard(files, *(pickle.loads(requests.read(body_size)) if body_size else ([], False)))
        if shard.turn and shard.turn.earlier_shards != served:
            shard.calls.clear()
            shard.add(Outcome.REPLACED, 0, b"")
        elif shard.turn:
            served += 1
            folder.update(shard.turn.updates, files)
        serve(shard)
        del shard


if __name__ == "__main__":
    main(*sys.argv[-2:])
