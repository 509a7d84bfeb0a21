import { readdirSync } from 'node:fs';

import { ifPossible } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';
import { loadKoffi } from '#runtime/os/koffi.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

/** The CPUs on which a thread may run, as the bits of a number. */
interface Affinity {
  /** 0 if the thread has ended. */
  get(thread: number): bigint;
  set(thread: number, cpus: bigint): void;
}

/** Enough for the 8,192 CPUs that Linux can be built for. */
const MASK_BYTES = 1024;

/** @throws if koffi does not load */
function linuxAffinity(): Affinity {
  const libc = loadKoffi().load(null);
  const get = libc.func('int sched_getaffinity(int, size_t, void *)');
  const set = libc.func('int sched_setaffinity(int, size_t, const void *)');
  return {
    get(thread) {
      const mask = Buffer.alloc(MASK_BYTES);
      return get(thread, MASK_BYTES, mask) === 0 ? BigInt(`0x${mask.reverse().toString('hex')}`) : 0n;
    },
    set: (thread, cpus) => void set(thread, MASK_BYTES, Buffer.from(cpus.toString(16).padStart(2 * MASK_BYTES, '0'), 'hex').reverse()),
  };
}

/** The last `count` of these CPUs. The first ones stay with the user, because they are the fast ones where a processor has two kinds. */
export function lastCpus(cpus: bigint, count: number): bigint {
  let kept = cpus;
  // Each step clears the lowest bit that is set.
  for (let excess = cpus.toString(2).replaceAll('0', '').length - count; excess > 0; excess--) kept &= kept - 1n;
  return kept;
}

function threadsOf(pid: number): number[] {
  return ifPossible(() => readdirSync(`/proc/${pid}/task`).map(Number)) ?? [];
}

/** The threads of all descendants of a process. Orphans in a sandbox go to its first process, so they are among them. */
function threadsBelow(root: number): number[] {
  const processes = new Set([root]);
  const found = [] as number[];
  for (const pid of processes) {
    for (const thread of threadsOf(pid)) {
      if (pid !== root) found.push(thread);
      for (const child of readKernelFile(`/proc/${pid}/task/${thread}/children`).match(/\d+/g) ?? []) processes.add(Number(child));
    }
  }
  return found;
}

/**
 * Keeps all processes that the agent has started on as many CPUs as the machine's limit allows, however many threads they have. Linux only.
 * It polls, because a limit also applies to running programs, and a program can change its own affinity.
 */
export class CoreLimit {
  readonly #root: number;
  readonly #log: Pick<Log, 'warn'>;
  /** Undefined until there is a limit; null if this machine cannot enforce one. */
  #affinity: Affinity | null | undefined = process.platform === 'linux' ? undefined : null;
  /** The CPUs of earlier limits that threads may still have. */
  readonly #appliedMasks = new Set<bigint>();

  /** @param root the agent's process */
  constructor(root: number, log: Pick<Log, 'warn'>) {
    this.#root = root;
    this.#log = log;
  }

  /** @param cores Infinity: no limit */
  apply(cores: number): void {
    const affinity = cores === Infinity && this.#appliedMasks.size === 0 ? null : this.#load();
    if (affinity === null) return;
    const all = affinity.get(this.#root);
    const allowed = lastCpus(all, cores);
    let hasChanged = false;
    for (const thread of threadsBelow(this.#root)) {
      const cpus = affinity.get(thread);
      // A program may choose fewer of the allowed CPUs.
      if (cpus === allowed || ((cpus & ~allowed) === 0n && !this.#appliedMasks.has(cpus))) continue;
      affinity.set(thread, allowed);
      hasChanged = true;
    }
    // A thread that started during a change may have inherited the earlier CPUs.
    if (!hasChanged) this.#appliedMasks.clear();
    if (allowed !== all) this.#appliedMasks.add(allowed);
  }

  #load(): Affinity | null {
    try {
      if (this.#affinity === undefined) this.#affinity = linuxAffinity();
    } catch (error) {
      this.#log.warn({ error }, 'the limit on cores applies only to what jobs reserve');
      this.#affinity = null;
    }
    return this.#affinity;
  }
}
