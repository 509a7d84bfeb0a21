import { closeSync, openSync, readSync, statSync } from 'node:fs';
import path from 'node:path';

import { badFlag } from '#sdk/client/run-flags/units.ts';

/** Checks the file of `--table` before a job runs. */

export const TO_STDOUT = '-';

/** The first line of a table, with any delimiter. */
const HEADER = /^.*shard(.)(.*\1)?(run\.)*state\1(run\.)*exit_code\1(run\.)*seconds\1(.*\1)?(run\.)*error\r\n/;

function startOf(file: string): string {
  const descriptor = openSync(file, 'r');
  const buffer = Buffer.alloc(64 * 1024);
  try {
    return buffer.toString('utf8', 0, readSync(descriptor, buffer));
  } finally {
    closeSync(descriptor);
  }
}

/** A table replaces only an earlier table: a typo must not displace the input file of `--csv`. @throws GridError BAD_REQUEST */
export function checkTableFile(file: string): void {
  if (file === TO_STDOUT) return;
  if (file === '' || /(\.(xlsx?|ods|json|jsonl|tsv|parquet)|\/)$/i.test(file))
    throw badFlag('--table', 'the table is a CSV file', 'give a name such as table.csv');
  const found = statSync(file, { throwIfNoEntry: false });
  if (found?.isDirectory() === true)
    throw badFlag('--table', `${file} is a folder`, `name a file, such as ${path.join(file, 'table.csv')}`);
  if (found?.isFile() === true && found.size > 0 && !HEADER.test(startOf(file)))
    throw badFlag('--table', `${file} exists, and is not a table as CorpGrid writes it`, 'move it away, or name another file');
}
