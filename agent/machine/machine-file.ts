import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { writeDurably } from '#runtime/os/durable-file.ts';
import { Installation } from '#contract/agent/agent-update.ts';
import { PublicKey } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * The folder that a join line (the agent's one-line installer) creates:
 *
 *   machine.json      the settings, and which release runs. Replacing this file is what switches releases
 *   start.mjs         runs the CLI of that release
 *   bin/corpgrid      runs start.mjs
 *   releases/ID/      an unpacked agent package
 *   node/ID/          Node, unless the machine has its own
 *   node/MAJOR/       the Node that an update has fetched, because that of the join line is too old
 *   state/ cache/     the agent's state folder; engines and compiled code
 *   service/          exists while the service is installed
 */

/** Unknown fields are kept, so that a rollback does not lose the fields that a later release wrote. */
const Machine = z.looseObject({
  ...Installation.shape,
  gridKey: PublicKey,
  /** The CLI of the release, relative to the folder. */
  entry: z.string(),
  /** The `createdAt` of the release. */
  signedAt: z.number(),
  /** Options of `corpgrid agent`. */
  args: z.array(z.string()),
});
export type Machine = z.infer<typeof Machine>;

const fileIn = (folder: string): string => path.join(folder, 'machine.json');

/** The folder of a release, relative to the machine's. It is short because Windows limits the length of paths. */
export const releaseFolder = (release: string): string => `releases/${release.slice(0, 16)}`;

/** Null if nothing is installed there. */
export async function readMachine(folder: string): Promise<Machine | null> {
  try {
    return Machine.parse(JSON.parse(await readFile(fileIn(folder), 'utf8')));
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return null;
    throw new GridError('BAD_CONFIGURATION', `${fileIn(folder)} cannot be read`, { fix: 'remove it, and run a join line again', cause });
  }
}

export function writeMachine(folder: string, machine: Machine): Promise<void> {
  return writeDurably(fileIn(folder), `${JSON.stringify(machine, null, 2)}\n`);
}
