import { z } from 'zod';

/**
 * The types that a pull can convert weights to: llama.cpp's `llama_ftype`, and the typical bits per weight. Smaller types need an
 * importance matrix to be useful.
 */
export const QUANTIZATIONS = {
  Q4_0: { fileType: 2, bits: 4.6 },
  Q4_K_M: { fileType: 15, bits: 4.9 },
  Q5_K_M: { fileType: 17, bits: 5.7 },
  Q6_K: { fileType: 18, bits: 6.6 },
  Q8_0: { fileType: 7, bits: 8.5 },
  F16: { fileType: 1, bits: 16 },
  BF16: { fileType: 32, bits: 16 },
  F32: { fileType: 0, bits: 32 },
} as const;
export type Quantization = keyof typeof QUANTIZATIONS;

export const Quantization = z.enum(Object.keys(QUANTIZATIONS) as [Quantization, ...Quantization[]]);
