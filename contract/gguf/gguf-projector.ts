import { BadGguf } from './gguf-bytes.ts';
import { architectureOf, type GgufFrame, textOf } from './gguf-frame.ts';

/** A projector (llama.cpp's "mmproj") is the file that turns an image into input embeddings for one model. */

/** An allowance for the encoder's compute buffer and the decoded images. */
const WORKING_BYTES = 256 * 1024 * 1024;

/** The memory that a projector adds to its loaded model, in bytes. */
export function projectorMemory(projector: { readonly size: number } | undefined): number {
  return projector === undefined ? 0 : projector.size + WORKING_BYTES;
}

/**
 * Checks that a file is a projector for images whose output has the model's width. Two models of the same width cannot be told apart.
 *
 * @throws BadGguf `where` names the entry of the projector that is wrong
 */
export function checkProjector(projector: GgufFrame, model: GgufFrame): void {
  if (architectureOf(projector) !== 'clip') throw new BadGguf('metadata.general.architecture', 'the file is not a projector (mmproj)');
  if (projector.entries.get('clip.has_vision_encoder') !== true)
    throw new BadGguf('metadata.clip.has_vision_encoder', 'the projector has no encoder for images');
  // llama.cpp's legacy converters write no type, and another number under this key. The engine checks those files when it loads them.
  if (textOf(projector, 'general.type') === null) return;
  const output = projector.entries.get('clip.vision.projection_dim');
  const width = model.entries.get(`${architectureOf(model)}.embedding_length`);
  if (typeof output === 'number' && typeof width === 'number' && output > 0 && output !== width) {
    const why = `the projector is for a model of width ${output}, and this model has ${width}`;
    throw new BadGguf('metadata.clip.vision.projection_dim', why);
  }
}
