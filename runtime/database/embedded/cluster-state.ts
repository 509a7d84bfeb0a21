import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { z } from 'zod';
import { GridError } from '#runtime/errors.ts';
import { readIfPresent } from '#runtime/os/missing-file.ts';
import { rename } from '#runtime/os/rename.ts';

const StateSchema = z.object({
  /** A random name that the running server reports as `cluster_name`. It is not a secret. */
  token: z.string().regex(/^corpgrid-[0-9a-f]{32}$/),
  /** The port of the last run, which is reused if it is free. */
  port: z.int().min(1).max(65_535).nullable(),
  /** The cluster's folder if it was relocated out of the data folder. */
  place: z.string().nullable(),
});

/** The state of a cluster that is kept between runs. */
export type ClusterState = z.infer<typeof StateSchema>;

/** The state for a new cluster. */
export function newClusterState(): ClusterState {
  return { token: `corpgrid-${randomBytes(16).toString('hex')}`, port: null, place: null };
}

/** @throws GridError DATABASE if the file exists but is not what `writeClusterState` wrote */
export async function readClusterState(file: string): Promise<ClusterState | null> {
  const text = await readIfPresent(file);
  if (text === null) return null;
  try {
    return StateSchema.parse(JSON.parse(text));
  } catch (cause) {
    throw new GridError('DATABASE', `The file ${file} is damaged.`, {
      path: file,
      fix: 'Delete it: a new token and port are then chosen. (If it named a "place", move that folder back to pg18 first.)',
      cause,
    });
  }
}

/** Replaces the file atomically. */
export async function writeClusterState(file: string, state: ClusterState): Promise<void> {
  await writeFile(`${file}.new`, `${JSON.stringify(state)}\n`, { mode: 0o600, flush: true });
  await rename(`${file}.new`, file);
}
