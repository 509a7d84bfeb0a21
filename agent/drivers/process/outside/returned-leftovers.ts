import { createReadStream, lstatSync } from 'node:fs';
import path from 'node:path';

import type { Observed } from '#agent/sandbox/process-tree.ts';
import { CAPTURE_VARIABLE } from '#contract/environments/capture.ts';
import { MIB } from '#contract/primitives.ts';
import { resultEntryProblem } from '#runtime/files/file-set.ts';
import { readSmallFile } from '#runtime/files/small-files.ts';

import type { PreparedProcess } from '../../driver.ts';
import { maskText } from '../mask-secrets.ts';
import type { BorrowedSandbox } from '../sandbox-pool.ts';
import type { Leftover } from './leftovers.ts';

/** Chooses the leftovers that a result gets. Nothing tells a result from a scratch file for certain, so small ones return in any case. */

/** For all folders and files that the command has read again, and its logs. */
const MAX_SCRATCH = { bytes: 16 * MIB, files: 1000 };
const MAX_SEARCHED_BYTES = 16 * MIB;
/** A user's own variable of such a name is withheld, so it comes from `--env`. */
const CREDENTIAL = /TOKEN|SECRET|PASSW|CREDENTIAL|(^|_)KEY($|_)/i;

/** The words of the command, its variables, and the sources and settings that it has used. Each keeps a slash or quote before it. */
async function wordsOf(
  { tree, own, shared, captured }: BorrowedSandbox,
  { argv = [], env }: PreparedProcess,
  observed: readonly Observed[],
): Promise<Set<string>> {
  const variables = [...(captured?.view.variables ?? []), ...Object.entries(env ?? {})];
  const texts = [...argv, ...variables.flatMap(([name, value]) => (name.endsWith('PATH') || name === CAPTURE_VARIABLE ? [] : value))];
  const files = observed.flatMap(({ kind, subject }) => {
    if (kind !== 'source' && kind !== 'text') return [];
    const name = path.relative(tree.environment['PWD'] ?? '', subject);
    const entry = own.entries.get(name) ?? shared.entries.get(name) ?? captured?.plan.entries.get(subject.slice(1));
    return entry?.kind === 'file' ? path.join(entry.layer, entry.source ?? entry.path) : [];
  });
  let room = MAX_SEARCHED_BYTES;
  for (const { file, size } of files.map((each) => ({ file: each, size: lstatSync(each).size })).sort((a, b) => a.size - b.size))
    if ((room -= size) >= 0) texts.push(new TextDecoder().decode(await readSmallFile(file, size)));
  return new Set(texts.join('\n').match(/[/"']?[\p{L}\p{N}_.-]+/gu));
}

function isNamedIn(words: ReadonlySet<string>, { seenAs, doubts }: Leftover): boolean {
  // Without a dot, a bare word may as well be a program or a module.
  const has = (name: string): boolean => ['/', '"', "'", ...(name.includes('.') ? [''] : [])].some((mark) => words.has(mark + name));
  return doubts.every(has) || (path.posix.extname(seenAs) !== '' && has(path.posix.basename(seenAs)));
}

async function hasSecret({ seenAs, location }: Leftover, secrets: readonly string[]): Promise<boolean> {
  let text = seenAs;
  for await (const chunk of createReadStream(location, { encoding: 'utf8', highWaterMark: MIB })) {
    text = text.slice(-MIB / 8) + String(chunk);
    if (maskText(text, secrets) !== text) return true;
  }
  return false;
}

/** `omitted` are the paths that may hold a result, but are not returned. @param roomBytes what the output limit has left */
export async function returnedLeftovers(
  all: readonly Leftover[],
  borrowed: BorrowedSandbox,
  process: PreparedProcess,
  observed: readonly Observed[],
  roomBytes: number,
): Promise<{ readonly files: Leftover[]; readonly omitted: string[] }> {
  const words = all.some(({ doubts }) => doubts.length > 0) ? await wordsOf(borrowed, process, observed) : new Set<string>();
  const ofVariables = Object.entries(process.env ?? {}).flatMap(([name, value]) => (CREDENTIAL.test(name) ? value : []));
  const secrets = [...(process.secrets ?? []), ...ofVariables];
  const sizeOf = (files: readonly Leftover[]): number =>
    files.reduce((sum, { seenAs, stats }) => sum + stats.size + seenAs.length + 256, 0);
  const named = all.filter((file) => isNamedIn(words, file));
  const groups = [...Map.groupBy(named, ({ top }) => top).values()].sort((a, b) => sizeOf(a) - sizeOf(b));
  const isScratch = (group: readonly Leftover[]): boolean => group.some(({ isRead }) => isRead) || group.every(({ isLog }) => isLog);
  const chosen = groups.filter((group) => !isScratch(group)).flat();
  const room = { bytes: Math.min(MAX_SCRATCH.bytes, roomBytes - sizeOf(chosen)), files: MAX_SCRATCH.files };
  const omitted: string[] = [];
  const isStorable = ({ seenAs }: Leftover): boolean => resultEntryProblem({ type: 'folder', path: seenAs.slice(1) }) === null;
  for (const group of groups.filter(isScratch)) {
    room.bytes -= sizeOf(group);
    room.files -= group.length;
    // A command decodes a key into a file in order to read it.
    const mayHaveKey = secrets.length > 0 && group.some(({ isRead }) => isRead);
    if (room.bytes < 0 || room.files < 0 || mayHaveKey || !group.every(isStorable)) omitted.push(group[0]?.top ?? '');
    else chosen.push(...group);
  }
  const files: Leftover[] = [];
  for (const file of chosen)
    if (secrets.length > 0 && (await hasSecret(file, secrets))) omitted.push(file.seenAs);
    else files.push(file);
  return { files, omitted };
}
