import { expect, it } from 'vitest';

import { withChanges } from '#actors/job/retry/retry-spec.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

it('does not replace a table that was made from the outputs of sources', () => {
  const tableOf = (byte: string) => ({ object: { sha256: byte.repeat(32), size: 1 }, count: 3, columns: [], packs: [] });
  const spec = JobSpec.parse({ version: 1, name: 'test', run: 'work', shards: { table: tableOf('aa') } });
  const [received, table] = [{ sources: [], bundles: [] }, tableOf('bb')];
  expect(withChanges({ ...spec, received }, { table }).shards).toEqual({ table });
  const matched = { ...spec, received: { ...received, each: ['parts/*'] } };
  expect(() => withChanges(matched, { table })).toThrow(expect.objectContaining({ code: 'BAD_SPEC', path: 'table' }));
  expect(withChanges(matched, {})).toEqual(matched);
});
