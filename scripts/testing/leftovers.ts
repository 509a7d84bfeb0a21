import { globSync, readFileSync } from 'node:fs';

import { ifPossible } from '#runtime/errors.ts';

/**
 * Asks the processes to end that have inherited this variable, whose value only one run has. An interrupted test file does not stop its
 * grids. It needs /proc, and does nothing elsewhere.
 */
export function endLeftovers(name: string, value: string): void {
  for (const file of globSync('/proc/[0-9]*/environ')) {
    const variables = ifPossible(() => readFileSync(file, 'utf8').split('\0'));
    if (variables?.includes(`${name}=${value}`) === true) ifPossible(() => process.kill(Number(file.split('/')[2])));
  }
}
