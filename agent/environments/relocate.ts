import fs from 'node:fs';

import { FILE_TIME } from '#agent/sandbox/process-tree.ts';
import { CHUNK_BYTES } from '#runtime/environments/read-file.ts';

import { renameSync } from '#runtime/programs/rename-sync.js';

function offsetsOf(text: string, file: string, buffer: Buffer): number[] {
  const descriptor = fs.openSync(file, 'r');
  const offsets = [] as number[];
  // The chunks overlap, so that each occurrence lies within exactly one.
  for (let start = 0, size = buffer.length; size === buffer.length; start += size - text.length + 1) {
    const chunk = buffer.subarray(0, (size = fs.readSync(descriptor, buffer, 0, buffer.length, start)));
    for (let at = chunk.indexOf(text); at >= 0; at = chunk.indexOf(text, at + text.length)) offsets.push(start + at);
  }
  // A longer name, such as /corpgrid/environment, is another path. In bytecode, a single letter may follow the path itself.
  const paths = offsets.filter(
    (at) => !/^[a-z]{4}/.test(buffer.toString('latin1', 0, fs.readSync(descriptor, buffer, 0, 4, at + text.length))),
  );
  fs.closeSync(descriptor);
  return paths;
}

/**
 * Replaces the path `from` with `to` in the files and links below `root`, and returns the size of the changed files. It follows no link. A
 * shorter `to` gets more leading slashes, so that no offset in a file changes.
 *
 * @param originals a new folder. A file may be a hard link into the store, so it moves there, and a copy is changed
 */
export function relocate(root: string, from: string, to: string, originals: string): number {
  const buffer = Buffer.allocUnsafe(CHUNK_BYTES);
  const folders = [root];
  let count = 0;
  let bytes = 0;
  fs.mkdirSync(originals);
  for (const folder of folders) {
    fs.chmodSync(folder, 0o755);
    for (const entry of fs.readdirSync(folder, { withFileTypes: true })) {
      const file = `${folder}/${entry.name}`;
      if (entry.isDirectory()) folders.push(file);
      const target = entry.isSymbolicLink() ? fs.readlinkSync(file) : '';
      if (`${target}/`.startsWith(`${from}/`)) {
        fs.unlinkSync(file);
        fs.symlinkSync(to + target.slice(from.length), file);
      }
      const offsets = entry.isFile() ? offsetsOf(from, file, buffer) : [];
      if (offsets.length === 0) continue;
      const original = `${originals}/${(count += 1)}`;
      const { mode, size } = fs.statSync(file);
      renameSync(file, original);
      fs.copyFileSync(original, file, fs.constants.COPYFILE_FICLONE);
      fs.chmodSync(file, mode | 0o200);
      const descriptor = fs.openSync(file, 'r+');
      for (const offset of offsets) fs.writeSync(descriptor, to.padStart(from.length, '/'), offset);
      fs.futimesSync(descriptor, FILE_TIME, FILE_TIME);
      fs.closeSync(descriptor);
      bytes += size;
    }
    fs.utimesSync(folder, FILE_TIME, FILE_TIME);
  }
  return bytes;
}
