import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { echoUpstream } from '#tests/support/echo-upstream.ts';
import { events, json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid } from './grid-under-test.ts';

const COMMAND = ['batches', 'run', '--model', 'echo', '--csv', 'in.csv', '--prompt', '{Text}', '--table', 'out.csv', '--json'];
const tableOf = (rows: number): string => `Text\n${Array.from({ length: rows }, (_, n) => `row ${n}\n`).join('')}`;

/** Two upstreams that show the same model and answer differently. The first has the larger context, and holds the rows from `heldFrom` on. */
async function twoServers(heldFrom = Infinity) {
  const first = await echoUpstream((prompt) => Number(prompt.slice(4)) >= heldFrom);
  const second = await echoUpstream(() => false);
  first.card.max_model_len *= 2;
  first.reply = () => 'first';
  second.reply = () => 'second';
  const grid = await startTestGrid();
  const [agent] = await Promise.all([first, second].map(({ url }, at) => grid.startAgent(`pc${at}`, { more: ['--upstream', url] })));
  await waitUntil('both machines offer the model', async () => (await grid.client.models())[0]?.replicas.length === 2);
  const { corpgrid, folder } = await userFolder(grid, { 'in.csv': tableOf(60) });
  async function authors(): Promise<Record<string, number>> {
    const rows = (await readFile(path.join(folder, 'out.csv'), 'utf8')).trim().split('\n').slice(1);
    return Object.fromEntries(
      Array.from(
        Map.groupBy(rows, (row) => row.split(',')[1]),
        ([name, { length }]) => [name, length],
      ),
    );
  }
  const answered = (count: number) =>
    waitUntil('the first rows are answered', async () => (await grid.client.batches(1)).data[0]?.request_counts.completed >= count);
  return { grid, agent, first, corpgrid, folder, authors, answered };
}

it('upstreams that differ without a sign give no mixed table, also when rows are added after the first has gone', async () => {
  const { agent, corpgrid, folder, authors } = await twoServers();
  expect(await corpgrid(...COMMAND)).toMatchObject({ code: 0 });
  expect(await authors()).toEqual({ first: 60 });
  await writeFile(path.join(folder, 'in.csv'), tableOf(120));
  expect(JSON.parse((await corpgrid(...COMMAND, '--same-weights')).stdout)).toMatchObject({ reused: 60, sent: 60 });
  expect(await authors()).toEqual({ first: 120 });
  await agent.kill();
  await writeFile(path.join(folder, 'in.csv'), tableOf(121));
  expect(JSON.parse((await corpgrid(...COMMAND, '--same-weights')).stdout)).toMatchObject({ reused: 0, sent: 121, failed: 0 });
  expect(await authors()).toEqual({ second: 121 });
});

it('a row whose answer is cut by the context moves the table to the larger server', async () => {
  const serverOf = (context: number) =>
    scriptedHttp({
      '/v1/models': json({ data: [{ id: 'echo', owned_by: 'vllm', max_model_len: context }] }),
      '/v1/chat/completions'(response, call) {
        const isCut = context === 256 && JSON.stringify(call.body).includes('row 1');
        const choices = [{ delta: { content: `of ${context}` }, finish_reason: isCut ? 'length' : 'stop' }];
        const usage = { prompt_tokens: isCut ? 255 : 9, completion_tokens: 1 };
        events([{ choices, usage }, '[DONE]'])(response, call);
      },
    });
  const grid = await startTestGrid();
  const { corpgrid, folder } = await userFolder(grid, {});
  for (const [at, context] of [256, 512].entries()) {
    await grid.startAgent(`pc${at}`, { more: ['--upstream', `${(await serverOf(context)).url}/v1`] });
    await waitUntil('the machine offers the model', async () => (await grid.client.models())[0]?.replicas.length === at + 1);
    await writeFile(path.join(folder, 'in.csv'), tableOf(at + 1));
    expect(await corpgrid(...COMMAND, '--same-weights')).toMatchObject({ code: 0 });
  }
  expect(await readFile(path.join(folder, 'out.csv'), 'utf8')).toBe('Text,answer,error\nrow 0,of 512,\nrow 1,of 512,\n');
});

it('--all-servers uses each upstream', async () => {
  const { first, corpgrid, authors, answered } = await twoServers(0);
  const run = corpgrid(...COMMAND, '--all-servers');
  await answered(1);
  first.release();
  expect(await run).toMatchObject({ code: 0 });
  expect(await authors()).toHaveProperty('second');
  expect(Object.values(await authors()).reduce((sum, rows) => sum + rows)).toBe(60);
});

it.each(['machine', 'server'])('another upstream answers all rows if the first %s and the coordinator are killed', async (victim) => {
  const { grid, agent, first, corpgrid, authors, answered } = await twoServers(20);
  const run = corpgrid(...COMMAND);
  await answered(20);
  await Promise.all([victim === 'machine' ? agent.kill() : first.close(), grid.coordinator.kill()]);
  await grid.restartCoordinator();
  expect(await run).toMatchObject({ code: 0 });
  expect(await authors()).toEqual({ second: 60 });
  expect(JSON.parse((await corpgrid(...COMMAND, '--same-weights')).stdout)).toMatchObject({ reused: 60, sent: 0 });
  expect(await authors()).toEqual({ second: 60 });
});

