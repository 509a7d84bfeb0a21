import { realpathSync } from 'node:fs';
import path from 'node:path';

import { type Capture, OUTER_OUTPUTS } from '#contract/environments/capture.ts';
import { isOuterPattern } from '#contract/jobs/process-fields.ts';
import { ifPossible } from '#runtime/errors.ts';
import { escapeGlob, literalOf } from '#runtime/files/glob.ts';

import { pathBelow } from '../pack/find-inputs.ts';

/** An output pattern of a captured job as the grid takes it. One for files outside the working directory starts with `OUTER_OUTPUTS`. */
export function outputPatternOf(given: string, { workdir, home }: Capture): string {
  const pattern = given.replace(/^~(?=\/)/, () => escapeGlob(home));
  const names = path.resolve(escapeGlob(workdir), pattern).split('/');
  // A shard writes to where the links of its existing folders lead.
  for (let count = names.length - 1; count > 1; count--) {
    const folder = literalOf(names.slice(0, count).join('/'));
    const real = folder === null ? undefined : ifPossible(() => realpathSync(`/${folder}`));
    if (real === undefined) continue;
    names.splice(0, count, escapeGlob(real));
    break;
  }
  const absolute = path.normalize(names.join('/'));
  const inside = pathBelow(escapeGlob(workdir), absolute);
  return inside === null ? OUTER_OUTPUTS + absolute : isOuterPattern(pattern) ? inside || '.' : pattern;
}
