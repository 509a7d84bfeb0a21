import { readFileSync } from 'node:fs';

import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';

import { explainIssues } from '#contract/explain.ts';
import { JobFile, JobsFile } from '#contract/jobs/job-file.ts';

const LEAST = { version: 1, name: 'count', module: './a.wasm', shards: { count: 3 } };

const COMMAND = { version: 1, name: 'command', run: 'echo hello' };

const LAUNCH = { workgroups: [64], outputBytes: 4096 };
const FORMS =
  'expected any of `each: clips/*.mov`, `csv: ./rows.csv`, `jsonl: ./lines.jsonl`, `lines: ./ids.txt`, `grid: { rate: [1, 2] }`, `array: 0-9`; or one of `count: 100`, `files: { root: ./texts }`, `outputsOf: other`';

function complaint(file: unknown): string {
  const result = JobFile.safeParse(file);
  if (result.success) throw new Error('the file was accepted');
  const { path, message } = explainIssues(result.error);
  return path === '' ? message : `${path}: ${message}`;
}

describe('a job file', () => {
  it('with a module has the released defaults', () => {
    expect(JobFile.parse(LEAST)).toEqual({
      ...LEAST,
      kind: 'wasm',
      args: [],
      limits: { memoryMiB: 256, timeoutSeconds: 300, outputMiB: 64 },
    });
  });

  it('with `run` is one unverified shard of a process, with limits for real programs', () => {
    expect(JobFile.parse(COMMAND)).toEqual({
      ...COMMAND,
      kind: 'process',
      args: [],
      shards: { count: 1 },
      limits: { memoryMiB: 2048, timeoutSeconds: 86_400, outputMiB: 4096 },
      quorum: 1,
      autoMemory: true,
      maxFailures: 1,
      changes: true,
    });
    expect(JobsFile.parse({ version: 1, jobs: { a: { run: ['true'], trust: { maxError: 0.01 } } } }).jobs['a']?.kind).toBe('process');
  });

  it('returns no changes with `outputs` or a worker, and no files with `none` alone', () => {
    for (const fields of [{ outputs: '*.png' }, { outputs: 'none' }, { worker: {} }])
      expect(JobFile.parse({ ...COMMAND, ...fields }).changes).toBeUndefined();
    expect(JobFile.parse({ ...COMMAND, outputs: 'none' }).outputs).toBeUndefined();
    expect(() => JobFile.parse({ ...COMMAND, outputs: ['a', 'none'] })).toThrow('cannot be combined with patterns');
  });

  it('takes one item for a list, and numbers for text', () => {
    const job = { ...COMMAND, run: ['seq', 3], env: { N: 1, ON: true }, inputs: 'data', outputs: '*.png', shards: { array: [1, '5-7'] } };
    expect(JobFile.parse(job)).toMatchObject({
      run: ['seq', '3'],
      env: { N: '1', ON: 'true' },
      inputs: ['data'],
      outputs: ['*.png'],
      shards: { array: '1,5-7' },
    });
  });

  it('packs all files below its root into half-megabyte shards unless it says otherwise', () => {
    const { shards } = JobFile.parse({ ...LEAST, shards: { files: { root: 'texts' } } });
    expect(shards).toEqual({ files: { root: 'texts', include: ['**'], exclude: [], shardKiB: 512, each: false } });
  });

  it('takes numbers among the arguments as YAML gives them', () => {
    expect(JobFile.parse({ ...LEAST, args: ['--width', 640], merge: { args: [1.5] } })).toMatchObject({
      args: ['--width', '640'],
      merge: { args: ['1.5'] },
    });
  });

  it.each(['word-count', 'render', 'thumbnails', 'sweep', 'labels'])('is what the example %s has', (name) => {
    const text = readFileSync(new URL(`../../../../examples/${name}/job.yaml`, import.meta.url), 'utf8');
    expect(JobFile.safeParse(parse(text))).toMatchObject({ success: true });
  });

  it('with several jobs is what the example pipeline has', () => {
    const text = readFileSync(new URL('../../../../examples/pipeline/job.yaml', import.meta.url), 'utf8');
    expect(JobsFile.safeParse(parse(text))).toMatchObject({ success: true });
  });

  it.each<[string, unknown]>([
    ['version: expected 1, the only version of job files', { ...LEAST, version: 2 }],
    ['name: must have at least 1 character', { ...LEAST, name: '' }],
    ['module: is missing: name the file to run, or give a command in `run`', { ...LEAST, module: undefined }],
    ['module: expected a path, relative to the job file', { ...LEAST, module: '' }],
    ['unknown field modul (did you mean module?)', { ...LEAST, modul: './b.wasm' }],
    [`shards: ${FORMS}`, { ...LEAST, shards: {} }],
    [`shards: ${FORMS}`, { ...LEAST, shards: { count: 1, files: { root: '.' } } }],
    ['shards.count: must be at least 1', { ...LEAST, shards: { count: 0 } }],
    ['shards.files: unknown field shardKib (did you mean shardKiB?)', { ...LEAST, shards: { files: { root: '.', shardKib: 3 } } }],
    ['limits: unknown field memory (did you mean memoryMiB?)', { ...LEAST, limits: { memory: 512 } }],
    [
      'limits: unknown field cores; there are memoryMiB, timeoutSeconds, outputMiB, processes, scratchMiB',
      { ...LEAST, limits: { cores: 2 } },
    ],
    [
      'limits: unknown fields a, timeoutSecond (did you mean timeoutSeconds?), b, c, d and 1 more; there are memoryMiB, timeoutSeconds, outputMiB, processes, scratchMiB',
      { ...LEAST, limits: { a: 1, timeoutSecond: 1, b: 1, c: 1, d: 1, e: 1 } },
    ],
    ['args[1]: expected text or a number (YAML needs quotes around braces: "{shard}")', { ...LEAST, args: ['--shard', { shard: null }] }],
    ['limits.memoryMiB: a WebAssembly module has at most 4096', { ...LEAST, limits: { memoryMiB: 5000 } }],
    ['run[1]: expected text or a number (YAML needs quotes around braces: "{shard}")', { ...COMMAND, run: ['cat', { file: null }] }],
    ['run: `run` replaces `module`: leave one of the two out', { ...COMMAND, module: './a.sh' }],
    ['workdir: expected a folder, a .tar.gz file, or false', { ...COMMAND, workdir: true }],
    ['workdir: only `kind: process` supports this: change the kind, or leave it out', { ...LEAST, workdir: '.' }],
    [
      'shards.each: only `kind: process` has a working directory: use `files: { root: …, each: true }` for standard input',
      { ...LEAST, shards: { each: '*.txt' } },
    ],
    ['shards.array: the range 9-1 ends before it starts', { ...COMMAND, shards: { array: '9-1' } }],
    ['outputs[0]: expected a path inside the working directory, unless the job has --capture', { ...COMMAND, outputs: '../*' }],
    ['quorum: must be at most 9', { ...LEAST, quorum: 10 }],
    ['trust: replaces quorum: remove one of the two', { ...LEAST, quorum: 2, trust: { maxError: 0.001 } }],
    ['kernel: is missing: give the launch settings, as in `kernel: { workgroups: [64], outputBytes: 4096 }`', { ...LEAST, kind: 'kernel' }],
    ['kernel: requires `kind: kernel`: set that kind, or leave it out', { ...LEAST, kernel: LAUNCH }],
    [
      'args[0]: expected NAME=NUMBER, for a scalar or an `override` constant of the kernel',
      { ...LEAST, kind: 'kernel', kernel: LAUNCH, args: ['7'] },
    ],
    [
      'args[1]: expected NAME=NUMBER, for a scalar or an `override` constant of the kernel',
      { ...LEAST, kind: 'kernel', kernel: LAUNCH, args: ['n={shard}', 'rate=fast'] },
    ],
    [
      'kernel.outputBytes: is more than limits.outputMiB: 1 MiB',
      { ...LEAST, kind: 'kernel', kernel: { ...LAUNCH, outputBytes: 2_000_000 }, limits: { outputMiB: 1 } },
    ],
    [
      'kind: prompts do not run as job shards: submit them with `corpgrid batches run FILE` or POST /v1/batches',
      { version: 1, name: 'no module', kind: 'inference', shards: { count: 1 } },
    ],
    ['kind: Invalid option: expected one of "wasm"|"process"|"kernel"|"inference"', { ...LEAST, kind: 'docker' }],
    ['shards.grid: expected at least one parameter, such as `rate: [0.1, 0.2]`', { ...LEAST, shards: { grid: {} } }],
    ['shards.grid.rate: expected at least one value', { ...LEAST, shards: { grid: { rate: [] } } }],
    ['shards.grid.shard: {shard} is reserved: rename the parameter', { ...LEAST, shards: { grid: { shard: [1] } } }],
    ['needs: Invalid input: expected array, received string', { ...LEAST, needs: 'other' }],
    ['deadlineSeconds: must be at least 1', { ...LEAST, deadlineSeconds: 0 }],
    ['retry.pauseSeconds: must be at most 3600', { ...LEAST, retry: { pauseSeconds: 4_000 } }],
    ['resources.sandbox: Invalid option: expected one of "weak"|"limited"|"strong"', { ...LEAST, resources: { sandbox: 'best' } }],
    ['constraints.sites: must have at least 1 item', { ...LEAST, constraints: { sites: [] } }],
    ['Invalid input: expected object, received null', null],
  ])('is refused with the cause: %s', (message, file) => {
    expect(complaint(file)).toBe(message);
  });
});
