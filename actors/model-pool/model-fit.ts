import type { RemoteModel } from '#actors/model-download/model-download.protocol.ts';
import { minBytesOf, type ModelFiles, needOf } from '#actors/services/models/model-need.ts';
import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { type DeviceFit, FIT_KINDS, type ModelFit, type ModelPreview } from '#contract/inference/model-fit.ts';
import { DEFAULT_SETTINGS, type ModelSettings, permits } from '#contract/inference/model-settings.ts';
import type { ModelFacts } from '#contract/inference/models.ts';

import { chooseContext, contextCostOf } from './choose-context.ts';
import { fitKindOf } from './fit-kind.ts';
import type { ServingMachine } from './model-pool.protocol.ts';
import { previewSplit } from './split/preview-split.ts';

const MAX_LISTED_DEVICES = 100;

export function modelFit(
  files: ModelFiles & { readonly size: number },
  contextSize: number,
  settings: ModelSettings,
  machines: readonly ServingMachine[],
): ModelFit {
  const need = needOf({ size: files.size, contextSize }, files, undefined, settings);
  const minBytes = minBytesOf(need);
  const counts = { gpu: 0, offload: 0, memory: 0, none: 0 };
  const devices: DeviceFit[] = [];
  for (const machine of machines.filter((one) => permits(settings, one))) {
    const { device, name, memoryBytes, gpuBytes } = machine;
    const fit = fitKindOf(machine, minBytes, need.isOnnx);
    counts[fit] += 1;
    if (device !== undefined && name !== undefined) devices.push({ device, name, fit, memoryBytes, gpuBytes });
  }
  devices.sort(
    (a, b) =>
      FIT_KINDS.indexOf(a.fit) - FIT_KINDS.indexOf(b.fit) ||
      b.gpuBytes - a.gpuBytes ||
      b.memoryBytes - a.memoryBytes ||
      (a.name < b.name ? -1 : 1),
  );
  const contextCost = contextCostOf(files, contextSize, settings, machines);
  const sizes = { contextSize, ...(contextCost && { contextCost }), needsBytes: need.needsBytes, minBytes };
  const fit = { ...sizes, counts, devices: devices.slice(0, MAX_LISTED_DEVICES) };
  if (settings.split === undefined && counts.gpu + counts.offload + counts.memory > 0) return fit;
  return { ...fit, split: previewSplit({ header: files.header, hasAdapter: files.adapter != null, contextSize, settings }, machines) };
}

/** @param context the context size; undefined for the one that a pull would choose */
export function previewOf(model: RemoteModel, context: number | undefined, machines: readonly ServingMachine[]): ModelPreview {
  const { name, file, size, header, workBytes, missingDiskBytes, engineNote } = model;
  const contextSize = context ?? chooseContext(model, DEFAULT_SETTINGS, machines);
  const fit = modelFit(model, contextSize, DEFAULT_SETTINGS, machines);
  return {
    name,
    file,
    size,
    ...(workBytes !== undefined && { isConverted: true }),
    facts: factsOf(header),
    missingDiskBytes,
    engineNote,
    ...fit,
  };
}

export function factsOf({ architecture, contextLength, vocabularySize, hasChatTemplate, purpose, weightBytes }: GgufHeader): ModelFacts {
  return { architecture, contextLength, vocabularySize, hasChatTemplate, purpose: purpose ?? null, weightBytes };
}
