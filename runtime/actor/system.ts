import { defineActor, type ChildSpec } from './actor.ts';
import { Cell } from './cell.ts';
import type { CrashReport } from './crash-report.ts';
import { DeadLetters, type DeadLetter, type DeadLetterReason } from './dead-letters.ts';
import { Dispatcher } from './dispatcher.ts';
import { ActorClosed } from './errors.ts';
import type { Host } from './host.ts';
import { examineActor, inspectActor, type ActorReport, type Examination } from './inspect.ts';
import type { Kernel } from './kernel.ts';
import { protocol, type Protocol } from './protocol.ts';
import type { AnyRef, AskOptions, Ref } from './ref.ts';
import type { Runner } from './runner.ts';
import { slowReportOf, type SlowReport } from './slow-report.ts';
import { TimerWheel } from './timer-wheel.ts';
import type { Tracing } from './tracing.ts';

export interface SystemOptions {
  readonly name: string;
  readonly host: Host;
  /** Propagates trace contexts with messages. */
  readonly tracing?: Tracing;
  /** Called for each crash, after the supervisor has decided. */
  readonly onCrash?: (report: CrashReport) => void;
  /**
   * Called once when the top-level restart limit is reached and the system shuts down. Nothing restarts it, so the caller should end the
   * process.
   */
  readonly onGaveUp?: (error: unknown) => void;
  /** Called for code that blocked the thread for longer than 50 ms. */
  readonly onSlow?: (report: SlowReport) => void;
  /** Called for each message that was not handled. That is frequent under overload, so count or sample. */
  readonly onDeadLetter?: (letter: DeadLetter, payload: unknown) => void;
}

/** Message counts by outcome. At any time, sent = handled + deadLettered + queued + lost. */
export interface Accounting {
  /** All tells and asks, including those refused as `full` or `closed`. */
  readonly sent: number;
  readonly handled: number;
  readonly deadLettered: number;
  /** In a mailbox or being handled. */
  readonly queued: number;
  /** Lost with a process that died. Within the process it is always 0. */
  readonly lost: number;
}

export interface System {
  readonly name: string;
  /** Starts an actor at the top of the tree, one-for-one, with the default restart limit. */
  spawn<P extends Protocol, A>(child: ChildSpec<P, A>): Ref<P>;
  /** Stops an actor permanently, wherever it is in the tree. */
  stop(ref: AnyRef): Promise<void>;
  /** Stops all actors in reverse start order. This also happens when the top-level restart limit is reached. */
  shutdown(): Promise<void>;
  accounting(): Accounting;
  /** The number of its messages that are queued or being handled. */
  queued(ref: AnyRef): number;
  /** The number of pending timers of all actors, including the time limits of asks. */
  timers(): number;
  inspect(): ActorReport;
  /** The actor at a path as `inspect` shows it, such as `/jobs/job-1`. */
  find(path: string): AnyRef | undefined;
  /**
   * Examines one actor, in its turn and before its messages. The result has its report, its state (`context.showState`), and the last 32
   * messages that it handled since it was first examined. Recording stops a minute after the last examination, and costs other actors
   * nothing. For an actor that stays busy past the deadline, the result has the current message and no state.
   *
   * @throws {ActorClosed} if the actor has ended
   */
  examine(ref: AnyRef, options: AskOptions): Promise<Examination>;
  deadLetters(): { readonly counts: Readonly<Record<DeadLetterReason, number>>; readonly recent: readonly DeadLetter[] };
}

const ROOT = defineActor({ protocol: protocol('system', {}), start: () => ({}) });

/** Creates an actor system: one tree of actors on this thread, with one dispatcher and one timer wheel. */
export function createSystem(options: SystemOptions): System {
  const { host, tracing } = options;
  const wheel = new TimerWheel(host);
  const guarded =
    <A extends readonly unknown[]>(hook: ((...args: A) => void) | undefined) =>
    (...args: A): void => {
      try {
        hook?.(...args);
      } catch (error) {
        // An exception from the hook must neither stop the dispatcher nor go unnoticed.
        host.scheduler.microtask(() => {
          throw error;
        });
      }
    };
  let ended: Promise<void> | null = null;
  const shutdown = (): Promise<void> =>
    (ended ??= root.stop({ reason: 'shutdown' }).then(() => {
      wheel.close();
    }));
  const onSlow = guarded(options.onSlow);
  const onGaveUp = guarded(options.onGaveUp);
  const kernel: Kernel = {
    host,
    wheel,
    dispatcher: new Dispatcher(host, {
      resumed: (now) => {
        wheel.advance(now);
      },
      slow: (among, ms, last) => {
        // The run queue contains only the runners of cells.
        onSlow(slowReportOf(last as Runner<Cell>, among, ms));
      },
    }),
    deadLetters: new DeadLetters(host.clock, guarded(options.onDeadLetter)),
    counts: { sent: 0, handledByEnded: 0 },
    tracing: tracing ?? null,
    report: guarded(options.onCrash),
    giveUp: (error) => {
      if (ended !== null) return;
      void shutdown();
      onGaveUp(error);
    },
  };
  const root = new Cell(kernel, null, { id: options.name, actor: ROOT, restart: 'permanent' });

  return {
    name: options.name,
    spawn: <P extends Protocol, A>(child: ChildSpec<P, A>) => {
      if (!root.isSupervising || ended !== null) throw new ActorClosed(options.name, 'spawn');
      // The ref was created from the spec's protocol, so the cast is safe.
      return root.children.spawn(child).ref as Ref<P>;
    },
    stop: (ref) => Cell.of(ref).stop({ reason: 'shutdown' }),
    shutdown,
    accounting: () => accountingOf(root),
    queued: (ref) => queuedOf(Cell.of(ref)),
    timers: () => wheel.size,
    inspect: () => inspectActor(root),
    find: (path) => findCell(root, path)?.ref,
    examine: (ref, { timeoutMs }) => examineActor(Cell.of(ref), timeoutMs),
    deadLetters: () => ({ counts: kernel.deadLetters.counts, recent: kernel.deadLetters.recent }),
  };
}

function findCell(root: Cell, path: string): Cell | undefined {
  let cell: Cell | undefined = root;
  for (const id of path.split('/').filter((part) => part !== '')) {
    if (cell?.hasChildren !== true) return undefined;
    const { children }: Cell = cell;
    // A child without an id gets its name on first use.
    cell = children.get(id) ?? (id.startsWith('$') ? Array.from(children.all()).find((child) => child.path.endsWith(`/${id}`)) : undefined);
  }
  return cell;
}

function queuedOf(cell: Cell): number {
  return cell.waiting + (cell.runner.current === null ? 0 : 1);
}

function accountingOf(root: Cell): Accounting {
  const { counts, deadLetters } = root.kernel;
  let handled = counts.handledByEnded;
  let queued = 0;
  const pending = root.phase === 'stopped' ? [] : [root];
  for (let cell = pending.pop(); cell !== undefined; cell = pending.pop()) {
    handled += cell.runner.handled;
    queued += queuedOf(cell);
    if (cell.hasChildren) for (const child of cell.children.all()) pending.push(child);
  }
  return { sent: counts.sent, handled, deadLettered: deadLetters.total, queued, lost: 0 };
}
