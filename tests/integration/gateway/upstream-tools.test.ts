import type { ServerResponse } from 'node:http';

import { expect, it } from 'vitest';

import { asEvents, json } from '#tests/support/scripted-http.ts';

import { answers, MODEL, startScene } from './failover-scene.ts';

it('tools are unverified until probes have confirmed them, which does not end the running request', async () => {
  const { grid, joinUpstream } = await startScene([answers]);
  const first = Promise.withResolvers<ServerResponse>();
  const end = asEvents([{ choices: [{ delta: {}, finish_reason: 'stop' }] }, '[DONE]']);
  let streams = 0;
  await joinUpstream((response, call) => {
    if ((call.body as { stream?: true }).stream !== true)
      return json({ usage: { prompt_tokens: JSON.stringify(call.body).length } })(response, call);
    response.writeHead(200, { 'content-type': 'text/event-stream' }).write(asEvents([{ choices: [{ delta: { content: 'ok' } }] }]));
    return streams++ === 0 ? first.resolve(response) : void response.end(end);
  });
  async function ask(): Promise<[status: number, ignored: string | null]> {
    const tools = [{ type: 'function', function: { name: 'f' } }];
    const response = await fetch(`${grid.url}/v1/chat/completions`, {
      method: 'POST',
      headers: { authorization: `Bearer ${grid.key}`, 'content-type': 'application/json' },
      body: JSON.stringify({ model: MODEL, messages: [{ role: 'user', content: 'Go.' }], tools }),
    });
    await response.text();
    return [response.status, response.headers.get('x-corpgrid-ignored')];
  }

  const running = ask();
  const held = await grid.host.hurry(first.promise, 60_000);
  await expect.poll(() => grid.host.hurry(ask(), 60_000), { timeout: 20_000 }).toEqual([200, 'unverified=argument_whitespace']);
  held.end(end);
  expect(await grid.host.hurry(running, 60_000)).toEqual([200, 'unverified=tools, unverified=argument_whitespace']);
});
