"""A coordinator and an agent in one object, in place of the connection. The executor and the worker program are the real ones."""

import base64
import hashlib
import json
import os
import struct
import subprocess
import sys
import tempfile
import threading
import types
from collections.abc import Callable
from pathlib import Path
from typing import Any

import corpgrid._executor
import corpgrid._preparation
from corpgrid._environment import Environment

INLINE_BYTES = 256 * 2**10

start_process = types.FunctionType(
    (lambda *args, **options: subprocess.Popen(*args, **options)).__code__, {"__name__": "corpgrid.agent", "subprocess": subprocess}
)
"""A worker is not a command of the program, which would make the executor drop the workers' caches."""


def files_in(data: bytes) -> dict[str, bytes]:
    _, listing, rest = data.split(b"\n", 2)
    files = {}
    for entry in json.loads(listing):
        files[entry["path"]], rest = rest[: entry["size"]], rest[entry["size"] :]
    return files


class LocalGrid:
    """Runs each shard when it is appended. The shards go to its workers in turn."""

    def __init__(self, workers: int = 1, own_files: dict[str, Path] | None = None) -> None:
        self.own_files = own_files or {}
        self.downloaded = self.uploaded = 0
        self.forge: Callable[[bytes], bytes] = lambda output: output
        self._folder = tempfile.TemporaryDirectory()
        self._count = workers
        self._objects: dict[str, bytes] = {}
        self._jobs: dict[str, dict[str, Any]] = {}
        self._changed = threading.Condition()

    def patches(self) -> list[tuple[object, str, object]]:
        spec: dict[str, Any] = {"run": [], "bundles": []}
        return [
            (corpgrid._executor, "Connection", lambda *_: self),
            (corpgrid._preparation, "describe", lambda *_, **__: Environment(spec, {}, self.own_files)),
        ]

    def _start(self, spec: Any) -> subprocess.Popen[bytes]:
        work = Path(tempfile.mkdtemp(dir=self._folder.name))
        files = {name: file.read_bytes() for name, file in self.own_files.items()}
        for bundle in spec["bundles"]:
            files |= files_in(self._objects[bundle["object"]["sha256"]])
        for name, data in files.items():
            (work / name).parent.mkdir(parents=True, exist_ok=True)
            (work / name).write_bytes(data)
        command = ["sh", "-c", 'exec "$0" -m corpgrid._worker "$@" 3<&0 4>&1 >&2', sys.executable, *spec["run"]]
        path = os.pathsep.join([str(work), str(work / ".packages"), str(Path(corpgrid.__file__).parent.parent)])
        env = {"TMP": tempfile.mkdtemp(dir=self._folder.name), **spec["env"], "PYTHONPATH": path, "CORPGRID_WORKER": "1"}
        worker = start_process(command, cwd=work, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._reply_of(worker)
        return worker

    def replace_workers(self) -> None:
        """As when their machine is lost."""
        for job in self._jobs.values():
            for worker in job["workers"]:
                worker.communicate()
            job["workers"] = [self._start(job["spec"]) for _ in job["workers"]]

    def _reply_of(self, worker: Any) -> bytes:
        while True:
            header_size, body_size = struct.unpack("<II", worker.stdout.read(8))
            header, body = json.loads(worker.stdout.read(header_size)), worker.stdout.read(body_size)
            if header["type"] != "mark":
                return bytes(body)

    def _run(self, job: Any, shard: Any) -> None:
        assert len(shard.get("bundles", ())) <= 49
        index, paths = len(job["results"]), {}
        if index < self._count:
            job["workers"].append(self._start(job["spec"]))
        for bundle in shard.get("bundles", ()):
            for name, data in files_in(self._objects[bundle["object"]["sha256"]]).items():
                paths[name] = os.path.join(self._folder.name, hashlib.sha256(data).hexdigest())
                if not os.path.exists(paths[name]):
                    Path(paths[name]).write_bytes(data)
        body = base64.b64decode(shard["inputBase64"]) if "inputBase64" in shard else self._objects[shard["input"]["sha256"]]
        header, worker = json.dumps({"files": paths}).encode(), job["workers"][index % self._count]
        worker.stdin.write(struct.pack("<II", len(header), len(body)) + header + body)
        worker.stdin.flush()
        output = self.forge(self._reply_of(worker))
        result: dict[str, Any] = {
            "shard": index,
            "device": "desk",
            "state": "done",
            "output": {"sha256": self._store(output), "size": len(output)},
        }
        if len(output) <= INLINE_BYTES:
            result["outputBase64"] = base64.b64encode(output).decode()
            self.downloaded += len(output)
        with self._changed:
            job["results"].append(result)
            self._changed.notify_all()

    def request(self, method: str, path: str, body: Any = None, **_: object) -> Any:
        if path == "/api/jobs":
            self._jobs[body["id"]] = {"spec": body["spec"], "results": [], "workers": []}
        elif path == "/api/devices":
            return []
        route, job = path.partition("?")[0].rpartition("/")[2], self._job_of(path)
        if route == "shards":
            for shard in body["shards"]:
                self._run(job, shard)
        elif route == "records":
            return []
        elif route == "results":
            with self._changed:
                seen = int(body["cursor"] or 0)
                self._changed.wait_for(lambda: job["results"][seen:], min(0.05, body["waitMs"] / 1000))
                return {"results": job["results"][seen:], "cursor": str(len(job["results"])), "shards": 10**6, "ended": False}
        elif route in ("close", "cancel"):
            while job["workers"]:
                job["workers"].pop().communicate()
        return {"entries": [], "next": "", "observations": [], "unwatched": 0, "watchSeconds": 0, "seconds": 0}

    def retrying(self, call: Callable[[], Any]) -> Any:
        return call()

    def _job_of(self, path: str) -> Any:
        return self._jobs.get([*path.split("/"), ""][3])

    def _store(self, data: bytes) -> str:
        self._objects[name := hashlib.sha256(data).hexdigest()] = data
        return name

    def upload_parts(self, parts: Any, **_: object) -> str:
        self.uploaded += len(data := b"".join(parts))
        return self._store(data)

    def find_missing(self, references: Any) -> set[str]:
        return {each["sha256"] for each in references} - self._objects.keys()

    def upload_all(self, contents: Any) -> None:
        for content in contents:
            self.upload_parts(content._parts)

    def download(self, sha256: str, *_: object) -> bytes:
        self.downloaded += len(self._objects[sha256])
        return self._objects[sha256]

    def download_start(self, route: str, size: int) -> bytes:
        self.downloaded += size
        return self._objects[self._job_of(route)["results"][int(route.split("/")[5])]["output"]["sha256"]][:size]

    def download_into(self, *_: object) -> None:
        """An empty batch, after which the executor asks for each output."""

    def __enter__(self) -> "LocalGrid":
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def close(self) -> None:
        pass
