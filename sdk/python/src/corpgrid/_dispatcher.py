"""Sends the calls of an executor to an open job, and delivers their results.

    the dispatcher   OPEN ──close──▶ CLOSING ──no call is left──▶ STOPPED
    its job          none ──a call waits──▶ SUBMITTING ──▶ OPEN ──an append meets a conflict──▶ REFUSING
                     any ──it is aborted, lost, full or outdated──▶ none, so the executor stays usable
    a call           blocked ──its futures have ended──▶ decided ──▶ waiting, or finished if one has failed
                     waiting ──▶ in a batch of the job ──▶ held ──▶ finished
                     waiting ──▶ cancelled;  in a batch ──stop──▶ held, and dropped when it would be sent again
                     held ──its worker failed, or the job was replaced──▶ waiting
    the held calls   NONE ──a shard has ended──▶ LIVE ──abort──▶ ABORTED;  any ──the results are delivered──▶ NONE

A call is in `_blocked`, `_waiting` or `OpenJob.batches`, or with the one thread that has removed it from there under the lock. That thread
finishes it or puts it back, so no call is finished twice. One thread appends shards. One receives results, holds their calls, and runs the
callbacks of futures. Both can block for long, so a third keeps the job alive.
"""

import contextlib
import functools
import threading
import time
from collections import deque
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from concurrent.futures import CancelledError
from enum import Enum, auto
from typing import Any

from ._batches import Batcher, Call, Receiver, shard_of
from ._called_job import CalledJob
from ._connection import Connection
from ._console import Console, notice, printable
from ._decode import malformed
from ._dependencies import add_results, futures_of, has_failed, when_decided
from ._earlier_calls import EarlierCalls, replaced_error
from ._errors import ConflictError, GridError, NotReproducibleError, ResultError
from ._failures import MAX_REPEATS, Failure, options_fix
from ._files.inputs import Inputs
from ._files.missed import REPEAT, MissedFiles, with_cause
from ._files.record import Origin
from ._futures import STEP_SECONDS, Future
from ._kept import KeptOutput
from ._open_job import JobState, OpenJob
from ._options import Options
from ._outcomes import FAILED_STARTS, ONE_WORKER_FIX, Record, ending_of, needs_same_process, read_records, show_printed
from ._pickling import Packed, Reference
from ._preparation import Session
from ._worker.kept import read_result
from ._worker.messages import Outcome, Turn

_BATCHES_PER_APPEND = 64
_POLL_SECONDS = 1
_HEARTBEAT_SECONDS = 60
_COUNT_SECONDS = 10

_Ending = list[Record] | Failure | ResultError
"""How a shard has ended: with the results of its first calls, with a failure, or with a malformed output."""


class _State(Enum):
    OPEN = auto()
    CLOSING = auto()
    """It takes no more calls, and finishes those that it has."""
    STOPPED = auto()


class _Held(Enum):
    """The state of the calls that the receiving thread has removed from their job, where `abort` cannot reach them."""

    NONE = auto()
    LIVE = auto()
    ABORTED = auto()
    """They are cancelled instead of put back."""


