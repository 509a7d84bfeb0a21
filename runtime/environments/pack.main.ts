import { readFile } from 'node:fs/promises';
import { text } from 'node:stream/consumers';

import { isListed } from '../errors.ts';
import { EnvironmentError } from './manifest.ts';
import { type FilesToPack, type FolderToPack, packFiles, packFolder } from './pack-folder.ts';
import { type ImageToPack, packImage } from './pack-image.ts';

/**
 * Packs an environment in a process of its own. It reads the options of `packFolder`, `packFiles` or `packImage` as JSON, from the file
 * that its argument names or else from stdin, and prints their result as JSON.
 * If the input cannot be packed, it prints the reason to stderr and exits with 1.
 */

type Options = FolderToPack | FilesToPack | ImageToPack;

const [file] = process.argv.slice(2);
const options = JSON.parse(await (file === undefined ? text(process.stdin) : readFile(file, 'utf8'))) as Options;
try {
  const packing = 'folder' in options ? packFolder(options) : 'files' in options ? packFiles(options) : packImage(options);
  process.stdout.write(`${JSON.stringify(await packing)}\n`);
} catch (error) {
  if (!(error instanceof EnvironmentError) && !isListed(error)) throw error;
  process.stderr.write(`the environment cannot be packed: ${error.message}\n`);
  process.exitCode = 1;
}
