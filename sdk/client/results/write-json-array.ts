import { writeFile } from 'node:fs/promises';

/** Writes one element per line (json-array-file.ts), in blocks, because one write per line would cost more than the lines do. */
export function writeJsonArray(file: string, elements: Iterable<unknown>): Promise<void> {
  function* blocks(): Generator<string> {
    let block = '';
    let before = '[\n';
    for (const element of elements) {
      block += before + JSON.stringify(element);
      before = ',\n';
      if (block.length < 256 * 1024) continue;
      yield block;
      block = '';
    }
    yield before === '[\n' ? '[]\n' : `${block}\n]\n`;
  }
  return writeFile(file, blocks());
}
