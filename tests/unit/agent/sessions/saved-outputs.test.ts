import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, vi } from 'vitest';

import { collectPartialOutputs } from '#agent/attempt/collect-outputs.ts';
import { savedOutputs } from '#agent/sessions/legacy/saved-outputs.ts';
import { fileSetOf, writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

vi.mock('#runtime/files/file-set.ts', async (original) => ({ ...(await original<object>()), MAX_FILE_SET_ENTRIES: 5 }));

it('a data set with too many files does not keep a notebook from being saved', async () => {
  const workdir = await temporaryFolder('work');
  const outputPath = path.join(await temporaryFolder('saved'), '1');
  const kept = { 'data/index': 'a', 'notes/plot.ipynb': 'b', 'train.py': 'c' };
  await writeFiles(workdir, { ...kept, 'data/images/1': '', 'data/images/2': '', 'data/images/3': '' });
  const note = vi.fn<(text: string) => void>();
  await collectPartialOutputs({ workdir, layers: [], patterns: ['.'], maxBytes: 10_000, outputPath, note });
  expect(await readFile(outputPath)).toEqual(fileSetOf(kept));
  expect(note.mock.calls.join()).toContain('"data/images/1" is left out');
});

it('files whose save has failed do not count as saved', async () => {
  const save = () => Promise.reject(new Error('disk full'));
  const session = { idleSeconds: 1, inputs: () => 0, isConnected: () => true, possibleLosses: () => 0, save };
  const files = { workdir: await temporaryFolder('work'), tmp: '' };
  const store = savedOutputs(session, files, await temporaryFolder('saved'), () => undefined);
  const before = await store.fingerprint();
  await expect(store.save(new AbortController().signal)).rejects.toThrow('disk full');
  expect(await store.fingerprint()).not.toBe(before);
});
