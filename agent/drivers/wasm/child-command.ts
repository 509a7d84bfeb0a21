import path from 'node:path';
import { fileURLToPath } from 'node:url';

import type { ConfinedProgram } from '#agent/sandbox/sandbox.ts';

import type { DriverRequest } from '../driver.ts';

/** The JavaScript heap of the child; linear memory is bounded by the rewritten module instead. */
const HEAP_MIB = 256;

function fromHere(file: string): string {
  return fileURLToPath(new URL(file, import.meta.url));
}

/** Made by `npm run build:child`. */
export const CHILD = fromHere('built/child.cjs');

/** All that the child reads of its own. */
const SOURCES = [CHILD, fromHere('built/lifeline.cjs')];

const FLAGS = [
  '--permission',
  // A worker thread holds the lifeline; the warning about it would only soil the log.
  '--allow-worker',
  '--no-warnings',
  '--disallow-code-generation-from-strings',
  `--max-old-space-size=${HEAP_MIB}`,
];

/**
 * How a child is started: Node with its permission model, which lets the script read itself, its imports, the module and
 * the input, and write the output and its checkpoints; no other file, no process, no native addon.
 */
export function childCommand(
  script: string,
  { modulePath, inputPath, outputPath, checkpoints }: Pick<DriverRequest, 'modulePath' | 'inputPath' | 'outputPath' | 'checkpoints'>,
): ConfinedProgram {
  const reads = [...SOURCES, script, modulePath, inputPath, ...(checkpoints?.from === undefined ? [] : [checkpoints.from])];
  const folders = checkpoints === undefined ? [] : [checkpoints.folder];
  // It reads its output back for a checkpoint.
  const readBack = checkpoints === undefined ? [] : [outputPath];
  return {
    file: process.execPath,
    args: [
      ...FLAGS,
      ...[...reads, ...readBack].map((file) => `--allow-fs-read=${file}`),
      ...[outputPath, ...folders.map((folder) => path.join(folder, '*'))].map((file) => `--allow-fs-write=${file}`),
      script,
    ],
    cwd: path.parse(script).root,
    reads,
    writes: [outputPath, ...folders],
  };
}
