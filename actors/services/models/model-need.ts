import { DEFAULT_SEQUENCES } from '#contract/gguf/default-context.ts';
import { ONNX } from '#contract/gguf/gguf-onnx.ts';
import { projectorMemory } from '#contract/gguf/gguf-projector.ts';
import { checkpointLimitsOf, estimateModelMemory, type LargeBatch, largeBatchesOf } from '#contract/gguf/memory-estimate.ts';
import { DEFAULT_SETTINGS, type ModelSettings } from '#contract/inference/model-settings.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { ModelRow } from '#store/rows.ts';
import type { ModelSettingsRow, StoredModelRow } from '#store/stored-models.ts';

/** The settings that determine a stored model's memory, and the bytes that depend on them. */
export interface ModelSizing extends Pick<ModelSettings, 'sequences' | 'kvCache'> {
  /** The part of `needsBytes` that grows with the number of sequences. */
  readonly cacheBytes: number;
  /** The cache of one sequence. */
  readonly sequenceBytes: number;
  /** The part of `sequenceBytes` that stays in main memory when the model is on GPUs. */
  readonly checkpointBytes?: number;
}

/** The estimated memory of a loaded model. */
export interface ModelNeed {
  readonly needsBytes: number;
  /** The number of layers, if known, which limits how finely the model can be split over GPUs. */
  readonly layers?: number | undefined;
  readonly largeBatches?: readonly LargeBatch[] | undefined;
  /** How `needsBytes` depends on the settings. Only for a stored model. */
  readonly sizing?: ModelSizing | undefined;
  /** The model needs ONNX Runtime, which uses no GPU. */
  readonly isOnnx?: true;
  /** A job has claimed the model's memory, and runs its server. */
  readonly isServer?: true;
}

/** What determines the memory of a model that the grid stores, or would store. */
export interface ModelFiles extends Pick<StoredModelRow, 'header'> {
  readonly adapter?: { readonly size: number } | null;
  readonly projector?: { readonly size: number } | undefined;
}

/** What a model takes with the fewest sequences that its settings allow. */
export function minBytesOf({ needsBytes, sizing }: ModelNeed): number {
  return sizing?.sequences === null ? needsBytes - sizing.cacheBytes + sizing.sequenceBytes : needsBytes;
}

/** Estimates from the stored file's header, or else uses the offering device's estimate, or else the file size. */
export function needOf(
  { size, contextSize }: Pick<ModelRow, 'size' | 'contextSize'>,
  stored: ModelFiles | null,
  offered: ModelNeed | undefined,
  { sequences, kvCache }: ModelSettings,
): ModelNeed {
  if (stored === null) return offered ?? { needsBytes: size };
  const { header, adapter } = stored;
  const bytesOf = (count: number): number => estimateModelMemory(header, { contextSize, sequences: count, kvCache });
  const count = sequences ?? DEFAULT_SEQUENCES;
  const sequenceBytes = bytesOf(2) - bytesOf(1);
  const checkpointBytes = checkpointLimitsOf(header, { contextSize, sequences: count, kvCache }).bytes;
  const sizing = { sequences, kvCache, cacheBytes: count * sequenceBytes, sequenceBytes, checkpointBytes };
  const needsBytes = bytesOf(count) + (adapter?.size ?? 0) + projectorMemory(stored.projector);
  return {
    needsBytes,
    layers: header.layout?.layers.length ?? header.attention?.layers,
    largeBatches: largeBatchesOf(header, contextSize),
    sizing,
    ...(header.architecture === ONNX && { isOnnx: true }),
  };
}

/** The least memory with which each stored model loads, in MiB by name. */
export function storedModelNeeds(models: readonly StoredModelRow[], settings: readonly ModelSettingsRow[]): ReadonlyMap<string, number> {
  return new Map(
    models.map((row) => {
      const own = settings.find(({ name }) => name === row.name)?.settings;
      const need = needOf(row, row, undefined, { ...DEFAULT_SETTINGS, ...own });
      return [row.name, Math.ceil(minBytesOf(need) / MIB)];
    }),
  );
}

/** @throws GridError BAD_REQUEST for a speech model, which runs in transcription jobs and has no replicas */
export function checkLoadable(name: string, stored: Pick<StoredModelRow, 'header'> | null, path: string): void {
  if (stored?.header.purpose !== 'speech') return;
  const fix = `run \`corpgrid transcribe ${name} FILE\``;
  throw new GridError('BAD_REQUEST', `${name} transcribes audio, and machines load it only for a transcription`, { path, fix });
}
