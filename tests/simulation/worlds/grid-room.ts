import type { ToAgent } from '#contract/agent/agent-link.ts';
import { fenceText } from '#contract/primitives.ts';
import type { MemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import type { SimulatedAgent } from '#tests/support/simulated-agent.ts';
import type { SimulatedProgram } from '#tests/support/simulated-attempt.ts';
import type { Trace } from '#tests/support/simulation-trace.ts';

import type { Violations } from './world.ts';

export const SLOTS = 2;
/** Longer than any fault keeps a machine from the grid, and shorter than the suspension after which a shard moves. */
const MAX_IDLE_MS = 90_000;

/** The invariants of making room, from the orders that agents receive and the states of their programs. */
export class RoomPromises {
  readonly #violations: Violations;
  readonly #database: MemoryDatabase;
  readonly #trace: Trace;
  /** The last order for each program that has had one. */
  readonly #orders = new Map<SimulatedProgram, 'suspended' | 'released'>();
  /** The displaced programs, and when each last had a reason to wait. */
  readonly #displaced = new Map<SimulatedProgram, number>();
  readonly #counts = { displacements: 0, releases: 0, resumptions: 0 };

  constructor(violations: Violations, database: MemoryDatabase, trace: Trace) {
    this.#violations = violations;
    this.#database = database;
    this.#trace = trace;
  }

  get isSettled(): boolean {
    return this.#displaced.size === 0;
  }

  received({ id, programs }: SimulatedAgent, message: ToAgent): void {
    if (message.type !== 'displace') return;
    for (const order of ['suspended', 'released'] as const) {
      const fences = message[order].map(fenceText);
      if (order === 'suspended' || fences.length > 0) this.#trace.note(`${id} must have ${order}: ${fences.join() || 'nothing'}`);
      for (const program of programs)
        if (program.isLive && fences.includes(fenceText(program.command.fence))) this.#orders.set(program, order);
    }
  }

  /** Called at each step of a run. */
  check(agents: readonly SimulatedAgent[], now: number): void {
    for (const { id, programs, vitals } of agents) {
      const running = programs.filter(({ state }) => state === 'running').length;
      if (running > SLOTS) this.#violations.add(`${id} runs ${running} attempts in ${SLOTS} slots`);
      for (const program of programs) {
        if (this.#orders.get(program) === 'suspended' || this.#displaced.has(program))
          this.#follow(program, now, running > 0 || vitals.owner === 'present' || this.#isFull(programs));
      }
    }
  }

  /** The broken machine holds back the failures of its finished programs, and their attempts keep the slots. */
  #isFull(programs: readonly SimulatedProgram[]): boolean {
    const isLeased = ({ command }: SimulatedProgram): boolean =>
      this.#database.tables.attempts.get(fenceText(command.fence))?.state === 'leased';
    return programs.filter((program) => program.state === 'finished' && isLeased(program)).length >= SLOTS;
  }

  #follow(program: SimulatedProgram, now: number, hasReason: boolean): void {
    const since = this.#displaced.get(program);
    if (program.state !== 'suspended') {
      if (this.#displaced.delete(program) && program.state !== 'stopped') this.#counts.resumptions += 1;
      return;
    }
    if (since === undefined) this.#counts.displacements += 1;
    if (since === undefined || hasReason) this.#displaced.set(program, now);
    else if (now - since > MAX_IDLE_MS) this.#violations.add(`${fenceText(program.command.fence)} stays displaced on an idle machine`);
  }

  /** Makes the last checks, and returns how often each event occurred. */
  end(): Record<string, number> {
    const { attempts, shards, attemptsOfShard } = this.#database.tables;
    if (!this.isSettled && !this.#violations.any) this.#violations.add(`${this.#displaced.size} attempts are displaced at the end`);
    for (const [{ command, state }, order] of this.#orders) {
      if (order === 'released' && state === 'stopped') this.#counts.releases += 1;
      const attempt = attempts.get(fenceText(command.fence));
      if (attempt === undefined) continue;
      // A simulated program fails only when it has had its whole time.
      const failed = attemptsOfShard
        .get(attempt.shardId)
        ?.filter((one) => one.state === 'failed' && (one !== attempt || state === 'finished'));
      if ((shards.get(attempt.shardId)?.failures ?? 0) > (failed?.length ?? 0))
        this.#violations.add(`${fenceText(command.fence)} made room, and its shard has used a retry: ${attempt.reason}`);
    }
    return this.#counts;
  }
}
