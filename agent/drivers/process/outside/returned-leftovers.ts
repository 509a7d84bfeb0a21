import { createReadStream } from 'node:fs';
import path from 'node:path';

import { hashFile } from '#agent/bundle/fetch-object.ts';
import { MIB } from '#contract/primitives.ts';
import { resultEntryProblem } from '#runtime/files/file-set.ts';
import { isSecretFile, isSecretPath, isSecretVariable, startOf } from '#runtime/secrets/looks-secret.ts';

import type { PreparedProcess } from '../../driver.ts';
import { maskText } from '../mask-secrets.ts';
import type { BorrowedSandbox } from '../sandbox-pool.ts';
import type { Leftover } from './leftovers.ts';
import { fileOf } from './written-names.ts';

/** Chooses the leftovers that a result gets. Nothing tells a result from a scratch file for certain, so both return. */

/** A switch, a mode or a placeholder, as in `USE_AUTH=true` or `OPENAI_API_KEY=EMPTY`. */
const SETTING = /^\w+=(true|false|yes|no|on|off|[01])$|^(?!\w*(PASS|PW|SECRET))\w+=[a-z]{1,8}$|^\w+_(TYPE|MODE|NAME|COLUMN|FIELD)=/i;
const ONE_TOKEN = /^(?![{[])(?=.*[a-z])\S{16,}\s*$/i;
/** A shorter value occurs in results by chance. */
const MIN_DISTINCT_LENGTH = 8;
/** A copy that is not compared returns. */
const MAX_NAMESAKES = 4;

/** The values of a job's secrets and secret-looking variables, with the password of a URL and the text that base64 stands for. */
export function credentialsOf({ secrets = [], env }: PreparedProcess): string[] {
  const variables = Object.entries(env).filter(([name, value]) => !name.startsWith('CORPGRID_') && !SETTING.test(`${name}=${value}`));
  return [...secrets, ...variables.flatMap(([name, value]) => (isSecretVariable(name, value) ? value : []))].flatMap((value) => {
    const decoded = /^[\w+/=\s-]{16,}$/.test(value) ? Buffer.from(value, 'base64').toString().trim() : '';
    return [value, /:\/\/[^/\s:@]*:([^/\s@]+)@/.exec(value)?.[1] ?? '', decoded].filter(Boolean);
  });
}

/** Those that the command has read, and that have the name and the bytes of an input. */
async function copiesOfInputs(all: readonly Leftover[], { own, shared }: BorrowedSandbox): Promise<Set<Leftover>> {
  const readTops = new Set(all.flatMap(({ top, isRead }) => (isRead ? top : [])));
  const files = all.filter(({ top }) => readTops.has(top));
  const copies = new Set<Leftover>();
  if (files.length === 0) return copies;
  const inputs = Map.groupBy([...own.entries.values(), ...shared.entries.values()], (entry) => path.posix.basename(entry.path));
  for (const file of files) {
    const namesakes = (inputs.get(path.posix.basename(file.seenAs)) ?? []).flatMap(fileOf).filter(({ size }) => size === file.stats.size);
    const hash = namesakes.length === 0 ? undefined : await hashFile(file.location);
    for (const { location } of namesakes.slice(0, MAX_NAMESAKES)) if ((await hashFile(location)) === hash) copies.add(file);
  }
  return copies;
}

export function isHidden({ seenAs, top, isDoubtful }: Leftover): boolean {
  return isDoubtful || seenAs.includes('/.', top.length);
}

/** A command writes a key that it has fetched or decrypted to a file in order to read it, or keeps it in a hidden folder. */
function isKeyFile(file: Leftover, hasCredentials: boolean): boolean {
  const { seenAs, location, isRead, isPrivate } = file;
  if (isHidden(file)) return isSecretFile(seenAs, startOf(location));
  if (!isRead || !(hasCredentials || isPrivate)) return false;
  const start = startOf(location);
  // A result may have a name such as `token_counts.txt`.
  if (isSecretFile(isPrivate ? seenAs : `file${path.posix.extname(seenAs)}`, start)) return true;
  return hasCredentials && (isPrivate || isSecretPath(seenAs)) && ONE_TOKEN.test(start);
}

async function hasValue({ seenAs, location }: Leftover, values: readonly string[]): Promise<boolean> {
  let text = seenAs;
  for await (const chunk of createReadStream(location, { encoding: 'utf8', highWaterMark: MIB })) {
    text = text.slice(-MIB / 8) + String(chunk);
    if (maskText(text, values) !== text) return true;
  }
  return false;
}

/** Divides the leftovers that are not programs' own files. Copies of inputs are in neither part. */
export async function returnedLeftovers(
  named: readonly Leftover[],
  borrowed: BorrowedSandbox,
  process: PreparedProcess,
): Promise<{ readonly files: Leftover[]; readonly withCredentials: Leftover[] }> {
  const copies = await copiesOfInputs(named, borrowed);
  const credentials = credentialsOf(process);
  const distinct = credentials.filter((value) => value.length >= MIN_DISTINCT_LENGTH || process.secrets?.includes(value));
  const files: Leftover[] = [];
  const withCredentials: Leftover[] = [];
  const isStorable = ({ seenAs }: Leftover): boolean => resultEntryProblem({ type: 'folder', path: seenAs.slice(1) }) === null;
  // An unread file with an impossible name fails the shard, as in the working directory.
  for (const file of named.filter((each) => !copies.has(each) && (!each.isRead || isStorable(each)))) {
    const values = file.isRead || isHidden(file) ? credentials : distinct;
    const isWithheld = isKeyFile(file, credentials.length > 0) || (values.length > 0 && (await hasValue(file, values)));
    (isWithheld ? withCredentials : files).push(file);
  }
  return { files, withCredentials };
}
