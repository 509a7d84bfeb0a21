import { describe, expect, it } from 'vitest';

import type { PackedJob } from '#sdk/client/pack-job.ts';
import { type Files, folderWith, packIn, refusalOf } from '#tests/support/packed-jobs.ts';

const FILES = { 'in/a.txt': 'a', 'ids.txt': 'alpha\nbeta\n', 'rows.jsonl': '{"id":1}\n', 'own.sh': 'echo $CORPGRID_INDEX' };
const each = { each: 'in/*' };
const array = { array: '1-2' };

async function pack(run: string | string[], shards?: object, more: object = {}, files: Files = {}): Promise<PackedJob> {
  return packIn(await folderWith({ ...FILES, ...files }), { run, shards, ...more });
}

describe('a command', () => {
  it.each<[run: string | string[], shards: object, corrected: string]>([
    [['gzip', '{}'], each, 'gzip {file}'],
    ['gzip -c "{}" > {.}.gz', each, 'gzip -c "{file}" > {dir}/{stem}.gz'],
    [['echo', '{/}', '{/.}', '{//}'], each, 'echo {name} {stem} {dir}'],
    [['awk', '-F', ',', '{print}', '{}'], each, 'awk -F , {print} {file}'],
    [['jq', '.a', '{input}'], each, 'jq .a {file}'],
    ['find {} -name x', each, 'find {file} -name x'],
    [['echo', '{}'], { lines: 'ids.txt' }, 'echo {line}'],
    [['echo', '{1}', '{2}'], { grid: { a: [1], b: [2] } }, 'echo {a} {b}'],
    [['fit', '--seed={seed}'], array, 'fit --seed={index}'],
    [['cat', 'part-{n}.txt'], array, 'cat part-{index}.txt'],
    [['cp', '{fiel}', '{stem}.bak'], each, 'cp {file} {stem}.bak'],
    ['cp {file} out/{stme}.txt', each, 'cp {file} out/{stem}.txt'],
    [['fit', '{rate}', '{mode}'], { grid: { rate: [1], model: ['a'] } }, 'fit {rate} {model}'],
  ])('is refused as %j with %j', async (run, shards, corrected) => {
    expect(await refusalOf(pack(run, shards))).toMatchObject({ code: 'BAD_SPEC', fix: `write ${corrected}` });
  });

  it('is refused for other mistakes that would run with wrong values', async () => {
    expect((await refusalOf(pack(['echo', '{line}'], { csv: 'ids.txt' }))).fix).toContain('--lines ids.txt');
    expect((await refusalOf(pack('cat {file}', each, { outputs: '{stm}.out' }))).fix).toBe('write {stem}.out');
    expect((await refusalOf(pack('cat {file}', each, { out: 's3://bucket/{stem}' }))).message).toContain('s3://');
    expect((await refusalOf(pack(['echo', '{}', ':::', 'a']))).message).toContain('GNU parallel');
  });

  it.each<[run: string | string[], shards?: object]>([
    [['awk', '{print}', 'in/a.txt'], each],
    [`awk -v n=1 -F , '{print}' in/* | jq -c '{name}' | sed -e s/a/b/ -e 's/{fil}/x/'`, each],
    [['jq', '-n', '{id}', '--argjson', 'a', '{}'], array],
    [['jq', '{names}', '{file}'], each],
    [['find', 'in', '-exec', 'cat', '{}', '+'], each],
    ['ls in/* | xargs -I {} cp {} out', each],
    [['python3', '-c', 'print(f"{seed} {fiel}")'], array],
    [`python3 -c 'd = {}; print(f"a {x} b")'`, array],
    ['python3 - <<E\nd = {}\nE', array],
    ['echo {a,b} {1..3} {a..e} ${HOME}; { date; } # {x}\nexec {fd}>lock', array],
    [['fit', '{file}', '--save', 'model-{step}.pt', '{title}', '{}'], each],
    [['fit', '--options', '{}'], { jsonl: 'rows.jsonl' }],
    [['sh', 'own.sh', '{}'], array],
    [['fit'], { grid: { rate: [1, 2] } }],
    [['echo', '{}', '{file}', '&&']],
    [['parallel', 'echo', '{}', ':::', 'a']],
  ])('is accepted without a warning as %j with %j', async (run, shards) => {
    expect((await pack(run, shards)).warnings).toEqual([]);
  });
});

it('refuses a pipe of the user’s shell as an argument', async () => {
  await expect(pack(['diff', '/dev/fd/63', 'ids.txt'])).rejects.toThrow('/dev/fd/63 is a pipe of your shell');
  await expect(pack(['cat', '/dev/fd/0'])).resolves.toBeDefined();
});

describe('a script for another scheduler', () => {
  const ARRAY = '#!/bin/bash\n#SBATCH --array=1-8:3%2 -c 2\n';
  const INDEX = "--env 'SLURM_ARRAY_TASK_ID={index}'";
  const packScript = (script: string, shards?: object, more?: object, run = 'bash job.sh'): Promise<PackedJob> =>
    pack(run, shards, more, { 'job.sh': script, 'a.py': 'environ["SLURM_ARRAY_TASK_ID"], environ["SLURM_ARRAY_TASK_MAX"]' });

  it.each<[script: string, shards: object | undefined, options: string]>([
    [`${ARRAY}./solve`, undefined, `--array 1-8:3 --max-parallel 2 --cpus 2 ${INDEX}`],
    ['python3 a.py', { array: '1-8:3' }, `${INDEX} --env SLURM_ARRAY_TASK_MAX=7`],
    ['#PBS -J 1-4\necho $PBS_ARRAY_INDEX', undefined, "--array 1-4 --env 'PBS_ARRAY_INDEX={index}'"],
  ])('is refused as %j with %j', async (script, shards, options) => {
    expect(await refusalOf(packScript(script, shards))).toMatchObject({ code: 'BAD_SPEC', fix: `Add ${options}` });
  });

  it('is accepted without a warning if it runs as it does locally, or has its index', async () => {
    const jobs = [
      await packScript('#SBATCH --mem=8G\necho ${SLURM_JOB_ID:-0} ${SLURM_ARRAY_TASK_ID:-0}'),
      await packScript(`${ARRAY}echo $SLURM_ARRAY_TASK_ID`, undefined, { env: { SLURM_ARRAY_TASK_ID: 4 } }),
      await packScript(`${ARRAY}echo \${SLURM_ARRAY_TASK_ID:-$1}`, array, {}, 'bash job.sh {index}'),
    ];
    expect(jobs.flatMap(({ warnings }) => warnings)).toEqual([]);
  });
});
