import { access, constants, readdir, stat } from 'node:fs/promises';
import path from 'node:path';

import { buildOf } from '#agent/engines/engines.ts';
import type { StartEngine } from '#agent/inference/engine.ts';
import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { inspectModelFile, type ModelFile } from '#agent/inference/model-file.ts';
import { ModelFiles } from '#agent/models/model-files.ts';
import type { OfferedModel } from '#agent/models/offered-model.ts';
import { isProjectorName, withProjectors } from '#agent/models/own-projectors.ts';
import { usableMemoryBytes } from '#agent/telemetry/group-kill.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import { defaultUseOf } from '#contract/gguf/default-context.ts';
import type { Host } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

import type { AgentOptions } from './agent-options.ts';

type UnsizedModel = Omit<OfferedModel, 'contextSize' | 'sequences'>;

/** Gives a model of this machine the context of the options, or one that fits the machine. */
export function withContextSize(
  model: UnsizedModel,
  gpus: Capabilities['gpus'],
  { contextSize, sequences, maxMemoryBytes = Infinity }: AgentOptions,
): OfferedModel {
  const { purpose = 'text', contextLength } = model.file.header;
  // Only a model that generates text can read more than it was trained for.
  if (contextSize !== undefined)
    return { ...model, contextSize: Math.min(contextSize, purpose === 'text' ? Infinity : (contextLength ?? Infinity)) };
  const gpuBytes = gpus.reduce((sum, gpu) => sum + (gpu.engine === undefined || gpu.unified === true ? 0 : gpu.memoryBytes), 0);
  return {
    ...model,
    ...defaultUseOf(model.file.header, [{ memoryBytes: Math.min(usableMemoryBytes(), maxMemoryBytes), gpuBytes }], { sequences }),
  };
}

/** `own`: the files that the options name. `cached`: the files that came from the grid, which only the grid may serve. */
export async function listModels(
  options: AgentOptions,
  folder: string,
): Promise<{ readonly own: UnsizedModel[]; readonly cached: OfferedModel[] }> {
  const own = await readModels(options);
  const fetched = await new ModelFiles({ folder, quotaBytes: 0, inUse: () => new Set() }).list();
  const cached = fetched.map((model) => (loadsProjectors(options) ? model : { ...model, projector: undefined }));
  return { own, cached };
}

/** Whether the agent has a llama-server, or can install one. */
export function loadsProjectors(options: AgentOptions): boolean {
  return options.llamaServer !== undefined || buildOf('llama-server') !== undefined;
}

async function readModels(options: AgentOptions): Promise<UnsizedModel[]> {
  const { models, log } = options;
  const offered: UnsizedModel[] = [];
  const projectors: string[] = [];
  for (const given of models) {
    for (const file of await ggufFiles(given)) {
      if (isProjectorName(file)) {
        projectors.push(file);
        continue;
      }
      const inspected = await inspectModelFile(file);
      const name = path.basename(file, '.gguf');
      log.info({ model: name, bytes: inspected.size }, 'model offered');
      offered.push({ name, file: inspected });
    }
  }
  if (loadsProjectors(options)) return withProjectors(offered, projectors, log);
  if (projectors.length > 0)
    log.warn({ projectors }, 'projectors not used: on this platform, only an agent with --llama-server reads images');
  return offered;
}

/** Undefined if the built-in engine runs all model files. It always runs those whose settings llama-server would ignore. */
export async function engineOf(
  { llamaServer: program, dedicated: isDedicated = false }: AgentOptions,
  host: Host,
  mayBeUsed: boolean,
): Promise<((file: ModelFile) => StartEngine | undefined) | undefined> {
  if (program === undefined) return undefined;
  await access(program, constants.X_OK).catch(() => {
    throw new GridError('BAD_CONFIGURATION', `there is no program ${program}`, {
      path: '--llama-server',
      fix: 'give the path of a llama-server, or leave the option out',
    });
  });
  return (file) => (file.header.hasEncoderSettings ? undefined : llamaServer({ host, program, file, isDedicated, mayBeUsed }));
}

async function ggufFiles(given: string): Promise<string[]> {
  const stats = await stat(given).catch(() => null);
  if (stats === null)
    throw new GridError('BAD_CONFIGURATION', `there is no model file or folder ${given}`, {
      path: '--models',
      fix: 'give a .gguf file or a folder that contains such files',
    });
  if (!stats.isDirectory()) return [given];
  const names = await readdir(given);
  return names
    .filter((n) => n.endsWith('.gguf'))
    .sort()
    .map((n) => path.join(given, n));
}
