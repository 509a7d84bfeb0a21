import { execFile } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { PROGRAM_PATH } from '#gateway/transcription/speech-files.ts';
import { SPEECH_ENVIRONMENT } from '#gateway/transcription/speech-job.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { type Grid, type GridOptions, startGrid } from '#tests/support/grid.ts';

import { madeOnceForSpeech, record, shortHash, WHISPER_TINY } from './recordings.ts';

export const MODEL = 'whisper-tiny';

/** Does what a user does first: pulls the model, and transcribes a file, for which the grid builds the engine's environment. */
async function firstUse(folder: string): Promise<void> {
  const grid = await startGrid();
  try {
    const builder = await grid.startAgent('builder', { dedicated: true });
    const { file } = await record(path.join(grid.folder, 'first.wav'), 1);
    for (const command of [
      ['builders', 'add', builder.device],
      ['models', 'pull', `hf:${WHISPER_TINY}`],
      ['transcribe', MODEL, file],
    ]) {
      const { code, stderr } = await grid.corpgrid(...command);
      if (code !== 0) throw new Error(`corpgrid ${command.join(' ')} failed: ${stderr}`);
    }
    await builder.stop();
    await grid.coordinator.stop();
    await mkdir(folder);
    await promisify(execFile)('cp', ['-a', path.join(grid.folder, 'data'), folder]);
    await writeFile(path.join(folder, 'key'), grid.adminKey);
  } finally {
    await grid.end();
  }
}

/** A grid without agents that has whisper-tiny and the environment. The build takes minutes, so its data folder is kept and copied. */
export async function startSpeechGrid(options: GridOptions = {}): Promise<Grid> {
  const converter = await readFile(path.join(ROOT, 'sdk/safetensors/whisper.ts'), 'utf8');
  const folder = await madeOnceForSpeech(`grid-${shortHash([SPEECH_ENVIRONMENT, converter.replaceAll(/\s/g, '')])}`, firstUse);
  return startGrid({ ...options, copyOf: { data: path.join(folder, 'data'), adminKey: await readFile(path.join(folder, 'key'), 'utf8') } });
}

/** The ids of a process and of all its descendants. Linux only. */
export function familyOf(pid: number): number[] {
  const lists = globSync(`/proc/${pid}/task/*/children`).flatMap((file) => readOrEmpty(file).match(/\d+/g) ?? []);
  return [pid, ...lists.flatMap((child) => familyOf(Number(child)))];
}

/** The ids of an agent's worker processes. */
export function speechWorkersOf({ pid }: { readonly pid: number }): number[] {
  return familyOf(pid).filter((member) => readOrEmpty(`/proc/${member}/cmdline`).split('\0')[1] === PROGRAM_PATH);
}

/** A process may end at any time. */
function readOrEmpty(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return '';
  }
}
