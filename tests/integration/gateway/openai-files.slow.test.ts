import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import OpenAI, { BadRequestError, NotFoundError, toFile } from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { startScriptedAgent, type ScriptedAgent } from '#tests/support/scripted-agent.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { call, newKey, newToken, type Visitor } from './visitors.ts';

const MODEL = 'scripted';
const ENDS = new Set(['completed', 'failed', 'cancelled', 'expired']);

interface Line {
  readonly custom_id: string;
  readonly response: {
    readonly status_code: number;
    readonly body: { readonly choices?: { message: { content: string } }[]; readonly error?: object };
  };
}

describe('files and batches', () => {
  let grid: Grid;
  let agent: ScriptedAgent;
  let writer: Visitor;
  let openai: OpenAI;
  /** Completions stay open while this is set. */
  let hold: Promise<void> | null = null;

  beforeAll(async () => {
    grid = await startGrid();
    agent = await startScriptedAgent({
      url: grid.url,
      token: await newToken(grid),
      name: 'script',
      model: MODEL,
      script(asked) {
        if (asked.message.type !== 'generate') return;
        const reported = asked.message.messages?.at(-1)?.content ?? '';
        void Promise.resolve(hold).then(() => {
          asked.tokens(['You said ', reported]);
          asked.end();
        });
      },
    });
    await untilPresent(grid, [agent.device]);
    writer = await newKey(grid, 'writers');
    openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: writer.key, maxRetries: 0 });
  });
  afterAll(async () => {
    await agent.close();
    await endWithoutLeak(grid);
  });

  const line = (id: string, content: string, more: object = {}): string =>
    JSON.stringify({
      custom_id: id,
      method: 'POST',
      url: '/v1/chat/completions',
      body: { model: MODEL, messages: [{ role: 'user', content }], ...more },
    });

  async function batchOf(lines: readonly string[]): Promise<OpenAI.Batch> {
    const file = await openai.files.create({ file: await toFile(Buffer.from(lines.join('\n')), 'in.jsonl'), purpose: 'batch' });
    return openai.batches.create({
      input_file_id: file.id,
      endpoint: '/v1/chat/completions',
      completion_window: '24h',
      metadata: { of: 'test' },
    });
  }

  async function ended(id: string): Promise<OpenAI.Batch> {
    let batch = await openai.batches.retrieve(id);
    await waitUntil(`batch ${id} has finished`, async () => {
      batch = await openai.batches.retrieve(id);
      return ENDS.has(batch.status);
    });
    return batch;
  }

  async function linesOf(file: string | null | undefined): Promise<Line[]> {
    const text = await (await openai.files.content(file ?? '')).text();
    return text
      .trim()
      .split('\n')
      .map((each) => JSON.parse(each) as Line);
  }

  it('stores files by name, byte for byte, for their tenant only', async () => {
    const bytes = Buffer.from([0, 255, 13, 10, 45, 45, 13, 10, 13, 10, 7]);
    const file = await openai.files.create({ file: await toFile(bytes, 'Ärger "x".bin'), purpose: 'user_data' });
    expect(file).toMatchObject({ object: 'file', bytes: bytes.length, purpose: 'user_data', status: 'processed' });
    expect(Buffer.from(await (await openai.files.content(file.id)).arrayBuffer())).toEqual(bytes);
    expect(await openai.files.retrieve(file.id)).toMatchObject({ id: file.id });
    const outsider = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: (await newKey(grid, 'strangers')).key, maxRetries: 0 });
    await expect(outsider.files.retrieve(file.id)).rejects.toBeInstanceOf(NotFoundError);
    expect((await outsider.files.list()).data).toEqual([]);
    expect(await openai.files.delete(file.id)).toMatchObject({ id: file.id, deleted: true });
    await expect(openai.files.content(file.id)).rejects.toBeInstanceOf(NotFoundError);
  });

  it('are listed page by page, with the requested limit', async () => {
    const visitor = await newKey(grid, 'readers');
    const client = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: visitor.key, maxRetries: 0 });
    const ids: string[] = [];
    for (const name of ['a', 'b', 'c'])
      ids.unshift((await client.files.create({ file: await toFile(Buffer.from(name), name), purpose: 'user_data' })).id);
    const page = await client.files.list({ limit: 2 });
    expect([page.data.map(({ id }) => id), page.has_more]).toEqual([ids.slice(0, 2), true]);
    const listed: string[] = [];
    for await (const { id } of client.files.list({ limit: 2, order: 'asc' })) listed.unshift(id);
    expect(listed).toEqual(ids);
  });

  it('are deleted by clients that send a JSON content type without a body, as the official Python client does', async () => {
    const file = await openai.files.create({ file: await toFile(Buffer.from('x'), 'x'), purpose: 'user_data' });
    const headers = { 'content-type': 'application/json' };
    const answer = await call(grid.url, 'DELETE', `/v1/files/${file.id}`, { key: writer.key, raw: '', headers });
    expect(answer).toMatchObject({ status: 200, body: { id: file.id, deleted: true } });
  });

  it('does not apply the size limit of files to JSON bodies', async () => {
    const raw = `[${'{},'.repeat(3_000_000)}{}]`;
    const answer = await call(grid.url, 'POST', '/v1/files', { key: writer.key, raw, headers: { 'content-type': 'application/json' } });
    expect(answer.status).toBe(413);
  });

  it('refuses malformed forms, and names the cause', async () => {
    const bad: readonly [string, string, RegExp][] = [
      ['multipart/form-data', '--x\r\n', /names no boundary/],
      ['multipart/form-data; boundary=x', 'nothing', /does not begin with its boundary/],
      ['multipart/form-data; boundary=x', '--x\r\nContent-Disposition: form-data; name="file"\r\n\r\nabc', /has no end/],
      ['multipart/form-data; boundary=x', '--x\r\nContent-Disposition: form-data\r\n\r\nabc\r\n--x--', /has no name/],
      ['multipart/form-data; boundary=x', '--x\r\nContent-Disposition: form-data; name="purpose"\r\n\r\nbatch\r\n--x--', /'file'/],
      [
        'multipart/form-data; boundary=x',
        `${'--x\r\nContent-Disposition: form-data; name="a"\r\n\r\n1\r\n'.repeat(40)}--x--`,
        /more than 32 parts/,
      ],
      ['application/json', '{}', /'file'/],
    ];
    for (const [type, raw, message] of bad) {
      const answer = await call(grid.url, 'POST', '/v1/files', { key: writer.key, raw, headers: { 'content-type': type } });
      expect(answer.status, type).toBe(400);
      expect((answer.body as unknown as { error: { message: string } }).error.message).toMatch(message);
    }
    const purpose = openai.files.create({ file: await toFile(Buffer.from('x'), 'x'), purpose: 'fine-tune' });
    await expect(purpose).rejects.toBeInstanceOf(BadRequestError);
    expect((await call(grid.url, 'GET', '/v1/files')).status).toBe(401);
  });

  it('answers each line of a batch once, with failures in a separate file', async () => {
    const lines = [...Array.from({ length: 60 }, (_, n) => line(`n${n}`, `number ${n}`)), line('bad', 'x', { temperature: 9 })];
    const created = await batchOf(lines);
    expect(created).toMatchObject({ object: 'batch', status: 'validating', metadata: { of: 'test' } });
    const batch = await ended(created.id);
    expect(batch).toMatchObject({ status: 'completed', request_counts: { total: 61, completed: 60, failed: 1 } });
    const output = await linesOf(batch.output_file_id);
    expect(new Set(output.map(({ custom_id: id }) => id)).size).toBe(60);
    for (const { custom_id: id, response } of output)
      expect(response).toMatchObject({ status_code: 200, body: { choices: [{ message: { content: `You said number ${id.slice(1)}` } }] } });
    expect(await linesOf(batch.error_file_id)).toMatchObject([
      { custom_id: 'bad', response: { status_code: 400, body: { error: { param: 'temperature' } } } },
    ]);
    const listed = await openai.batches.list({ limit: 1 });
    expect(listed.data[0]?.id).toBe(created.id);
  });

  it('is run, followed and fetched by the command line', async () => {
    const folder = path.join(grid.folder, 'answers');
    const file = path.join(grid.folder, 'requests.jsonl');
    await writeFile(file, [line('a', 'one'), line('b', 'two'), line('bad', 'x', { temperature: 9 })].join('\n'));
    const ran = await grid.corpgrid('batches', 'run', file, '--out', folder);
    // Something failed, and the rest is there.
    expect(ran).toMatchObject({ code: 1, stdout: expect.stringMatching(/completed +2 +1 +3/) });
    const reported = async (name: string): Promise<string[]> =>
      (await readFile(path.join(folder, name), 'utf8'))
        .trim()
        .split('\n')
        .map((each) => (JSON.parse(each) as Line).custom_id);
    expect([await reported('output.jsonl'), await reported('errors.jsonl')]).toEqual([['a', 'b'], ['bad']]);
    expect((await grid.corpgrid('batches')).stdout).toMatch(/batch_\S+ +\/v1\/chat\/completions +completed +2 +1 +3/);
    const unknown = await grid.corpgrid('batches', 'cancel', 'batch_none');
    expect(unknown).toMatchObject({ code: 2, stderr: expect.stringContaining("No batch found with id 'batch_none'") });
  });

  it('runs nothing of a batch whose input is wrong, and names the lines', async () => {
    const before = agent.asked.length;
    const created = await batchOf([
      line('a', 'x'),
      '{"custom_id":',
      line('a', 'y'),
      line('s', 'z', { stream: true }),
      '{"custom_id":"u","method":"POST","url":"/v1/other","body":{}}',
    ]);
    const batch = await ended(created.id);
    expect(batch.status).toBe('failed');
    expect(batch.errors?.data?.map(({ line: at, code }) => [at, code])).toEqual([
      [2, 'invalid_json_line'],
      [3, 'duplicate_custom_id'],
      [4, 'invalid_request'],
      [5, 'mismatched_endpoint'],
    ]);
    expect(agent.asked).toHaveLength(before);
    await expect(
      openai.batches.create({ input_file_id: 'file-none', endpoint: '/v1/chat/completions', completion_window: '24h' }),
    ).rejects.toBeInstanceOf(NotFoundError);
  });

  it('stops a cancelled batch, and delivers its results so far', async () => {
    const { promise, resolve } = Promise.withResolvers<void>();
    hold = promise;
    const before = agent.asked.length;
    const created = await batchOf(Array.from({ length: 40 }, (_, n) => line(`n${n}`, 'x')));
    await waitUntil('its requests are sent', () => agent.asked.length >= before + 1);
    expect((await openai.batches.cancel(created.id)).status).toBe('cancelling');
    hold = null;
    resolve();
    const batch = await ended(created.id);
    expect(batch.status).toBe('cancelled');
    expect((batch.request_counts?.completed ?? 40) < 40).toBe(true);
  });

  it('resumes a batch after the coordinator was killed, and answers no line twice', async () => {
    const { promise, resolve } = Promise.withResolvers<void>();
    hold = promise;
    const before = agent.asked.length;
    const created = await batchOf(Array.from({ length: 45 }, (_, n) => line(`n${n}`, `word ${n}`)));
    await waitUntil('some requests are sent', () => agent.asked.length > before);
    await grid.coordinator.kill();
    hold = null;
    resolve();
    await grid.restartCoordinator();
    const batch = await ended(created.id);
    expect(batch).toMatchObject({ status: 'completed', request_counts: { total: 45, completed: 45, failed: 0 } });
    const output = await linesOf(batch.output_file_id);
    expect(output.map(({ custom_id: id }) => id).sort()).toEqual(Array.from({ length: 45 }, (_, n) => `n${n}`).sort());
  });
});
