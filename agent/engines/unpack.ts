import { createReadStream } from 'node:fs';
import { mkdir, symlink, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { type EntryData, extract } from 'tar';
import yauzl from 'yauzl';

import { throttledDiskWork, type Paced } from '#agent/bulk/paced.ts';
import type { EnginePackage } from '#runtime/release/locked-packages.ts';

/** Unpacks a verified package: an npm package as npm does, and the named files of an archive without their folders. */
export async function unpack(one: EnginePackage, file: string, cwd: string, paced: Paced): Promise<void> {
  await mkdir(cwd, { recursive: true });
  if (!('url' in one) || one.url.endsWith('gz'))
    return untar(throttledDiskWork(paced, createReadStream(file), [file]), cwd, 'url' in one ? one.files : undefined);
  const zip = await yauzl.openPromise(file);
  for await (const entry of zip.eachEntry()) {
    const name = path.posix.basename(entry.fileName);
    const target = path.join(cwd, name);
    // A conda package is a zip file around a tarball.
    if (/^pkg-.*\.tar\.zst$/.test(name))
      await untar(throttledDiskWork(paced, await zip.openReadStreamPromise(entry), [file]), cwd, one.files);
    else if (!entry.fileName.endsWith('/') && path.matchesGlob(name, one.files))
      await writeFile(target, throttledDiskWork(paced, await zip.openReadStreamPromise(entry), [file, target]));
  }
}

async function untar(bytes: AsyncIterable<Uint8Array>, cwd: string, files: string | undefined): Promise<void> {
  // The library refuses a link to a link, which is how shared libraries are named.
  const links = new Map<string, string>();
  function filter(name: string, entry: EntryData): boolean {
    if (!path.matchesGlob(path.posix.basename(name), files ?? '*')) return false;
    entry.path = path.posix.basename(name);
    if (entry.type === 'SymbolicLink') links.set(entry.path, path.posix.basename(entry.linkpath ?? ''));
    return entry.type === 'File';
  }
  // Without `strict`, a full disk would only be a warning.
  await extract({ input: bytes, cwd, preserveOwner: false, strict: true, ...(files === undefined ? { strip: 1 } : { filter }) });
  for (const [name, target] of links) await symlink(target, path.join(cwd, name));
}
