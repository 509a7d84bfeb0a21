import { architectureOf, type GgufFrame } from './gguf-frame.ts';

/** What a model is made for: to write text, to give each text a vector, or to give a document a score for a query. */
export type ModelPurpose = 'text' | 'vectors' | 'scores';

/** Embedding models whose files do not say that they read a text as a whole. */
const READERS: ReadonlySet<string> = new Set(['gemma-embedding', 'wavtokenizer-dec', 't5encoder']);

/**
 * Rerankers have a head that classifies. Embedding models say how they put the vectors of a text's tokens together, or that each token sees
 * those behind it: nothing can be written that way.
 */
export function purposeOf(frame: GgufFrame): ModelPurpose {
  const architecture = architectureOf(frame);
  if (frame.tensors.some(({ name }) => name === 'cls.weight' || name === 'cls.output.weight')) return 'scores';
  const pooling = frame.entries.get(`${architecture}.pooling_type`);
  const readsOnly = frame.entries.get(`${architecture}.attention.causal`) === false || READERS.has(architecture);
  return readsOnly || (typeof pooling === 'number' && pooling > 0) ? 'vectors' : 'text';
}
