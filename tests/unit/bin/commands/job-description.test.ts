import { expect, it } from 'vitest';

import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';

const problem = (code: string, message: string, status: number): Reply => json({ code, message }, status);

it('shows a job whose description cannot be read', async () => {
  const job = { id: '0198c0de-0000-7000-8000-000000000001', state: 'running' };
  const { url } = await scriptedHttp({
    [`/api/jobs/${job.id}`]: json(job),
    [`/api/jobs/${job.id}/description`]: problem('INTERNAL', 'the object store does not answer', 500),
  });
  const { code, stdout, stderr } = await runCorpgrid(['jobs', job.id, '--json'], { CORPGRID_URL: url, CORPGRID_KEY: 'cg_test' });
  expect([code, JSON.parse(stdout)]).toEqual([0, job]);
  expect(stderr).toContain('cannot be shown: the object store does not answer');
});
