import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { packJobs } from '#sdk/client/pack-job.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const JOB = 'version: 1\nname: a\nrun: echo\n';
const nested = (levels: number): string => `${'{"a":'.repeat(levels)}1${'}'.repeat(levels)}`;
const TOO_DEEP = /nested deeper than the limit of 200 levels/;

it.each([
  [
    'a job file with 60,000 keys',
    { 'job.yaml': `${JOB}env:\n${Array.from({ length: 60_000 }, (_, n) => ` A${n}: a\n`).join('')}` },
    /at most 256 variables/,
  ],
  ['a repeated key', { 'job.yaml': `${JOB}env: { A: a }\nrun: true\n` }, /line 5 of .* must be unique/],
  ['two documents', { 'job.yaml': `${JOB}---\n${JOB}` }, /line 4 of .* more than one document/],
  ['200,000 open brackets', { 'job.yaml': `${JOB}env: ${'['.repeat(200_000)}` }, TOO_DEEP],
  ['200,000 nested lists', { 'job.yaml': `${JOB}env:\n${'- '.repeat(200_000)}a` }, TOO_DEEP],
  [
    'a nested environment.yml',
    { 'job.yaml': `${JOB}environment: { conda: environment.yml }`, 'environment.yml': '['.repeat(4e6) },
    TOO_DEEP,
  ],
  [
    'a nested package.json',
    { 'job.yaml': `${JOB}environment: { npm: package.json }`, 'package.json': `{"overrides":${nested(1e5)}}` },
    TOO_DEEP,
  ],
  [
    'a nested field of a JSONL line',
    { 'job.yaml': 'version: 1\nname: a\nrun: echo {a}\nshards: { jsonl: a.jsonl }', 'a.jsonl': nested(1e5) },
    /line 1 of a.jsonl is nested too deeply/,
  ],
  [
    'a nested script header',
    { 'job.yaml': 'version: 1\nname: a\nrun: python a.py', 'a.py': `# /// script\n# dependencies = ${'['.repeat(1e5)}\n# ///\n` },
    /the header of a.py cannot be read/,
  ],
])('refuses %s with its cause', async (_name, files, message) => {
  const folder = await temporaryFolder('large-input');
  for (const [name, text] of Object.entries(files)) await writeFile(path.join(folder, name), text);
  const refusal = { code: 'BAD_SPEC', message: expect.stringMatching(message) };
  await expect(packJobs(path.join(folder, 'job.yaml'), () => crypto.randomUUID())).rejects.toMatchObject(refusal);
});
