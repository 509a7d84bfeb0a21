import { closeSync, fstatSync, openSync, readSync } from 'node:fs';

import { checkAdapter } from '#contract/gguf/gguf-adapter.ts';
import { BadGguf, type ByteSource } from '#contract/gguf/gguf-bytes.ts';
import { readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { type GgufHeader, parseGgufHeader } from '#contract/gguf/gguf-header.ts';
import { checkProjector } from '#contract/gguf/gguf-projector.ts';
import { type ModelPurpose, purposeOf } from '#contract/gguf/gguf-purpose.ts';
import { type GgufTokens, readGgufTokens } from '#contract/gguf/gguf-tokens.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * Reads and checks the header of a model file on this machine.
 *
 * @throws GridError MODEL_FAILED when anything in it does not hold together; `path` says where.
 */
export function readGgufHeader(path: string): GgufHeader {
  return readFrom(path, parseGgufHeader);
}

/** What the model in a file is made for. @throws GridError MODEL_FAILED as `readGgufHeader` does */
export function readModelPurpose(path: string): ModelPurpose {
  return readFrom(path, (source) => purposeOf(readGgufFrame(source)));
}

/** @throws GridError MODEL_FAILED as `readGgufHeader` does */
export function readModelTokens(path: string): GgufTokens {
  return readFrom(path, readGgufTokens);
}

/**
 * Checks an adapter, and that it is one for this model.
 *
 * @throws GridError MODEL_FAILED; `path` says what is wrong
 */
export function checkAdapterFile(path: string, modelPath: string): void {
  const model = readFrom(modelPath, readGgufFrame);
  readFrom(path, (source) => checkAdapter(readGgufFrame(source), model));
}

/** The same for a projector. */
export function checkProjectorFile(path: string, modelPath: string): void {
  const model = readFrom(modelPath, readGgufFrame);
  readFrom(path, (source) => checkProjector(readGgufFrame(source), model));
}

function readFrom<T>(path: string, parse: (source: ByteSource) => T): T {
  const descriptor = openSync(path, 'r');
  try {
    return parse({
      size: fstatSync(descriptor).size,
      read: (into, position) => readSync(descriptor, into, 0, into.length, position),
    });
  } catch (error) {
    if (!(error instanceof BadGguf)) throw error;
    throw new GridError(
      'MODEL_FAILED',
      `The model file ${path} is not a GGUF file that CorpGrid would load: ${error.where}: ${error.message}.`,
      {
        path: error.where,
        fix: 'Use a complete, unmodified model file in GGUF format.',
        cause: error,
      },
    );
  } finally {
    closeSync(descriptor);
  }
}
