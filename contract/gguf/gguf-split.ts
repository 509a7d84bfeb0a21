import { BadGguf } from './gguf-bytes.ts';
import type { GgufFrame } from './gguf-frame.ts';
import { type ByteFile, sliceFile, writeGguf } from './gguf-writer.ts';

/** Multi-part models, as llama.cpp's `gguf-split` writes them: the first part has the metadata, and each part has some of the tensors. */

export interface GgufPart {
  readonly file: ByteFile;
  readonly frame: GgufFrame;
}

const PART_SUFFIX = /-(\d{5})-of-(\d{5})(?=\.gguf$)/i;
/** The largest published models have fewer than 2,000 parts, one per tensor. */
const MAX_PARTS = 4_096;

/** The paths of all parts of the model that this path belongs to, in order. A path without a part number is the only part. */
export function partPathsOf(path: string): string[] {
  const [, index = 0, count = 0] = PART_SUFFIX.exec(path)?.map(Number) ?? [];
  if (index < 1 || index > count || count > MAX_PARTS) return [path];
  return Array.from({ length: count }, (_, i) => path.replace(PART_SUFFIX, `-${String(i + 1).padStart(5, '0')}-of-$2`));
}

/** A file name without its part number and extension. */
export function stemOf(fileName: string): string {
  return fileName.replace(PART_SUFFIX, '').replace(/\.gguf$/i, '');
}

/**
 * Checks that a file is the part that its name says.
 *
 * @param index counted from 0
 * @throws BadGguf
 */
export function checkPartNumber({ entries }: GgufFrame, index: number, count: number): void {
  // A file that `gguf-split --merge` wrote has a count of 0.
  const actualCount = Math.max(1, Number(entries.get('split.count') ?? 1));
  const actualIndex = actualCount === 1 ? 0 : Number(entries.get('split.no') ?? 0);
  if (actualCount === count && actualIndex === index) return;
  const why =
    count === 1
      ? 'its name must end like -00001-of-00003.gguf, so that the other parts can be found'
      : `its name says ${index + 1} of ${count}`;
  throw new BadGguf('metadata.split.count', `the file is part ${actualIndex + 1} of ${actualCount} of a model, but ${why}`);
}

/**
 * One GGUF file with the first part's metadata and the tensors of all parts.
 *
 * @throws BadGguf when the parts do not belong together
 */
export function joinGgufParts(first: GgufPart, others: readonly GgufPart[]): ByteFile {
  const parts = [first, ...others];
  const tensors = parts.flatMap(({ file, frame }) =>
    frame.tensors.map((tensor) => ({ ...tensor, data: sliceFile(file, frame.dataOffset + tensor.offset, tensor.size) })),
  );
  for (const { frame } of parts) {
    const expected = Number(frame.entries.get('split.tensors.count') ?? tensors.length);
    if (expected !== tensors.length) {
      const why = `the parts have ${tensors.length} tensors instead of ${expected}, so they belong to different models`;
      throw new BadGguf('metadata.split.tensors.count', why);
    }
  }
  const metadata = [...first.frame.entryRanges]
    .filter(([key]) => !key.startsWith('split.'))
    .map(([, { start, end }]) => sliceFile(first.file, start, end - start));
  return writeGguf({ metadata, tensors, alignment: first.frame.alignment });
}
