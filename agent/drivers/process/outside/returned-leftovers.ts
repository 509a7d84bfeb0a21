import { createReadStream } from 'node:fs';
import path from 'node:path';

import { hashFile } from '#agent/bundle/fetch-object.ts';
import { MIB } from '#contract/primitives.ts';
import { resultEntryProblem } from '#runtime/files/file-set.ts';
import { isSecretFile, isSecretVariable, startOf } from '#runtime/secrets/looks-secret.ts';

import type { PreparedProcess } from '../../driver.ts';
import { maskText } from '../mask-secrets.ts';
import type { BorrowedSandbox } from '../sandbox-pool.ts';
import type { Leftover } from './leftovers.ts';
import { fileOf } from './written-names.ts';

/** Chooses the leftovers that a result gets. Nothing tells a result from a scratch file for certain, so both return. */

/** A switch or a mode, as in `USE_AUTH=true`. */
const SETTING = /^(?!\w*(PASS|PWD|SECRET))\w+=[a-z]*$/i;

/** The values of a job's secrets and secret-looking variables, with the password of a URL and the text that base64 stands for. */
export function credentialsOf({ secrets = [], env }: PreparedProcess): string[] {
  const variables = Object.entries(env).filter(([name, value]) => !name.startsWith('CORPGRID_') && !SETTING.test(`${name}=${value}`));
  return [...secrets, ...variables.flatMap(([name, value]) => (isSecretVariable(name, value) ? value : []))].flatMap((value) => {
    const decoded = /^[\w+/=\s-]{16,}$/.test(value) ? Buffer.from(value, 'base64').toString().trim() : '';
    return [value, /:\/\/[^/\s:@]*:([^/\s@]+)@/.exec(value)?.[1] ?? '', decoded].filter(Boolean);
  });
}

/** Compares them with the shard's own files, and with the shared ones that the command names or that have the same name. */
async function copiesOfInputs(files: Leftover[], { own, shared }: BorrowedSandbox, { argv = [] }: PreparedProcess): Promise<Set<Leftover>> {
  const sizes = new Set(files.map(({ stats }) => stats.size));
  if (sizes.size === 0) return new Set();
  const named = argv.flatMap((text) => text.split(/[\s"';<]+/)).map((word) => shared.entries.get(word));
  const names = new Set(files.map(({ seenAs }) => path.posix.basename(seenAs)));
  const namesakes = shared.entries.values().filter((entry) => names.has(path.posix.basename(entry.path)));
  const inputs = new Map<string, number>();
  for (const { location, size } of [...own.entries.values(), ...named, ...namesakes].flatMap(fileOf))
    if (sizes.has(size)) inputs.set(await hashFile(location), size);
  const equalSizes = new Set(inputs.values());
  const copies = new Set<Leftover>();
  for (const file of files) if (equalSizes.has(file.stats.size) && inputs.has(await hashFile(file.location))) copies.add(file);
  return copies;
}

/** A command writes a key that it has fetched or decrypted to a file in order to read it, or keeps it in a hidden folder. */
function isKeyFile({ seenAs, location, isRead, isPrivate, doubts }: Leftover, hasCredentials: boolean): boolean {
  if (doubts.length === 0 && !(isRead && (hasCredentials || isPrivate))) return false;
  const start = startOf(location);
  return isSecretFile(seenAs, start) || (hasCredentials && isPrivate && /^\S+\s*$/.test(start) && isSecretVariable('', start.trim()));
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
  // A result may equal an input, so only a copy that was read, or is in a folder that was, counts as one.
  const readTops = new Set(named.flatMap(({ top, isRead }) => (isRead ? top : [])));
  const copies = await copiesOfInputs(
    named.filter(({ top }) => readTops.has(top)),
    borrowed,
    process,
  );
  const credentials = credentialsOf(process);
  const files: Leftover[] = [];
  const withCredentials: Leftover[] = [];
  const isStorable = ({ seenAs }: Leftover): boolean => resultEntryProblem({ type: 'folder', path: seenAs.slice(1) }) === null;
  // An unread file with an impossible name fails the shard, as in the working directory.
  for (const file of named.filter((each) => !copies.has(each) && (!each.isRead || isStorable(each)))) {
    const isWithheld = isKeyFile(file, credentials.length > 0) || (credentials.length > 0 && (await hasValue(file, credentials)));
    (isWithheld ? withCredentials : files).push(file);
  }
  return { files, withCredentials };
}
