import type { AnyChildSpec, Strategy, SupervisionOptions } from './actor.ts';
import { backoffMs, type BackoffOptions } from './backoff.ts';
import type { CrashReport } from './crash-report.ts';
import { Delay } from './delay.ts';
import type { Kernel } from './kernel.ts';
import type { Ending, Phase } from './phase.ts';
import { RestartWindow } from './restart-window.ts';

const DEFAULT_INTENSITY = 5;
const DEFAULT_PERIOD_MS = 10_000;
const DEFAULT_BACKOFF: BackoffOptions = { minMs: 50, maxMs: 5_000, jitter: 0.2 };

/** The decision about a failed child. */
export type Verdict = Pick<CrashReport, 'outcome' | 'restartsInPeriod' | 'delayMs'>;

/** A node of the supervision tree: a supervisor's owner or one of its children. `Cell` implements and documents the members. */
export interface Supervised<Cell> {
  readonly path: string;
  readonly spec: AnyChildSpec;
  readonly kernel: Kernel;
  readonly phase: Phase;
  readonly isSupervising: boolean;
  restartsAt: number | null;
  older: Cell | null;
  younger: Cell | null;
  createChild(spec: AnyChildSpec): Cell;
  halt(): Promise<void>;
  stop(ending: Ending): Promise<void>;
  restart(): Promise<void>;
  escalate(error: unknown): void;
}

/** Children that are being restarted: halted in reverse start order, and after a delay started in start order. */
interface RestartPlan<Cell> {
  /** The children that have not been started again yet. */
  readonly members: Set<Cell>;
  cancelled: boolean;
  wake: (() => void) | null;
}

/** The supervisor's own failure, when its children exceed its restart limit. */
export class RestartLimitReached extends Error {
  override readonly name = 'RestartLimitReached';

  constructor(path: string, restarts: number, cause: unknown) {
    super(`${path} gave up: ${restarts} restarts of its children exceed its restart limit`, { cause });
  }
}

/**
 * Supervises the children of one actor, by the rules of OTP's `supervisor`.
 *
 * - A permanent child is restarted whenever it ends, a transient one after a crash, and a temporary one never.
 * - one-for-one restarts the failed child, one-for-all all children, and rest-for-one the failed child and those started after it.
 *   Temporary siblings in the group are stopped and not restarted. The start order never changes.
 * - Each failure that leads to a restart counts once. After more than `intensity` of them within `periodMs`, the owner crashes.
 *
 * Unlike in OTP, a restart waits for a jittered backoff, and a supervisor that gives up counts as crashed, so a transient one is restarted.
 * A failure during a restart creates a new plan, which includes the rest of the old one.
 */
export class Supervisor<Cell extends Supervised<Cell>> {
  readonly #owner: Cell;
  readonly #strategy: Strategy;
  readonly #periodMs: number;
  readonly #backoff: BackoffOptions;
  readonly #window: RestartWindow;
  /** The children form an intrusive linked list, in start order. */
  #first: Cell | null = null;
  #last: Cell | null = null;
  /** The children that have a name. */
  readonly #named = new Map<string, Cell>();
  #serial = 0;
  readonly #streaks = new Map<Cell, { attempt: number; at: number }>();
  readonly #plans = new Set<RestartPlan<Cell>>();

  constructor(owner: Cell) {
    const options: SupervisionOptions = owner.spec.actor.supervise ?? {};
    this.#owner = owner;
    this.#strategy = options.strategy ?? 'one-for-one';
    this.#periodMs = options.periodMs ?? DEFAULT_PERIOD_MS;
    this.#backoff = options.backoff ?? DEFAULT_BACKOFF;
    this.#window = new RestartWindow(options.intensity ?? DEFAULT_INTENSITY, this.#periodMs);
  }

  get isEmpty(): boolean {
    return this.#first === null;
  }

