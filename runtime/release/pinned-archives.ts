import { readFileSync } from 'node:fs';
import path from 'node:path';

/** A wheel, conda package, zip file or tarball at its publisher's address. */
export interface PinnedArchive {
  readonly url: string;
  readonly sha256: string;
  readonly size: number;
  /** A glob for the names of the files to take. They all go into one folder. */
  readonly files: string;
}

/** An entry of an engine's archives.json. */
export interface PinnedBuild {
  readonly platform: string;
  readonly archives: readonly PinnedArchive[];
  /** Symbolic links to add, with their targets. */
  readonly links?: Readonly<Record<string, string>>;
}

export function pinnedBuilds(file: string): PinnedBuild[] {
  return JSON.parse(readFileSync(file, 'utf8')) as PinnedBuild[];
}

export function addressOf({ url }: PinnedArchive): string {
  const mirror = process.env['CORPGRID_ENGINE_MIRROR'];
  return mirror ? `${mirror.replace(/\/$/, '')}/${path.posix.basename(url)}` : url;
}
