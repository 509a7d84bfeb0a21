import { writeFile } from 'node:fs/promises';

import { jsonArrayLines } from './json-array-file.ts';

/** Writes the array in blocks, because one write per line would cost more than the lines do. */
export function writeJsonArray(file: string, elements: Iterable<unknown>): Promise<void> {
  function* blocks(): Generator<string> {
    let block = '';
    for (const text of jsonArrayLines(elements)) {
      block += text;
      if (block.length < 256 * 1024) continue;
      yield block;
      block = '';
    }
    yield block;
  }
  return writeFile(file, blocks());
}
