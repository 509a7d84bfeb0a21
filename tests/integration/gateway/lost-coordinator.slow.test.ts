import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { expect, it } from 'vitest';

import { openDatabase } from '#runtime/database/open-database.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { type Part, read } from './numbered-events.ts';
import { newKey } from './visitors.ts';

const quiet = { info: () => undefined, warn: () => undefined, error: () => undefined };
const REQUEST = {
  model: 'tiny',
  messages: [{ role: 'user', content: 'Tell me about a lighthouse.' }],
  max_tokens: 2_000,
  seed: 11,
  temperature: 0.9,
  stream: true,
};

it('a stream whose coordinator is killed resumes on the other one, to which its device was connected all along', async () => {
  const folder = await mkdtemp(path.join(os.tmpdir(), 'corpgrid-lost-'));
  const database = await openDatabase({ dataFolder: folder, log: quiet });
  const grid = await startGrid({ environment: { DATABASE_URL: database.url } });
  try {
    const file = path.join(grid.folder, 'tiny.gguf');
    writeTinyLlama(file, { contextLength: 8_192 });
    await grid.startAgent('a', { slots: 0, models: [file], contextSize: 8_192, sequences: 2 });
    // On a machine of its own, with the objects on a file system that both mount.
    const data = path.join(grid.folder, 'second');
    await mkdir(data, { mode: 0o700 });
    await symlink(path.join(grid.folder, 'data', 'objects'), path.join(data, 'objects'));
    const second = await grid.joinCoordinator({ folder: 'second' });
    const { key } = await newKey(grid, 'writers');
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json', 'x-corpgrid-keep': '60' };
    const ask = (): Promise<Response> =>
      fetch(`${second.url}/v1/chat/completions`, { method: 'POST', headers, body: JSON.stringify(REQUEST) });
    let response = await ask();
    await waitUntil('the second one knows the model', async () => response.ok || (response = await ask()).ok);
    const stream = response.headers.get('x-corpgrid-stream') ?? '';
    const events: Part['events'][number][] = [];
    const first = read(response, events);
    await waitUntil('the completion has started', () => events.length > 5);
    await second.kill();
    const cut = await first;
    expect(cut.whole).toBe(false);
    const again = await fetch(`${grid.url}/v1/streams/${stream}`, {
      headers: { ...headers, 'last-event-id': `${stream}:${events.at(-1)?.place}` },
    });
    expect(again.status).toBe(200);
    const rest = await read(again);
    expect(rest.whole).toBe(true);
    const all = [...events, ...rest.events];
    expect(all.map(({ place }) => Number(place))).toEqual(all.map((_, index) => index + 1));
    expect(all.at(-1)?.data).toBe('[DONE]');
  } finally {
    await endWithoutLeak(grid);
    await database.close();
    await rm(folder, { recursive: true, force: true });
  }
});
