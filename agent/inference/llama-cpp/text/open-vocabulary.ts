import { LlamaLogLevel } from 'node-llama-cpp';

import type { LoadOptions } from '../../host-protocol.ts';
import { binaryFor } from '../gpu-packages.ts';
import { type ModelText, modelTextOf } from '../loaded-model.ts';
import { openLlama } from '../open-llama.ts';

/** Loads a model's tokenizer and chat template with node-llama-cpp, without the weights. */
export async function openVocabulary(options: LoadOptions): Promise<ModelText> {
  const gpu = binaryFor(false);
  const llama = await openLlama({ gpu, logLevel: LlamaLogLevel.error });
  const model = await llama.loadModel({ modelPath: options.modelPath, vocabOnly: true, gpuLayers: 0 });
  return modelTextOf(llama, model, options);
}
