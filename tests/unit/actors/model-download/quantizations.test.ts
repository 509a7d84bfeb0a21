import { expect, it } from 'vitest';

import { chooseModelFile, chooseProjector } from '#actors/model-download/quantizations.ts';

const UNSLOTH = [
  'BF16/Qwen3-30B-BF16-00001-of-00002.gguf',
  'BF16/Qwen3-30B-BF16-00002-of-00002.gguf',
  'Qwen3-30B-IQ4_XS.gguf',
  'Qwen3-30B-Q2_K.gguf',
  'Qwen3-30B-Q2_K_L.gguf',
  'Qwen3-30B-Q4_K_M.gguf',
  'Qwen3-30B-UD-Q4_K_XL.gguf',
  'imatrix_unsloth.gguf',
  'mmproj-BF16.gguf',
  'mmproj-F16.gguf',
];

it.each([
  [UNSLOTH, undefined, 'Qwen3-30B-Q4_K_M.gguf'],
  [UNSLOTH, 'q2_k', 'Qwen3-30B-Q2_K.gguf'],
  [UNSLOTH, 'BF16', 'BF16/Qwen3-30B-BF16-00001-of-00002.gguf'],
  [UNSLOTH, 'Q4_K_XL', 'Qwen3-30B-UD-Q4_K_XL.gguf'],
  [UNSLOTH, 'UD-Q4_K_XL', 'Qwen3-30B-UD-Q4_K_XL.gguf'],
  [UNSLOTH, 'Qwen3-30B-IQ4_XS.gguf', 'Qwen3-30B-IQ4_XS.gguf'],
  [['m.f16.gguf', 'm.Q8_0.gguf', 'm.Q2_K.gguf'], undefined, 'm.Q8_0.gguf'],
  [['m-q4_k_m-00001-of-00002.gguf', 'm-q4_k_m-00002-of-00002.gguf', 'm-q4_k_m.gguf'], undefined, 'm-q4_k_m.gguf'],
  [['model.gguf', 'mmproj-model-f16.gguf', 'mtp-model-Q4_0.gguf'], undefined, 'model.gguf'],
  [['m-Q4_K_M-imatrix.gguf', 'm-Q8_0.gguf'], undefined, 'm-Q4_K_M-imatrix.gguf'],
])('chooses among %j for %s', (paths, wanted, chosen) => {
  expect(chooseModelFile('o/m', paths, wanted)).toBe(chosen);
});

it.each([
  [UNSLOTH, 'F16', 'no quantization F16; it has BF16, IQ4_XS, Q2_K, Q2_K_L, Q4_K_M, UD-Q4_K_XL'],
  [['a-Q4_K_M.gguf', 'b-Q4_K_M.gguf'], undefined, 'several Q4_K_M files: a-Q4_K_M.gguf, b-Q4_K_M.gguf'],
  [['m-IQ1_S.gguf', 'm-Q2_K.gguf'], undefined, 'none of the default quantizations; it has IQ1_S, Q2_K'],
  [['config.json', 'pytorch_model.bin'], undefined, 'its weights are pickled'],
  [['adapter_config.json', 'adapter_model.safetensors'], undefined, 'holds a PEFT adapter'],
])('does not guess among %j for %s', (paths, wanted, message) => {
  expect(() => chooseModelFile('o/m', paths, wanted)).toThrow(message);
});

it('chooses the projector nearest to the model, preferably in F16', () => {
  expect(chooseProjector(UNSLOTH, 'BF16/Qwen3-30B-BF16-00001-of-00002.gguf')).toBe('mmproj-F16.gguf');
  expect(chooseProjector(['mmproj-F16.gguf', 'a/m.mmproj-Q8_0.gguf', 'b/mmproj-F16.gguf'], 'a/m.gguf')).toBe('a/m.mmproj-Q8_0.gguf');
  expect(chooseProjector(['b/mmproj-F16.gguf', 'm.gguf'], 'm.gguf')).toBeUndefined();
});
