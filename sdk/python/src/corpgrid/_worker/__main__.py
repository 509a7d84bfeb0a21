"""Serves shards as a persistent worker (docs/reference/workers.md).

Arguments: `portable`, which tells the coordinator that it runs on every system; the limit of a result in bytes; `pickle` or `data`.
"""

import contextlib
import faulthandler
import io
import json
import os
import pickle
import struct
import sys
from pathlib import Path
from typing import Any

from . import client_process, script
from .calls import Runner, Shard
from .files import WorkFolder
from .messages import CALLS_VARIABLE, INITIALIZER_FILE, SETUP_FILE, TIMES_FILE, Layout, Settings
from .restart import restart, take_handover
from .system import c_library
from .times import set_times

_SIZES = struct.Struct("<II")


class _Output(io.FileIO):
    """Records that a call has printed, so that the client reads the log before it delivers the result."""

    used = False

    def write(self, data: Any) -> int:
        _Output.used = True
        return super().write(data)


def main(result_limit: str, results: str) -> None:
    os.set_inheritable(3, False)
    os.set_inheritable(4, False)
    requests, replies = os.fdopen(3, "rb"), os.fdopen(4, "wb")
    streams = [
        io.TextIOWrapper(io.BufferedWriter(_Output(descriptor, "w", closefd=False)), "utf-8", "backslashreplace", "\n", line_buffering=True)
        for descriptor in (1, 2)
    ]
    sys.stdout, sys.stderr = streams
    faulthandler.enable()
    flush_c_streams = c_library().fflush

    def send(header: bytes, *body: bytes | bytearray) -> None:
        replies.writelines([_SIZES.pack(len(header), sum(map(len, body))), header, *body])
        replies.flush()

    def serve(shard: Shard) -> None:
        is_finished = runner.run(shard, lambda item: send(b'{"type":"mark","item":%d}' % item))
        for stream in streams:
            with contextlib.suppress(ValueError):  # A call may have closed it.
                stream.flush()
        flush_c_streams(None)
        shard.has_printed, _Output.used = shard.has_printed or _Output.used, False
        if not is_finished:
            restart(shard)
        send(b'{"type":"result"}', *shard.output())

    unfinished = take_handover()
    setup, initializer = (Path(name).read_bytes() if Path(name).exists() else None for name in (SETUP_FILE, INITIALIZER_FILE))
    layout, settings = pickle.loads(setup) if setup else (Layout(), Settings())
    if unfinished is None and Path(TIMES_FILE).exists():
        set_times(pickle.loads(Path(TIMES_FILE).read_bytes()))
    os.environ["STUB_WORKER_PID"] = str(os.getpid())
    script.install()
    client_process.observe()
    runner = Runner(int(result_limit), results == "pickle", WorkFolder(layout), int(os.environ.get(CALLS_VARIABLE, 0)))
    if initializer:
        runner.initialize(initializer, settings)
    if unfinished is None:
        send(b'{"type":"ready"}')
    else:
        serve(unfinished)
        del unfinished
    while sizes := requests.read(_SIZES.size):
        header_size, body_size = _SIZES.unpack(sizes)
        files = json.loads(requests.read(header_size)).get("files", {})
        # An agent without leases runs an empty input in place of one.
        serve(Shard(files, *(pickle.loads(requests.read(body_size)) if body_size else ([], False))))


if __name__ == "__main__":
    main(*sys.argv[-2:])
