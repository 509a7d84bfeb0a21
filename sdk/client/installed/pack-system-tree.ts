import { randomUUID } from 'node:crypto';
import { open, unlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import type { Description } from '#runtime/environments/manifest.ts';
import type { FilesToPack } from '#runtime/environments/pack-folder.ts';
import { GridError } from '#runtime/errors.ts';
import { runMain } from '#runtime/programs/run-main.ts';

import { changedError } from '../pack/joined-files.ts';
import { objectIn, type PackedObject } from '../pack/packed-object.ts';
import type { Packing } from '../pack/packing.ts';
import { Scan } from '../pack/scan/scan.ts';
import { byPath, type FoundFile } from '../pack/walk-files.ts';
import { placeOf, type SystemTree } from './system-tree.ts';

const PACKER = fileURLToPath(new URL('../../../runtime/environments/pack.main.ts', import.meta.url));

interface Archive {
  /** The id of the environment. */
  readonly id: string;
  readonly object: PackedObject;
}

function linksAndFolders({ links, folders }: SystemTree): FilesToPack['others'] {
  const places = new Set([...folders].map(placeOf));
  for (const location of [...folders, ...links.keys()]) places.add(path.dirname(placeOf(location)));
  places.delete('/');
  const placedLinks = Array.from(links, ([link, target]) => {
    const end = path.resolve(link, '..', target);
    const isMoved = placeOf(link) !== link || placeOf(end) !== end;
    return { type: 'link', path: placeOf(link).slice(1), target: isMoved ? placeOf(end) : target } as const;
  });
  return [...Array.from(places, (place) => ({ type: 'folder', path: place.slice(1) }) as const), ...placedLinks].sort(byPath);
}

/** The packer blocks its thread, so it runs in a process of its own. */
async function runPacker(request: FilesToPack): Promise<string> {
  const stdout = await runMain(PACKER, request).catch((cause: Error) => {
    const fix = `check that ${tmpdir()} has free space, and that nothing changes the program meanwhile`;
    throw new GridError('BAD_CONFIGURATION', cause.message, { fix, cause });
  });
  return (JSON.parse(stdout) as Pick<Archive, 'id'>).id;
}

/** The temporary file has no name, so nothing is left behind however the process ends. */
async function archiveOf(packing: Packing, request: Omit<FilesToPack, 'output'>): Promise<Archive> {
  const name = path.join(tmpdir(), `corpgrid-pack-${randomUUID()}`);
  const file = await open(name, 'wx+', 0o600);
  try {
    await unlink(name);
    packing.options.onProgress?.(packing.step);
    const id = await runPacker({ ...request, output: `/proc/${process.pid}/fd/${file.fd}` });
    const spool = packing.spool();
    for await (const chunk of file.createReadStream()) spool.write(chunk as Buffer);
    return { id, object: await packing.hash(spool) };
  } finally {
    await file.close();
  }
}

/** Files that an earlier call has packed unchanged are read only if the grid lacks their archive. */
export async function packSystemTree(
  packing: Packing,
  tree: SystemTree,
  originals: readonly FoundFile[],
  description: Description,
): Promise<Archive> {
  const files = [...tree.files.values()].sort(byPath);
  const others = linksAndFolders(tree);
  const pack = (): Promise<Archive> => archiveOf(packing, { ...description, files: [...files, ...originals], others });
  const scan = new Scan(packing, files, ['environment', 1, process.version, description, others, originals]);
  if (scan.known === null) {
    const archive = await pack();
    scan.save([archive.id, archive.object.ref.sha256, String(archive.object.ref.size)]);
    return archive;
  }
  const [id = '', sha256 = '', size] = scan.known;
  let packed: Promise<Archive> | undefined;
  async function* read(start: number, end: number): AsyncGenerator<Uint8Array> {
    const { object } = await (packed ??= pack());
    if (object.ref.sha256 !== sha256) {
      scan.forget();
      throw changedError('the program');
    }
    yield* object.read(start, end);
  }
  return { id, object: objectIn({ sha256, size: Number(size) }, { read }) };
}
