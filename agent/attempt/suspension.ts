import type { RunningProcess } from '#agent/drivers/driver.ts';
import type { Timer } from '#runtime/actor/actor.ts';

/** Pauses an attempt's process when the attempt is suspended, also a process that starts later. */
export class Suspension {
  #process: RunningProcess | null = null;
  /** Set while the attempt is suspended, or about to be. */
  #timer: Timer | null = null;

  started(process: RunningProcess): void {
    this.#process = process;
    this.pauseIfSuspended();
  }

  /** @param later starts the timer after which the process is paused */
  suspend(later: (pause: () => void) => Timer): void {
    this.#timer = later(() => this.#process?.pause());
  }

  pauseIfSuspended(): void {
    if (this.#timer !== null) this.#process?.pause();
  }

  resume(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#process?.resume();
  }
}
