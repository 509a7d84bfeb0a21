import path from 'node:path';

import { expect, it } from 'vitest';

import { otherKindError } from '#bin/advice/other-files.ts';
import { folderWith } from '#tests/support/packed-jobs.ts';

async function fixFor(name: string, text: string): Promise<string | undefined> {
  const folder = await folderWith({ [name]: text });
  return (await otherKindError(path.join(folder, name)))?.fix?.replaceAll(folder, 'DIR');
}

it.each([
  ['my work.sh', 'echo hi\n', "corpgrid run --workdir DIR -- bash 'my work.sh'"],
  ['train', '#!/usr/bin/env python3\nprint(1)\n', 'corpgrid run --workdir DIR -- python3 train'],
  ['tool', '#!/usr/bin/perl\n', 'corpgrid run --workdir DIR -- ./tool'],
  ['Dockerfile', 'FROM debian\n', 'build the image and push it to a registry, then: corpgrid run --image IMAGE -- COMMAND'],
  ['environment.yml', 'name: a\ndependencies:\n  - numpy\n', 'corpgrid run --conda DIR/environment.yml -- COMMAND'],
  [
    'a.sbatch',
    '#!/bin/bash\n#SBATCH -t 90 --gres=gpu:a100:2\n#SBATCH --mem-per-cpu=1G\n',
    'corpgrid run --workdir DIR --gpus 2 --gpu-type a100 --memory 1G --time 90m -- bash a.sbatch',
  ],
  [
    'b.sh',
    '#!/bin/bash\n#SBATCH --array=1-10%2\n#SBATCH -c 4\n#SBATCH --mem=4000\n#SBATCH --time=1-02:30:00\n',
    "corpgrid run --workdir DIR --array 1-10 --max-parallel 2 --cpus 4 --memory 4000M --time 1d2h30m --env 'SLURM_ARRAY_TASK_ID={index}' -- bash b.sh",
  ],
  [
    'c.slurm',
    '#SBATCH -c8 -J "my run" # -t 5\n#SBATCH -n 2 -c 3 --mem-per-cpu 2gb\n##SBATCH -G 1\nsolve $SLURM_CPUS_PER_TASK $SLURM_MEM_PER_NODE\n',
    "corpgrid run --workdir DIR --name 'my run' --cpus 6 --memory 12G --env SLURM_CPUS_PER_TASK=3 --env SLURM_MEM_PER_NODE=12288 -- bash c.slurm",
  ],
])('gives the command that runs %s', async (name, text, fix) => {
  expect(await fixFor(name, text)).toBe(fix);
});

it.each(['version: 1\nrun: make\ndependencies: [a]\n', 'version: 1\nrnu: make\n', '#!/usr/bin/env -S corpgrid submit\nrun: 1\n'])(
  'leaves a faulty job file its own error: %j',
  async (text) => {
    expect(await fixFor('job.yaml', text)).toBeUndefined();
  },
);

it('names what the command for a Slurm script does not replace', async () => {
  const script = '#SBATCH -N 2 --exclusive -p long --mem=0 --gres=gpu:a100,nvme\nsrun solve $SLURM_JOB_QOS\n#SBATCH -t 5\n';
  const error = await otherKindError(path.join(await folderWith({ a: script }), 'a'));
  expect(error?.message).toMatch(
    /replaces -N 2, --exclusive, -p long, --mem=0, --gres=gpu:a100,nvme, -t 5. Set SLURM_JOB_QOS .* Remove srun/,
  );
});
