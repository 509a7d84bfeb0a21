import type { DeviceRef } from '#actors/device/device.protocol.ts';
import { MAX_LEASE_BYTES } from '#contract/agent/lease-link.ts';
import { MAX_OPEN_CALLS } from '#contract/api/open-jobs.ts';
import { type Fence, fenceText } from '#contract/primitives.ts';
import type { Reply, Timer } from '#runtime/actor/actor.ts';
import { GridError, isListed } from '#runtime/errors.ts';

import type { JobParts } from '../job-parts.ts';
import type { CallEnd, CallOrder, CallState } from '../job.protocol.ts';
import { isFinal } from '../job.state.ts';
import type { LeaseEvent, PlacedLease } from '../job-events.protocol.ts';
import { appendedShardOf } from './appended-inputs.ts';
import type { OpenJob } from './open-job.ts';
import { checkAuthor, closedRefusal } from './refusals.ts';

/** A call, or its end, is kept this long for the next request of its client. */
const KEEP_CALL_MS = 60_000;

interface Call extends Pick<CallOrder, 'id' | 'shard'> {
  request: Reply<CallState | null> | null;
  /** Ends the request, or without one forgets the call. */
  timer?: Timer;
  /** The call no longer runs, and has its `end` or is about to get it. */
  isDecided?: true;
  end?: CallEnd;
}

interface Attempt {
  readonly fence: Fence;
  readonly device: DeviceRef;
  /** The agent has reported that the worker accepts calls. */
  isOpen: boolean;
  /** The attempt is being stopped, so a further call would get that failure. */
  isStopped?: true;
  /** The call that the attempt has not answered, and the number of its latest call. */
  call: Call | null;
  number: number;
  /** The run time of the calls that the attempt has answered. */
  repliedSeconds: number;
}

interface Lease {
  /** The latest attempt of its shard. No other one gets calls. */
  current: Attempt | null;
  /** By fence. A suspect attempt may still answer its call, as it may still vote; otherwise a bad network could starve a long call. */
  readonly attempts: Map<string, Attempt>;
}

const fitsLease = ({ shard: { bytes, bundles } }: Call): boolean =>
  bytes !== null && bytes.length <= MAX_LEASE_BYTES && bundles.length === 0;

const attemptOf = (lease: Lease | undefined, fence: Fence | undefined): Attempt | undefined =>
  fence && lease?.attempts.get(fenceText(fence));

/**
 * The calls of a job with `open.calls`, and the leases of the workers that serve them (decision 0076). Nothing here is stored: a lease is a
 * shard whose input gives the worker nothing to do, so after a restart it just finishes, and the clients repeat their calls.
 *
 *   a lease   requested ──placement──▶ granted ──`leaseOpened`──▶ open ──its shard finishes──▶ gone
 *             granted, open ──its attempt is lost or released──▶ requested
 *   a call    waiting ──a lease is open and free──▶ sent ──`reply`──▶ ended
 *             sent ──the attempt fails, or votes for an output──▶ ended, with the outcome of the lease's shard
 *             sent ──the attempt ends in another way──▶ waiting
 *             waiting ──it has files or is large──▶ a shard of its own ──that finishes──▶ ended
 */
export class WorkerCalls {
  readonly #parts: JobParts;
  readonly #open: OpenJob;
  readonly #calls = new Map<string, Call>();
  /** Oldest first. */
  #waiting: Call[] = [];
  /** This map and the next are keyed by the index of their shards. */
  readonly #leases = new Map<number, Lease>();
  readonly #ownShards = new Map<number, Call>();
  #isAppendPlanned = false;

