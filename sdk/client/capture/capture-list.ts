import { z } from 'zod';

import { ifPossible } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';

/** What the trials of one command in one project have used. It is kept in the client's cache. All paths are absolute. */
export const CaptureList = z.object({
  /** The files, links and folders of Debian packages, and of the basic tools. Empty unless the capture is whole. */
  system: z.array(z.string()),
  /** See `TrialResult`. */
  used: z.array(z.string()),
  listed: z.array(z.string()),
  imported: z.array(z.string()),
  absent: z.array(z.string()),
  /** The folders that are sent whole. */
  packages: z.array(z.string()),
  /** The folders whose visible files are sent, because trials have used different ones. */
  widened: z.array(z.string()),
  /** The used files that look secret. */
  withheld: z.array(z.string()),
  /** The inode and the ctime of each file that was found not to look secret. */
  cleared: z.array(z.tuple([z.string(), z.string()])),
  /** The folders and variables that the user has seen. */
  shown: z.array(z.string()),
  /** Wall clock, ms: the start of the last trial. */
  triedAt: z.number(),
  wasCut: z.boolean(),
  /** Packages are sent with all their compiled Python modules, not only with the used ones. */
  hasBytecode: z.boolean(),
  /** The shard that the next run tries. */
  nextShard: z.number().int().nonnegative().optional(),
});
export type CaptureList = z.infer<typeof CaptureList>;

export const EMPTY_LIST: CaptureList = {
  system: [],
  used: [],
  listed: [],
  imported: [],
  absent: [],
  packages: [],
  widened: [],
  withheld: [],
  cleared: [],
  shown: [],
  triedAt: 0,
  wasCut: false,
  hasBytecode: false,
};

/** The name of a list in the client's cache. */
export function cacheName(...key: unknown[]): string {
  return `capture-${sha256Of(Buffer.from(JSON.stringify(key)))}`;
}

export function readCaptureList(name: string): CaptureList | undefined {
  return ifPossible(() => CaptureList.parse(JSON.parse(readScan(name) ?? '')));
}

export function writeCaptureList(name: string, list: CaptureList): void {
  writeScan(name, JSON.stringify(list));
}

/**
 * Makes the next run try a shard that has missed a file, unless a later trial has run since its job was packed. Returns whether it has. A
 * machine's record chooses only this number: what is sent depends on trials alone.
 */
export function tryNext(name: string, shard: number, packedAt: number): boolean {
  const list = readCaptureList(name);
  if (list === undefined || list.triedAt > packedAt) return false;
  writeCaptureList(name, { ...list, nextShard: shard });
  return true;
}

type Command = string | readonly string[] | undefined;

const listingName = (root: string, run: Command): string => cacheName('lists', root, [run].flat().join(' '));

/** Whether a shard of this command has listed the project's folder, so that the name of the downloads matters to it. */
export function listsProject(root: string, run: Command): boolean {
  return readScan(listingName(root, run)) === 'lists';
}

export function rememberListing(root: string, run: Command): void {
  writeScan(listingName(root, run), 'lists');
}

/** Whether a command lists the project, or has found downloads there at its first run. Its later runs then keep that run's key. */
export function namesDownloads(root: string, run: Command, hasDownloads: boolean): boolean {
  const known = readScan(listingName(root, run));
  if (known === null) writeScan(listingName(root, run), hasDownloads ? 'named' : 'unnamed');
  return known === null ? hasDownloads : known !== 'unnamed';
}
