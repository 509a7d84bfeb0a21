import { z } from 'zod';

import { KvCache } from './model-settings.ts';
import { ContextSize, type ModelFacts, PullModel } from './models.ts';
import type { SplitPreview } from './split-plan.ts';

/** Memory estimates for a model before it is pulled or loaded. */

/** `gpu`: all of it fits the GPUs. `offload`: GPUs and main memory share it. `memory`: it fits main memory. Best first. */
export const FIT_KINDS = ['gpu', 'offload', 'memory', 'none'] as const;
export type FitKind = (typeof FIT_KINDS)[number];

/** Settings to estimate with instead of the model's own. */
export const FitQuery = z.strictObject({
  contextSize: z.coerce.number().pipe(ContextSize).optional(),
  sequences: z.union([z.literal('auto'), z.coerce.number().int().min(1).max(64)]).optional(),
  kvCache: KvCache.optional(),
});

export const PreviewModel = PullModel.pick({
  source: true,
  contextSize: true,
  withProjector: true,
  quantize: true,
  engine: true,
  sha256: true,
});
export type PreviewModel = z.infer<typeof PreviewModel>;

export interface DeviceFit {
  readonly device: string;
  readonly name: string;
  readonly fit: FitKind;
  /** The device's total memory. Idle models are unloaded when another needs their memory. */
  readonly memoryBytes: number;
  readonly gpuBytes: number;
}

export interface ModelFit {
  readonly contextSize: number;
  /** Present if the model calls tools, and its long default context leaves the best device fewer parallel sequences than a shorter one. */
  readonly contextCost?: { readonly sequences: number; readonly shorter: { readonly contextSize: number; readonly sequences: number } };
  /** With the usual number of sequences, and with the fewest that the settings allow. `fit` is judged by the second. */
  readonly needsBytes: number;
  readonly minBytes: number;
  /** Over all connected devices that serve models. */
  readonly counts: Readonly<Record<FitKind, number>>;
  /** At most 100 of them: the best fit first, and then the most memory. */
  readonly devices: readonly DeviceFit[];
  /** Present if it fits no device, or was loaded with `split`. */
  readonly split?: SplitPreview;
}

/** Explains `contextCost`, and how to choose otherwise. Undefined if there is none. */
export function contextNote(name: string, { contextSize, contextCost }: ModelFit): string | undefined {
  if (contextCost === undefined) return undefined;
  const { sequences, shorter } = contextCost;
  return (
    `${name} calls tools, so it gets a context of ${contextSize} tokens for coding agents. The best device then serves ` +
    `${sequences === 1 ? '1 request' : `${sequences} requests`} at a time. For ${shorter.sequences} at a time, run ` +
    `\`corpgrid models set ${name} --context ${shorter.contextSize}\`.`
  );
}

/** What a pull would download, read from the file's header. */
export interface ModelPreview extends ModelFit {
  /** The default name. */
  readonly name: string;
  /** The file that was chosen from a repository. */
  readonly file: string | null;
  /** The bytes to download, including a projector. */
  readonly size: number;
  /** Set if the download is safetensors, which the coordinator converts. With a quantization, the memory is an estimate. */
  readonly isConverted?: true | undefined;
  /** For an encoder: its engine, and the reason. The pull still takes llama.cpp if the ONNX graph fails its checks. */
  readonly engineNote?: string | undefined;
  readonly facts: ModelFacts;
  /** The space that the coordinator's disk lacks for the download; 0 if there is enough. */
  readonly missingDiskBytes: number;
}
