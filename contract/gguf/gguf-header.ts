import type { SamplingDefaults } from '../inference/sampling-defaults.ts';
import { BadGguf, type ByteSource } from './gguf-bytes.ts';
import { hasEncoderSettings } from './gguf-encoder.ts';
import { architectureOf, GGUF_TYPE, type GgufFrame, readGgufFrame, textOf } from './gguf-frame.ts';
import { ONNX } from './gguf-onnx.ts';
import { type ModelPurpose, purposeOf } from './gguf-purpose.ts';
import { type GgufSummary, summaryOf } from './gguf-summary.ts';
import { WHISPER, whisperSizesOf } from './gguf-whisper.ts';
import { layoutOf, type ModelLayout } from './model-layout.ts';
import { recommendedSampling } from './recommended-sampling.ts';

/** The facts in a model file's header. */
export interface GgufHeader {
  readonly version: number;
  readonly architecture: string;
  /** `general.name`, or null. */
  readonly name: string | null;
  /** The context length that the model was trained for; null if the file does not state it. */
  readonly contextLength: number | null;
  readonly vocabularySize: number;
  readonly hasChatTemplate: boolean;
  /** Whether the chat template lists tools. May be missing in headers that a release up to version 0.5.0 stored. */
  readonly callsTools?: boolean;
  /** Missing in headers that a build from before the first release stored. */
  readonly purpose?: ModelPurpose;
  /** Present if the file has settings that only the built-in engine applies (gguf-encoder.ts). */
  readonly hasEncoderSettings?: true;
  /** Missing in headers that a release up to data format 2 stored. */
  readonly summary?: GgufSummary;
  /** What the publisher recommends. It becomes the settings of a new model. */
  readonly sampling?: SamplingDefaults | undefined;
  readonly tensorCount: number;
  /** Bytes of all tensors. */
  readonly weightBytes: number;
  /** Null if the file does not describe its layers. Missing in headers that the release of data format 1 stored. */
  readonly layout?: ModelLayout | null;
  /** The attention as if all layers were equal, for estimates without a `layout`. Null if the file does not describe it. */
  readonly attention: {
    readonly layers: number;
    readonly heads: number;
    readonly keyValueHeads: number;
    readonly width: number;
    readonly keyLength: number;
    readonly valueLength: number;
  } | null;
}

function checkVocabulary({ entries }: GgufFrame): number {
  const tokens = entries.get('tokenizer.ggml.tokens');
  if (typeof tokens !== 'object' || tokens.of !== GGUF_TYPE.string || tokens.length === 0)
    throw new BadGguf('metadata.tokenizer.ggml.tokens', 'a model needs its vocabulary, a list of strings');
  for (const key of ['tokenizer.ggml.scores', 'tokenizer.ggml.token_type']) {
    const value = entries.get(key);
    const length = typeof value === 'object' ? value.length : undefined;
    if (value !== undefined && length !== tokens.length)
      throw new BadGguf(`metadata.${key}`, `it has ${length ?? 'no'} entries for ${tokens.length} tokens`);
  }
  for (const [key, value] of entries) {
    if (!/^tokenizer\.ggml\.\w+_token_id$/.test(key)) continue;
    if (typeof value !== 'number' || !Number.isInteger(value)) throw new BadGguf(`metadata.${key}`, 'it must be a whole number');
    // -1, also when read as unsigned, means that there is no such token.
    if (value !== -1 && value !== 0xffff_ffff && (value < 0 || value >= tokens.length))
      throw new BadGguf(`metadata.${key}`, `token ${value} is outside of the vocabulary of ${tokens.length}`);
  }
  return tokens.length;
}

function checkKind(frame: GgufFrame): void {
  if (architectureOf(frame) === 'clip')
    throw new BadGguf('metadata.general.architecture', 'the file is a projector: pull its model and give this file with --projector');
  const kind = textOf(frame, 'general.type') ?? 'model';
  if (kind === 'model') return;
  const why = kind === 'adapter' ? 'the file is an adapter: give its base model with --base' : 'the file is not a model by itself';
  throw new BadGguf('metadata.general.type', why);
}

/**
 * Reads and checks the header of a model file. Synchronous, because a header is only a few MiB of a file that is about to be read in full.
 *
 * @throws BadGguf if the header is inconsistent; `where` names the part
 */
export function parseGgufHeader(source: ByteSource): GgufHeader {
  const frame = readGgufFrame(source);
  const { version, entries, tensors, weightBytes } = frame;
  const architecture = architectureOf(frame);
  checkKind(frame);
  // Called only to validate the sizes.
  if (architecture === WHISPER) whisperSizesOf(frame);
  const parts = entries.get('split.count');
  if (parts !== undefined && parts !== 0 && parts !== 1)
    throw new BadGguf('metadata.split.count', 'the model is split over several files; merge them into one');

  const positiveInteger = (key: string): number | null => {
    const value = entries.get(`${architecture}.${key}`);
    return typeof value === 'number' && Number.isInteger(value) && value > 0 ? value : null;
  };
  const layers = positiveInteger('block_count');
  const heads = positiveInteger('attention.head_count');
  const width = positiveInteger('embedding_length');
  return {
    version,
    architecture,
    name: textOf(frame, 'general.name'),
    contextLength: positiveInteger('context_length'),
    vocabularySize: (architecture === ONNX ? positiveInteger('vocab_size') : null) ?? checkVocabulary(frame),
    hasChatTemplate: (textOf(frame, 'tokenizer.chat_template') ?? '') !== '',
    callsTools: /\b(?:tools|tool_calls)\b/.test(textOf(frame, 'tokenizer.chat_template') ?? ''),
    purpose: purposeOf(frame),
    ...(hasEncoderSettings(frame) && { hasEncoderSettings: true }),
    summary: summaryOf(frame),
    ...(purposeOf(frame) === 'text' && recommendedSampling(({ gguf }) => entries.get(`general.sampling.${gguf}`))),
    tensorCount: tensors.length,
    weightBytes,
    layout: layoutOf(frame),
    attention:
      layers === null || heads === null || width === null
        ? null
        : {
            layers,
            heads,
            // The entry is missing without grouped heads, and is a list if the number differs between layers.
            keyValueHeads: positiveInteger('attention.head_count_kv') ?? heads,
            width,
            keyLength: positiveInteger('attention.key_length') ?? Math.ceil(width / heads),
            valueLength: positiveInteger('attention.value_length') ?? Math.ceil(width / heads),
          },
  };
}
