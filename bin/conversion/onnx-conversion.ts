import { checkModel } from '#actors/model-download/check-model.ts';
import type { Conversion, ConversionPlan } from '#actors/model-download/model-converter.ts';
import { isEngineInstalled } from '#agent/engines/engines.ts';
import { installEngine } from '#agent/engines/install-engine.ts';
import { OnnxModel } from '#agent/inference/onnx/onnx-model.ts';
import { NO_TELEMETRY } from '#agent/inference/onnx/onnx-packages.ts';
import { messageOf } from '#runtime/errors.ts';
import { notForOnnx, packOnnx } from '#sdk/safetensors/onnx.ts';

import { type OnStep, save } from './conversion.ts';

/** The two functions of `ModelConverter` for an encoder that ONNX Runtime will run. */

/** Enough to reach the end of a usual table of positions. */
const TRIAL_TOKENS = 520;

export async function inspectOnnx({ source, quantize }: Conversion): Promise<ConversionPlan> {
  if (quantize !== undefined) throw notForOnnx(`${quantize} is a type of llama.cpp`);
  const header = await checkModel(await packOnnx(source));
  return { header, workBytes: 2 * header.weightBytes };
}

/** Runs the graph, because exporters differ in its inputs and outputs, and a pull can still choose the other engine. */
export async function convertOnnx({ source, workFolder }: Conversion, onStep: OnStep): Promise<string> {
  const file = await save(await packOnnx(source), workFolder);
  if (!isEngineInstalled('onnx')) onStep('installing ONNX Runtime');
  await installEngine('onnx').catch((error: unknown) => Promise.reject(notForOnnx(messageOf(error))));
  onStep('trying the ONNX graph');
  Object.assign(process.env, NO_TELEMETRY);
  try {
    const model = await OnnxModel.open(file, { contextSize: TRIAL_TOKENS, threads: 1 });
    await model.computeSample(1, model.text.contextSize);
    await model.close();
  } catch (error) {
    throw notForOnnx(`ONNX Runtime cannot run the model: ${messageOf(error).trim().slice(0, 500)}`);
  }
  return file;
}
