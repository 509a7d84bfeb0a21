import path from 'node:path';

import { expect, it } from 'vitest';

import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { json, scriptedHttp } from '#tests/support/scripted-http.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** A grid that authenticates the caller and accepts no upload. */
const gridFor = (role: string) => scriptedHttp({ '/api/whoami': json({ name: 'ann', tenant: 'physics', role, gridKey: '' }) });

async function tinyModel(): Promise<string> {
  const file = path.join(await temporaryFolder('model'), 'tiny.gguf');
  writeTinyLlama(file);
  return file;
}

it('reading a large model reports progress', async () => {
  const { url } = await gridFor('admin');
  const args = ['models', 'pull', await tinyModel(), '--sha256', '0'.repeat(64)];
  expect(await runCorpgrid(args, { CORPGRID_URL: url, CORPGRID_KEY: 'cg_test' })).toMatchObject({
    stdout: '',
    stderr: expect.stringMatching(/^computing the checksum: \S+ \w*B of \S+ \w*B \(\d+ %\)\n(.*\n)*corpgrid: --sha256: /) as string,
  });
});

it.each([
  ['a name that no model can have', 'admin', 'weird name/ä', /^corpgrid: --name: [\s\S]*fix: /, []],
  ['a key that may not add models', 'submitter', 'Qwen/Qwen3-8B', /^corpgrid: .*admin key[\s\S]*fix: /, ['/api/whoami']],
])('%s is refused before the upload', async (_, role, name, reports, asked) => {
  const { url, calls } = await gridFor(role);
  const args = ['models', 'pull', await tinyModel(), '--name', name];
  const ended = await runCorpgrid(args, { CORPGRID_URL: url, CORPGRID_KEY: 'cg_test' });
  expect(ended).toMatchObject({ code: 2, stdout: '', stderr: expect.stringMatching(reports) as string });
  expect(calls.map((call) => call.path)).toEqual(asked);
});
