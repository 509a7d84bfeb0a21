import { ActorTimer, type TimerOwner } from './actor-timer.ts';
import type { AnyChildSpec, ChildSpec, Reply, Settled, Termination, Timer } from './actor.ts';
import { ActorClosed, LinkedCrash } from './errors.ts';
import type { Clock } from './host.ts';
import { IdleWatch, type MessageCounts } from './idle-watch.ts';
import { LATER } from './pending-ask.ts';
import type { Ending } from './phase.ts';
import type { Protocol } from './protocol.ts';
import { ActorRef, type AnyRef, type Ref, type RefTarget } from './ref.ts';
import type { Runner } from './runner.ts';
import { Watch, type Watched } from './watch.ts';

/** The actor of an incarnation, or one that it watches or links to. `Cell` implements and documents the members. */
interface Actor extends RefTarget, Watched, MessageCounts, TimerOwner {
  readonly ref: ActorRef;
  readonly children: { spawn(spec: AnyChildSpec): Actor; get(id: string): Actor | undefined };
  readonly runner: Runner;
  readonly incarnation: Incarnation | null;
  readonly incarnationOrNext: Incarnation | null;
  readonly lastError: unknown;
  stop(ending: Ending): Promise<void>;
  leave(): void;
  stash(): never;
  unstash(): void;
}

/** The resources that are released when an incarnation ends. */
interface Ties {
  readonly timers: Set<ActorTimer>;
  readonly watches: Set<Watch>;
  readonly links: Set<Incarnation>;
  readonly cleanups: Cleanup[];
}

export type Cleanup = () => void | Promise<void>;

const NO_CLEANUPS: readonly Cleanup[] = [];

/**
 * One run of an actor, from `start` to the next crash or stop: the `Context` that its code sees, and the resources that end with it. After
 * its end it does nothing, so leftover code of an old incarnation can neither spawn actors nor receive callbacks.
 */
export class Incarnation {
  /** Returns the state that an examination shows. */
  snapshot: (() => unknown) | null = null;
  readonly #cell: Actor;
  #ties: Ties | null = null;

  constructor(cell: Actor) {
    this.#cell = cell;
  }

  private get isLive(): boolean {
    return this.#cell.incarnation === this;
  }

  private get ties(): Ties {
    return (this.#ties ??= { timers: new Set(), watches: new Set(), links: new Set(), cleanups: [] });
  }

  get self(): AnyRef {
    return this.#cell.ref;
  }

  get path(): string {
    return this.#cell.path;
  }

  get clock(): Clock {
    return this.#cell.kernel.host.clock;
  }

  random(): number {
    return this.#cell.kernel.host.random();
  }

  spawn<P2 extends Protocol, A2>(child: ChildSpec<P2, A2>): Ref<P2> {
    if (!this.isLive) throw new ActorClosed(this.path, 'spawn');
    // The ref was created from the spec's protocol, so the cast is safe.
    return this.#cell.children.spawn(child).ref as Ref<P2>;
  }

  child(id: string): AnyRef | undefined {
    return this.isLive ? this.#cell.children.get(id)?.ref : undefined;
  }

  async stopChild(id: string): Promise<void> {
    if (this.isLive) await this.#cell.children.get(id)?.stop({ reason: 'shutdown' });
  }

  stop(): void {
    if (this.isLive) this.#cell.leave();
  }

  watch(ref: AnyRef, onTerminated: (termination: Termination) => void): () => void {
    if (!this.isLive) return () => undefined;
    const watch: Watch = new Watch(ActorRef.targetOf(ref) as Actor, (termination) => {
      this.#cell.post({
        activity: 'watch',
        run: () => (this.#ties?.watches.delete(watch) === true ? onTerminated(termination) : undefined),
      });
    });
    this.ties.watches.add(watch);
    watch.begin();
    return () => {
      watch.end();
      this.#ties?.watches.delete(watch);
    };
  }

