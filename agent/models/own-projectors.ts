import path from 'node:path';

import { checkProjectorFile } from '#agent/inference/gguf-header.ts';
import { type CheckedFile, inspectFile } from '#agent/inference/model-file.ts';
import { GridError } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { OfferedModel } from './offered-model.ts';

/** Pairs the projector files of `--models` with their models, by the names under which projectors are published. */

export function isProjectorName(file: string): boolean {
  return /mmproj/i.test(path.basename(file));
}

/** The words of a file name that identify a model: `mmproj-gemma-3-4b-f16.gguf` gives `gemma34b`, and `mmproj-model-F16.gguf` nothing. */
function modelWordsOf(file: string): string {
  const words = path.basename(file, '.gguf').toLowerCase().split(/[-.]/);
  return words.filter((word) => !/^(mmproj|model|b?fp?\d+|i?q\d\w*)$/.test(word)).join('');
}

function fits(projector: string, model: string): boolean {
  if (path.resolve(projector, '..') !== path.resolve(model, '..')) return false;
  if (!modelWordsOf(model).startsWith(modelWordsOf(projector))) return false;
  try {
    checkProjectorFile(projector, model);
    return true;
  } catch (error) {
    if (error instanceof GridError) return false;
    throw error;
  }
}

/** Gives each model the projector of its folder that fits it and has its name, or else one that has no model's name. */
export async function withProjectors<Model extends Pick<OfferedModel, 'name' | 'file' | 'projector'>>(
  models: readonly Model[],
  projectors: readonly string[],
  log: Log,
): Promise<Model[]> {
  const specificFirst = projectors.toSorted((a, b) => modelWordsOf(b).length - modelWordsOf(a).length);
  const used = new Map<string, CheckedFile>();
  const paired: Model[] = [];
  for (const model of models) {
    const file = specificFirst.find((projector) => fits(projector, model.file.path));
    if (file === undefined) {
      paired.push(model);
      continue;
    }
    const projector = used.get(file) ?? (await inspectFile(file));
    used.set(file, projector);
    log.info({ model: model.name, projector: file }, 'the model reads images with this projector');
    paired.push({ ...model, projector });
  }
  for (const projector of projectors.filter((file) => !used.has(file)))
    log.warn({ projector }, 'projector not used: it is damaged, or no model in its folder has its name and width');
  return paired;
}
