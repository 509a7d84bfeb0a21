import { existsSync } from 'node:fs';

import type { StartEngine } from '#agent/inference/engine.ts';
import { type CheckedFile, isUnchanged, type LoadedAdapter, type ModelFile } from '#agent/inference/model-file.ts';
import type { UpstreamReport } from '#contract/agent/upstream-report.ts';
import { projectorMemory } from '#contract/gguf/gguf-projector.ts';
import { estimateModelMemory, type LargeBatch, largeBatchesOf } from '#contract/gguf/memory-estimate.ts';
import { type AdapterPart, modelIdentityOf } from '#contract/inference/adapted-model.ts';
import type { ServerAbility } from '#contract/inference/server-abilities.ts';
import { sha256 } from '#runtime/identity/digest.ts';

/** A model whose files are on this machine. */
export interface OfferedModel {
  readonly name: string;
  readonly file: ModelFile;
  readonly adapter?: LoadedAdapter | undefined;
  /** Set only if the agent's engine can use a projector. The projector is not part of the model's identity. */
  readonly projector?: CheckedFile | undefined;
  readonly contextSize: number;
  /** Absent: the agent's default number of sequences. */
  readonly sequences?: number | undefined;
}

/** A model of an upstream server. Its hash is derived from its upstream name, so equal names count as the same model. */
export interface OfferedUpstream extends Pick<UpstreamReport, 'isContextAssumed' | 'kind' | ServerAbility | 'chatContextSize' | 'weights'> {
  readonly name: string;
  readonly file: Pick<ModelFile, 'sha256' | 'size'>;
  readonly adapter?: undefined;
  readonly sequences: number;
  readonly projector?: undefined;
  readonly takesImages: boolean;
  readonly contextSize: number;
  readonly replica?: UpstreamReport['replica'];
  readonly origin?: UpstreamReport['origin'];
  readonly engine: StartEngine;
}

export type ModelOffer = OfferedModel | OfferedUpstream;

/** The files that a model is made of, as receipts name them. */
export interface ModelParts {
  /** SHA-256 of the model file. */
  readonly model: string;
  readonly adapter?: AdapterPart;
}

export function partsOf({ file, adapter }: ModelOffer): ModelParts {
  return { model: file.sha256, ...(adapter && { adapter: { sha256: adapter.file.sha256, scale: adapter.scale } }) };
}

/** The model's estimated memory on this machine; an upstream model needs none. */
export function needOf(offer: ModelOffer, sequences: number): { needsBytes?: number; layers?: number; largeBatches?: LargeBatch[] } {
  if ('engine' in offer) return {};
  const { file, adapter, contextSize } = offer;
  const layers = file.header.layout?.layers.length;
  const needsBytes =
    estimateModelMemory(file.header, { contextSize, sequences }) + (adapter?.file.size ?? 0) + projectorMemory(offer.projector);
  return { needsBytes, largeBatches: largeBatchesOf(file.header, contextSize), ...(layers === undefined ? {} : { layers }) };
}

/** The identity by which the grid recognizes the same model. */
export function identityOf(offer: ModelOffer): string {
  const { model, adapter } = partsOf(offer);
  return modelIdentityOf(model, adapter, sha256);
}

/** The model's files on disk. */
export function filesOf({ file, adapter, projector }: OfferedModel): readonly CheckedFile[] {
  return [file, adapter?.file, projector].filter((one) => one !== undefined);
}

export function takesImages(offer: ModelOffer): boolean {
  return 'engine' in offer ? offer.takesImages : offer.projector !== undefined;
}

export function hashesOf(offer: ModelOffer): string[] {
  return 'engine' in offer ? [] : filesOf(offer).map(({ sha256 }) => sha256);
}

/** False if one of its files was evicted, or has changed and can be fetched again. */
export function hasUsableFiles(offer: ModelOffer, canFetch: boolean): boolean {
  return 'engine' in offer || filesOf(offer).every((file) => (canFetch ? isUnchanged(file) : existsSync(file.path)));
}
