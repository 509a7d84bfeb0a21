import { type GgufFrame, textOf } from './gguf-frame.ts';
import { ONNX_FILES } from './gguf-onnx.ts';

/** What model lists show about a file. The grid bases no decision on it. */
export interface GgufSummary {
  readonly parameters: number;
  /** Such as `Q4_K_M`. Null if the file does not state a known type. */
  readonly fileType: string | null;
  /** Whether the chat template mentions reasoning. */
  readonly hasReasoning: boolean;
}

/** The names of llama.cpp's `llama_ftype`, by number. A dash is a retired number. */
const FILE_TYPES = (
  'F32 F16 Q4_0 Q4_1 - - - Q8_0 Q5_0 Q5_1 Q2_K Q3_K_S Q3_K_M Q3_K_L Q4_K_S Q4_K_M Q5_K_S Q5_K_M Q6_K IQ2_XXS IQ2_XS Q2_K_S IQ3_XS ' +
  'IQ3_XXS IQ1_S IQ4_NL IQ3_S IQ3_M IQ2_S IQ2_M IQ4_XS IQ1_M BF16 - - - TQ1_0 TQ2_0 MXFP4_MOE NVFP4 Q1_0'
).split(' ');
const REASONING = /think>|<thought>|\[THINK\]|START_THINKING|enable_thinking|reasoning_(?:content|effort)/;

export function summaryOf(frame: GgufFrame): GgufSummary {
  const graph = frame.tensors.find(({ name }) => name === ONNX_FILES.graph);
  // A graph states no type. The count assumes the usual 32-bit weights.
  if (graph !== undefined) return { parameters: Math.round(graph.size / 4), fileType: null, hasReasoning: false };
  const fileType = FILE_TYPES[Number(frame.entries.get('general.file_type'))] ?? '-';
  return {
    parameters: frame.tensors.reduce((sum, { dimensions }) => sum + dimensions.reduce((product, length) => product * length, 1), 0),
    fileType: fileType === '-' ? null : fileType,
    hasReasoning: REASONING.test(textOf(frame, 'tokenizer.chat_template') ?? ''),
  };
}
