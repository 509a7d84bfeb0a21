import type { ProcessTree } from '#agent/sandbox/process-tree.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { MIB } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';

import type { MemoryGrowth } from '../driver.ts';
import { oneLine } from '../one-line.ts';

/** A session that has grown by less than this has not caused the shortage. It waits for `GRACE_MS`, so that the cause ends first. */
const STEADY_BYTES = 4 * MIB;
const GRACE_MS = 10_000;
/** A program that fails this soon after it lost a process has failed for lack of memory. */
const CONSEQUENCE_MS = 3_000;

interface GuardedSession {
  readonly tree: Pick<ProcessTree, 'killLargest' | 'oomKills'>;
  /** The session may always use this much. */
  readonly memoryMiB: number;
  readonly growth: MemoryGrowth | undefined;
  readonly isServer?: boolean;
  readonly warn: (text: string) => void;
}

/** Keeps a session within its memory by killing its largest process, so that a server survives its cells. */
export class MemoryGuard {
  /** The limit at the last sample. */
  limitBytes: number;
  readonly #clock: Pick<Clock, 'now'>;
  readonly #session: GuardedSession;
  #lastWithinLimit = { at: 0, bytes: 0 };
  #lastKill: { readonly at: number; readonly limitMiB: number } | undefined;
  #oomKills: number;

  constructor(clock: Pick<Clock, 'now'>, session: GuardedSession) {
    this.#clock = clock;
    this.#session = session;
    this.#oomKills = session.tree.oomKills?.() ?? 0;
    this.limitBytes = session.memoryMiB * MIB;
  }

  /** Takes a sample that is exact if it is above `limitBytes`. */
  sampled(bytes: number): void {
    const { tree, memoryMiB, growth } = this.#session;
    const at = this.#clock.now();
    const isExact = bytes > this.limitBytes;
    this.#reportOomKills();
    this.limitBytes = Math.max(memoryMiB * MIB, growth?.availableBytes(bytes) ?? 0);
    if (bytes <= this.limitBytes) this.#lastWithinLimit = { at, bytes };
    else if (isExact && (bytes > this.#lastWithinLimit.bytes + STEADY_BYTES || at >= this.#lastWithinLimit.at + GRACE_MS)) {
      const name = tree.killLargest?.();
      if (name !== undefined) this.#report(`its largest process (${oneLine(name)})`);
    }
    // The earlier sample may have counted shared pages several times.
    this.#lastWithinLimit.bytes = Math.min(this.#lastWithinLimit.bytes, bytes);
  }

  /** Call this when the program has ended. Returns the limit at which it has just lost a process, if it has. */
  justExceededMiB(): number | undefined {
    this.#reportOomKills();
    return this.#lastKill && this.#clock.now() - this.#lastKill.at < CONSEQUENCE_MS ? this.#lastKill.limitMiB : undefined;
  }

  /** Under a cgroup, the kernel may act between two samples. */
  #reportOomKills(): void {
    const before = this.#oomKills;
    this.#oomKills = this.#session.tree.oomKills?.() ?? 0;
    if (this.#oomKills > before) this.#report('its largest process');
  }

  #report(victim: string): void {
    const { growth, warn, isServer } = this.#session;
    const noun = isServer === true ? 'server' : 'session';
    const limitMiB = Math.floor(this.limitBytes / MIB);
    const limit = growth
      ? `the ${sizeText(limitMiB * MIB)} of memory that its machine could give`
      : `its memory limit of ${sizeText(limitMiB * MIB)}`;
    this.#lastKill = { at: this.#clock.now(), limitMiB };
    warn(`warning: the ${noun} needed more than ${limit}, so ${victim} was killed. A new ${noun} can reserve more with --memory`);
  }
}
