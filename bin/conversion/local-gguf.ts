import { stat } from 'node:fs/promises';

import { joinFiles, type NamedFile } from '#actors/services/models/check-model.ts';
import { partPathsOf } from '#contract/gguf/gguf-split.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { GridError } from '#runtime/errors.ts';
import { diskFile } from '#runtime/files/disk-file.ts';

/** Opens a GGUF file, or the whole of a multi-part model by any of its parts. @throws GridError BAD_MODEL */
export async function openLocalGguf(source: string): Promise<ByteFile> {
  const files: NamedFile[] = [];
  for (const name of partPathsOf(source)) {
    const stats = await stat(name).catch(() => null);
    if (stats?.isFile() !== true) {
      throw new GridError('BAD_MODEL', `the part ${name} is missing`, { path: 'source', fix: 'put all parts of the model in one folder' });
    }
    files.push({ name, file: diskFile(name, stats.size) });
  }
  return joinFiles(files);
}
