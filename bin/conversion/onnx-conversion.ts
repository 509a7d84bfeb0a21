import { totalmem } from 'node:os';
import path from 'node:path';

import { checkModel } from '#actors/services/models/check-model.ts';
import type { Conversion, ConversionPlan } from '#actors/model-download/model-converter.ts';
import { isEngineInstalled } from '#agent/engines/engines.ts';
import { installEngine } from '#agent/engines/install-engine.ts';
import { tryGraph } from '#agent/inference/onnx/onnx-trial.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { installForSandbox } from '#bin/commands/agent/install-for-sandbox.ts';
import { estimateModelMemory } from '#contract/gguf/memory-estimate.ts';
import { notForOnnx, packOnnx } from '#sdk/safetensors/onnx.ts';

import { type OnStep, save } from './conversion.ts';

/** The two functions of `ModelConverter` for an encoder that ONNX Runtime will run. */

/** Enough to reach the end of a usual table of positions. */
const TRIAL_TOKENS = 520;
const TRIAL_CPU_SECONDS = 120;

export async function inspectOnnx({ source, quantize }: Conversion): Promise<ConversionPlan> {
  if (quantize !== undefined) throw notForOnnx(`${quantize} is a type of llama.cpp`);
  const header = await checkModel(await packOnnx(source));
  return { header, workBytes: 2 * header.weightBytes };
}

/** Runs the graph, because exporters differ in its inputs and outputs, and a pull can still choose the other engine. */
export async function convertOnnx({ source, workFolder }: Conversion, onStep: OnStep): Promise<string> {
  const packed = await packOnnx(source);
  const file = path.resolve(await save(packed, workFolder));
  if (!isEngineInstalled('onnx')) onStep('installing ONNX Runtime');
  await installEngine('onnx');
  onStep('trying the ONNX graph');
  const estimate = estimateModelMemory(await checkModel(packed), { contextSize: TRIAL_TOKENS, sequences: 1 });
  // The estimate depends on sizes that the repository states.
  const memoryBytes = Math.min(2 * estimate, totalmem() / 2);
  const { sandbox } = await findSandbox({ installForSandbox });
  const failure = await tryGraph(sandbox, { file, contextSize: TRIAL_TOKENS, memoryBytes, cpuSeconds: TRIAL_CPU_SECONDS });
  if (failure !== null) throw notForOnnx(`ONNX Runtime cannot run the model: ${failure}`);
  return file;
}
