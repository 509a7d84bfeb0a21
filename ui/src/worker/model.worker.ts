import '../app/no-eval.ts';

import { expose } from 'comlink';

import { BadGguf } from '#contract/gguf/gguf-bytes.ts';
import { readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { checkPartNumber, type GgufPart, joinGgufParts, partPathsOf } from '#contract/gguf/gguf-split.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { OBJECT_LIMIT, type ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { openSync } from '#runtime/files/file-platform.ts';
import { hashedObject } from '#sdk/client/pack/packed-object.ts';
import { uploadAll } from '#sdk/client/upload-all.ts';

import { mountFiles } from '../platform/mounted-files.ts';
import { type Outcome, outcomeOf } from './outcome.ts';
import { browserUploads } from './upload-object.ts';

/** Checks the header of a GGUF model, hashes it and uploads it. The parts of a multi-part model become one file, as in the CLI. */

export type OnUploadStep = (step: 'read' | 'uploaded', bytes: number, total: number) => void;

const CHUNK_BYTES = 8 * 1024 * 1024;

function partOf(file: File, index: number, count: number): GgufPart {
  const opened = openSync(file.name);
  const frame = readGgufFrame({ size: file.size, read: (into, position) => opened.read(into, into.length, position) });
  checkPartNumber(frame, index, count);
  async function* read(start: number, end: number): AsyncGenerator<Uint8Array> {
    for (let at = start; at < end; at += CHUNK_BYTES)
      yield new Uint8Array(await file.slice(at, Math.min(end, at + CHUNK_BYTES)).arrayBuffer());
  }
  return { file: { size: file.size, read }, frame };
}

/** @throws GridError BAD_MODEL */
function modelOf(files: readonly File[]): ByteFile {
  const names = partPathsOf(files[0]?.name ?? '');
  const other = files.find(({ name }) => !names.includes(name));
  if (other !== undefined)
    throw new GridError('BAD_MODEL', `${other.name} is not a part of ${names[0]}`, { fix: 'upload one model at a time' });
  mountFiles(files.map((file) => ({ path: file.name, file })));
  try {
    const [first, ...others] = names.map((name, index) => {
      const file = files.find((each) => each.name === name);
      if (file === undefined)
        throw new GridError('BAD_MODEL', `the part ${name} is missing`, { fix: 'choose all parts of the model together' });
      return partOf(file, index, names.length);
    }) as [GgufPart, ...GgufPart[]];
    return others.length === 0 ? first.file : joinGgufParts(first, others);
  } catch (error) {
    if (!(error instanceof BadGguf)) throw error;
    const fix =
      'choose a complete GGUF file. Safetensors are converted when they are pulled from a repository, or by `corpgrid models pull FOLDER`';
    throw new GridError('BAD_MODEL', `this is not a GGUF file that CorpGrid would load: ${error.message}`, { fix });
  }
}

const uploader = {
  /** Chunks that the grid already has are not sent again. */
  upload(key: string, files: readonly File[], onStep: OnUploadStep): Promise<Outcome<ObjectRef>> {
    return outcomeOf(async () => {
      const model = modelOf(files);
      if (model.size > OBJECT_LIMIT) throw new GridError('TOO_LARGE', 'a model file can be at most 1 TiB');
      const object = await hashedObject(model, (bytes) => onStep('read', bytes, model.size));
      await uploadAll(browserUploads(key), [object], { onBytes: (bytes) => onStep('uploaded', bytes, model.size) });
      return object.ref;
    });
  },
};

export type ModelUploader = typeof uploader;

expose(uploader);
