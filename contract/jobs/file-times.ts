import { z } from 'zod';

import { MIB, ObjectRef } from '../primitives.ts';

/**
 * The modification times of the files and folders that a job was submitted with. They are an object of their own, so that the hashes of
 * bundles and packs depend only on contents. It is a file set whose one file lists them as JSON (decision 0035).
 */

export const FILE_TIMES_NAME = 'times.json';
export const MAX_FILE_TIMES_BYTES = 16 * MIB;

/** Pairs of a path in the working directory and microseconds since 1970. */
export const FileTimes = z.array(z.tuple([z.string(), z.number().int().nonnegative()]));

export const FileTimesRef = ObjectRef.refine(({ size }) => size <= MAX_FILE_TIMES_BYTES, `expected at most ${MAX_FILE_TIMES_BYTES} bytes`);

/** Whether the CLI and the SDK send times. The votes of an open job do not sign them. */
export function takesFileTimes({ worker, open }: { worker?: unknown; open?: unknown }): boolean {
  return worker === undefined && open === undefined;
}