class Dispatcher:
    def __init__(self, connect: Callable[[], Connection], options: Options) -> None:
        self._connect = connect
        self._options = options
        self._console = Console(options.progress, options.run_main)
        self._batcher = Batcher()
        self._earlier = EarlierCalls() if options.is_single else None
        self._has_had_job = False
        self._preparing = threading.RLock()
        self._session: Session | None = None
        self._lock = threading.RLock()
        self._can_send = threading.Condition(self._lock)
        self._can_receive = threading.Condition(self._lock)
        self._can_stop = threading.Condition(self._lock)
        self._threads: list[threading.Thread] = []
        self._waiting: deque[Call] = deque()
        self._blocked: dict[Call, None] = {}
        self._decided: deque[Call] = deque()
        """Those of the blocked calls that no longer wait. The sending thread examines them, so a long chain needs no recursion."""
        self._job: OpenJob | None = None
        self._submitted = 0
        self._finished = 0
        self._state = _State.OPEN
        self._held = _Held.NONE
        self._is_outdated = False
        """The program's modules have changed, so later calls need a new job."""
        self._log_read_at = self._counted_at = time.monotonic()

    @property
    def unfinished(self) -> int:
        return self._submitted - self._finished

    @property
    def origin(self) -> Origin:
        """An executor that has sent nothing assumes that the files came from its working directory."""
        if self._session is None:
            return Inputs(self._options.cwd, (), None).origin
        return self._session.detached_origin or self._session.inputs.origin

    def session(self) -> Session:
        """Prepares the session in the calling thread, so that a wrong key or environment is raised there. A later call tries again."""
        with self._preparing:
            self._check_open()
            if self._session is None:
                self._options = self._options.in_working_directory()
                self._session = Session(self._connect, self._options)
                if system := self._session.default_system:
                    name = "macOS" if system == "darwin" else "Windows"
                    self._console.note(f"calls run on {name}, like the grid's only machine; once another joins, the default is Linux")
            return self._session

    def add(self, call: Call) -> None:
        with self._lock:
            self._check_open()
            while len(self._threads) < 3:
                run = (self._send_all, self._receive_all, self._keep_alive)[len(self._threads)]
                self._threads.append(threading.Thread(target=run, name="corpgrid", daemon=True))
                self._threads[-1].start()
            self._submitted += 1
            if call.function.futures or call.arguments.futures:
                self._blocked[call] = None
            else:
                # As in the standard executors, a call for which a worker is free cannot be cancelled.
                if self._session is not None and self.unfinished - len(self._blocked) <= self._session.workers:
                    call.started = call.receiver.set_running_or_notify_cancel()
                self._waiting.append(call)
                if self._has_room():
                    self._can_send.notify()
                return
        when_decided(call, self._decide)

    def _decide(self, call: Call) -> None:
        with self._lock:
            self._decided.append(call)
            self._can_send.notify()

    def close(self, wait: bool, cancel_waiting: bool = False) -> None:
        """Takes no more calls, and closes the job when all have finished."""
        with self._lock:
            if self._state is _State.OPEN:
                self._state = _State.CLOSING
            cancelled = [call for call in (*self._waiting, *self._blocked) if not call.started] if cancel_waiting else []
            if cancelled:
                self._blocked.clear()
                self._waiting = deque(call for call in self._waiting if call.started)
            self._can_send.notify()
        self._fail(cancelled, None)
        if not self._threads and self._session is not None:
            self._session.connection.close()
        if wait and threading.current_thread() not in self._threads:
            for thread in self._threads:
                while thread.is_alive():
                    thread.join(STEP_SECONDS)

    def abort(self, error: BaseException | None = None, only: OpenJob | None = None, owned: Container[object] | None = None) -> None:
        """Cancels the job, and ends every call with `error`, or as cancelled.

        With `only`, it does nothing once that job was replaced. With `owned`, it does nothing if a call has another receiver than these.
        """
        with self._lock:
            if only is not None and only is not self._job:
                return
            batches = [self._waiting, self._blocked, *(self._job.batches.values() if self._job else ())]
            if owned is not None and not (any(batches) and all(call.receiver in owned for batch in batches for call in batch)):
                return
            job, sent = self._detach()
            calls = [*sent, *self._waiting, *self._blocked]
            self._blocked.clear()
            self._waiting.clear()
            self._held = _Held.NONE if self._held is _Held.NONE else _Held.ABORTED
        try:
            if job is not None:
                job.cancel()
            self._console.release()
        finally:  # Ctrl-C may come twice.
            self._fail(calls, error)

    def stop(self, receiver: Receiver) -> None:
        """Stops the shard of a call whose receiver is already done. The other calls of its batch are sent again."""
        with self._lock:
            job = self._job
            shards = [shard for shard, batch in job.batches.items() if any(call.receiver is receiver for call in batch)] if job else []
            if job is not None:
                job.stopping.update(shards)
        if job is not None:
            job.stop_shards(shards)

    def settings(self, is_thorough: bool) -> Packed:
        """For the next calls. They get new workers if the program has loaded edited code, or has changed the files that it sends."""
        session = self.session()
        if session.refresh(is_thorough, self.unfinished == 0):
            if self._earlier:
                self._earlier.is_due_new_pool = True
            self._is_outdated = True
        return session.settings

    def current_spec(self) -> dict[str, Any]:
        """With all that the program has imported by now, for a job that cannot be replaced later."""
        session = self.session()
        earlier, session.defers = session.spec, False
        if self._earlier:
            self._earlier.note_files(session.has_newer_files())
        session.save_recent_files()
        session.describe()
        # The session no longer knows which files a single worker has.
        if session.spec != earlier or self._earlier:
            self._is_outdated = True
        return session.detached_spec()

    def _keep_alive(self) -> None:
        while True:
            with self._lock:
                if self._can_stop.wait_for(self._is_stopped, _HEARTBEAT_SECONDS):
                    return
            if (job := self._job) is not None and job.state is not JobState.SUBMITTING:
                job.keep_alive()

    def _is_stopped(self) -> bool:
        return self._state is _State.STOPPED

    def _check_open(self) -> None:
        if self._state is not _State.OPEN:
            raise RuntimeError("cannot schedule new futures after shutdown")

    def _detach(self) -> tuple[OpenJob | None, list[Call]]:
        job, self._job = self._job, None
        calls = [call for batch in job.batches.values() for call in batch] if job else []
        if job is not None:
            job.batches.clear()
        self._can_send.notify()
        return job, calls

    def _fail(self, calls: list[Call], error: BaseException | None) -> None:
        for call in calls:
            if error is None and not call.started:
                call.receiver.cancel()
            if call.started or call.receiver.set_running_or_notify_cancel():
                call.finish(None, error or CancelledError("the call was interrupted"))
        self._count_finished(len(calls))

    def _count_finished(self, count: int) -> None:
        with self._lock:
            self._finished += count
            if self.unfinished == 0 and self._session is not None:
                self._session.packer.drop_copies()
                self._console.forget_surplus()
            if self._waiting or self._state is _State.CLOSING:
                self._can_send.notify()

    def _put_back(self, calls: list[Call]) -> None:
        with self._lock:
            if self._held is _Held.LIVE:
                self._waiting.extendleft(reversed(calls))
                self._can_send.notify()
                return
        self._fail(calls, None)

    def _repeat(self, calls: list[Call], error: GridError) -> None:
        """Sends calls again after a failure that none of them is known to have caused."""
        for call in calls:
            call.repeats += 1
        self._put_back([call for call in calls if call.repeats <= MAX_REPEATS])
        self._fail([call for call in calls if call.repeats > MAX_REPEATS], error)

    # The sending thread

    def _is_spent(self, job: OpenJob) -> bool:
        """The job gets no more shards, and is closed when those that it has are finished."""
        return self._is_outdated or job.is_full

    def _has_room(self) -> bool:
        job, session = self._job, self._session
        # The next shard of a single worker depends on how the last one has ended.
        if not self._waiting or session is None or (self._earlier and self._held is not _Held.NONE):
            return False
        if job is None:
            return True
        if job.state is JobState.REFUSING or job.starts.is_paused or (self._is_spent(job) and job.batches):
            return False
        # A second batch for each worker hides the round trip. Long calls stay here instead, where they can be cancelled.
        # A single worker keeps the order of its calls, which a second batch would overtake if some of the first are sent again.
        most = self._options.max_workers
        depth = 1 if most == 1 or (most and not self._batcher.is_short(self._waiting[0])) else 2
        return len(job.batches) < min(job.max_batches, depth * session.workers)

    def _has_calls(self) -> bool:
        """Unlike `unfinished`, it leaves out those that the program's thread has taken, and may lose through Ctrl-C."""
        return bool(self._waiting or self._blocked or (self._job and self._job.batches)) or self._held is not _Held.NONE

    def _send_all(self) -> None:
        while True:
            with self._lock:
                while not self._has_room() and not self._decided:
                    if self._state is _State.CLOSING and not self._has_calls():
                        self._state = _State.STOPPED
                        self._can_stop.notify()
                        self._can_receive.notify()
                        return
                    # Nothing announces the end of a pause after a failed start.
                    self._can_send.wait(_POLL_SECONDS if self._waiting or self._state is _State.CLOSING else None)
            while self._decided:
                self._unblock(self._decided.popleft())
            with self._lock:
                has_room = self._has_room()
            if has_room:
                self._send()

    def _unblock(self, call: Call) -> None:
        assert self._session is not None
        failed = next(filter(has_failed, futures_of(call)), None)
        is_cancelled = call.receiver.done() or (failed is not None and failed.cancelled())
        error = None if is_cancelled or failed is None else failed.exception()
        try:
            if not is_cancelled and error is None and call in self._blocked:
                add_results(call, self._session.packer, self)
        except Exception as problem:
            error = problem.with_traceback(None)
        with self._lock:
            if call not in self._blocked:
                return
            del self._blocked[call]
            if not is_cancelled and error is None:
                call.submitted_at = time.time()
                self._session.has_unexamined_files = True  # The call may read a file that an earlier one has replaced.
                self._waiting.append(call)
                return
        self._fail([call], None if isinstance(error, CancelledError) else error)

    def _send(self) -> None:
        assert self._session is not None
        session, job = self._session, None
        try:
            examined = len(self._waiting)
            if not self._earlier and session.catch_up():
                self._is_outdated = True
            job = self._open_job(session)
            with self._lock:
                later = [self._waiting.pop() for _ in range(len(self._waiting) - examined)]
                first, batches = job.shards, list[list[Call]]()
                while job is self._job and self._has_room() and len(batches) < _BATCHES_PER_APPEND and not self._is_spent(job):
                    batch, cancelled = self._batcher.take(self._waiting, 2 * session.workers)
                    self._finished += cancelled
                    if batch:
                        batches.append(batch)
                        if any(call.control.keeps for call in batch):
                            job.expect_kept()
                        job.batches[job.shards] = batch
                        job.shards += 1
                self._waiting.extend(reversed(later))
                is_awaited = self.unfinished - len(self._blocked) == len(batches) == 1 and self._batcher.is_short(batches[0][0])
                if not is_awaited:
                    self._can_receive.notify()
            if batches:
                job.append(first, [self._shard_of(session, batch, first) for batch in batches], is_awaited)
        except Exception as error:
            if isinstance(error, ConflictError) and job is not None:
                job.state = JobState.REFUSING
            else:
                self.abort(error.with_traceback(None), job)
        with self._lock:
            self._can_receive.notify()

    def _shard_of(self, session: Session, batch: list[Call], index: int) -> tuple[bytes, list[Reference]]:
        if self._earlier is None:
            return shard_of(batch)
        updates, contents = session.updates()
        self._earlier.note_files(has_changed=bool(updates))
        data, files = shard_of(batch, turn=Turn(index, updates))
        return data, [*files, *contents]

    def _open_job(self, session: Session) -> OpenJob:
        with self._lock:
            job = self._job
            if job is not None and (job.batches or not self._is_spent(job)):
                return job
            self._job = None
        if job is not None:
            self._close_job(job)
        # The files of a single worker have changed since its job was described.
        if self._is_outdated or (self._earlier and self._has_had_job):
            self._is_outdated = False  # First, because the program may reload another module meanwhile.
            try:
                if self._earlier:
                    self._earlier.note_files(session.has_newer_files())
                    repetitions = self._earlier.repetitions()
                    with self._lock:
                        self._submitted += len(repetitions)
                        self._waiting.extendleft(reversed(repetitions))
                session.describe()
            except Exception:
                self._is_outdated = True
                raise
        self._has_had_job = True
        kind = OpenJob if self._options.durable else CalledJob
        job = kind(session.connection, lambda error: self._explain("waiting for the coordinator", error.message))
        add = functools.partial(session.inputs.add, was_returned=session.outputs.returned.has) if session.may_repeat else None
        job.missed = MissedFiles(job.get, session.inputs.origin, self._options, add)
        self._job = job
        job.submit(session.spec)
        if job is not self._job:
            job.cancel()  # An abort came before the job existed.
        return job

    # The receiving thread

    def _receive_all(self) -> None:
        was_busy = False
        while True:
            with self._lock:
                # One more round after the last result shows what child processes have printed.
                pause: float = _POLL_SECONDS if was_busy else _HEARTBEAT_SECONDS
                was_busy = bool(self._can_receive.wait_for(lambda: self._is_stopped() or (self._job and self._job.batches), pause))
                job = self._job
                if self._is_stopped():
                    break
            if job is not None and job.state is not JobState.SUBMITTING:
                try:
                    self._receive(job)
                except Exception as error:
                    self.abort(error.with_traceback(None), job)
                with self._lock:
                    self._held = _Held.NONE
                    if self._state is _State.CLOSING or (self._earlier and self._waiting):
                        self._can_send.notify()
        if job is not None:
            self._close_job(job)
        assert self._session is not None
        self._session.close()

    def _receive(self, job: OpenJob) -> None:
        stored, refuses = job.stored, job.state is JobState.REFUSING
        answer = job.results(_POLL_SECONDS if job.batches else 0)
        self._console.interruptions(answer.get("notes", ()))
        if "waiting" in answer and job.batches and not answer["results"]:
            self._explain_wait(answer["waiting"])
        else:
            self._console.running(is_starting=bool(job.batches) and not answer["results"] and not answer["ended"])
            job.stop_shards(list(job.stopping))
        if answer["results"] and len(self._options.systems) > 1:
            for line in job.first_warnings():
                self._console.note(f"warning: {printable(line)}")
        job.missed.next_results()
        self._deliver_all(job, answer["results"])
        if job.starts.fatal is not None and not job.batches:
            self.abort(job.starts.fatal, job)
        if answer["ended"]:
            self._ended(job, answer)
        elif answer["shards"] < stored or (refuses and not answer["closed"] and answer["state"] in ("queued", "running", "paused")):
            self._replace(job, GridError("JOB_FAILED", f"The coordinator has lost shards of job {job.id}."))
        now = time.monotonic()
        if now - self._log_read_at >= _POLL_SECONDS:
            self._read_log(job)
        self._console.show_overdue()
        if now - self._counted_at > _COUNT_SECONDS and self._waiting and self._session is not None:
            self._counted_at = now
            with contextlib.suppress(GridError):
                self._session.count_workers()
            self._count_finished(0)

    def _ended(self, job: OpenJob, answer: Mapping[str, Any]) -> None:
        reason = f": {printable(answer['reason'])}" if answer.get("reason") else "."
        is_cancelled = answer["state"] == "cancelled"
        message = f"Job {job.id} {'was cancelled' if is_cancelled else 'ended'}{reason}"
        error = GridError("JOB_CANCELLED" if is_cancelled else "JOB_FAILED", message, fix=options_fix(reason))
        with self._lock:
            was_idle = answer["shards"] > 0 and all(index >= answer["shards"] for index in job.batches)
        if was_idle:
            self._replace(job, error)
        else:
            self.abort(error, job)

    def _replace(self, job: OpenJob, error: GridError) -> None:
        with self._lock:
            if job is not self._job:
                return
            self._held, (_, calls) = _Held.LIVE, self._detach()
        job.cancel()
        self._console.release()
        self._repeat(calls, error)

    def _close_job(self, job: OpenJob) -> None:
        job.close()
        with contextlib.suppress(GridError):
            self._read_log(job)
        self._console.release()
        job.missed.finish(job.record())

    def _read_log(self, job: OpenJob) -> None:
        for entry in job.new_log_entries():
            self._console.log(entry, hold=self._session is not None and self._session.may_repeat)
        self._log_read_at = time.monotonic()

    def _explain_wait(self, waiting: Mapping[str, Any]) -> None:
        build = waiting.get("build") or {}
        advice = [lack["text"] for lack in waiting.get("lacks") or waiting.get("queue", {}).get("obstacles", ())]
        self._explain(waiting["text"], (build.get("line") or "")[:200], advice, build.get("progress"))

    def _explain(self, reason: str, detail: str, advice: Sequence[str] = (), done: float | None = None) -> None:
        self._console.waiting(reason, detail or f"{self._finished:,} of {self._submitted:,} calls have finished", advice, done)

    def _deliver_all(self, job: OpenJob, results: Iterable[Mapping[str, Any]]) -> None:
        has_read_log = False
        for result in job.with_outputs(results):
            if (batch := job.batches.get(result["shard"])) is None:
                continue
            device = printable(result.get("deviceName") or result.get("device") or "a device")
            printed, ending, kept = self._read(job, result, len(batch), device)
            if (printed or result.get("stderrBase64")) and not has_read_log:
                self._read_log(job)
                has_read_log = True
            records = ending if isinstance(ending, list) else []
            if records and records[0].outcome == Outcome.REPLACED:
                self._replace(job, replaced_error("so were its successors"))
                continue
            if self._earlier and records and not records[0].has_history:
                self._earlier.clear()
            if self._earlier and self._earlier.is_complete:
                records = [record._replace(has_history=False) for record in records]
            endings = [self._ending(record, device, kept) for record in records]
            misses = job.missed.check(result, records, batch[0].sent_at, max(call.submitted_at for call in batch)) if records else []
            if job.missed.caches and self._session is not None:
                self._session.watch_caches(job.missed.caches)
            if job.missed.leftovers and self._session is not None:
                self._session.leftovers.watch(job.missed.leftovers)
            if job.missed.needs_new_workers and job is self._job:
                self._is_outdated = True
            # Each repetition for a file has more files, so they end.
            again = [
                miss is REPEAT or (lacks and call.repeats < MAX_REPEATS)
                for call, (*_, lacks), miss in zip(batch, endings, misses, strict=False)
            ]
            # The log does not say which call has printed a line, so the calls of a shard run again together.
            may_repeat = self._session is not None and self._session.may_repeat
            is_discarded = any(again) and may_repeat
            self._console.settle(result.get("stored_as", result["shard"]), is_discarded)
            for call, record, (_, error, _), miss, repeats in zip(batch, records, endings, misses, again, strict=False):
                has_spoiled = self._is_outdated and (miss or type(error) is NotReproducibleError)
                if self._earlier and not (repeats or is_discarded or has_spoiled or record.outcome in FAILED_STARTS):
                    self._earlier.served(call, record, not may_repeat)
            if not self._hold(job, result["shard"], ending, device, misses):
                continue
            if isinstance(ending, Failure):
                self._crashed(batch, ending)
            elif isinstance(ending, ResultError):
                self._fail(batch, ending)
            else:
                repeated, finished = [], []
                for call, record, (value, error, _), miss, repeats in zip(batch, records, endings, misses, again, strict=False):
                    if repeats or is_discarded:
                        call.repeats += repeats and miss is not REPEAT
                        repeated.append(call)
                    else:
                        job.missed.delivered(error)
                        finished.append((call, record, value, self._deliver_files(call, record, result, error, miss)))
                # Only now, because a file that compiled code has written may come with the last call of its batch.
                for call, record, value, error in finished:
                    self._deliver(call, record, result, value, error)
                self._console.finish(result.get("stored_as", result["shard"]))
                if kept is not None:
                    kept.delivered()
                self._put_back(repeated)
                self._count_finished(len(records) - len(repeated))

    def _read(self, job: OpenJob, result: Mapping[str, Any], calls: int, device: str) -> tuple[bool, _Ending, KeptOutput | None]:
        """Whether the shard may have printed something, how it has ended, and what it has kept."""
        if result["state"] != "done":
            return True, Failure(result, device), None
        try:
            output, kept = job.records(result, self._connect, self._options.pickle_results)
            return *read_records(output, calls), kept
        except ResultError as error:
            return True, error.with_traceback(None), None

    def _hold(self, job: OpenJob, shard: int, ending: _Ending, device: str, misses: list[GridError | None]) -> bool:
        """Removes the shard from its job, and puts back the calls that did not run. Returns whether any are left to finish."""
        records = ending if isinstance(ending, list) else []
        failed_start: BaseException | None = ending.start_error() if isinstance(ending, Failure) else None
        if records and records[0].outcome in FAILED_STARTS and not misses[0]:
            failed_start = self._ending(records[0], device)[1]
        with self._lock:
            if (batch := job.batches.pop(shard, None)) is None:
                return False
            self._held = _Held.LIVE
            if failed_start is not None:
                if not self._is_outdated:
                    job.starts.failed(failed_start)
                self._put_back(batch)
                return False
            if records or (isinstance(ending, Failure) and ending.item is not None):
                job.starts.succeeded()
            for call, record in zip(batch, records, strict=False):
                self._batcher.measured(call.kind, record.seconds)
            self._put_back(batch[len(records) :] if records else [])
            return True

    def _deliver_files(
        self, call: Call, record: Record, result: Mapping[str, Any], error: BaseException | None, miss: GridError | None
    ) -> BaseException | None:
        assert self._session is not None
        self._session.outputs.note_ending(record, miss)
        if miss is not None:
            return with_cause(miss, error)
        if not record.files:
            return error
        return self._session.outputs.deliver(record.files, result, error, call.submitted_at, self._session.inputs.origin.sent)

    def _deliver(self, call: Call, record: Record, result: Mapping[str, Any], value: Any, error: BaseException | None) -> None:
        show_printed(record, self._console, result.get("stored_as", result["shard"]))
        future = call.receiver if isinstance(call.receiver, Future) and record.outcome in (Outcome.VALUE, Outcome.PICKLE) else None
        if future is not None and (call.control.keeps or future.has_dependents):
            data = bytes([record.outcome]) + record.payload
            future.copy_result = functools.partial(read_result, data, self._options.pickle_results)
        call.finish(value, error)

    def _ending(self, record: Record, device: str, kept: KeptOutput | None = None) -> tuple[Any, BaseException | None, bool]:
        """Result, exception, and whether a new environment may help. It never raises, because no other thread would finish the call."""
        try:
            value, error = ending_of(record, self._options, device, kept)
            assert self._session is not None
            if record.outcome == Outcome.RAISED and type(error) is NotReproducibleError and error.modules:
                self._is_outdated = True  # That worker refuses all further calls.
            if error is None or not self._session.needs_new_environment(record.outcome, error):
                return value, error, False
            self._is_outdated = True
            if needs_same_process(record, self._options):
                cause = printable(error.message if type(error) is NotReproducibleError else str(error))[:1000]
                message = f"A call needs a module that its worker lacks, and a new worker would lack the earlier calls' state: {cause}"
                fix = f"Import the modules that calls need before the first call. {ONE_WORKER_FIX}"
                return None, NotReproducibleError("NOT_SENT", message, fix=fix), False
            if record.outcome == Outcome.NEEDS_PACKAGES:
                notice(
                    "a call needs a package that the program had not imported, so it runs again; import its packages first to avoid that"
                )
            return value, error, True
        except BaseException as unexpected:
            return None, malformed(f"reading it raised {type(unexpected).__name__}"), False

    def _crashed(self, batch: list[Call], failure: Failure) -> None:
        if self._earlier:
            self._is_outdated = True
            self._earlier.is_due_new_pool |= failure.is_restart
        if failure.is_restart or any(call.receiver.done() for call in batch):
            self._put_back(batch)
            return
        if failure.item is None or failure.item >= len(batch):
            self._repeat(batch, failure.call_error())
            return
        culprit = batch.pop(failure.item)
        self._put_back(batch)
        if failure.lacked_memory and not culprit.control.needs_new_worker and not self._earlier:
            culprit.control = culprit.control._replace(needs_new_worker=True)
            self._put_back([culprit])
            return
        (self._repeat if failure.was_killed else self._fail)([culprit], failure.call_error())
