import { z } from 'zod';

import { MAX_LAYERS } from '../gguf/gguf-frame.ts';
import type { LayerRange } from '../gguf/split-architectures.ts';
import type { ModelEngine } from '../jobs/requirements.ts';
import { DeviceId } from '../primitives.ts';

/** A split model runs as a pipeline of stages, one per machine. The last stage is the head, which tokenizes and samples. */

export const MAX_STAGES = 16;

export const Layer = z.number().int().min(0).max(MAX_LAYERS);

/** A device and the layers that it computes: from `from` up to `to`, which is excluded. */
export const StagePart = z.strictObject({ device: DeviceId, from: Layer, to: Layer });
export type StagePart = z.infer<typeof StagePart>;

/** The distinct stages of several routes, in the order in which they first took part. */
export function stagesOf<S extends StagePart>(routes: readonly (readonly S[])[]): S[] {
  return [...new Map(routes.flat().map((stage) => [`${stage.device} ${stage.from} ${stage.to}`, stage])).values()];
}

/** The layers as people count them, such as `layers 1-16`. */
export function layersText({ from, to }: LayerRange): string {
  return to === from + 1 ? `layer ${to}` : `layers ${from + 1}-${to}`;
}

export interface StagePlacement extends StagePart {
  /** The device's name. */
  readonly name: string;
  /** Null for the CPU. */
  readonly engine: ModelEngine | null;
  readonly memoryBytes: number;
}

export interface StageReport extends StagePlacement {
  /** `lost`: its machine is gone, and no replacement was found yet. */
  readonly state: 'downloading' | 'loading' | 'ready' | 'lost';
}

/** How a model would be split over the connected devices if all of their memory were free. */
export type SplitPreview =
  | {
      readonly stages: readonly StagePlacement[];
      readonly sequences: number;
      /** For one completion, estimated from the machines' speeds. */
      readonly expectedTokensPerSecond: number;
    }
  | { readonly stages: null; readonly reason: string };
