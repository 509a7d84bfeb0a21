import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { note, print, printJson } from '#bin/terminal/print.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { packAgent } from '#runtime/release/pack-agent.ts';

import { version } from '../settings.ts';

export interface ReleaseOptions {
  readonly keyDir: string;
  readonly json?: boolean;
}

export function printReleaseKey({ keyDir, json }: ReleaseOptions): void {
  const releaseKey = loadOrCreateKey(keyDir, 'release').publicKey;
  if (json === true) printJson({ releaseKey });
  else print(releaseKey);
}

export async function createRelease(file: string, { keyDir, json }: ReleaseOptions): Promise<void> {
  // No machine would accept a package that is signed by a new key.
  if (!existsSync(path.join(keyDir, 'release.key'))) {
    const fix = 'give the folder of your release key, or create one with `corpgrid release key`';
    throw new GridError('BAD_CONFIGURATION', `${keyDir} has no release.key`, { path: '--key-dir', fix });
  }
  const key = loadOrCreateKey(keyDir, 'release');
  const bytes = await packAgent({ key, version: version(), createdAt: Date.now(), warn: note });
  await writeFile(file, bytes);
  const made = { file: path.resolve(file), release: sha256Hex(bytes), version: version(), size: bytes.length, releaseKey: key.publicKey };
  if (json === true) printJson(made);
  else print(`wrote release ${made.release.slice(0, 12)} (version ${made.version}, ${sizeText(made.size)}) to ${file}`);
}
