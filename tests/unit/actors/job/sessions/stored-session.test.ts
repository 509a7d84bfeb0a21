import { expect, it } from 'vitest';

import { type CheckpointSource, withCheckpoint } from '#actors/job/attempts/checkpoints.ts';
import { readChangeList } from '#actors/job/sessions/saved-workspace.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';

it('a stored session without a workspace starts again with the file set that it has saved', async () => {
  const objects = memoryObjects();
  const object = objects.keep(fileSetOf({ notes: 'monday\n' }));
  const store = {
    checkpointsOf: async () => [{ object, fence: { epoch: 1, seq: 1 }, at: 1 }],
    attemptReports: async () => [],
    attemptsOf: async () => [],
    votesOf: async () => [],
    recordObjects: async () => {},
  };
  const spec = JobSpec.parse({ version: 1, name: 'lab', run: ['lab'], publish: [8888], shards: { count: 1 } });
  const source = { store, objects, job: { id: 'job', spec }, at: 2 } as unknown as CheckpointSource;
  const command = { process: { session: { idleSeconds: 60 } } } as AttemptSpec;

  const { process } = await withCheckpoint(source, { index: 0, device: 'desk' } as never, command);
  const { start = [], isRestart } = process?.session?.workspace ?? {};
  expect([isRestart, start.slice(1)]).toMatchObject([true, [object]]);
  expect(await readChangeList(source, start[0])).toMatchObject({
    changes: [{ path: 'notes', after: { sha256: sha256Hex(Buffer.from('monday\n')), part: 0 } }],
    parts: [object],
  });
});
