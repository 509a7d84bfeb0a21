import { describeUpload } from '#agent/bundle/upload-file.ts';
import { cutEntries } from '#contract/data/cut-tree.ts';
import { type ChangeList, filesOf } from '#contract/exec/workspace.ts';
import { type ByteFile, concatFiles } from '#contract/gguf/gguf-writer.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { totalSize } from '#runtime/chunks/object-batch.ts';
import { diskFile } from '#runtime/files/disk-file.ts';

import type { Scanned } from './change-scanner.ts';

export interface PackTarget {
  /** Returns the same bytes in a form that the program can no longer change. */
  keep(content: ByteFile): Promise<ByteFile>;
  /** Receives the new parts, by hash. */
  readonly contents: Map<string, ByteFile>;
  /** The parts of the last save that the grid has lost. */
  readonly lost: ReadonlySet<string>;
}

/** Cuts the changed files into parts. It makes only those that the last save lacks, and stores equal files once. */
export async function packChanges({ changes, locations }: Scanned, saved: ChangeList, target: PackTarget): Promise<ChangeList> {
  const places = new Map<string, { readonly object: ObjectRef; readonly offset: number }>();
  for (const { sha256, part, offset } of filesOf(saved.changes)) {
    const object = saved.parts[part];
    if (object !== undefined && !target.lost.has(object.sha256)) places.set(sha256, { object, offset });
  }
  const distinct = new Set<string>();
  const files = filesOf(changes).filter(({ sha256 }) => locations.has(sha256) && !distinct.has(sha256) && distinct.add(sha256));
  for (const { entries } of files.length === 0 ? [] : cutEntries(files)) {
    const [earlier, ...others] = new Set(entries.map(({ sha256 }) => places.get(sha256)?.object));
    if (earlier !== undefined && others.length === 0 && 2 * totalSize(entries) >= earlier.size) continue;
    const content = await target.keep(concatFiles(entries.map(({ sha256, size }) => diskFile(locations.get(sha256) ?? '', size))));
    const [only] = entries.length === 1 ? entries : [];
    const object = only === undefined ? await describeUpload(content) : { sha256: only.sha256, size: only.size };
    target.contents.set(object.sha256, content);
    let offset = 0;
    for (const { sha256, size } of entries) {
      places.set(sha256, { object, offset });
      offset += size;
    }
  }
  const parts = [...new Set(filesOf(changes).flatMap(({ sha256 }) => places.get(sha256)?.object ?? []))];
  const placed = changes.flatMap((change) => {
    if (change.after?.type !== 'file') return change;
    const place = places.get(change.after.sha256);
    return place === undefined ? [] : { ...change, after: { ...change.after, part: parts.indexOf(place.object), offset: place.offset } };
  });
  return { changes: placed, parts };
}
