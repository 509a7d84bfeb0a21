import { RECORDS } from '#contract/jobs/results-layout.ts';
import { readChunks } from '#runtime/files/file-platform.ts';

import { flagName } from '../../run-flags/flag-labels.ts';
import { counted, sizeText } from '../amounts.ts';
import type { Packing } from '../packing.ts';
import type { FoundFile } from '../walk-files.ts';

async function isShardList({ path, location }: FoundFile): Promise<boolean> {
  if (!`/${path}`.endsWith(`/${RECORDS.shards}`)) return false;
  for await (const chunk of readChunks(location)) return /^\[\s*\{\s*"shard":/.test(new TextDecoder().decode(chunk.subarray(0, 64)));
  return false;
}

/**
 * Warns of each results folder among the files of a working directory. `isNamed`: the user named the directory, so results at its top level
 * are intended.
 */
export async function warnOfEarlierResults(packing: Packing, files: readonly FoundFile[], isNamed: boolean): Promise<void> {
  const named = packing.options.fromFlags === true ? flagName('--input', packing.options.labels) : '`inputs`';
  for (const list of files.filter(({ path }) => path.endsWith(RECORDS.shards))) {
    const folder = list.path.slice(0, -RECORDS.shards.length);
    if ((folder === '' && isNamed) || !(await isShardList(list))) continue;
    const inside = files.filter(({ path }) => path.startsWith(folder));
    const amount = `${counted(inside.length, 'file')}, ${sizeText(inside.reduce((sum, { size }) => sum + size, 0))}`;
    packing.warnings.push(
      folder === ''
        ? 'the results of an earlier job in this folder are uploaded with the code. Download results to a folder of their own'
        : `${folder} holds the results of an earlier job and is uploaded with the code (${amount}). Add it to .gitignore, or name it with ${named} if the job reads it`,
    );
  }
}
