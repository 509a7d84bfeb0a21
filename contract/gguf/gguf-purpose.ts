import { architectureOf, type GgufFrame } from './gguf-frame.ts';
import { ONNX, ONNX_POOLING, onnxPoolingOf } from './gguf-onnx.ts';
import { WHISPER } from './gguf-whisper.ts';

/** A model's purpose: generating text, embedding text, scoring documents for a query, or transcribing speech. */
export type ModelPurpose = 'text' | 'vectors' | 'scores' | 'speech';

/** Embedding architectures whose files do not declare non-causal attention. */
const ENCODER_ARCHITECTURES: ReadonlySet<string> = new Set(['gemma-embedding', 'wavtokenizer-dec', 't5encoder']);

/** Rerankers have a classification head. Embedding models declare a pooling type or non-causal attention, and cannot generate text. */
export function purposeOf(frame: GgufFrame): ModelPurpose {
  const architecture = architectureOf(frame);
  if (architecture === WHISPER) return 'speech';
  if (architecture === ONNX) return onnxPoolingOf(frame) === ONNX_POOLING.rank ? 'scores' : 'vectors';
  if (frame.tensors.some(({ name }) => name === 'cls.weight' || name === 'cls.output.weight')) return 'scores';
  const pooling = frame.entries.get(`${architecture}.pooling_type`);
  const isEncoder = frame.entries.get(`${architecture}.attention.causal`) === false || ENCODER_ARCHITECTURES.has(architecture);
  return isEncoder || (typeof pooling === 'number' && pooling > 0) ? 'vectors' : 'text';
}
