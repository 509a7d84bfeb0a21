import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';

import { expect, it, onTestFinished } from 'vitest';

import { FILE_LIMIT, MAX_BATCH_LINE_BYTES, MAX_BATCH_LINES } from '#contract/inference/batch-limits.ts';
import { hashStream } from '#runtime/objects/stream-hash.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid } from './grid-under-test.ts';

const HEAP = { NODE_OPTIONS: '--max-old-space-size=512' };
const DIMENSIONS: Record<string, number> = { 'narrow-embed': 4, 'wide-embed': 4_096 };
/** The room for the rest of the form. */
const FILE_BYTES = FILE_LIMIT - 1_024;

/** An embedding server whose numbers have all their digits. */
async function startUpstream(): Promise<string> {
  async function respond(request: IncomingMessage, response: ServerResponse) {
    const send = (body: object) => response.setHeader('content-type', 'application/json').end(JSON.stringify(body));
    if (request.url === '/v1/models') return send({ data: Object.keys(DIMENSIONS).map((id) => ({ id, object: 'model' })) });
    if (request.url !== '/v1/embeddings') return response.writeHead(404).end('{}');
    const { model, input, encoding_format: format } = (await json(request)) as { model: string; input: unknown; encoding_format?: string };
    const vector = Float32Array.from({ length: DIMENSIONS[model] ?? 0 }, (_, n) => Math.sin(n + 1) / 45);
    const embedding = format === 'base64' ? Buffer.from(vector.buffer).toString('base64') : [...vector];
    const data = [input].flat().map((_, index) => ({ object: 'embedding', index, embedding }));
    return send({ object: 'list', model, data, usage: { prompt_tokens: data.length, total_tokens: data.length } });
  }
  const server = createServer((request, response) => void respond(request, response)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1`;
}

/** The apostrophe makes V8 take two bytes for each character. */
function* requests(count: number, lineBytes: number, model: string, input: string[]): Generator<string> {
  for (let n = 0; n < count; n++) {
    const line = (padding: string): string =>
      `${JSON.stringify({ custom_id: `’${n}`, method: 'POST', url: '/v1/embeddings', body: { model, input }, padding })}\n`;
    yield line('x'.repeat(Math.max(0, lineBytes - Buffer.byteLength(line('')))));
  }
}

it('batches at each limit run with a heap of 512 MiB, and their grid is backed up and restored', { timeout: 1_800_000 }, async () => {
  const grid = await startTestGrid({ environment: HEAP });
  await grid.startAgent('upstream', { more: ['--upstream', await startUpstream()] });
  await waitUntil('the models are offered', async () => JSON.stringify(await grid.client.get('/v1/models')).includes('wide-embed'));
  const file = (...names: string[]): string => path.join(grid.folder, ...names);
  async function corpgrid(url: string, ...args: string[]) {
    const { code, stdout, stderr } = await runCorpgrid(
      [...args, '--json'],
      { ...HEAP, CORPGRID_URL: url, CORPGRID_KEY: grid.adminKey },
      grid.folder,
    );
    expect(code, `${stdout}${stderr}${grid.coordinator.output()}`).toBe(0);
    return JSON.parse(stdout) as { id: string };
  }

  const limits = [
    ['most-inputs', 3, 0, 'wide-embed', Array<string>(2_048).fill('a')],
    ['longest-lines', 24, MAX_BATCH_LINE_BYTES, 'narrow-embed', Array<string>(5).fill('’'.padEnd(1_000_000, 'a'))],
    ['most-lines', MAX_BATCH_LINES, Math.floor(FILE_BYTES / MAX_BATCH_LINES), 'narrow-embed', ['’'.padEnd(4_000, 'a')]],
  ] as const;
  const ids = new Map<string, string>();
  for (const [name, count, lineBytes, model, input] of limits) {
    await writeFile(file('requests.jsonl'), requests(count, lineBytes, model, [...input]));
    const batch = await corpgrid(grid.url, 'batches', 'run', 'requests.jsonl', '--out', name);
    expect(batch).toMatchObject({ request_counts: { completed: count }, usage: { input_tokens: count * input.length } });
    ids.set(name, batch.id);
    let n = 0;
    for await (const line of createInterface(createReadStream(file(name, 'output.jsonl')))) {
      const { custom_id: id, response } = JSON.parse(line);
      expect([id, response.body.data.length, response.body.data.at(-1).embedding.length]).toEqual([
        `’${n++}`,
        input.length,
        DIMENSIONS[model],
      ]);
    }
    expect(n).toBe(count);
  }

  await corpgrid(grid.url, 'db', 'backup', 'backups', '--data', 'data');
  expect(await grid.coordinator.stop()).toBe(0);
  await corpgrid(grid.url, 'db', 'restore', 'backups', '--data', 'restored');
  const { url } = await grid.joinCoordinator({ folder: 'restored' });
  const outputIn = (folder: string) => hashStream(createReadStream(file(folder, 'output.jsonl')));
  for (const [name, id] of ids) {
    await corpgrid(url, 'batches', 'results', id, '--out', 'again');
    expect(await outputIn('again')).toEqual(await outputIn(name));
  }
});
