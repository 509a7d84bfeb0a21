import { expect, it } from 'vitest';

import { startTestGrid } from '#tests/faults/grid-under-test.ts';

it('a coordinator without TLS sends the security headers, and keeps an inference key from jobs', async () => {
  const { url, client } = await startTestGrid();
  const { key } = (await client.post('/api/keys', { name: 'chat', role: 'inference' })) as { key: string };
  const get = (path: string): Promise<Response> => fetch(url + path, { headers: { authorization: `Bearer ${key}` } });
  const [models, jobs] = await Promise.all([get('/v1/models'), get('/api/jobs')]);
  expect([models.status, jobs.status]).toEqual([200, 403]);
  expect(jobs.headers.get('x-content-type-options')).toBe('nosniff');
  expect(jobs.headers.get('content-security-policy')).toContain("default-src 'none'");
  expect(jobs.headers.has('strict-transport-security')).toBe(false);
});
