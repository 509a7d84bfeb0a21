import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { RECITER, SAYING, startConformanceGrid, type ConformanceGrid } from './conformance-grid.ts';

const ROOT = path.join(import.meta.dirname, '../..');
const page = readFileSync(path.join(ROOT, 'docs/reference/openai-api.md'), 'utf8');
const programs = [...page.matchAll(/```js\n([^]*?)```/g)].map(([, program = '']) => program);

let under: ConformanceGrid;
beforeAll(async () => {
  under = await startConformanceGrid();
});
afterAll(() => under.end());

it('the examples of docs/reference/openai-api.md run unchanged', async () => {
  expect(programs).toHaveLength(2);
  const env = { ...process.env, CORPGRID_URL: under.baseURL.replace(/\/v1$/, ''), CORPGRID_KEY: under.key };
  for (const program of programs) {
    const args = ['--input-type=module', '--eval', program.replaceAll('my-model', RECITER)];
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: ROOT, env });
    expect(stdout.trim()).toBe(SAYING.trim());
  }
});
