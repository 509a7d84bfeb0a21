import { JobDelta, JobSnapshot, JobSummary, type ProblemJson } from '#contract/api/live.ts';
import { SHARD_STATES } from '#contract/jobs/job-states.ts';

import type { GridSocket } from './grid-socket.ts';
import type { LiveView } from './on-demand.ts';
import { asProblem, isTransient, unsupportedFormat, UNREACHABLE } from './problem.ts';
import { Reloader } from './reloader.ts';
import { createSource } from './source.ts';
import type { Timing } from './timing.ts';

/**
 * One job, live. The response to `watch` is a snapshot (the summary and one byte per shard), and numbered deltas follow.
 *
 * `loading` → `live` with the snapshot. A gap in the numbers, a delta from another incarnation of the job's actor, or a lost connection
 * leads to `behind`: the page keeps what it has and requests a new snapshot. `failed` means that the job does not exist for this key.
 * After a transient error the phase stays, `problem` is set, and the request is retried. Deltas that arrive before a snapshot are applied
 * on top of it, unless they are older.
 */
export interface JobView {
  readonly phase: 'loading' | 'live' | 'behind' | 'failed';
  readonly summary: JobSummary | null;
  /** One index into SHARD_STATES per shard. Changed in place: `version` grows with every change. */
  readonly states: Uint8Array;
  readonly version: number;
  readonly problem: ProblemJson | null;
}

export type JobWatch = LiveView<JobView>;

const EMPTY = new Uint8Array(0);

/** In a browser, socket.io delivers an ArrayBuffer where the contract has a Uint8Array. */
function withBytes(raw: unknown): unknown {
  if (typeof raw !== 'object' || raw === null || !('states' in raw)) return raw;
  return raw.states instanceof ArrayBuffer ? { ...raw, states: new Uint8Array(raw.states) } : raw;
}

export function watchJob(options: { socket: GridSocket; timing: Timing; job: string }): JobWatch {
  const { socket, timing, job } = options;
  const view = createSource<JobView>({ phase: 'loading', summary: null, states: EMPTY, version: 0, problem: null });
  let incarnation: JobDelta['life'] = null;
  let seq = 0;
  let waiting: JobDelta[] | null = null;
  const reloader = new Reloader(timing, ask);

  function show(change: Partial<JobView>): void {
    if (!reloader.isClosed) view.set({ ...view.get(), ...change, version: view.get().version + 1 });
  }

  function apply(delta: JobDelta): void {
    let { states } = view.get();
    if (delta.summary.open !== undefined && delta.summary.shards > states.length) {
      const before = states;
      states = new Uint8Array(delta.summary.shards).fill(SHARD_STATES.indexOf('pending'));
      states.set(before);
    }
    for (const [index, state] of delta.changes) if (index < states.length) states[index] = state;
    seq = delta.seq;
    show({ summary: delta.summary, states });
  }

  /** True if the delta was the next one or an old one of the same incarnation. */
  function follow(delta: JobDelta): boolean {
    if (delta.life !== incarnation) return false;
    if (delta.seq === seq + 1) apply(delta);
    return delta.seq <= seq;
  }

  async function ask(): Promise<void> {
    const isCurrent = reloader.begin();
    waiting = [];
    try {
      const snapshot = JobSnapshot.parse(withBytes(await socket.request('watch', { job })));
      if (!isCurrent()) return;
      const early = waiting.sort((a, b) => a.seq - b.seq);
      waiting = null;
      ({ life: incarnation, seq } = snapshot);
      // The bytes are copied, because they may be a view into a shared pool, and deltas modify them.
      show({ phase: 'live', summary: snapshot.summary, states: snapshot.states.slice(), problem: null });
      if (!early.every(follow)) behind();
    } catch (error) {
      if (!isCurrent()) return;
      const problem = asProblem(error, unsupportedFormat('The grid described this job'));
      if (!isTransient(problem)) return show({ phase: 'failed', problem });
      // The page's banner reports a lost connection.
      if (problem.code !== UNREACHABLE.code) show({ problem });
      reloader.retrySoon();
    }
  }

  function behind(): void {
    show({ phase: 'behind' });
    void ask();
  }

  const offDelta = socket.on('job', (payload) => {
    const parsed = JobDelta.safeParse(payload);
    if (parsed.success && parsed.data.summary.id !== job) return;
    if (waiting) {
      if (parsed.success) waiting.push(parsed.data);
    } else if (view.get().phase === 'live' && !(parsed.success && follow(parsed.data))) behind();
  });

  // The reason for a wait changes without a delta.
  const offWaiting = socket.on('jobs:changed', (payload) => {
    const { summary } = view.get();
    if (summary === null || (payload as Partial<JobSummary> | null)?.id !== job) return;
    const wait = JobSummary.safeParse(payload).data?.waiting;
    if (wait !== undefined || summary.waiting !== undefined) show({ summary: { ...summary, waiting: wait } });
  });

  const offGone = socket.on('jobs:gone', (ids) => {
    // The request fails with the coordinator's own message.
    if (Array.isArray(ids) && ids.includes(job)) void ask();
  });

  reloader.follow(socket, () => {
    if (view.get().phase === 'live') show({ phase: 'behind' });
  });

  return {
    view,
    close() {
      reloader.close();
      offDelta();
      offWaiting();
      offGone();
      if (reloader.isConnected) void socket.request('unwatch', { job }).catch(() => {});
    },
  };
}
