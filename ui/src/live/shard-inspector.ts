import { ShardDetail, type ProblemJson } from '#contract/api/live.ts';
import { SHARD_STATES, type ShardState } from '#contract/jobs/job-states.ts';

import type { Claim, ReceiptFinding } from '../worker/receipt-check.ts';
import type { GridHttp } from './grid-http.ts';
import type { GridSocket } from './grid-socket.ts';
import { asProblem, isTransient, unsupportedFormat } from './problem.ts';
import { Reloader } from './reloader.ts';
import { createSource, type Source } from './source.ts';
import type { Timing } from './timing.ts';

/**
 * The selected shard: its votes and attempts, and what this browser could verify of them.
 *
 * The detail is requested on selection, when the shard's state changes, after a reconnect, and at most once a second while votes arrive.
 * Signatures are `recorded` until the job is sealed. A worker then verifies the receipt: `checking`, then `checked`, or `unchecked` if the
 * receipt could not be fetched or the worker failed. Transient failures are retried.
 */
export type Proof =
  | { readonly phase: 'recorded' }
  | { readonly phase: 'checking' }
  | { readonly phase: 'checked'; readonly check: ReceiptFinding; readonly receipt: unknown }
  | { readonly phase: 'unchecked'; readonly problem: ProblemJson };

export interface ShardView {
  readonly phase: 'none' | 'loading' | 'ready' | 'failed';
  readonly index: number | null;
  readonly detail: ShardDetail | null;
  readonly proof: Proof;
  readonly problem: ProblemJson | null;
}

export interface ShardInspector {
  readonly view: Source<ShardView>;
  /** Chooses a shard, or none. The same shard again changes nothing. */
  choose(index: number | null): void;
  /**
   * The job changed: `state` is the chosen shard's index into SHARD_STATES, and `version` changes with the job's votes and interruptions.
   */
  touch(state: number | undefined, version: number | string, hasFailed?: boolean): void;
  close(): void;
}

export interface ShardInspectorOptions {
  readonly socket: GridSocket;
  readonly http: Pick<GridHttp, 'receiptOrNull'>;
  readonly timing: Timing;
  readonly verify: (receipt: unknown, claim: Claim) => Promise<ReceiptFinding>;
  readonly job: string;
}

const REFRESH_MS = 1_000;
const OPEN: ReadonlySet<ShardState | undefined> = new Set(['pending', 'leased', 'voting']);
const NOTHING: ShardView = { phase: 'none', index: null, detail: null, proof: { phase: 'recorded' }, problem: null };

export function inspectShard({ socket, http, timing, verify, job }: ShardInspectorOptions): ShardInspector {
  const view = createSource<ShardView>(NOTHING);
  const reloader = new Reloader(timing, refresh);
  let seenState: number | undefined;
  let seenVersion: number | string = 0;
  let isJobFailed = false;
  let refreshDue = false;
  let cancelRefresh = (): void => {};

  function show(change: Partial<ShardView>): void {
    view.set({ ...view.get(), ...change });
  }

  async function load(index: number): Promise<void> {
    const current = reloader.begin();
    try {
      const detail = ShardDetail.parse(await socket.request('shard', { job, index }));
      if (!current()) return;
      show({ phase: 'ready', detail, problem: null });
      // A job that ran past failed shards is sealed too, but its shards stay provisional.
      if (detail.state === 'sealed' || (detail.state === 'provisional' && isJobFailed))
        await prove({ job, shard: index, output: detail.output?.sha256 ?? null }, current);
    } catch (error) {
      const problem = asProblem(error, unsupportedFormat('The grid described this shard'));
      if (!current()) return;
      show({ phase: view.get().detail ? 'ready' : 'failed', problem });
      if (isTransient(problem)) reloader.retrySoon();
    }
  }

  async function prove(claim: Claim, current: () => boolean): Promise<void> {
    const before = view.get().proof.phase;
    if (before === 'checked') return;
    // The earlier error stays visible during a retry.
    if (before !== 'unchecked') show({ proof: { phase: 'checking' } });
    let proof: Proof;
    try {
      const receipt = await http.receiptOrNull(job, claim.shard);
      proof = receipt === null ? { phase: 'recorded' } : { phase: 'checked', receipt, check: await verify(receipt, claim) };
    } catch (error) {
      proof = { phase: 'unchecked', problem: asProblem(error, { code: 'INTERNAL', message: 'This browser could not check the receipt.' }) };
    }
    if (!current()) return;
    show({ proof });
    if (proof.phase === 'unchecked' && isTransient(proof.problem)) reloader.retrySoon();
  }

  function refresh(): void {
    const { index } = view.get();
    if (index !== null) void load(index);
  }

  // After a reconnect, attempts and votes may have changed although the shard's state has not.
  reloader.follow(socket);

  return {
    view,
    choose(index) {
      if (index === view.get().index || reloader.isClosed) return;
      reloader.begin();
      seenState = undefined;
      view.set(index === null ? NOTHING : { ...NOTHING, phase: 'loading', index });
      refresh();
    },
    touch(state, version, hasFailed = false) {
      if (view.get().index === null || reloader.isClosed) return;
      const moved = seenState !== undefined && (state !== seenState || hasFailed !== isJobFailed);
      isJobFailed = hasFailed;
      const hasChanged = version !== seenVersion && OPEN.has(state === undefined ? undefined : SHARD_STATES[state]);
      seenState = state;
      seenVersion = version;
      if (moved) {
        refresh();
      } else if (hasChanged && !refreshDue) {
        refreshDue = true;
        cancelRefresh = timing.after(REFRESH_MS, () => {
          refreshDue = false;
          refresh();
        });
      }
    },
    close() {
      reloader.close();
      cancelRefresh();
    },
  };
}
