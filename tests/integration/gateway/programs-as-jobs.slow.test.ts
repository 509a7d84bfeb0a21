import { createHash, randomUUID } from 'node:crypto';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, expect, describe, it } from 'vitest';

import { endWithoutLeak, startAgents } from '#tests/faults/grid-under-test.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { call, EXAMPLES, upload } from './visitors.ts';

const DOCS = path.join(EXAMPLES, '..', 'docs');

describe.runIf(process.platform === 'linux')('native programs as jobs', () => {
  let grid: Grid;
  const file = (name: string): string => path.join(grid.folder, name);

  beforeAll(async () => {
    grid = await startGrid();
    await startAgents(grid, ['ada', 'blaise']);
  });
  afterAll(() => endWithoutLeak(grid));

  it('are sent from this machine to the others, and two of them agree on each result', async () => {
    const submitted = await grid.corpgrid('submit', path.join(EXAMPLES, 'checksums', 'job.yaml'), '--json');
    expect(submitted.stderr).not.toContain('corpgrid:');
    const { id, state } = JSON.parse(submitted.stdout) as { id: string; state: string };
    expect(state).toBe('done');
    expect((await grid.corpgrid('results', id, '--out', file('sums'))).code).toBe(0);
    const outputs = (await readdir(file('sums'))).filter((name) => name !== 'receipts.json' && name !== 'shards.json');
    const sums = await Promise.all(outputs.map((name) => readFile(path.join(file('sums'), name), 'utf8')));
    const pages = (await readdir(DOCS, { recursive: true })).filter((name) => name.endsWith('.md'));
    const expected = await Promise.all(
      pages.map(
        async (name) =>
          `${createHash('sha256')
            .update(await readFile(path.join(DOCS, name)))
            .digest('hex')}  -\n`,
      ),
    );
    expect(sums.sort()).toEqual(expected.sort());
    expect((await grid.corpgrid('verify', path.join(file('sums'), 'receipts.json'), '--grid-key', grid.gridKey)).code).toBe(0);
  });

  it('run on machines that accept them', async () => {
    const { stdout } = await grid.corpgrid('devices', 'ada');
    expect(stdout).toMatch(/^takes wasm, process, .*; sandbox: limited$/m);
  });

  it('report their output when they fail', async () => {
    await writeFile(file('fails'), '#!/bin/sh\necho "no licence found" >&2; exit 4\n');
    await writeFile(file('fails.yaml'), 'version: 1\nname: fails\nkind: process\nmodule: ./fails\nshards: { count: 1 }\nmaxFailures: 1\n');
    const { code, stderr, stdout } = await grid.corpgrid('submit', file('fails.yaml'));
    expect(code).not.toBe(0);
    expect(stdout + stderr).toContain('the program ended with exit code 4; its stderr ends: no licence found');
  });

  it('run where they were built for', async () => {
    const program = Buffer.from(await readFile(process.execPath)).subarray(0, 64);
    program.writeUInt16LE(183, 18); // e_machine of ARM
    const submit = async (constraints?: object): ReturnType<typeof call> => {
      const module = await upload(grid.client, program);
      const spec = { version: 1, name: 'of ARM', kind: 'process', module, shards: { count: 1 }, ...(constraints && { constraints }) };
      return call(grid.url, 'POST', '/api/jobs', { key: grid.adminKey, body: { id: randomUUID(), spec } });
    };
    const { status, body } = await submit();
    expect(status).toBe(201);
    const why = async (): Promise<string> => (await grid.corpgrid('jobs', String(body['id']), '--why')).stdout;
    await waitUntil('it waits for another machine', async () => (await why()).includes('another processor architecture'));
    await grid.corpgrid('cancel', String(body['id']));
    expect((await submit({ arch: ['x64'] })).body).toMatchObject({ path: 'constraints.arch' });
  });
});
