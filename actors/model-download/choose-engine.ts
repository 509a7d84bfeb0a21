import type { ServingMachine } from '#actors/model-pool/model-pool.protocol.ts';
import { defaultUseOf } from '#contract/gguf/default-context.ts';
import { ONNX_FILES } from '#contract/gguf/gguf-onnx.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { estimateModelMemory } from '#contract/gguf/memory-estimate.ts';
import { llamaCppNote, ONNX_ADVICE } from '#contract/inference/engine-note.ts';
import type { PullModel } from '#contract/inference/models.ts';
import { weightFilesOf } from '#contract/inference/safetensors-folder.ts';
import { type ErrorCode, GridError } from '#runtime/errors.ts';

import { hasWeightsOf } from './graph-weights.ts';
import type { HttpSession } from './http-requests.ts';
import { remoteFile } from './remote-file.ts';
import { type ConversionWorkspace, type InspectedModel, inspectSafetensors, type SafetensorsRepository } from './safetensors-pull.ts';
import { noModel } from './quantizations.ts';

/** Chooses between ONNX Runtime and llama.cpp for a repository (decision 0038). */

export interface ChoiceInputs extends Pick<PullModel, 'sha256' | 'contextSize'> {
  readonly machines: () => Promise<readonly ServingMachine[]>;
  readonly onWarning?: (warning: string) => void;
}

/**
 * Inspects the repository for the preferred engine and calls `use`. If either finds that this engine cannot run the model, the other
 * engine is tried, unless the user has named one.
 *
 * @param use receives the inspected model and, for an embedding or rerank model, a sentence that names the engine and the reason
 * @throws GridError as `inspectSafetensors` and `use`
 */
export async function withEngine<T>(
  session: HttpSession,
  wanted: SafetensorsRepository & ChoiceInputs,
  workspace: ConversionWorkspace,
  use: (model: InspectedModel, engineNote?: string) => Promise<T>,
): Promise<T> {
  const weights = wanted.files.get(weightFilesOf([...wanted.files.keys()], null).at(-1) ?? '');
  async function onLlamaCpp(why: string): Promise<T> {
    const model = await inspectSafetensors(session, { ...wanted, engine: 'llama.cpp' }, workspace);
    return use(model, llamaCppNote(model.header, why));
  }
  async function onOnnx(check?: (model: InspectedModel) => void): Promise<T> {
    const model = await inspectSafetensors(session, { ...wanted, engine: 'onnx' }, workspace);
    const isPoolingUnknown = model.header.purpose === 'vectors' && !wanted.files.has('modules.json');
    if (isPoolingUnknown && wanted.engine === undefined)
      throw refusal(
        `${wanted.repository} does not state its pooling`,
        'pull the original repository, or add --engine onnx for mean pooling',
      );
    check?.(model);
    async function convert(asProjector: boolean): Promise<ByteFile> {
      const file = await model.convert(asProjector);
      if (weights === undefined || (await hasWeightsOf(file, remoteFile(session, weights)))) return file;
      const difference = `${ONNX_FILES.graph} does not have the weights of the repository’s safetensors`;
      if (wanted.engine !== 'onnx') throw refusal(difference, 'add --engine onnx to use the graph anyway');
      wanted.onWarning?.(`${difference}, so its results may differ`);
      return file;
    }
    return use(
      { ...model, convert },
      `the model runs on ONNX Runtime, on CPUs${isPoolingUnknown ? ', with mean pooling and normalization' : ''}`,
    );
  }

  const obstacle = whyNotOnnx(wanted);
  if (wanted.engine === 'onnx' || weights === undefined) {
    if (obstacle === null)
      return onOnnx().catch((error: unknown) => {
        const onnx = rethrowUnless(error, 'BAD_MODEL');
        if (wanted.engine === 'onnx' || onnx.path !== 'engine') throw onnx;
        return failBoth(noModel(wanted.repository, [...wanted.files.keys()]), onnx);
      });
    if (wanted.engine === 'llama.cpp')
      throw refusal(`${wanted.repository} has no GGUF model and no safetensors`, 'pull the original repository');
    throw refusal(
      `the model cannot run on ONNX Runtime, because ${obstacle}`,
      'pull the model’s safetensors or GGUF file with --engine llama.cpp',
    );
  }
  if (obstacle !== null) return onLlamaCpp(obstacle);
  const machines = await wanted.machines();
  const preference = whyPreferLlamaCpp(wanted, machines);
  /** A cancellation or a failed download must not decide the engine. */
  function rethrowUnless(error: unknown, ...codes: ErrorCode[]): GridError {
    if (!session.signal.aborted && error instanceof GridError && codes.includes(error.code)) return error;
    throw error;
  }
  if (preference === null) {
    return onOnnx((model) => checkMemory(model, wanted, machines)).catch((first: unknown) => {
      const onnx = rethrowUnless(first, 'BAD_MODEL', 'MODEL_FAILED');
      if (onnx.code === 'MODEL_FAILED')
        throw new GridError(onnx.code, onnx.message, { fix: `${onnx.fix ?? 'pull again'}; or try --engine llama.cpp`, cause: onnx });
      return onLlamaCpp(onnx.message).catch((second: unknown) => failBoth(rethrowUnless(second, 'BAD_MODEL', 'BAD_CONFIGURATION'), onnx));
    });
  }
  return onLlamaCpp(`${preference}; ${ONNX_ADVICE}`).catch((first: unknown) => {
    const llama = rethrowUnless(first, 'BAD_MODEL', 'BAD_CONFIGURATION');
    return onOnnx().catch((second: unknown) => failBoth(llama, rethrowUnless(second, 'BAD_MODEL')));
  });
}

