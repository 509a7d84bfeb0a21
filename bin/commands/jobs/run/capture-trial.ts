import { spawnSync } from 'node:child_process';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { note } from '#bin/terminal/print.ts';
import { shardCommandOf } from '#contract/jobs/shard-command.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { runMain } from '#runtime/programs/run-main.ts';
import type { CaptureHost, TrialResult } from '#sdk/client/capture/capture-host.ts';

import type { TrialRequest } from './capture-trial.main.ts';
import { rowAt, writeShardFiles } from './local-files.ts';

/** The trial needs the agent's code, which the CLI's bundle lacks, so it runs in a process of its own. */
const PROGRAM = fileURLToPath(new URL('./capture-trial.main.ts', import.meta.url));

export const tryShard: CaptureHost['tryShard'] = async ({ spec, objects }, { shard, ...order }, signal) => {
  note(`trying shard ${shard} on this machine${order.seconds === undefined ? ' to its end' : ''}, without changing your files`);
  const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-trial-'));
  // Ctrl-C ends the process at once during the packing.
  const remove = (): void => void spawnSync('/bin/sh', ['-c', 'chmod -R u+rwx "$0"; rm -rf "$0"', folder], { stdio: 'ignore' });
  process.once('exit', remove);
  try {
    const row = await rowAt({ spec, objects }, shard);
    const files = await writeShardFiles({ spec, objects }, row, folder);
    const { argv, env } = shardCommandOf(spec, shard, row);
    const { limits, okExitCodes = [0], resources = {} } = spec;
    const command = { argv, env, okExitCodes, cores: resources.cores ?? 1, gpus: resources.gpu?.count ?? 0 };
    // The trial finds a file behind a link on the disk.
    const layers = files.layers.filter(({ isOwn }) => !isOwn || row?.links === undefined);
    const request: TrialRequest = { ...files, layers, command, limits, folder, ...order };
    const printed = await runMain(PROGRAM, request, signal).catch((cause: unknown) => {
      signal?.throwIfAborted();
      throw new GridError('BAD_CONFIGURATION', `this machine cannot run the trial: ${messageOf(cause)}`, {
        fix: 'see `corpgrid doctor`, or name the data with --input and the programs with --bring',
        cause,
      });
    });
    return JSON.parse(printed) as TrialResult;
  } finally {
    process.off('exit', remove);
    remove();
  }
};
