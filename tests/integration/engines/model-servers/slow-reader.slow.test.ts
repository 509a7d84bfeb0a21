import { expect, it, onTestFinished } from 'vitest';

import { startGrid } from '#tests/support/grid.ts';
import { events, json, scriptedHttp } from '#tests/support/scripted-http.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** More than the sockets' buffers and the engine's flow control hold. */
const PIECES = Array.from({ length: 10_000 }, () => ({ choices: [{ text: 'a'.repeat(1_000) }] }));

it('a client that stops reading does not keep its turn in a shared context', async () => {
  const { url, calls } = await scriptedHttp({
    '/v1/models': json({ data: [{ id: 'm', owned_by: 'llamacpp', meta: { n_ctx: 20_000 } }] }),
    '/props': json({ total_slots: 4 }),
    '/tokenize': json({ tokens: [1] }),
    '/v1/completions': (response, call) => {
      const isLong = (call.body as { prompt: string }).prompt === 'long';
      events([...(isLong ? PIECES : []), { choices: [{ text: 'end', finish_reason: 'stop' }] }, '[DONE]'])(response, call);
    },
  });
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  await grid.startAgent('bridge', { more: ['--upstream', `${url}/v1`] });
  await waitUntil('the model is listed', async () => (await grid.client.models()).length === 1);
  const unread = await fetch(`${grid.url}/v1/completions`, {
    method: 'POST',
    headers: { authorization: `Bearer ${grid.adminKey}`, 'content-type': 'application/json' },
    body: JSON.stringify({ model: 'm', prompt: 'long', stream: true }),
  });
  expect(await grid.client.post('/v1/completions', { model: 'm', prompt: 'short' })).toMatchObject({ choices: [{ text: 'end' }] });
  // Each request has reserved the whole context.
  expect(calls.filter(({ path }) => path === '/tokenize')).toHaveLength(2);
  expect(await unread.text()).toContain('[DONE]');
});
