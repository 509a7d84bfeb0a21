import type { GgufFrame } from './gguf-frame.ts';

/** Metadata that CorpGrid adds to converted embedding and reranking models, for properties that GGUF has no key for. */
export const ENCODER_KEYS = {
  normalize: 'corpgrid.encoder.normalize',
  trim: 'corpgrid.encoder.trim',
  lowercase: 'corpgrid.encoder.lowercase',
  secondSegment: 'corpgrid.encoder.second_segment_offset',
  separator: 'corpgrid.encoder.separator_token_id',
} as const;

export interface EncoderSettings {
  /** Vectors are scaled to length 1. */
  readonly normalize: boolean;
  /** White space around a text is removed before it is tokenized. */
  readonly trim: boolean;
  readonly lowercase: boolean;
  /**
   * Added to the id of each token of a pair's second text. llama.cpp gives every token the token type 0, so the file has a second copy of
   * the embedding table that includes the difference to type 1. It is 0 without such a copy.
   */
  readonly secondSegment: number;
  /** Replaces the vocabulary's separator token. */
  readonly separator: number | null;
}

/** Reads these settings. A file that CorpGrid did not convert has none of the keys, and gets the defaults. */
export function encoderSettingsOf({ entries }: Pick<GgufFrame, 'entries'>): EncoderSettings {
  const count = (key: string): number | null => {
    const value = entries.get(key);
    return typeof value === 'number' && Number.isInteger(value) && value >= 0 ? value : null;
  };
  return {
    normalize: entries.get(ENCODER_KEYS.normalize) !== false,
    trim: entries.get(ENCODER_KEYS.trim) === true,
    lowercase: entries.get(ENCODER_KEYS.lowercase) === true,
    secondSegment: count(ENCODER_KEYS.secondSegment) ?? 0,
    separator: count(ENCODER_KEYS.separator),
  };
}

/** Whether the file has settings that llama-server would ignore. */
export function hasEncoderSettings({ entries }: Pick<GgufFrame, 'entries'>): boolean {
  return Object.values(ENCODER_KEYS).some((key) => entries.has(key));
}