function failBoth({ code, message, path = 'source', fix }: GridError, onnx: GridError): never {
  const advisesFailedEngine = onnx.path === 'engine' && fix?.includes('--engine onnx') === true;
  throw new GridError(code, `${message}; the ONNX graph is no alternative, because ${onnx.message}`, {
    path,
    fix: fix === undefined || advisesFailedEngine ? 'pull another repository of this model, or another model' : fix,
  });
}

function whyNotOnnx({ engine, files, quantize }: SafetensorsRepository): string | null {
  if (engine === 'llama.cpp') return 'the pull asks for llama.cpp';
  if (!files.has(ONNX_FILES.graph)) return `its repository has no ${ONNX_FILES.graph}`;
  if (files.has(`${ONNX_FILES.graph}_data`) || files.has(`${ONNX_FILES.graph}.data`)) return 'its ONNX weights are in a separate file';
  return quantize === undefined ? null : `${quantize} is a type of llama.cpp`;
}

function whyPreferLlamaCpp({ sha256 }: ChoiceInputs, machines: readonly ServingMachine[]): string | null {
  // A hash names one file, so the choice must not depend on the machines.
  if (sha256 !== undefined) return '--sha256 is given without --engine';
  if (machines.length === 0) return 'no machine that serves models is connected';
  if (machines.some(({ gpuBytes, hasModelGpu }) => gpuBytes > 0 || hasModelGpu === true)) return 'the grid has GPUs';
  return machines.every(({ runsOnnx }) => runsOnnx) ? null : 'the platform of a machine lacks ONNX Runtime';
}

/** With a long context, ONNX Runtime needs several times the memory of llama.cpp. */
function checkMemory({ header }: InspectedModel, { contextSize }: ChoiceInputs, machines: readonly ServingMachine[]): void {
  const use = defaultUseOf(header, machines);
  const bytes = estimateModelMemory(header, { ...use, contextSize: contextSize ?? use.contextSize });
  if (machines.some(({ memoryBytes }) => memoryBytes < bytes))
    throw new GridError('BAD_MODEL', 'a machine lacks the memory to run it on ONNX Runtime');
}

function refusal(why: string, fix: string): GridError {
  return new GridError('BAD_MODEL', why, { path: 'source', fix });
}
