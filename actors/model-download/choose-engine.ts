import type { ServingMachine } from '#actors/model-pool/model-pool.protocol.ts';
import { defaultUseOf } from '#contract/gguf/default-context.ts';
import { ONNX_FILES } from '#contract/gguf/gguf-onnx.ts';
import { estimateModelMemory } from '#contract/gguf/memory-estimate.ts';
import type { PullModel } from '#contract/inference/models.ts';
import { isWeightFile } from '#contract/inference/safetensors-folder.ts';
import { GridError } from '#runtime/errors.ts';

import type { HttpSession } from './http-session.ts';
import { type ConversionPlace, type Inspected, inspectSafetensors, type SafetensorsRepository } from './safetensors-pull.ts';

/** Chooses between ONNX Runtime and llama.cpp for a repository (decision 0103). */

export interface ChoiceInputs extends Pick<PullModel, 'sha256' | 'contextSize'> {
  readonly machines: () => Promise<readonly ServingMachine[]>;
}

/**
 * Inspects the repository for the preferred engine and calls `use`. If either finds that this engine cannot run the model, the other
 * engine is tried, unless the user has named one.
 *
 * @param use for an encoder, it also gets a sentence that names the engine and the reason
 * @throws GridError as `inspectSafetensors` and `use`
 */
export async function withEngine<T>(
  session: HttpSession,
  wanted: SafetensorsRepository & ChoiceInputs,
  place: ConversionPlace,
  use: (model: Inspected, engineNote?: string) => Promise<T>,
): Promise<T> {
  async function onLlamaCpp(why: string): Promise<T> {
    const model = await inspectSafetensors(session, { ...wanted, engine: 'llama.cpp' }, place);
    const isEncoder = model.header.purpose === 'vectors' || model.header.purpose === 'scores';
    return use(model, isEncoder ? `the model runs on llama.cpp, because ${why}` : undefined);
  }
  async function onOnnx(check?: (model: Inspected) => void): Promise<T> {
    const model = await inspectSafetensors(session, { ...wanted, engine: 'onnx' }, place);
    const isUnstated = model.header.purpose === 'vectors' && !wanted.files.has('modules.json');
    if (isUnstated && wanted.engine === undefined)
      throw refusal(
        `${wanted.repository} does not state its pooling`,
        'pull the original repository, or add --engine onnx for mean pooling',
      );
    check?.(model);
    return use(model, `the model runs on ONNX Runtime, on CPUs${isUnstated ? ', with mean pooling and without normalization' : ''}`);
  }

  const obstacle = obstacleOf(wanted);
  if (wanted.engine === 'onnx' || ![...wanted.files.keys()].some(isWeightFile)) {
    if (obstacle === null) return onOnnx();
    if (wanted.engine === 'llama.cpp')
      throw refusal(`${wanted.repository} has no GGUF model and no safetensors`, 'pull the original repository');
    throw refusal(`the model cannot run on ONNX Runtime, because ${obstacle}`, 'pull a repository with safetensors, without --engine');
  }
  if (obstacle !== null) return onLlamaCpp(obstacle);
  const machines = await wanted.machines();
  const preference = whyPreferLlamaCpp(wanted, machines);
  if (preference === null)
    return onOnnx((model) => checkMemory(model, wanted, machines)).catch((error: unknown) => onLlamaCpp(reasonOf(error, session)));
  return onLlamaCpp(`${preference}; a pull with --engine onnx and another --name is faster on CPUs`).catch((error: unknown) => {
    if (!(error instanceof GridError) || (error.code !== 'BAD_MODEL' && error.code !== 'BAD_CONFIGURATION')) throw error;
    return onOnnx().catch((second: unknown) => Promise.reject(second instanceof GridError && second.code === 'BAD_MODEL' ? error : second));
  });
}

function obstacleOf({ engine, files, quantize }: SafetensorsRepository): string | null {
  if (engine === 'llama.cpp') return 'the pull asks for llama.cpp';
  if (!files.has(ONNX_FILES.graph)) return `its repository has no ${ONNX_FILES.graph}`;
  if (files.has(`${ONNX_FILES.graph}_data`) || files.has(`${ONNX_FILES.graph}.data`)) return 'its ONNX weights are in a separate file';
  return quantize === undefined ? null : `${quantize} is a type of llama.cpp`;
}

function whyPreferLlamaCpp({ sha256 }: ChoiceInputs, machines: readonly ServingMachine[]): string | null {
  // Scripts written for version 0.2.0 have the hash of llama.cpp's file.
  if (sha256 !== undefined) return '--sha256 is given without --engine';
  if (machines.length === 0) return 'no machine that serves models is connected';
  if (machines.some(({ gpuBytes, hasModelGpu }) => gpuBytes > 0 || hasModelGpu === true)) return 'the grid has GPUs';
  return machines.every(({ runsOnnx }) => runsOnnx) ? null : 'an agent is too old for ONNX Runtime, or its platform lacks it';
}

/** With a long context, ONNX Runtime needs several times the memory of llama.cpp. */
function checkMemory({ header }: Inspected, { contextSize }: ChoiceInputs, machines: readonly ServingMachine[]): void {
  const use = defaultUseOf(header, machines);
  const bytes = estimateModelMemory(header, { ...use, contextSize: contextSize ?? use.contextSize });
  if (machines.some(({ memoryBytes }) => memoryBytes < bytes))
    throw new GridError('BAD_MODEL', 'a machine lacks the memory to run it on ONNX Runtime');
}

/** Throws an error that says nothing about the engine: a failed download must not decide it. */
function reasonOf(error: unknown, { signal }: HttpSession): string {
  if (!signal.aborted && error instanceof GridError && error.code === 'BAD_MODEL') return error.message;
  throw error;
}

function refusal(why: string, fix: string): GridError {
  return new GridError('BAD_MODEL', why, { path: 'source', fix });
}
