import { text } from 'node:stream/consumers';

import { expect, it } from 'vitest';

import { ResultsFolder } from '#actors/services/results/results-folder.ts';
import { encodeListing } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

const objectOf = (bytes: Buffer) => ({ sha256: sha256Hex(bytes), size: bytes.length });
const fileOf = (path: string, contents: string) => ({ type: 'file', path, executable: false, ...objectOf(Buffer.from(contents)) }) as const;

it('gives a bucket a copy for a link to a file, and unverified files in their own folder', async () => {
  const listing = encodeListing([fileOf('a', 'first'), fileOf('b', 'second'), { type: 'link', path: 'in/latest', target: '../b' }]);
  const set = Buffer.concat([listing, Buffer.from('firstsecond')]);
  const attachment = { kind: 'files', ...objectOf(set), base64: set.toString('base64') };
  const result = { input: {}, output: objectOf(Buffer.from('hi')), outputBase64: btoa('hi') };
  const reports = [
    { shard: 0, ...result, attachment },
    { shard: 1, ...result, attachment: { ...attachment, unverified: true } },
  ];
  const added: Record<string, string> = {};
  const folder = new ResultsFolder(
    { id: 'job', shards: 2, hasMerge: false },
    {
      objects: { open: async () => null },
      reports: async () => reports,
      add: async ({ path }, bytes) => void (added[path] = await text(bytes)),
    },
  );
  const names = await folder.plan('an export');
  await folder.addShards({ withFailed: false });
  const { 'shards.json': _record, ...files } = added;
  expect(files).toEqual({
    'shard-000000': 'hi',
    'shard-000001': 'hi',
    a: 'first',
    b: 'second',
    'in/latest': 'second',
    'unverified/a': 'first',
    'unverified/b': 'second',
    'unverified/in/latest': 'second',
  });
  expect(names.sort()).toEqual(Object.keys(files).sort());
});