  /** In start order. */
  *all(): Generator<Cell, void> {
    for (let cell = this.#first; cell !== null; cell = cell.younger) yield cell;
  }

  get(id: string): Cell | undefined {
    return this.#named.get(id);
  }

  /** Generates a name for a child without an id. */
  nextName(): string {
    return `$${++this.#serial}`;
  }

  spawn(spec: AnyChildSpec): Cell {
    const { id } = spec;
    if (id === undefined) return this.#append(this.#owner.createChild(spec));
    if (id === '' || id.startsWith('$') || id.includes('/')) throw new Error(`${this.#owner.path} cannot have a child named '${id}'`);
    if (this.#named.has(id)) throw new Error(`${this.#owner.path} has a child named '${id}' already`);
    const cell = this.#append(this.#owner.createChild(spec));
    this.#named.set(id, cell);
    return cell;
  }

  /** Removes a child that has ended permanently. */
  remove(cell: Cell): void {
    if (cell.older === null) this.#first = cell.younger;
    else cell.older.younger = cell.younger;
    if (cell.younger === null) this.#last = cell.older;
    else cell.younger.older = cell.older;
    cell.older = null;
    cell.younger = null;
    if (cell.spec.id !== undefined) this.#named.delete(cell.spec.id);
    if (this.#streaks.size > 0) this.#streaks.delete(cell);
  }

  /** Decides about a child that crashed, or a permanent one that stopped itself. A restart is counted here. */
  judge(cell: Cell, crashed: boolean): Verdict {
    if (!this.#owner.isSupervising || cell.spec.restart === 'temporary' || (cell.spec.restart === 'transient' && !crashed)) {
      return { outcome: 'stop', restartsInPeriod: this.#window.count };
    }
    const now = this.#owner.kernel.host.clock.now();
    if (!this.#window.admits(now)) return { outcome: 'escalate', restartsInPeriod: this.#window.count };
    const delayMs = backoffMs(this.#attempt(cell, now), this.#backoff, () => this.#owner.kernel.host.random());
    return { outcome: 'restart', restartsInPeriod: this.#window.count, delayMs };
  }

  carryOut(cell: Cell, verdict: Verdict, failure: { readonly error: unknown } | undefined): void {
    if (verdict.outcome === 'restart') {
      const plan: RestartPlan<Cell> = { members: this.#takeOver(this.#groupOf(cell)), cancelled: false, wake: null };
      this.#plans.add(plan);
      void this.#restart(plan, cell, verdict.delayMs ?? 0).then(() => this.#plans.delete(plan));
      return;
    }
    void cell.stop(failure === undefined ? { reason: 'stopped' } : { reason: 'crashed', error: failure.error });
    if (verdict.outcome === 'escalate') {
      this.#owner.escalate(new RestartLimitReached(this.#owner.path, verdict.restartsInPeriod, failure?.error));
    }
  }

  /** Stops all children permanently, one at a time, in reverse start order. */
  async stopAll(): Promise<void> {
    for (const plan of this.#plans) cancel(plan);
    for (const cell of [...this.all()].toReversed()) await cell.stop({ reason: 'shutdown' });
  }

  async #restart(plan: RestartPlan<Cell>, failed: Cell, delayMs: number): Promise<void> {
    await failed.halt();
    for (const cell of [...plan.members].toReversed()) {
      if (plan.cancelled) return;
      if (cell.spec.restart === 'temporary') await cell.stop({ reason: 'shutdown' });
      else await cell.halt();
    }
    if (plan.cancelled) return;
    for (const cell of plan.members) if (cell.phase === 'waiting') cell.restartsAt = this.#owner.kernel.host.clock.now() + delayMs;
    await this.#pause(plan, delayMs);
    for (const cell of plan.members) {
      if (plan.cancelled) return;
      if (cell.phase === 'waiting') await cell.restart();
      plan.members.delete(cell);
    }
  }

  /** Cancels the plans that overlap this group, and returns the group with their remaining members, in start order. */
  #takeOver(group: readonly Cell[]): Set<Cell> {
    const members = new Set(group);
    for (const plan of this.#plans) {
      if (![...plan.members].some((member) => members.has(member))) continue;
      cancel(plan);
      this.#plans.delete(plan);
      for (const member of plan.members) members.add(member);
    }
    return members.size === group.length ? members : new Set([...this.all()].filter((child) => members.has(child)));
  }

  #append(cell: Cell): Cell {
    cell.older = this.#last;
    if (this.#last === null) this.#first = cell;
    else this.#last.younger = cell;
    this.#last = cell;
    return cell;
  }

  #pause(plan: RestartPlan<Cell>, ms: number): Promise<void> {
    if (ms <= 0) return Promise.resolve();
    return new Promise((resolve) => {
      const delay = new Delay(this.#owner.kernel.wheel, ms, resolve);
      plan.wake = () => {
        delay.cancel();
        resolve();
      };
    });
  }

  #groupOf(cell: Cell): readonly Cell[] {
    if (this.#strategy === 'one-for-one') return [cell];
    const all = [...this.all()];
    return this.#strategy === 'one-for-all' ? all : all.slice(all.indexOf(cell));
  }

  /** The number of this child's consecutive failures that were less than a period apart. */
  #attempt(cell: Cell, now: number): number {
    const streak = this.#streaks.get(cell);
    const attempt = streak === undefined || now - streak.at > this.#periodMs ? 1 : streak.attempt + 1;
    this.#streaks.set(cell, { attempt, at: now });
    return attempt;
  }
}

function cancel(plan: RestartPlan<unknown>): void {
  plan.cancelled = true;
  plan.wake?.();
}
