import { readdir, stat } from 'node:fs/promises';
import path from 'node:path';

import { joinFiles, type NamedFile } from '#actors/model-download/check-model.ts';
import { partPathsOf, stemOf } from '#contract/gguf/gguf-split.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { GridError } from '#runtime/errors.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { convertSafetensors } from '#sdk/safetensors/convert.ts';

/** A model of this machine as one GGUF file. A joined or converted file is generated while it is read, and takes no disk space. */
export interface LocalModel {
  /** The default name. */
  readonly name: string;
  readonly file: ByteFile;
}

const FIX = 'give hf:OWNER/REPOSITORY, an http(s) address, or a .gguf file or a safetensors folder on this machine';

/**
 * Opens a GGUF file, any part of a multi-part GGUF model, a safetensors folder, or a folder with one GGUF model.
 *
 * @throws GridError BAD_REQUEST when there is no model, BAD_MODEL when it is damaged or unsupported
 */
export async function openLocalModel(source: string): Promise<LocalModel> {
  const stats = await stat(source).catch(() => null);
  if (stats?.isDirectory() === true) return openFolder(source);
  if (stats?.isFile() !== true) throw new GridError('BAD_REQUEST', `there is no file ${source}`, { path: 'source', fix: FIX });
  return source.endsWith('.safetensors') ? openFolder(path.dirname(source)) : openGguf(source);
}

async function openFolder(folder: string): Promise<LocalModel> {
  const entries = (await readdir(folder)).filter((name) => !name.startsWith('.')).sort();
  const [first, ...others] = entries.filter((name) => /\.gguf$/i.test(name) && partPathsOf(name)[0] === name);
  if (entries.some((name) => name.endsWith('.safetensors')) || (first === undefined && entries.includes('config.json')))
    return { name: nameOfFolder(folder), file: await convertSafetensors(folder) };
  if (first === undefined) throw new GridError('BAD_REQUEST', `${folder} has no .gguf or .safetensors file`, { path: 'source', fix: FIX });
  if (others.length === 0) return openGguf(path.join(folder, first));
  throw new GridError('BAD_REQUEST', `${folder} has several GGUF models: ${[first, ...others].slice(0, 20).join(', ')}`, {
    path: 'source',
    fix: 'give the path of one of them',
  });
}

function nameOfFolder(folder: string): string {
  const absolute = path.resolve(folder);
  // The cache of `hf download` holds a model in models--OWNER--NAME/snapshots/COMMIT.
  return /[\\/]models--[^\\/]+?--([^\\/]+)[\\/]snapshots[\\/][^\\/]+$/.exec(absolute)?.[1] ?? path.basename(absolute);
}

async function openGguf(source: string): Promise<LocalModel> {
  const files: NamedFile[] = [];
  for (const name of partPathsOf(source)) {
    const stats = await stat(name).catch(() => null);
    if (stats?.isFile() !== true) {
      throw new GridError('BAD_MODEL', `the part ${name} is missing`, { path: 'source', fix: 'put all parts of the model in one folder' });
    }
    files.push({ name, file: diskFile(name, stats.size) });
  }
  return { name: stemOf(path.basename(source)), file: await joinFiles(files) };
}
