"""Serves shards as a persistent worker (docs/reference/workers.md).

Arguments: `portable`, which tells the coordinator that it runs on every system; the limit of a result in bytes; `pickle` or `data`.
"""

from __future__ import annotations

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

from . import script
from .calls import Runner
from .files import WorkFolder
from .messages import INITIALIZER_FILE, SETUP_FILE, TIMES_FILE, Layout, Settings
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

    setup, initializer = (Path(name).read_bytes() if Path(name).exists() else None for name in (SETUP_FILE, INITIALIZER_FILE))
    layout, settings = pickle.loads(setup) if setup else (Layout(), Settings())
    if Path(TIMES_FILE).exists():
        set_times(pickle.loads(Path(TIMES_FILE).read_bytes()))
    os.environ["STUB_WORKER_PID"] = str(os.getpid())
    script.install()
    runner = Runner(int(result_limit), results == "pickle", WorkFolder(layout))
    if initializer:
        runner.initialize(initializer, settings)
    send(b'{"type":"ready"}')
    while sizes := requests.read(_SIZES.size):
        header_size, body_size = _SIZES.unpack(sizes)
        header = json.loads(requests.read(header_size))
        records = runner.run(requests.read(body_size), header.get("files", {}), lambda item: send(b'{"type":"mark","item":%d}' % item))
        for stream in streams:
            with contextlib.suppress(ValueError):  # A call may have closed it.
                stream.flush()
        flush_c_streams(None)
        send(b'{"type":"result"}', bytes([_Output.used]), records)
        _Output.used = False
        del records


if __name__ == "__main__":
    main(*sys.argv[-2:])
