import type { PreviousOwner } from '#contract/api/person.ts';

import { note, onOneLine } from './print.ts';

/** Warns if what a command has replaced or deleted was a colleague's. */
export function notePreviousOwner(what: string, { previousOwner }: PreviousOwner, advice = ''): void {
  if (previousOwner !== undefined) note(onOneLine(`warning: ${what} belonged to ${previousOwner}${advice}`));
}
