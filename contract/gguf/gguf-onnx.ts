import type { GgufFrame } from './gguf-frame.ts';

/**
 * An encoder for ONNX Runtime is stored as a GGUF file of this architecture. Its two tensors hold the bytes of the repository's graph and
 * tokenizer, so the file's hash also fixes its engine (decision 0038).
 */
export const ONNX = 'onnx';

/** The paths of the graph and the tokenizer in a repository, which are also the names of their tensors. */
export const ONNX_FILES = { graph: 'onnx/model.onnx', tokenizer: 'tokenizer.json' } as const;

/** llama.cpp's numbers for `pooling_type`. */
export const ONNX_POOLING = { mean: 1, cls: 2, rank: 4 } as const;

/** The most tokens of a batch with several inputs. Larger batches are no faster, and delay a cancellation. */
export const ONNX_BATCH_TOKENS = 512;

/** The platforms for which onnxruntime-node has a binary. */
export const ONNX_PLATFORMS = ['linux-x64', 'linux-arm64', 'win32-x64', 'win32-arm64', 'darwin-arm64'];

export function onnxPoolingOf({ entries }: GgufFrame): unknown {
  return entries.get(`${ONNX}.pooling_type`);
}
