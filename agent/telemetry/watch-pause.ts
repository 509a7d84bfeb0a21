import type { Pause, Vitals } from '#contract/agent/vitals.ts';
import type { Host } from '#runtime/actor/host.ts';

import { readAgain } from './watch-vitals.ts';

/** Whoever pauses his machine has it back within a second. */
const LOOK_MS = 500;

/** Tells a machine's vitals until what it answers is called. */
type Watch = (heard: (vitals: Vitals) => void) => () => void;

export interface PauseOptions {
  /** What the sensors said last, and whether the machine was paused then. */
  readonly sensed: Vitals;
  readonly paused: Pause | null;
  /** What the sensors say from then on. */
  readonly sensors: Watch;
  /** Never rejects. */
  readonly read: () => Promise<Pause | null>;
}

/** Adds to what the sensors say whether the owner has paused the machine, and tells it as soon as he has. */
export function watchPause(host: Pick<Host, 'scheduler'>, { sensors, read, ...last }: PauseOptions): Watch {
  return (heard) => {
    let { sensed, paused } = last;
    const tell = (): void => heard(pausedBy(sensed, paused));
    const endSensors = sensors((vitals) => {
      sensed = vitals;
      tell();
    });
    const endLooking = readAgain(host, LOOK_MS, read, (now) => {
      if (now?.until === paused?.until) return;
      paused = now;
      tell();
    });
    return () => {
      endSensors();
      endLooking();
    };
  };
}

/** A paused machine is in use, whoever sits there. */
export function pausedBy(vitals: Vitals, pause: Pause | null): Vitals {
  return pause === null ? vitals : { ...vitals, owner: 'present', paused: pause };
}
