import { readFile } from 'node:fs/promises';

import type { Command } from 'commander';

import { EXIT, print, printJson } from '#bin/terminal/print.ts';
import { SHORTENED_LOG_FIX } from '#contract/api/words/log-words.ts';
import { SignedKeyList } from '#contract/receipts/former-keys.ts';
import { growthProblem, headProblem, LogGrowth, SignedHead } from '#contract/receipts/manifest-log.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { saveFile } from '#sdk/client/save-file.ts';

import { printResult } from '../../terminal/print.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

const tools = { sha256, verify };

/** Null when there is no such file yet. */
async function readKept(file: string): Promise<SignedHead | null> {
  const text = await readFile(file, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return null;
    throw new GridError('BAD_REQUEST', `cannot read ${file}`, { path: '--kept', cause: error });
  });
  if (text === null) return null;
  try {
    return SignedHead.parse(JSON.parse(text));
  } catch (cause) {
    throw new GridError('BAD_REQUEST', `${file} is not a log head saved by \`corpgrid log\``, {
      path: '--kept',
      fix: 'name another file',
      cause,
    });
  }
}

async function saveKeys(file: string, answer: unknown, options: GridOptions): Promise<void> {
  const signed = SignedKeyList.parse(answer);
  await saveFile(file, `${JSON.stringify(signed, null, 2)}\n`, '--keys');
  printResult(options, signed, `${signed.list.keys.length} former keys, signed by ${signed.list.gridKey}`);
}

export function logCommand(program: Command): void {
  withGrid(program.command('log').description('show the head of the transparency log of sealed jobs, and check that the log is consistent'))
    .option('--kept <file>', 'file with the last saved head; the log must extend it, and the file is then updated')
    .option('--keys <file>', 'write the signed list of former device keys, for `corpgrid verify --keys`')
    .action(async (options: GridOptions & { kept?: string; keys?: string }) => {
      if (options.keys !== undefined && options.kept !== undefined) {
        throw new GridError('BAD_REQUEST', 'the command cannot write the keys and check the log in one run', {
          path: '--keys',
          fix: 'run it once with each option',
        });
      }
      const client = clientOf(options);
      if (options.keys !== undefined) return saveKeys(options.keys, await client.formerKeys(), options);
      const kept = options.kept === undefined ? null : await readKept(options.kept);
      const growth = kept === null ? null : LogGrowth.parse(await client.logGrowth(kept.head.size));
      const log = growth?.log ?? SignedHead.parse(await client.logHead());
      const problem = kept === null || growth === null ? headProblem(log, log.head.gridKey, verify) : growthProblem(kept, growth, tools);
      if (options.json) printJson({ ok: problem === null, problem, log, from: kept?.head.size ?? null });
      else {
        print(`${log.head.size} sealed jobs, root ${log.head.root}, signed by ${log.head.gridKey}`);
        if (problem !== null) print(`NOT consistent: ${problem}`);
        else if (kept !== null) print(`contains all ${kept.head.size} entries of the saved head`);
        if (problem !== null && kept !== null) print(`fix: ${SHORTENED_LOG_FIX}`);
      }
      if (problem !== null) process.exitCode = EXIT.failed;
      // The write is atomic: a truncated file would look like a truncated log.
      else if (options.kept !== undefined) await saveFile(options.kept, `${JSON.stringify(log, null, 2)}\n`, '--kept');
    });
}
