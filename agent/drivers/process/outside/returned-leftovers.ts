import { createReadStream } from 'node:fs';
import path from 'node:path';

import { hashFile } from '#agent/bundle/fetch-object.ts';
import { MIB } from '#contract/primitives.ts';

import type { PreparedProcess } from '../../driver.ts';
import { maskText } from '../mask-secrets.ts';
import type { BorrowedSandbox } from '../sandbox-pool.ts';
import type { Leftover } from './leftovers.ts';
import { fileOf } from './written-names.ts';

/** Chooses the leftovers that a result gets. Nothing tells a result from a scratch file for certain, so both return. */

/** A shorter value occurs in results by chance. */
const MIN_DISTINCT_LENGTH = 8;
const PRIVATE_KEY = 'PRIVATE KEY-----';

/** The values of a job's secrets and secret-looking variables, with the password of a URL and the text that base64 stands for. */
export function credentialsOf({ captured }: BorrowedSandbox, { secrets = [], env }: PreparedProcess): string[] {
  const values = [...secrets, ...(captured?.view.credentials ?? []).flatMap((name) => env[name] ?? [])];
  return values.flatMap((value) => {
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

/** A command writes a key that it has fetched or decrypted to a file in order to read it. */
async function holdsCredential(
  { seenAs, location, isRead, isPrivate, doubts }: Leftover,
  credentials: readonly string[],
): Promise<boolean> {
  if (isRead && isPrivate) return true;
  const values =
    isRead || doubts.length > 0 ? [...credentials, PRIVATE_KEY] : credentials.filter(({ length }) => length >= MIN_DISTINCT_LENGTH);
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
  const credentials = credentialsOf(borrowed, process);
  const files: Leftover[] = [];
  const withCredentials: Leftover[] = [];
  for (const file of named.filter((each) => !copies.has(each)))
    (credentials.length > 0 && (await holdsCredential(file, credentials)) ? withCredentials : files).push(file);
  return { files, withCredentials };
}
