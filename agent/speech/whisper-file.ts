import { fstatSync, openSync, readSync } from 'node:fs';

import { type ByteSource, GgufBytes } from '#contract/gguf/gguf-bytes.ts';
import { GGUF_LIMITS, type GgufFrame, readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { whisperSizesOf } from '#contract/gguf/gguf-whisper.ts';
import { SAMPLE_RATE } from '#contract/speech/speech-shards.ts';

/** whisper.cpp reads no GGUF. This presents the grid's file in the engine's own format, without a copy of the weights. */

const MAGIC = 0x6767_6d6c;
/** The frequencies of a transform of 400 samples. */
const FREQUENCIES = 201;

export interface WhisperFile {
  /** The bytes of each token of text, by id. */
  readonly tokens: readonly Uint8Array[];
  /** Reads the next bytes of the engine's format. Returns their number, which is less than asked only at the end. */
  read(into: Uint8Array): number;
}

type Part = Uint8Array | { readonly position: number; readonly length: number };

export function openWhisperFile(file: string): WhisperFile {
  const descriptor = openSync(file, 'r');
  const source: ByteSource = {
    size: fstatSync(descriptor).size,
    read: (into, position) => readSync(descriptor, into, 0, into.length, position),
  };
  const frame = readGgufFrame(source);
  const tokens = readTokens(source, frame);
  const parts = partsOf(frame, tokens);
  let part = parts.next().value;
  let offset = 0;
  return {
    tokens,
    read(into) {
      let filled = 0;
      while (part !== undefined && filled < into.length) {
        const room = into.subarray(filled, filled + part.length - offset);
        if (part instanceof Uint8Array) room.set(part.subarray(offset, offset + room.length));
        else if (source.read(room, part.position + offset) < room.length) throw new Error('the model file is truncated');
        filled += room.length;
        offset += room.length;
        if (offset === part.length) {
          part = parts.next().value;
          offset = 0;
        }
      }
      return filled;
    },
  };
}

function integers(...values: number[]): Uint8Array {
  return new Uint8Array(Int32Array.from(values).buffer);
}

function* partsOf(frame: GgufFrame, tokens: readonly Uint8Array[]): Generator<Part, undefined> {
  const { vocabulary, width, melBins, audioContext, encoderHeads, encoderLayers, textContext, decoderHeads, decoderLayers } =
    whisperSizesOf(frame);
  yield integers(MAGIC, vocabulary, audioContext, width, encoderHeads, encoderLayers, textContext, width, decoderHeads, decoderLayers);
  yield integers(melBins, Number(frame.entries.get('general.file_type')), melBins, FREQUENCIES);
  yield new Uint8Array(melFilters(melBins).buffer);
  yield integers(tokens.length);
  for (const token of tokens) yield* [integers(token.length), token];
  for (const { name, dimensions, type, offset, size } of frame.tensors) {
    yield* [integers(dimensions.length, name.length, type, ...dimensions), Buffer.from(name)];
    yield { position: frame.dataOffset + offset, length: size };
  }
}

/** The tokens are stored as in GPT-2: a printable byte is its own character, and the others are numbered from U+0100. */
function readTokens(source: ByteSource, { entryRanges }: GgufFrame): Uint8Array[] {
  const unprintable = Array.from({ length: 256 }, (_, byte) => byte).filter((b) => b <= 0x20 || (b >= 0x7f && b <= 0xa0) || b === 0xad);
  const byteOf = (character: string): number => unprintable[character.charCodeAt(0) - 0x100] ?? character.charCodeAt(0);
  const bytes = new GgufBytes(source, GGUF_LIMITS.headerBytes);
  bytes.skip(entryRanges.get('tokenizer.ggml.tokens')?.start ?? 0);
  bytes.skipString(GGUF_LIMITS.key, 'a key');
  // The types of the value and of its elements.
  bytes.skip(8);
  const texts = Array.from({ length: bytes.u64(GGUF_LIMITS.array, 'a length') }, () => bytes.string(GGUF_LIMITS.string, 'a token'));
  return texts.slice(0, texts.findLastIndex((text) => text !== '') + 1).map((text) => Uint8Array.from(text, byteOf));
}

/** Triangular filters of equal area on Slaney's mel scale, which is linear below 1,000 Hz and logarithmic above. */
export function melFilters(count: number): Float32Array {
  const logStep = Math.log(6.4) / 27;
  const highest = 15 + Math.log(SAMPLE_RATE / 2 / 1_000) / logStep;
  const edge = (n: number): number => {
    const mel = (highest * n) / (count + 1);
    return mel < 15 ? (200 * mel) / 3 : 1_000 * Math.exp(logStep * (mel - 15));
  };
  return Float32Array.from({ length: count * FREQUENCIES }, (_, i) => {
    const filter = Math.floor(i / FREQUENCIES);
    const hertz = ((i % FREQUENCIES) * SAMPLE_RATE) / 2 / (FREQUENCIES - 1);
    const low = edge(filter);
    const middle = edge(filter + 1);
    const high = edge(filter + 2);
    return (2 * Math.max(0, Math.min((hertz - low) / (middle - low), (high - hertz) / (high - middle)))) / (high - low);
  });
}
