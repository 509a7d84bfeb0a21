import type { GgufHeader } from '../gguf/gguf-header.ts';
import { ONNX } from '../gguf/gguf-onnx.ts';

export const ONNX_ADVICE = 'a pull with --engine onnx and another --name is faster on CPUs';

/** The note that `models pull` shows for an embedding or reranking model that runs on llama.cpp. Other models have no choice of engine. */
export function llamaCppNote({ purpose, architecture }: GgufHeader, why: string): string | undefined {
  const isEncoder = purpose === 'vectors' || purpose === 'scores';
  return isEncoder && architecture !== ONNX ? `the model runs on llama.cpp, because ${why}` : undefined;
}
