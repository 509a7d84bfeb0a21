import { randomUUID } from 'node:crypto';

import { afterEach, expect, it, vi } from 'vitest';

import { recordOfShard } from '#contract/agent/watch-record.ts';
import { compareRecord } from '#sdk/client/missed/compare-record.ts';
import { packDefinition } from '#sdk/client/pack-job.ts';
import { folderWith } from '#tests/support/packed-jobs.ts';

afterEach(() => void vi.unstubAllEnvs());

const READS = 'import os\nFACTOR = float(os.environ.get("SCALE", 1))\n';

/** The warnings of packing come first. */
async function messages(files: Record<string, string>, observations: string[][], job: object = {}): Promise<string[]> {
  const variables = { SCALE: '2.5', TERM: 'xterm', TZ: process.env['TZ'] };
  const packed = await packDefinition({ run: ['true'], ...job }, await folderWith(files), randomUUID(), { variables });
  packed.close();
  expect(JSON.stringify(packed.origin.unsent)).not.toContain('2.5');
  const { warnings, notes } = compareRecord(recordOfShard(0, { observations, seconds: 0, failed: false }, 1), packed.origin);
  return [...packed.warnings, ...warnings, ...notes];
}

it.each([
  ['settings.py', READS],
  ['helper.py', 'def number(name): return os.getenv(name)\nnumber("SCALE")'],
  ['a.R', "Sys.getenv('SCALE')"],
  ['a.js', 'const scale = process.env.SCALE ?? 1;'],
  ['b.js', 'const { RATE, SCALE } = process.env;'],
  ['a.pl', 'print $ENV{SCALE};'],
  ['a.go', 'os.Getenv("SCALE")'],
  ['a.yaml', 'scale: ${oc.env:SCALE}'],
  ['lib.sh', 'SCALE=${SCALE:-1}'],
  ['Makefile', 'SCALE ?= 1\nall:\n\techo $(SCALE)'],
  ['solver', '\x7fELF\0getenv\0SCALE\0'],
])('names a variable of the shell that %s reads', async (name, text) => {
  expect(await messages({ [name]: text }, [['source', name, '']])).toEqual([
    `${name} reads SCALE, which your shell has and a shard does not. Add --env SCALE=VALUE, or --secret for a credential`,
  ]);
});

it.each([
  ['a.py', 'import os\nSCALE = os.environ.get("OTHER")\n# os.environ["SCALE"]'],
  ['b.py', 'print(row["SCALE"])'],
  ['c.py', 'os.environ["SCALE"] = "1"\nos.environ.get("TERM")'],
  ['a.js', 'console.log(`${SCALE}`, process.env.OTHER);'],
  ['a.sh', 'SCALE=3\necho $SCALE'],
  ['node_modules/a/index.js', 'process.env.SCALE'],
])('finds no such variable in %s', async (name, text) => {
  expect(await messages({ [name]: text }, [['source', name, '']])).toEqual([]);
});

it('names a variable only if a shard used its reader and lacked it, and only once', async () => {
  const files = { 'a.py': READS };
  const used = [['source', 'a.py', '']];
  expect(await messages(files, [])).toEqual([]);
  expect(await messages(files, used, { env: { SCALE: '1' } })).toEqual([]);
  expect(await messages(files, used, { run: 'SCALE=3 true' })).toEqual([]);
  expect(await messages(files, used, { run: ['python3', 'a.py'] })).toHaveLength(1);
});

it('opens no file outside the project that a forged record names', async () => {
  const other = await folderWith({ 'a.py': READS });
  const forged = [`${other}/a.py`, `${'../'.repeat(20)}${other.slice(1)}/a.py`].map((name) => ['source', name, '']);
  expect(await messages({}, forged)).toEqual([]);
});

it('names the time zone once, if a shard read it and the user’s differs', async () => {
  const read = [['timeZone', '', '']];
  vi.stubEnv('TZ', 'Europe/London');
  expect(await messages({}, read)).toEqual(['shard 0 read the time zone, which is UTC on the grid. For yours, add --env TZ=Europe/London']);
  expect(await messages({}, read, { run: 'date' })).toHaveLength(1);
  expect(await messages({}, [])).toEqual([]);
  expect(await messages({}, read, { env: { TZ: 'UTC' } })).toEqual([]);
  vi.stubEnv('TZ', 'UTC');
  expect(await messages({}, read)).toEqual([]);
});

it.each([
  ['print(1)', 'start', [1, 0, 1]],
  ['from datetime import date', 'start', [1, 1, 1]],
  ['print(1)', '', [1, 1, 1]],
])('repeats the note on the time zone only with a sign of its use: %s, read at %j', async (code, detail, counts) => {
  vi.stubEnv('TZ', 'Europe/Berlin');
  const packed = await packDefinition({ run: ['true'] }, await folderWith({ 'a.py': code }), randomUUID(), { variables: {} });
  packed.close();
  const observations = [
    ['timeZone', '', detail],
    ['source', 'a.py', ''],
  ];
  const record = recordOfShard(0, { observations, seconds: 0, failed: false }, 1);
  expect([1, 2, 1].map((packedAt) => compareRecord(record, { ...packed.origin, packedAt }).notes.length)).toEqual(counts);
});
