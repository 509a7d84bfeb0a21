import { randomUUID } from 'node:crypto';
import { chmodSync, symlinkSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { parseRange } from '#runtime/objects/byte-range.ts';
import { type PackedJob, packJob } from '#sdk/client/pack-job.ts';
import { wholeFileSetOf } from '#sdk/client/pack/packed-object.ts';
import { jobOfFlags } from '#sdk/client/run-flags/job-of-flags.ts';
import { bundlesOf, bytesOf, folderWith, packIn, rowsOf } from '#tests/support/packed-jobs.ts';

import { type Earlier, formOf, requestAgain } from '../../../../ui/src/routes/jobs/new/earlier-job.ts';
import type { JobForm } from '../../../../ui/src/routes/jobs/new/job-form.ts';
import { type Comparison, packAgain } from '../../../../ui/src/worker/again/pack-again.ts';

type Files = Record<string, string>;

const packed = async (files: Files, job: object) => packIn(await folderWith(files), { run: 'true', ...job });
const inputsOf = async (job: PackedJob) => (await rowsOf(job)).map(({ data: _data, ...row }) => row);
/** The last bundle of a job from a job file has the names of its unsent files. */
const userBundles = ({ spec }: PackedJob) => spec.bundles?.slice(0, -1);
const withoutRoles = (job: PackedJob): PackedJob => ({ ...job, spec: { ...job.spec, fileRoles: undefined } });

async function again(first: PackedJob, files: Files, edits: Partial<JobForm> = {}, choices: Partial<Earlier> = {}) {
  const { id, spec, objects } = first;
  const bundles = await Promise.all(
    (spec.bundles ?? []).map(async (bundle) => ({ ...bundle, entries: (await wholeFileSetOf(bundle, objects)).entries })),
  );
  const order = { id, spec, bundles, keepsFiles: true, movesFiles: true, selection: 'all' as const, ...choices };
  const { command, flags, earlier } = requestAgain(order, { ...formOf(spec), ...edits });
  const dropped = Object.entries(files).map(([name, text]) => ({ path: name, file: new File([text], name, { lastModified: 7_000 }) }));
  let downloaded = 0;
  let comparison: Comparison | undefined;
  async function fetchInput(sha256: string, range?: string): Promise<Response> {
    const bytes = await bytesOf(first, objects.find(({ ref }) => ref.sha256 === sha256)?.ref ?? expect.unreachable());
    const { first: start, last } = parseRange(range, bytes.length) as { first: number; last: number };
    downloaded += last + 1 - start;
    return new Response(bytes.subarray(start, last + 1), { status: 206 });
  }
  const job = await packJob(jobOfFlags(command, flags).job, await folderWith(files), randomUUID(), {
    isUnfollowed: true,
    async withEarlier(fields, packing) {
      const repeated = await packAgain(packing, fields, { earlier, dropped, named: [], fetchInput });
      comparison = repeated.comparison;
      return repeated.spec;
    },
  });
  onTestFinished(() => job.close());
  return { ...job, ...(comparison ?? expect.unreachable()), downloaded };
}

const PROJECT = {
  'run.sh': 'true',
  'rows.csv': 'n\n1\n2\n',
  'rows.jsonl': '1\n2\n',
  'in/a/x.txt': '1',
  'in/a/y.txt': '',
  'in/b/x.txt': '3',
};
const CHANGES = { 'run.sh': ':', 'rows.csv': 'n\n2\n3\n', 'rows.jsonl': '2\n3\n', 'in/a/x.txt': '10', 'in/c/x.txt': '4', 'in/c/.h': '5' };
const EACH = { shards: { each: 'in/*/*.txt' } };
const SOURCES = [EACH.shards, { each: 'in/*/' }, { each: 'in/a/x.txt' }, { csv: 'rows.csv' }, { jsonl: 'rows.jsonl' }, { array: '1-2' }];

it.each(SOURCES.slice(0, 4))('a job with %j is repeated as the CLI packs the merged files, with any source of shards', async (before) => {
  for (const inputs of [[], ['in']]) {
    const first = await packed(PROJECT, { shards: before, inputs });
    for (const shards of SOURCES) {
      const expected = await packed({ ...PROJECT, ...CHANGES }, { shards, inputs });
      const job = await again(first, CHANGES, { source: Object.keys(shards)[0], ...shards } as Partial<JobForm>);
      expect(await bundlesOf(job), JSON.stringify(shards)).toEqual(await bundlesOf(expected));
      expect([userBundles(job), job.spec.fileRoles]).toEqual([userBundles(expected), expected.spec.fileRoles]);
      if ('array' in shards) expect(job.spec.shards).toEqual(shards);
      else expect(await inputsOf(job)).toEqual(await inputsOf(expected));
    }
  }
});

it('is the same job if nothing is changed, and keeps the settings that the form does not have', async () => {
  const first = await packed(PROJECT, {
    ...EACH,
    run: ['python3', 'my train.py', '{file}'],
    env: { PROMPT: 'two\nlines' },
    environment: { pip: ['numpy>=1,<2'], channels: ['conda-forge'] },
    limits: { memoryMiB: 1_500, timeoutSeconds: 5_400, processes: 9 },
    resources: { gpu: { count: 1, vramMiB: 8_000 } },
    constraints: { sites: ['lab'] },
    network: { grid: true },
    priority: 5,
  });
  const { spec } = first;
  expect(formOf(spec)).toMatchObject({ script: "python3 'my train.py' {file}", ...EACH.shards, memory: '1500M', time: '1h30m', gpus: '1' });
  const same = await again(first, {});
  expect([same.spec, same.warnings]).toEqual([spec, []]);
  const edits = { script: 'python3 train.py {file}', memory: '', gpus: '2', pool: 'a', allowHost: 'example.com' };
  expect((await again(first, {}, edits)).spec).toEqual({
    ...spec,
    run: ['sh', '-c', 'python3 train.py {file}'],
    limits: { ...spec.limits, memoryMiB: 2_048 },
    autoMemory: true,
    resources: { gpu: { count: 2, vramMiB: 8_000 } },
    constraints: { ...spec.constraints, pools: ['a'] },
    network: { grid: true, allow: ['example.com:443'] },
  });
  await expect(again(first, {}, { source: 'array', array: '1-3' })).rejects.toThrow('{file} is not a placeholder');
});

it('does not send what the job excludes, as a retry does not', async () => {
  const job = { shards: { each: 'in/*/*.txt' }, exclude: ['*.raw', 'in/c/'] };
  const added = { 'a.raw': '1', 'in/c/x.txt': '4', 'in/d/x.txt': '5' };
  const expected = await packed({ ...PROJECT, ...added }, job);
  const repeated = await again(await packed(PROJECT, job), added);
  expect([userBundles(repeated), await inputsOf(repeated)]).toEqual([userBundles(expected), await inputsOf(expected)]);
  expect(repeated.leftOut).toEqual(['a.raw', 'in/c/x.txt']);
});

it('gives an added file the parameters of the earlier files', async () => {
  const job = { shards: { ...EACH.shards, grid: { rate: [1, 2] } } };
  const repeated = await again(await packed(PROJECT, job), { 'in/c/x.txt': '4' }, {}, { selection: 'new' });
  expect(repeated.spec.shards).toMatchObject({ table: { count: 2, columns: ['rate'], sources: ['each', 'grid'] } });
});

it('counts and selects shards, and may drop the earlier files', async () => {
  const first = await packed(PROJECT, EACH);
  const pathsOf = async (choices: Partial<Earlier>) => (await rowsOf(await again(first, CHANGES, {}, choices))).map((row) => row.path);
  expect((await again(first, { ...PROJECT, ...CHANGES })).shards).toEqual({
    new: ['in/c/x.txt'],
    changed: ['in/a/x.txt'],
    unchanged: ['in/a/y.txt', 'in/b/x.txt'],
    removed: [],
  });
  expect(await pathsOf({ selection: 'new' })).toEqual(['in/c/x.txt']);
  expect(await pathsOf({ selection: 'changed' })).toEqual(['in/a/x.txt', 'in/c/x.txt']);
  expect((await again(first, CHANGES, {}, { selection: 'changed' })).warnings.join()).toMatch(/run.sh.*does not count as changed/);
  await expect(again(first, PROJECT, {}, { selection: 'new' })).rejects.toThrow('no shard is new');
  const alone = await again(first, { 'in/b/x.txt': '3' }, {}, { keepsFiles: false });
  expect([userBundles(alone), alone.shards?.removed]).toEqual([[], ['in/a/x.txt', 'in/a/y.txt']]);
  await expect(again(first, { 'run.sh/x': '' })).rejects.toThrow('do not fit the earlier ones');
});

it.each<[Files, Files]>([
  [
    { 'a.csv': '', 'new.csv': '', 'util.py': '', 'notes.md': '' },
    { 'a.csv': 'data/a.csv', 'new.csv': 'data/new.csv', 'util.py': 'lib/util.py' },
  ],
  [{ 'project/main.py': '', 'project/data/new.csv': '' }, { project: '' }],
  [{ 'lib/main.py': '', 'lib/lib/util.py': '' }, { lib: '' }],
  [{ 'april/1.csv': '', 'april/2.csv': '' }, { april: 'data' }],
  [{ 'data/new.csv': '', 'main.py': '', 'rates.csv': '', 'notes/a.md': '', 'lib/table.csv': '' }, {}],
])('moves %j to where the job expects it', async (files, moves) => {
  const first = await packed({ 'main.py': '', 'rates.csv': '', 'lib/util.py': '', 'data/a.csv': '' }, { shards: { each: 'data/*.csv' } });
  expect(Object.fromEntries((await again(first, files)).moves)).toEqual(moves);
});

it('tells a dropped project from the folder of a shard', async () => {
  const first = await packed(PROJECT, { shards: { each: 'in/*/' } });
  const { moves } = await again(first, { 'project/in/c/x.txt': '', 'a/x.txt': '', 'd/x.txt': '' });
  expect(Object.fromEntries(moves)).toEqual({ project: '', a: 'in/a', d: 'in/d' });
});

it('keeps links, modes and times, and downloads no large file that stays', async () => {
  const folder = await folderWith({ 'run.sh': 'true', weights: 'w'.repeat(2e6), 'a.txt': 'a'.repeat(2e6) });
  chmodSync(path.join(folder, 'run.sh'), 0o755);
  symlinkSync('run.sh', path.join(folder, 'link'));
  const job = await again(await packIn(folder, { run: 'true', shards: { each: '*.txt' } }), { 'run.sh': ':', 'b.txt': 'b' });
  expect(job.downloaded).toBeLessThan(100_000);
  expect(await bundlesOf(job)).toMatchObject([{ 'run.sh*': ':', link: '-> run.sh' }]);
  expect(String(await bytesOf(job, job.spec.fileTimes ?? expect.unreachable()))).toMatch(
    /"a.txt",\d{16}.*"b.txt",7000000.*"run.sh",7000000/,
  );
});

it.each(['in/*/*.txt', 'in/*/'])('gives a shard of %s to a corrected input that the last job skipped', async (each) => {
  const job = { shards: { each }, inputs: ['in'] };
  const added = { 'in/c/x.txt': '4' };
  const corrected = { 'in/a/x.txt': '10' };
  const partial = await again(await packed(PROJECT, job), added, {}, { selection: 'new' });
  const all = await inputsOf(await packed({ ...PROJECT, ...added, ...corrected }, job));
  expect(await inputsOf(await again(partial, corrected))).toEqual([all[0], all.at(-1)]);
});

it('does not silently keep the earlier standard input', async () => {
  const first = await packed({ 'january.txt': '1' }, { stdin: 'january.txt' });
  expect((await again(first, { 'february.txt': '2' })).warnings.join()).toContain('still comes from january.txt');
  await expect(again(first, { 'february.txt': '2' }, {}, { keepsFiles: false })).rejects.toThrow('january.txt is not among the files');
});

it('does not prune the results of the shards that it leaves out', async () => {
  const first = await packed(PROJECT, { ...EACH, out: 's3://lab/out/', prune: true });
  await expect(again(first, CHANGES, {}, { selection: 'new' })).rejects.toThrow('would delete the other shards’ results');
  expect((await again(first, CHANGES, { prune: false }, { selection: 'new' })).warnings.join()).toContain('numbered from 0 again');
});

it('warns of each added file that lacks its expected effect', async () => {
  const warningsOf = async (first: PackedJob, files: Files) => (await again(first, files)).warnings.join('\n');
  const perFile = await packed(PROJECT, EACH);
  const perRow = await packed(PROJECT, { shards: { csv: 'rows.csv' } });
  expect(await warningsOf(perFile, { 'in/c/x.TXT': '' })).toContain('in/c/x.TXT: no shard is added');
  expect(await warningsOf(perRow, { 'x.txt': '' })).toContain('in another folder is not replaced');
  expect(await warningsOf(perRow, { 'rows (1).csv': '' })).toContain('the rows still come from rows.csv');
  expect(await warningsOf(withoutRoles(perFile), CHANGES)).toMatch(/^in\/c\/x.txt: the job does not record its pattern/);
  expect(await warningsOf(withoutRoles(perRow), CHANGES)).toContain('does not record which file its rows came from');
  expect(await warningsOf(withoutRoles(await packed(PROJECT, { stdin: 'rows.csv' })), CHANGES)).toContain('standard input stays');
  expect(await warningsOf(await packed(PROJECT, { shards: { files: { root: 'in' } } }), CHANGES)).toContain('joined files');
  const withPackages = await packed({ 'deps.txt': 'numpy' }, { environment: { pip: ['deps.txt'] } });
  expect(await warningsOf(withPackages, { 'deps.txt': 'scipy' })).toContain('deps.txt: the packages stay');
  expect((await again(withPackages, { 'deps.txt': 'scipy' }, { pip: 'deps.txt' })).spec.environment).toEqual({ pip: ['scipy'] });
});

it('neither shows nor loses the view of the user’s machine when the variables are edited', async () => {
  const first = await packed({}, { env: { A: '1' } });
  expect([formOf(first.spec).env, Object.keys(first.spec.env ?? {})]).toEqual(['A=1', ['A', 'GRID_CAPTURE']]);
  expect((await again(first, {}, { env: 'A=2' })).spec.env).toEqual({ ...first.spec.env, A: '2' });
});
