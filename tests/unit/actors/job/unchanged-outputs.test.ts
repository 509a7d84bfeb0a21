import { expect, it } from 'vitest';

import { unchangedOutputWarning } from '#actors/job/advice/unchanged-outputs.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { equalTimesWarning } from '#contract/jobs/stale-outputs.ts';
import { encodeListing } from '#runtime/files/file-set.ts';
import type { JobRow } from '#store/rows.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { sha256Of } from '#tests/support/packed-jobs.ts';
import { valueOf } from '#tests/support/thresholds/table.ts';

const CHECKED = valueOf('actors/job/advice/unchanged-outputs.ts', 'MAX_CHECKED_SHARDS');

it.each([
  [CHECKED, 'make', `shard ${CHECKED - 1}: the declared output "report" came back unchanged`],
  [CHECKED + 1, './build', `Only the first ${CHECKED} shards were checked`],
  [CHECKED + 1, 'make', 'make takes any uploaded target for up to date'],
])('a stale target of make in the last of %i shards causes a warning: %s', async (count, program, warning) => {
  const objects = memoryObjects();
  function reportOf(text: string) {
    const listing = encodeListing([{ type: 'file', path: 'report', size: text.length, sha256: sha256Of(text), executable: false }]);
    return objects.put(Buffer.concat([listing, Buffer.from(text)]));
  }
  const [old, fresh] = [await reportOf('old'), await reportOf('new')];
  const spec = JobSpec.parse({ version: 1, name: 'a', run: [program], shards: { count }, bundles: [{ object: old }], outputs: ['report'] });
  const shards = Array.from({ length: count }, (_, index) => ({ index, output: index === count - 1 ? old : fresh }));
  const store = {
    shardsOf: async (_: string, { from, to }: { from: number; to: number }) => shards.slice(from, to),
    votesOf: async () => [],
  };
  const exact = await unchangedOutputWarning({ store: store as never, objects }, { id: 'job', spec } as JobRow);
  expect(exact ?? equalTimesWarning(spec)).toContain(warning);
});

it.each([
  ['make', expect.stringContaining('so make takes any uploaded target for up to date')],
  ['python3 serve.py', null],
])('warns of received files without times only if %s is a build tool', (run, warning) => {
  expect(equalTimesWarning({ run, shards: { count: 1 }, received: { sources: [] } } as unknown as JobSpec)).toEqual(warning);
});
