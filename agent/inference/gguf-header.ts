import { closeSync, fstatSync, openSync, readSync } from 'node:fs';

import { checkAdapter } from '#contract/gguf/gguf-adapter.ts';
import { BadGguf, type ByteSource } from '#contract/gguf/gguf-bytes.ts';
import { type GgufFrame, readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { type GgufHeader, parseGgufHeader } from '#contract/gguf/gguf-header.ts';
import { checkProjector } from '#contract/gguf/gguf-projector.ts';
import { type ModelPurpose, purposeOf } from '#contract/gguf/gguf-purpose.ts';
import { type GgufTokens, readGgufTokens } from '#contract/gguf/gguf-tokens.ts';
import { layoutOf } from '#contract/gguf/model-layout.ts';
import type { SliceFacts } from '#contract/gguf/slice-memory.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * Reads and checks the header of a local model file.
 *
 * @throws GridError MODEL_FAILED if the header is invalid; the error's `path` names the field
 */
export function readGgufHeader(path: string): GgufHeader {
  return readFrom(path, parseGgufHeader);
}

/** Reads what kind of task the model supports. @throws GridError MODEL_FAILED as `readGgufHeader` does */
export function readModelPurpose(path: string): ModelPurpose {
  return readFrom(path, (source) => purposeOf(readGgufFrame(source)));
}

/** @throws GridError MODEL_FAILED as `readGgufHeader` does */
export function readModelTokens(path: string): GgufTokens {
  return readFrom(path, readGgufTokens);
}

/** @throws GridError MODEL_FAILED as `readGgufHeader` does */
export function readModelFrame(path: string): GgufFrame {
  return readFrom(path, readGgufFrame);
}

/** Reads the sizes of a slice, which may have no vocabulary. @throws GridError MODEL_FAILED as `readGgufHeader` does */
export function readSliceFacts(path: string): SliceFacts {
  return readFrom(path, (source) => {
    const frame = readGgufFrame(source);
    const layout = layoutOf(frame);
    if (layout === null) throw new BadGguf('metadata', 'it does not describe its layers');
    const tokens = frame.entries.get('tokenizer.ggml.tokens');
    return { weightBytes: frame.weightBytes, vocabularySize: typeof tokens === 'object' ? tokens.length : 1, layout };
  });
}

/**
 * Checks that an adapter file is valid and fits the model.
 *
 * @throws GridError MODEL_FAILED; the error's `path` names the field
 */
export function checkAdapterFile(path: string, modelPath: string): void {
  const model = readFrom(modelPath, readGgufFrame);
  readFrom(path, (source) => checkAdapter(readGgufFrame(source), model));
}

/** Checks that a projector file is valid and fits the model. */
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
