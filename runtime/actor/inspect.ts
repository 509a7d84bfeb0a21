import type { Cell } from './cell.ts';
import type { Phase } from './phase.ts';
import { Delay } from './delay.ts';
import { ActorClosed } from './errors.ts';
import { type RecordedMessage, Recorder } from './recorder.ts';

/** An actor's externally visible state, and its children in start order. */
export interface ActorReport {
  readonly path: string;
  readonly protocol: string;
  /** The actor's phase; a running actor is `busy` while a handler or callback has not settled, else `idle`. */
  readonly state: Exclude<Phase, 'running'> | 'idle' | 'busy';
  /** The message being handled. */
  readonly inHand?: string;
  readonly mailbox: { readonly depth: number; readonly capacity: number };
  readonly handled: number;
  readonly restarts: number;
  /** The time left until its supervisor restarts it. */
  readonly restartsInMs?: number;
  /** The error of its last crash. */
  readonly lastError?: string;
  readonly children: readonly ActorReport[];
}

export function inspectActor(cell: Cell): ActorReport {
  const { runner, lastError } = cell;
  return {
    path: cell.path,
    protocol: cell.spec.actor.protocol.name,
    state: cell.phase === 'running' ? (runner.isBusy ? 'busy' : 'idle') : cell.phase,
    ...(runner.current === null ? {} : { inHand: runner.current.name }),
    mailbox: { depth: cell.waiting, capacity: cell.capacity },
    handled: runner.handled,
    restarts: cell.restarts,
    ...(cell.restartsAt === null ? {} : { restartsInMs: Math.max(cell.restartsAt - cell.kernel.host.clock.now(), 0) }),
    ...(lastError === undefined ? {} : { lastError: describeError(lastError) }),
    children: cell.hasChildren ? Array.from(cell.children.all(), inspectActor) : [],
  };
}

/** The result of examining one actor. If its report says `busy`, the actor was handling that message for the whole timeout. */
export interface Examination {
  readonly report: ActorReport;
  /** The state that the actor provides; absent if it provides none or was busy. */
  readonly state?: unknown;
  /** The messages handled since it was first examined, oldest first. */
  readonly recent: readonly RecordedMessage[];
}

/** See `System.examine`. */
export function examineActor(cell: Cell, timeoutMs: number): Promise<Examination> {
  return new Promise((resolve, reject) => {
    if (cell.phase === 'stopped') {
      reject(new ActorClosed(cell.path, 'examine'));
      return;
    }
    cell.recorder ??= new Recorder(cell.kernel, () => (cell.recorder = null));
    cell.recorder.extend();
    const { messages } = cell.recorder;
    const late = new Delay(cell.kernel.wheel, timeoutMs, () => {
      if (cell.phase === 'stopped') reject(new ActorClosed(cell.path, 'examine'));
      else resolve({ report: inspectActor(cell), recent: [...messages] });
    });
    cell.post({
      activity: 'inspection',
      run: () => {
        late.cancel();
        const state = cell.incarnation?.snapshot?.();
        // The actor is busy only with this examination.
        const report: ActorReport = { ...inspectActor(cell), state: 'idle' };
        resolve({ report, ...(state === undefined ? {} : { state }), recent: [...messages] });
      },
    });
  });
}

/** A thrown value as text. */
export function describeError(error: unknown): string {
  if (error instanceof Error) return `${error.name}: ${error.message}`;
  return typeof error === 'string' ? error : Object.prototype.toString.call(error);
}
