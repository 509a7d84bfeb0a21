import type { WorkerSeat } from '#agent/drivers/driver.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { MAX_WORKER_IDLE_SECONDS } from '#contract/jobs/worker.ts';
import { MIB } from '#contract/primitives.ts';

import { isWithin, type Reserved, reservedBy } from './within-limits.ts';

export interface WorkerSeatsOptions {
  /** What the machine offers now. */
  readonly capacity: () => Reserved & { readonly slots: number };
  /** The machine's free memory; 0 if unknown. */
  readonly freeBytes: () => number;
  /** Whether the machine may keep an idle worker of this attempt's job now. */
  readonly mayKeep: (command: AttemptSpec) => boolean;
  readonly isDisplaced?: (command: AttemptSpec) => boolean;
  readonly after: (ms: number, run: () => void) => { cancel(): void };
}

export interface Readings {
  /** 0 if unknown. */
  readonly memoryFreeBytes: number;
  readonly gpuUsedBytes: (number | null)[];
}

/** One running attempt's share of the machine, with the worker process that it reuses, if any. */
export interface Seat extends WorkerSeat {
  /** Resolves when the workers that gave way to the attempt have ended. Undefined if there are none. */
  readonly vacated: Promise<unknown> | undefined;
  /** The attempt has ended. Its worker is kept or closed. */
  leave(): void;
}

interface Occupant extends WorkerSeat {
  readonly command: AttemptSpec;
  /** The worker ends with its current shard. */
  isRetired: boolean;
}

/** The job or the group of jobs whose attempts share a worker. */
export const workerOwnerOf = ({ job, process }: AttemptSpec): string => process?.worker?.group ?? job;

const holdsState = ({ command }: Occupant): boolean => command.process?.worker?.idleSeconds === MAX_WORKER_IDLE_SECONDS;

const gpusOf = ({ gpus = [] }: AttemptSpec): number[] => gpus.map(({ index }) => index);

/**
 * Keeps the persistent workers of this machine between their shards (decision 0076). Placement counts an idle worker's resources as free,
 * and this class makes that true: before an attempt starts, idle workers end until the others and the running attempts fit the machine.
 */
export class WorkerSeats {
  readonly #options: WorkerSeatsOptions;
  readonly #running = new Set<Occupant>();
  /** The idle workers, the longest idle first, with the timers that end them. */
  readonly #idle = new Map<Occupant, { cancel(): void }>();
  readonly #closing = new Set<Promise<void>>();

  constructor(options: WorkerSeatsOptions) {
    this.#options = options;
  }

  /** The readings of the machine as they would be without the idle workers. Their use of a GPU is taken to be what they reserved. */
  withoutIdle(readings: Readings): Readings {
    if (this.#idle.size === 0) return readings;
    let { memoryFreeBytes } = readings;
    const gpuUsedBytes = [...readings.gpuUsedBytes];
    for (const { worker, command } of this.#idle.keys()) {
      if (memoryFreeBytes > 0) memoryFreeBytes += worker?.memoryBytes ?? 0;
      for (const { index, memoryMiB } of command.gpus ?? []) {
        const used = gpuUsedBytes[index];
        if (typeof used === 'number') gpuUsedBytes[index] = Math.max(0, used - memoryMiB * MIB);
      }
    }
    return { memoryFreeBytes, gpuUsedBytes };
  }

  /** Call it for every attempt, just before it runs. */
  take(command: AttemptSpec): Seat {
    const isReusable = ({ command: last }: Occupant): boolean =>
      workerOwnerOf(last) === workerOwnerOf(command) &&
      last.limits.memoryMiB === command.limits.memoryMiB &&
      gpusOf(last).join() === gpusOf(command).join();
    // The worker that was used last has the warmest caches, and surplus ones reach their idle time.
    const warm = [...this.#idle.keys()].findLast(isReusable);
    if (warm !== undefined) this.#removeFromIdle(warm);
    const occupant = { command, worker: warm?.worker ?? null, isRetired: false };
    this.#running.add(occupant);
    if (warm === undefined && this.#idle.size > 0) this.#makeRoom(command);
    const vacated = warm === undefined && this.#closing.size > 0 ? Promise.all(this.#closing) : undefined;
    return Object.assign(occupant, { vacated, leave: () => this.#leave(occupant) });
  }

  /** Ends the idle workers that the machine may no longer keep. */
  review(): void {
    for (const occupant of this.#idle.keys()) if (!this.#options.mayKeep(occupant.command)) this.#close(occupant);
    this.#closeExcessIdle();
  }

  /** Ends the idle workers whose last attempt is `chosen`, and the busy ones after their shard. */
  end(chosen: (command: AttemptSpec) => boolean = () => true): void {
    for (const occupant of this.#running) occupant.isRetired ||= chosen(occupant.command);
    for (const occupant of this.#idle.keys()) if (chosen(occupant.command)) this.#close(occupant);
  }

  /** Ends the idle workers, and resolves when their memory is free. */
  async endIdle(): Promise<void> {
    for (const occupant of this.#idle.keys()) this.#close(occupant);
    await Promise.all(this.#closing);
  }

  #makeRoom(command: AttemptSpec): void {
    for (const occupant of this.#idle.keys()) {
      const sharesGpu = gpusOf(occupant.command).some((index) => gpusOf(command).includes(index));
      if (sharesGpu) this.#close(occupant);
    }
    // Other programs may use the memory that the reservations leave.
    let freeBytes = this.#options.freeBytes() || Infinity;
    for (const occupant of this.#inOrderOfLeaving()) {
      if (freeBytes >= reservedBy([command]).memoryMiB * MIB) break;
      freeBytes += occupant.worker?.memoryBytes ?? 0;
      this.#close(occupant);
    }
    this.#closeExcessIdle();
  }

  #inOrderOfLeaving(): Occupant[] {
    return [...this.#idle.keys()].sort((a, b) => Number(holdsState(a)) - Number(holdsState(b)));
  }

  #closeExcessIdle(): void {
    for (const occupant of this.#inOrderOfLeaving()) {
      const capacity = this.#options.capacity();
      const running = [...this.#running].filter(({ command }) => this.#options.isDisplaced?.(command) !== true);
      const idle = [...this.#idle.keys()];
      const hasMemory = reservedBy([...running, ...idle].map(({ command }) => command)).memoryMiB <= capacity.memoryMiB;
      const commands = [...running, ...idle.filter((each) => !holdsState(each))].map(({ command }) => command);
      const inSlots = commands.filter(({ servesModel, process }) => (servesModel ?? process?.build) === undefined);
      if (hasMemory && (holdsState(occupant) || (inSlots.length <= capacity.slots && isWithin(commands, capacity)))) return;
      this.#close(occupant);
    }
  }

  #leave(occupant: Occupant): void {
    const { command, worker, isRetired } = occupant;
    this.#running.delete(occupant);
    if (worker === null) return;
    if (isRetired || !worker.isIdle || !this.#options.mayKeep(command)) return this.#close(occupant);
    const idleMs = (command.process?.worker?.idleSeconds ?? 0) * 1_000;
    this.#idle.set(
      occupant,
      this.#options.after(idleMs, () => this.#close(occupant)),
    );
  }

  #removeFromIdle(occupant: Occupant): void {
    this.#idle.get(occupant)?.cancel();
    this.#idle.delete(occupant);
  }

  #close(occupant: Occupant): void {
    this.#removeFromIdle(occupant);
    const closing = occupant.worker?.close().finally(() => closing && this.#closing.delete(closing));
    if (closing !== undefined) this.#closing.add(closing);
  }
}
