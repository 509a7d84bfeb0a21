import path from 'node:path';
import { fileURLToPath } from 'node:url';

import type { ConfinedProgram } from '#agent/sandbox/sandbox.ts';

import type { AttemptRequest, RunnerSettings } from './attempt-protocol.ts';

/** The limit of the runner's JavaScript heap. Linear memory is bounded by the rewritten module instead. */
const HEAP_MIB = 256;

function fromHere(file: string): string {
  return fileURLToPath(new URL(file, import.meta.url));
}

/** Made by `npm run build:child`. */
export const CHILD = fromHere('built/child.cjs');

const SOURCES = [CHILD, fromHere('built/io-thread.cjs')];

const FLAGS = [
  '--permission',
  // For the I/O thread. Node would print a warning about this flag.
  '--allow-worker',
  '--no-warnings',
  '--disallow-code-generation-from-strings',
  `--max-old-space-size=${HEAP_MIB}`,
  // The runner frees the memory of finished instances, and needs it freed when `gc()` returns.
  '--expose-gc',
  '--no-concurrent-array-buffer-sweeping',
];

/**
 * The command of a runner: Node with its permission model. The script may read itself, the module and the files that `first` names, and
 * write checkpoints. It may use no other file, start no process and load no native addon.
 *
 * @param first the runner's first attempt. If it names files, the runner can serve no other attempt.
 */
export function childCommand(script: string, settings: RunnerSettings, first: AttemptRequest): ConfinedProgram {
  const { inputPath, checkpoints } = first;
  const given = [inputPath, checkpoints?.from, checkpoints?.outputPath].filter((file) => file !== undefined);
  const reads = [...SOURCES, script, settings.modulePath, ...given];
  const writes = checkpoints === undefined ? [] : [checkpoints.folder];
  return {
    file: process.execPath,
    args: [
      ...FLAGS,
      ...reads.map((file) => `--allow-fs-read=${file}`),
      ...writes.map((folder) => `--allow-fs-write=${path.join(folder, '*')}`),
      script,
      JSON.stringify(settings),
    ],
    cwd: path.parse(script).root,
    reads,
    writes,
  };
}
