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
    'corpgrid run --workdir DIR --gpus 2 --time 90m -- bash a.sbatch',
  ],
  [
    'b.sh',
    '#!/bin/bash\n#SBATCH --array=1-10%2\n#SBATCH -c 4\n#SBATCH --mem=4000\n#SBATCH --time=1-02:30:00\n',
    "corpgrid run --workdir DIR --array 1-10 --max-parallel 2 --env 'SLURM_ARRAY_TASK_ID={index}' --cpus 4 --memory 4000M --time 1d2h30m -- bash b.sh",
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