  stash(): never {
    if (!this.isLive) throw new ActorClosed(this.path, 'stash');
    return this.#cell.stash();
  }

  unstash(): void {
    if (this.isLive) this.#cell.unstash();
  }

  answerLater<R>(begin: (reply: Reply<R>) => void): R {
    const ask = this.#cell.runner.current?.ask ?? null;
    if (!this.isLive || ask === null) throw new TypeError(`${this.path}: only the handler of an ask can answer later`);
    begin(ask);
    // The handler only passes this marker on; the ask recognizes it.
    return LATER as R;
  }

  link(ref: AnyRef): () => void {
    if (!this.isLive) return () => undefined;
    const cell = ActorRef.targetOf(ref) as Actor;
    const other = cell.incarnationOrNext;
    if (other === null) {
      this.linkCrashed(cell.path, cell.lastError);
      return () => undefined;
    }
    this.ties.links.add(other);
    other.ties.links.add(this);
    return () => {
      this.#ties?.links.delete(other);
      other.#ties?.links.delete(this);
    };
  }

  whenIdle(ms: number, callback: () => void | Promise<void>): Timer {
    return new IdleWatch(this, this.#cell, ms, callback);
  }

  showState(snapshot: () => unknown): void {
    if (this.isLive) this.snapshot = snapshot;
  }

  after(ms: number, callback: () => void | Promise<void>): Timer {
    return this.arm(new ActorTimer(this.#cell, callback, { ms, repeats: false, forget: (timer) => this.#ties?.timers.delete(timer) }));
  }

  every(periodMs: number, callback: () => void | Promise<void>): Timer {
    const ms = Math.max(periodMs, this.#cell.kernel.host.minPeriodMs ?? -Infinity);
    return this.arm(new ActorTimer(this.#cell, callback, { ms, repeats: true, forget: (timer) => this.#ties?.timers.delete(timer) }));
  }

  pipe<T>(work: Promise<T>, settled: (result: Settled<T>) => void | Promise<void>): void {
    const settle = (result: Settled<T>): void => {
      if (this.isLive) this.#cell.post({ activity: 'pipe', run: () => settled(result) });
    };
    work.then(
      (value) => {
        settle({ ok: true, value });
      },
      (error: unknown) => {
        settle({ ok: false, error });
      },
    );
  }

  onStop(cleanup: Cleanup): () => void {
    if (!this.isLive) throw new ActorClosed(this.path, 'onStop');
    const { cleanups } = this.ties;
    cleanups.push(cleanup);
    return () => {
      const at = cleanups.indexOf(cleanup);
      if (at >= 0) cleanups.splice(at, 1);
    };
  }

  /** Called by the cell when it has released this incarnation. No callback runs afterwards. */
  end(): void {
    this.snapshot = null;
    if (this.#ties === null) return;
    for (const timer of this.#ties.timers) timer.cancel();
    for (const watch of this.#ties.watches) watch.end();
    this.#ties.watches.clear();
    for (const other of this.#ties.links) other.#ties?.links.delete(this);
    this.#ties.links.clear();
  }

  /** For the cell: the linked incarnations. */
  get linked(): readonly Incarnation[] {
    return this.#ties === null ? [] : [...this.#ties.links];
  }

  /** Called by the cell when a linked actor has crashed. This one crashes in its next turn. */
  linkCrashed(path: string, cause: unknown): void {
    if (!this.isLive) return;
    this.#cell.post({
      activity: 'link',
      run: () => {
        throw new LinkedCrash(path, cause);
      },
    });
  }

  /** For the cell: the cleanups, in the order in which they run. */
  get cleanups(): readonly Cleanup[] {
    return this.#ties?.cleanups.toReversed() ?? NO_CLEANUPS;
  }

  private arm(timer: ActorTimer): Timer {
    if (this.isLive) {
      this.ties.timers.add(timer);
      timer.arm();
    }
    return timer;
  }
}
