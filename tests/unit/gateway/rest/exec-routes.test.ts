import Fastify from 'fastify';
import { expect, it, onTestFinished } from 'vitest';

import { withoutPrivateJobs } from '#actors/job/hide-private-jobs.ts';
import { privateJobId } from '#contract/jobs/private-job.ts';
import { execRoutes } from '#gateway/rest/exec-routes.ts';
import { adminRouter } from '#tests/unit/gateway/admin-router.ts';

const JOB = '11111111-1111-4111-8111-111111111111';

it.each([
  ['a build', JOB, { build: {} }, /supports only commands/],
  ['a deployment', JOB, { deployment: {} }, /supports only commands/],
  ['a transcription', privateJobId(JOB), {}, /^no job /],
  ['a command only because it is not running', JOB, {}, /is not running/],
])('refuses an admin’s exec in %s', async (_, id, fields, message) => {
  const app = Fastify();
  onTestFinished(() => app.close());
  const job = { id, tenant: 'lab', finishedAt: null, spec: { kind: 'process', ...fields } };
  execRoutes(adminRouter(app), {
    jobs: withoutPrivateJobs({ snapshot: async () => ({ states: [] }) } as never),
    services: { store: { findJob: async () => job, tenantPolicies: async () => new Map() } },
  } as never);
  const response = await app.inject({ method: 'POST', url: `/api/jobs/${id}/exec`, headers: { authorization: 'Bearer key' } });
  expect(response.json<{ message: string }>().message).toMatch(message);
});
