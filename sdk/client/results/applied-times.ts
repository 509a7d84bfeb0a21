import { closeSync, constants, lstatSync, lutimesSync, openSync, readSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';

/** The first bytes of ELF, Mach-O, Java and WebAssembly code, of a static library, and of a Windows program. */
const COMPILED = /^(7f454c46|c[ef]faedfe|cafebabe|0061736d|213c6172|4d5a9000)/;

/** In ms; 0 for a missing file. */
export const timeOf = (folder: string, name: string): number => ifPossible(() => lstatSync(path.join(folder, name)).mtimeMs) ?? 0;

/** Compiled code is rebuilt, and never edited. */
export function isEditedSince(folder: string, name: string, time: number): boolean {
  if (timeOf(folder, name) <= time) return false;
  const start = Buffer.alloc(4);
  const file = ifPossible(() => openSync(path.join(folder, name), constants.O_NONBLOCK));
  if (file === undefined) return true;
  ifPossible(() => readSync(file, start));
  closeSync(file);
  return !COMPILED.test(start.toString('hex'));
}

/**
 * Makes the written files newer than all local products, and then the edits that the shards did not see newer still, in their present order.
 * So `make` rebuilds what depends on either, and it does not matter which written files are sources.
 *
 * @param kept the earlier times of the written files that were only moved, or got other permissions
 */
export function setTimes(
  folder: string,
  written: ReadonlySet<string>,
  inputs: readonly string[],
  packedAt: number,
  kept: ReadonlyMap<string, number>,
): void {
  const unseen = inputs.filter((name) => written.size > 0 && !written.has(name) && isEditedSince(folder, name, packedAt));
  const edits = unseen.map((name) => ({ name, time: timeOf(folder, name) }));
  const order = [...new Set(edits.map(({ time }) => time))].sort((a, b) => a - b);
  const delays = new Map(order.map((time, n) => [time, 0.001 + n / 100_000]));
  const now = Date.now() / 1_000;
  // Some network shares refuse this.
  const set = (name: string, seconds: number): void => ifPossible(() => lutimesSync(path.join(folder, name), now, seconds));
  for (const name of written) set(name, (kept.get(name) ?? 0) / 1_000 || now);
  for (const { name, time } of edits) set(name, now + (delays.get(time) ?? 0));
}