it('a change of the server is also repaired after --no-wait, unless --all-servers keeps the answers', async () => {
  const { grid, agent, corpgrid, authors, answered } = await twoServers(20);
  await corpgrid(...COMMAND, '--no-wait');
  await answered(20);
  await agent.kill();
  await waitUntil('the batch has ended', async () => (await grid.client.batches(1)).data[0]?.status === 'completed');
  const kept = await corpgrid(...COMMAND, '--table', 'kept.csv', '--same-weights', '--all-servers');
  expect(JSON.parse(kept.stdout)).toMatchObject({ reused: 60, sent: 0 });
  expect(JSON.parse((await corpgrid(...COMMAND, '--same-weights')).stdout)).toMatchObject({ reused: 40, sent: 20 });
  expect(await authors()).toEqual({ second: 60 });
});

it.each(['stopped', 'unlisted'])(
  'the second upstream of an agent takes over a model that is %s, and does not continue its table unasked',
  async (how) => {
    const servers = [await echoUpstream(() => false), await echoUpstream(() => false)];
    for (const [at, server] of servers.entries()) server.reply = () => String(at);
    const grid = await startTestGrid();
    await grid.startAgent('pc', { more: servers.flatMap(({ url }) => ['--upstream', url]) });
    await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
    const { corpgrid, folder } = await userFolder(grid, { 'in.csv': tableOf(2) });
    const table = () => readFile(path.join(folder, 'out.csv'), 'utf8');
    expect(await corpgrid(...COMMAND, '--limit', '1')).toMatchObject({ code: 0 });
    const used = Number((await table()).split(',').at(-2));
    if (how === 'stopped') await servers[used].close();
    else servers[used].card.id = 'other';
    await waitUntil('the other answers', async () => (await corpgrid('chat', 'echo', 'hi')).stdout.trim() === String(1 - used));
    expect(await corpgrid(...COMMAND, '--same-weights')).toMatchObject({ code: 1, stderr: expect.stringContaining('two upstreams') });
    expect(await corpgrid(...COMMAND, '--ask-again')).toMatchObject({ code: 0 });
    expect(await table()).toBe(`Text,answer,error\nrow 0,${1 - used},\nrow 1,${1 - used},\n`);
  },
);

it('one upstream gives all choices of a response', async () => {
  const { grid } = await twoServers();
  const body = { model: 'echo', n: 8, messages: [{ role: 'user', content: 'hi' }] };
  const replies = await Promise.all([1, 2, 3].map(() => grid.client.post('/v1/chat/completions', body)));
  for (const { choices } of replies) expect([choices.length, new Set(choices.map(({ message }) => message.content)).size]).toEqual([8, 1]);
});

it('only the server with the largest context truncates a text, and it gives all vectors of that request', async () => {
  const embed =
    (context: number): Reply =>
    (response, call) => {
      const { input, truncate_prompt_tokens: truncates } = call.body as { input: string[]; truncate_prompt_tokens?: number };
      const data = [input].flat().map((_, index) => ({ index, embedding: context === 512 ? [1, 0] : [0, 1] }));
      const fits = truncates !== undefined || [input].flat().every(({ length }) => length <= context);
      const refusal = json({ error: { message: `This model's maximum context length is ${context} tokens.` } }, 400);
      (fits ? json({ data, usage: { prompt_tokens: 1 } }) : refusal)(response, call);
    };
  const servers = await Promise.all(
    [512, 256].map((context) =>
      scriptedHttp({
        '/v1/models': json({ data: [{ id: 'encoder', owned_by: 'vllm', max_model_len: context }] }),
        '/v1/embeddings': embed(context),
      }),
    ),
  );
  const grid = await startTestGrid();
  await Promise.all(servers.map(({ url }, at) => grid.startAgent(`pc${at}`, { more: ['--upstream', `${url}/v1`] })));
  await waitUntil('both machines offer the model', async () => (await grid.client.models())[0]?.replicas.length === 2);
  await grid.client.configureModel('encoder', { kind: 'embeddings' });
  const body = { model: 'encoder', truncate: true, input: [...Array.from({ length: 40 }, () => 'short'), 'x'.repeat(300)] };
  await waitUntil('the smaller server has had a request', async () => {
    for (const { data } of await Promise.all([1, 2, 3, 4].map(() => grid.client.post('/v1/embeddings', body))))
      expect(data.map(({ embedding }) => embedding)).toEqual(body.input.map(() => [1, 0]));
    return servers[1].calls.some((call) => JSON.stringify(call.body ?? '').includes('xxx'));
  });
  // Any server can truncate to fewer tokens than it takes.
  servers[1].calls.length = 0;
  await waitUntil('the smaller server has truncated a text', async () => {
    await Promise.all(
      [1, 2, 3, 4].map(() => grid.client.post('/v1/embeddings', { model: 'encoder', input: 'x', truncate_prompt_tokens: 100 })),
    );
    return servers[1].calls.some((call) => JSON.stringify(call.body ?? '').includes('"truncate_prompt_tokens":100'));
  });
  // The text fits the model, so a client should try again.
  await servers[0].close();
  for (let n = 0; n < 3; n++) await expect(grid.client.post('/v1/embeddings', body)).rejects.toThrow(/cannot be (served|reached)/);
});
