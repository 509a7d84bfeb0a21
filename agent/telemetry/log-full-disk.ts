import { isDiskFull, type Vitals } from '#contract/agent/vitals.ts';
import { cannotWriteText } from '#contract/api/device-status.ts';
import type { Log } from '#runtime/observe/log.ts';

/** Returns a function that passes each reading on, and logs when the disk of `folder` becomes full or has space again. */
export function logFullDisk(folder: string, log: Log): (vitals: Vitals) => Vitals {
  let wasFull = false;
  return (vitals) => {
    const isFull = isDiskFull(vitals);
    const problem =
      vitals.cannotWrite === undefined
        ? 'disk full: this machine takes no jobs until there is space for its state folder'
        : cannotWriteText(vitals.cannotWrite);
    if (isFull && !wasFull) log.warn({ folder }, problem);
    if (wasFull && !isFull) log.info({ folder }, 'the disk has space again: this machine takes jobs');
    wasFull = isFull;
    return vitals;
  };
}
