import { type ByteSource, GgufBytes } from './gguf-bytes.ts';
import { GGUF_LIMITS, GGUF_TYPE, readGgufValue } from './gguf-frame.ts';

/** A model's vocabulary, indexed by token id. */
export interface GgufTokens {
  readonly pieces: readonly string[];
  readonly types: readonly number[];
}

/** Reads the vocabulary of a file whose frame has been checked. @throws BadGguf */
export function readGgufTokens(source: ByteSource): GgufTokens {
  const bytes = new GgufBytes(source, GGUF_LIMITS.headerBytes);
  // The magic number, the version and the number of tensors.
  bytes.skip(16);
  const list = <T>(read: (type: number) => T): T[] => {
    const type = bytes.u32();
    return Array.from({ length: bytes.u64(GGUF_LIMITS.array, 'the length of an array') }, () => read(type));
  };
  let pieces: string[] = [];
  let types: number[] = [];
  for (let left = bytes.u64(GGUF_LIMITS.metadata, 'the number of metadata entries'); left > 0; left--) {
    const key = bytes.string(GGUF_LIMITS.key, 'a key');
    const type = bytes.u32();
    if (type === GGUF_TYPE.array && key === 'tokenizer.ggml.tokens') pieces = list(() => bytes.string(GGUF_LIMITS.string, 'a token'));
    else if (type === GGUF_TYPE.array && key === 'tokenizer.ggml.token_type') types = list((of) => Number(readGgufValue(bytes, of, key)));
    else readGgufValue(bytes, type, key);
  }
  return { pieces, types };
}
