import { type ChildProcess, spawn } from 'node:child_process';

import OpenAI from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { freePort } from '#agent/inference/llama-server/free-port.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { hubModel, SMOL } from '#tests/support/hub-models.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { REQUESTS, STORY } from '#tests/support/request-cases.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

describe.skipIf(LLAMA_SERVER === undefined)('a llama-server that starts after its agent', () => {
  let grid: Grid;
  let server: ChildProcess;
  let clients: OpenAI[];
  beforeAll(async () => {
    grid = await startGrid();
    const port = await freePort();
    const upstream = `http://127.0.0.1:${port}/v1`;
    await grid.startAgent('gpu', { more: ['--upstream', upstream] });
    const options = `--port ${port} --alias smol -t 1 -np 1 -c 1024 --no-cache-prompt --seed 7 --temp 1.3 --top-k 9 --repeat-penalty 1.1 -n 24`;
    server = spawn(LLAMA_SERVER ?? '', ['-m', await hubModel(SMOL, 'Q8_0'), ...options.split(' ')], { stdio: 'ignore' });
    await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
    clients = [upstream, `${grid.url}/v1`].map((baseURL) => new OpenAI({ baseURL, apiKey: grid.adminKey }));
  }, 600_000);
  afterAll(async () => {
    server.kill('SIGKILL');
    await grid.end();
  });

  it('gives a text completion without max_tokens the server’s own limit', async () => {
    const request = { model: 'smol', prompt: 'Once upon a time', temperature: 0 };
    const [direct, relayed] = await Promise.all(clients.map((client) => client.completions.create(request)));
    expect(relayed?.usage?.completion_tokens).toBe(24);
    expect(relayed?.choices[0]?.text).toBe(direct?.choices[0]?.text);
  });

  it.each(Object.entries(REQUESTS))('replies alike directly and through the grid, with %s', async (_name, fields) => {
    const replies = clients.map(async (client) => {
      const { choices, usage } = await client.chat.completions.create({ model: 'smol', messages: [STORY], max_tokens: 16, ...fields });
      const [choice] = choices;
      const logprobs = choice?.logprobs?.content?.map(({ token, logprob, top_logprobs }) => [
        token,
        logprob.toFixed(3),
        top_logprobs.length,
      ]);
      // The grid sends its own grammar for a schema, which allows less white space than the server's.
      if ('response_format' in fields)
        return { text: JSON.stringify(JSON.parse(choice?.message.content ?? '')), end: choice?.finish_reason };
      return { text: choice?.message.content, end: choice?.finish_reason, logprobs, tokens: usage?.total_tokens };
    });
    const [direct, relayed] = await Promise.all(replies);
    expect(direct?.text).toBeTruthy();
    expect(relayed).toEqual(direct);
  });
});