  constructor(parts: JobParts, open: OpenJob) {
    this.#parts = parts;
    this.#open = open;
    parts.context.onStop(() => {
      for (const { request } of this.#calls.values()) request?.resolve(null);
    });
  }

  /** Handles the ask. A request with the id of a call that has not been delivered waits for that call. */
  call({ tenant, id, shard, waitMs }: CallOrder): CallState | null {
    const { context, job } = this.#parts;
    this.#open.admitRequest(tenant);
    checkAuthor(job.row, tenant);
    if (isFinal(job.state)) return null;
    const call = this.#calls.get(id) ?? this.#add({ id, shard, request: null });
    if (call.shard.digest !== shard.digest)
      throw new GridError('CONFLICT', `call ${id} was already made with a different input`, { path: 'id' });
    return context.answerLater<CallState | null>((request) => {
      call.timer?.cancel();
      // With an answer, the gateway of a lost connection would ask again, and take the call back from the client's new request.
      call.request?.reject(new GridError('BUSY', `another request is already waiting for the call ${id}`, { fix: 'repeat the request' }));
      call.request = request;
      if (call.end !== undefined) return this.#answer(call);
      call.timer = context.after(waitMs, () => this.#answer(call));
      this.#dispatch();
    });
  }

  /** Ends the attempt that runs the call, which then fails. A call that no worker has is not affected. */
  stop(tenant: string | null, id: string): void {
    const { shards } = this.#parts;
    this.#open.admitRequest(tenant);
    for (const [index, call] of this.#ownShards) if (call.id === id) shards.stopShard(index);
    for (const [index, { current }] of this.#leases) {
      if (current?.call?.id !== id) continue;
      current.isStopped = true;
      shards.stopShard(index);
    }
  }

  /** The job is closed, and is sealed when its leases have ended. */
  endIdleLeases(): void {
    for (const { current } of this.#waiting.length > 0 ? [] : this.#leases.values()) current?.device.endLeases([current.fence]);
  }

  /** Call it before the ShardActor gets these attempts, so that their devices learn of the leases before the commands arrive. */
  granted(placed: readonly PlacedLease[]): void {
    if (this.#leases.size === 0) return;
    for (const { lease: granted, device } of placed) {
      const lease = this.#leases.get(granted.index);
      if (lease === undefined) continue;
      // Other leases have served the call that requested this lease. As an ordinary shard it finishes at once, instead of holding a slot
      // until its idle timeout.
      if (lease.attempts.size === 0 && this.#waiting.length === 0) {
        this.#leases.delete(granted.index);
        continue;
      }
      this.#reset(lease);
      lease.current = { fence: granted.fence, device, isOpen: false, call: null, number: 0, repliedSeconds: 0 };
      lease.attempts.set(fenceText(granted.fence), lease.current);
      device.leaseWorker(granted.fence);
    }
    this.#dispatch();
  }

  reported({ index, device, deviceName, message }: LeaseEvent): void {
    const attempt = attemptOf(this.#leases.get(index), message.fence);
    if (attempt === undefined) return;
    if (message.type === 'leaseOpened') attempt.isOpen = true;
    else if (attempt.call !== null && message.call === attempt.number) {
      const reply = { output: message.output, seconds: message.seconds, device, deviceName };
      if (this.#decide(attempt.call)) this.#end(attempt.call, { index, reply });
      attempt.call = null;
      attempt.repliedSeconds += message.seconds;
    }
    this.#dispatch();
  }

  /** The shard needs another attempt. `fence` is that of the attempt that has ended, if it is known. */
  reopened(index: number, fence: Fence | undefined): void {
    const lease = this.#leases.get(index);
    if (lease === undefined || (fence !== undefined && attemptOf(lease, fence) !== lease.current)) return;
    this.#reset(lease);
    this.#dispatch();
  }

  /** The attempt with this fence has decided the shard. */
  finished(index: number, fence: Fence | undefined, how: 'failed' | 'output' | 'empty'): void {
    const own = this.#ownShards.get(index);
    const lease = this.#leases.get(index);
    this.#ownShards.delete(index);
    this.#leases.delete(index);
    if (own !== undefined) this.#endAfterLogsStored(own, { index });
    if (lease === undefined) return;
    const attempt = attemptOf(lease, fence);
    if (attempt?.isOpen === true && attempt.call !== null && fitsLease(attempt.call) && how !== 'empty') {
      this.#endAfterLogsStored(attempt.call, { index, repliedSeconds: attempt.repliedSeconds });
    } else if (attempt === lease.current && !attempt.isOpen && how === 'failed') {
      // A worker that cannot start fails a call, as it would fail that call's shard.
      const [first] = this.#waiting;
      if (first !== undefined) this.#endAfterLogsStored(first, { index });
    }
    this.#reset(lease);
    this.#dispatch();
  }

  /** Appends a lease, or a shard of its own, for each call that waits for neither. The actor handles nothing else meanwhile. */
  async append(): Promise<void> {
    const { job } = this.#parts;
    this.#isAppendPlanned = false;
    const first = job.shards.states.length;
    const wanted = this.#callsWithoutLease().map((call, n) => ({ call, index: first + n, isLease: fitsLease(call) }));
    if (wanted.length === 0) return;
    const inputBase64 = Buffer.from(job.row.spec.open?.calls?.emptyInput ?? '').toString('base64');
    try {
      await this.#open.add(
        wanted.map(({ call, index, isLease }) => (isLease ? appendedShardOf({ inputBase64 }, index) : { ...call.shard, index })),
      );
    } catch (error) {
      if (!isListed(error)) throw error;
      for (const { call } of wanted) {
        call.request?.reject(error);
        this.#forget(call);
      }
      return;
    }
    for (const { call, index, isLease } of wanted) {
      if (isLease) this.#leases.set(index, { current: null, attempts: new Map() });
      else this.#ownShards.set(index, call);
    }
    const own = new Set(this.#ownShards.values());
    this.#waiting = this.#waiting.filter((call) => !own.has(call));
  }

  #add(call: Call): Call {
    const { row } = this.#parts.job;
    if (row.spec.open?.calls === undefined)
      throw new GridError('CONFLICT', `job ${row.id} takes no calls`, { fix: 'submit a job with `open.calls`, or append shards' });
    const refusal = closedRefusal(row);
    if (refusal !== null) throw refusal;
    if (this.#calls.size >= MAX_OPEN_CALLS)
      throw new GridError('BUSY', `job ${row.id} allows at most ${MAX_OPEN_CALLS} open calls`, { fix: 'wait for results, and retry' });
    this.#calls.set(call.id, call);
    this.#waiting.push(call);
    return call;
  }

  #dispatch(): void {
    for (const { current: attempt } of this.#leases.values()) {
      if (attempt === null || !attempt.isOpen || attempt.isStopped === true || attempt.call !== null) continue;
      const call = this.#waiting.shift();
      if (call === undefined) return;
      const { fence, device } = attempt;
      attempt.call = call;
      attempt.number += 1;
      // A call that needs a shard waits for the end of the lease. It would otherwise start a second worker beside the idle one.
      if (call.shard.bytes === null || !fitsLease(call)) device.endLeases([fence]);
      else device.callWorker({ fence, call: attempt.number, input: call.shard.bytes });
    }
    if (this.#isAppendPlanned || this.#callsWithoutLease().length === 0) return;
    this.#isAppendPlanned = this.#parts.context.self.appendForCalls() === 'accepted';
  }

  /** The waiting calls for which no lease is about to open. */
  #callsWithoutLease(): Call[] {
    if (this.#waiting.length === 0) return [];
    let openingLeases = [...this.#leases.values()].filter(({ current }) => current?.isOpen !== true).length;
    return this.#waiting.filter((call) => !fitsLease(call) || (openingLeases -= 1) < 0);
  }

  /** The lease has no attempt any more, and its call waits again. */
  #reset(lease: Lease): void {
    const call = lease.current?.call ?? null;
    if (call !== null && call.isDecided !== true && this.#calls.get(call.id) === call) this.#waiting.unshift(call);
    lease.current = null;
  }

  /** Returns false if another attempt was first. */
  #decide(call: Call): boolean {
    if (call.isDecided === true) return false;
    call.isDecided = true;
    if (this.#waiting.includes(call)) this.#waiting = this.#waiting.filter((other) => other !== call);
    return true;
  }

  /** The logs of a failed or a long attempt are not in the commit of its outcome. */
  #endAfterLogsStored(call: Call, end: CallEnd): void {
    const { context, args } = this.#parts;
    if (this.#decide(call)) context.pipe(args.reports.flush(), () => this.#end(call, end));
  }

  #end(call: Call, end: CallEnd): void {
    call.end = end;
    if (call.request !== null) this.#answer(call);
  }

  #answer(call: Call): void {
    const { context, job } = this.#parts;
    const { request, end } = call;
    request?.resolve({ shards: job.shards.states.length, ...(end && { end }) });
    call.request = null;
    call.timer?.cancel();
    if (end === undefined) call.timer = context.after(KEEP_CALL_MS, () => this.#forget(call));
    else this.#calls.delete(call.id);
  }

  #forget(call: Call): void {
    call.timer?.cancel();
    this.#calls.delete(call.id);
    this.#waiting = this.#waiting.filter((other) => other !== call);
  }
}
