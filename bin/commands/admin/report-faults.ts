import { EXIT, print } from '#bin/terminal/print.ts';
import type { ObjectFaults } from '#contract/api/upkeep/object-faults.ts';

const MAX_USERS_SHOWN = 5;

export function hasFaults({ damaged, missing }: ObjectFaults): boolean {
  return damaged.length + missing.length > 0;
}

/** Makes the command fail if there are damaged or missing objects. */
export function failOnFaults(faults: ObjectFaults): void {
  if (hasFaults(faults)) process.exitCode = EXIT.failed;
}

/** Prints one line per damaged or missing object. */
export function printFaults(faults: ObjectFaults): void {
  for (const kind of ['damaged', 'missing'] as const) {
    for (const { sha256, usedBy } of faults[kind]) {
      const more = usedBy.length > MAX_USERS_SHOWN ? ` and ${usedBy.length - MAX_USERS_SHOWN} more` : '';
      print(`${kind} object ${sha256}${usedBy.length === 0 ? '' : `, used by ${usedBy.slice(0, MAX_USERS_SHOWN).join(', ')}${more}`}`);
    }
  }
}
