import { rmSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, stat } from 'node:fs/promises';
import path from 'node:path';

import type { Conversion } from '#actors/model-download/model-converter.ts';
import { chooseProjector } from '#actors/model-download/quantizations.ts';
import { modelConverter } from '#bin/conversion/converter.ts';
import { openLocalGguf } from '#bin/conversion/local-gguf.ts';
import { EXIT } from '#bin/terminal/print.ts';
import type { Progress } from '#bin/terminal/progress.ts';
import { partPathsOf, stemOf } from '#contract/gguf/gguf-split.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { llamaCppNote } from '#contract/inference/engine-note.ts';
import { libraryNameFix } from '#contract/inference/hub-names.ts';
import { GridError } from '#runtime/errors.ts';
import { CACHE_FOLDER } from '#runtime/programs/locations.js';
import { convertKnownModel } from '#sdk/safetensors/convert.ts';

/** A model of this machine: a GGUF file, any part of a multi-part one, or a safetensors folder. */
export interface LocalModel {
  /** The default name. */
  readonly name: string;
  readonly path: string;
  readonly isSafetensors: boolean;
  /** The projector's file in the folder of a GGUF model. */
  readonly projector?: string | undefined;
}

const FIX = 'give hf:OWNER/REPOSITORY, an http(s) address, or a .gguf file or a safetensors folder on this machine';

/** The source may also be a folder with one GGUF model. @throws GridError BAD_REQUEST when there is no model */
export async function findLocalModel(source: string): Promise<LocalModel> {
  const stats = await stat(source).catch(() => null);
  if (stats?.isDirectory() === true) return findInFolder(source);
  if (stats?.isFile() !== true)
    throw new GridError('BAD_REQUEST', `there is no file ${source}`, { path: 'source', fix: libraryNameFix(source) ?? FIX });
  return source.endsWith('.safetensors') ? findInFolder(path.dirname(source)) : ggufModel(source);
}

/**
 * The model as one GGUF file that is generated while it is read, and takes no disk space. Null if it needs `convertLocalModel`.
 *
 * @throws GridError BAD_MODEL when it is damaged or unsupported
 */
export function openLocalModel(model: LocalModel): Promise<ByteFile | null> {
  return model.isSafetensors ? convertKnownModel(model.path) : openLocalGguf(model.path);
}

/** Converts into the cache, because the system's temporary folder may be in memory. The result is deleted when the process exits. */
export async function convertLocalModel(
  model: LocalModel,
  wanted: Pick<Conversion, 'quantize' | 'engine' | 'asProjector'>,
  progress: Progress,
): Promise<{ file: ByteFile; hasProjector: boolean; engineNote: string | undefined }> {
  await mkdir(CACHE_FOLDER, { recursive: true });
  const workFolder = await mkdtemp(path.join(CACHE_FOLDER, 'conversion-'));
  const stopping = new AbortController();
  process.once('exit', () => {
    stopping.abort();
    rmSync(workFolder, { recursive: true, force: true, maxRetries: 3 });
  });
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => process.exit(EXIT.interrupted));
  const conversion = { source: path.resolve(model.path), ...wanted, workFolder };
  function onStep(step: string): void {
    progress.update(step);
    progress.end();
  }
  const events = { signal: stopping.signal, onStep };
  const plan = model.isSafetensors && wanted.asProjector !== true ? await modelConverter.inspect(conversion, events) : undefined;
  const engineNote = plan && wanted.engine === undefined ? llamaCppNote(plan.header, 'that is the default for a folder') : undefined;
  return {
    file: await openLocalGguf(await modelConverter.convert(conversion, events)),
    hasProjector: plan?.projector !== undefined,
    engineNote,
  };
}

async function findInFolder(folder: string): Promise<LocalModel> {
  const entries = (await readdir(folder)).filter((name) => !name.startsWith('.')).sort();
  const [first, ...others] = entries.filter((name) => /\.gguf$/i.test(name) && partPathsOf(name)[0] === name);
  if (entries.some((name) => name.endsWith('.safetensors')) || (first === undefined && entries.includes('config.json')))
    return { name: nameOfFolder(folder), path: folder, isSafetensors: true };
  if (first === undefined) throw new GridError('BAD_REQUEST', `${folder} has no .gguf or .safetensors file`, { path: 'source', fix: FIX });
  if (others.length === 0) return ggufModel(path.join(folder, first));
  const [model, another] = [first, ...others].filter((name) => !/mmproj/i.test(name));
  if (model !== undefined && another === undefined)
    return { ...ggufModel(path.join(folder, model)), projector: path.join(folder, chooseProjector(entries, model) ?? '') };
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

function ggufModel(file: string): LocalModel {
  return { name: stemOf(path.basename(file)), path: file, isSafetensors: false };
}
