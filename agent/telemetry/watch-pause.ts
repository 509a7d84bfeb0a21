import type { Pause, Vitals } from '#contract/agent/vitals.ts';

import { poll, type PollHost } from './watch-vitals.ts';

/** A user who pauses the machine gets it back within a second. */
const POLL_MS = 500;

/** Reports a machine's telemetry until the returned function is called. */
type Watch = (receive: (vitals: Vitals) => void) => () => void;

export interface PauseOptions {
  /** The last sensor reading, and whether the machine was paused then. */
  readonly sensed: Vitals;
  readonly paused: Pause | null;
  /** The source of further sensor readings. */
  readonly sensors: Watch;
  /** Never rejects. */
  readonly read: () => Promise<Pause | null>;
}

/** Adds the user's pause to the sensor readings, and reports a change of it at once. */
export function watchPause(host: PollHost, { sensors, read, ...last }: PauseOptions): Watch {
  return (receive) => {
    let { sensed, paused } = last;
    const report = (): void => receive(pausedBy(sensed, paused));
    const endSensors = sensors((vitals) => {
      sensed = vitals;
      report();
    });
    const endPolling = poll(host, POLL_MS, read, (now) => {
      if (now?.until === paused?.until) return;
      paused = now;
      report();
    });
    return () => {
      endSensors();
      endPolling();
    };
  };
}

/** A paused machine counts as in use, whether or not someone is present. */
export function pausedBy(vitals: Vitals, pause: Pause | null): Vitals {
  return pause === null ? vitals : { ...vitals, owner: 'present', paused: pause };
}
