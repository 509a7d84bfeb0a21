import { z } from 'zod';

import { KV_CACHE_TYPES, type KvCacheType } from '../gguf/memory-estimate.ts';
import type { ServerModelKind } from './model-kind.ts';
import type { EffortLevel } from './reasoning-effort.ts';
import { SamplingDefaults } from './sampling-defaults.ts';

export { SamplingDefaults };

/** Names the model that has answered in place of the requested one. */
export const FALLBACK_HEADER = 'x-corpgrid-fallback';

export const KvCache = z.enum(KV_CACHE_TYPES);
export const Sequences = z.number().int().min(1).max(64);

/** Which machines may run a model, whole or in stages. Absent fields set no limit. */
export interface DeviceLimits {
  /** Only trusted devices. */
  readonly trustedOnly?: true | undefined;
  /** Only devices that report one of these sites. */
  readonly sites?: readonly string[] | undefined;
  /** Only devices in one of these device pools. */
  readonly pools?: readonly string[] | undefined;
  /** For a request: only the devices with these ids. */
  readonly devices?: readonly string[] | undefined;
  /** For a model with an adapter: the limits of its base, which apply as well. */
  readonly baseLimits?: readonly (DeviceLimits & { readonly model: string })[] | undefined;
}

interface LimitedDevice {
  readonly device?: string | undefined;
  readonly trusted?: boolean | undefined;
  readonly site?: string | null | undefined;
  readonly pools?: readonly string[] | undefined;
}

/** Whether the model may be on the device. Whose prompts the device may have is a separate check (`mayHave`). */
export function permits({ trustedOnly, sites, pools, devices, baseLimits }: DeviceLimits, device: LimitedDevice): boolean {
  if (devices?.includes(device.device ?? '') === false) return false;
  if (baseLimits?.some((limits) => !permits(limits, device)) === true) return false;
  if (trustedOnly === true && device.trusted !== true) return false;
  if (sites !== undefined && (device.site == null || !sites.includes(device.site))) return false;
  return pools === undefined || device.pools?.some((pool) => pools.includes(pool)) === true;
}

/** What an administrator has set for a model, apart from its context size. */
export interface ModelSettings extends DeviceLimits {
  /** Parallel sequences per replica. Null: the agent's number, or fewer if those do not fit. */
  readonly sequences: number | null;
  readonly kvCache: KvCacheType;
  readonly sampling: SamplingDefaults;
  /** The system prompt of a conversation that does not begin with one. */
  readonly system?: string | undefined;
  /** The reasoning effort of a request that names none. */
  readonly effort?: 'none' | 'on' | EffortLevel | undefined;
  /** Variables for the chat template, as the text of a JSON object. Those of a request take precedence. */
  readonly templateVariables?: string | undefined;
  /** Replaces the chat template in the model's file. */
  readonly template?: string | undefined;
  /** For the model of a server or an upstream. It replaces the kind that the agent has observed. */
  readonly kind?: ServerModelKind | undefined;
  /** For a model server that reports no context. */
  readonly serverContext?: number | undefined;
  /** Further names of the model in requests. */
  readonly aliases: readonly string[];
  /** Whether one replica stays loaded while the model is idle. */
  readonly keepLoaded: boolean;
  /** How many replicas `keepLoaded` keeps at each coordinator, if more than one. */
  readonly minReplicas?: number | undefined;
  /** The model that answers completions while no machine can serve this one. */
  readonly fallback?: string | undefined;
  /** Embeds or reranks the start of an input that exceeds the context, unless the request decides that. */
  readonly truncate?: true | undefined;
  /** Turns speculative decoding off. */
  readonly drafts?: false | undefined;
  /** The number of machines over which a load has split the model. It holds until the model is unloaded. */
  readonly split?: number | undefined;
  /** For a model with an adapter: the name of its base. Version 0.1.0 did not store it. */
  readonly base?: string | undefined;
}

export const DEFAULT_SETTINGS: ModelSettings = { sequences: null, kvCache: 'f16', sampling: {}, aliases: [], keepLoaded: false };

/** The number of replicas that stay loaded while the model is idle. */
export function minReplicasOf({ keepLoaded, minReplicas = 1 }: ModelSettings): number {
  return keepLoaded ? minReplicas : 0;
}

/** How an agent is to load a model. */
export const LoadPlan = z.strictObject({
  kvCache: KvCache,
  /** Left out: the agent's own number for the model. */
  sequences: z.number().int().min(1).max(4096).optional(),
  /** True if an admin has set `sequences`. If false, the agent does not reload a replica that has another number of sequences. */
  isFixed: z.boolean(),
  /** The model may take only this much of its GPUs; the rest of it goes to main memory. Left out: all of it fits. */
  gpuBytes: z.number().int().positive().optional(),
  /** The model's claim covers batches of this many rows on its GPUs. Left out: the usual size. */
  batchSize: z.number().int().positive().optional(),
});
export type LoadPlan = z.infer<typeof LoadPlan>;

/** What besides the engine changes a replica's arithmetic. */
export interface EngineTraits {
  readonly kvCache: KvCacheType;
  /** Whether a GPU and the CPU share the model. */
  readonly isOffloaded: boolean;
  /** Whether the replica may use flash attention for a model, such as MLA or Gemma 2, for which not every engine does. */
  readonly hasNewAttention: boolean;
}

/** The words for `traits` in the engine name of a signed statement. A replica with the defaults has none. */
export function traitWords({ kvCache, isOffloaded, hasNewAttention }: EngineTraits): string[] {
  return [
    ...(kvCache === 'f16' ? [] : [`kv-${kvCache}`]),
    ...(isOffloaded ? ['offloaded'] : []),
    ...(hasNewAttention ? ['flash-attention'] : []),
  ];
}

export function traitsOf(engineName: string): EngineTraits {
  const words = engineName.split(' ');
  return {
    kvCache: KV_CACHE_TYPES.find((type) => words.includes(`kv-${type}`)) ?? 'f16',
    isOffloaded: words.includes('offloaded'),
    hasNewAttention: words.includes('flash-attention'),
  };
}
