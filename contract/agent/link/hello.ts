import { z } from 'zod';

import { SystemVersion } from '../../environments/system-version.ts';
import { GenerationId } from '../../inference/generation.ts';
import { MODEL_KINDS } from '../../inference/model-kind.ts';
import { GpuBackend, JobKind, ModelEngine } from '../../jobs/requirements.ts';
import { Fence, Label, Sha256 } from '../../primitives.ts';
import { AccessOffer } from '../access-order.ts';
import { CommandObstacle } from '../command-obstacle.ts';
import { Installation } from '../agent-update.ts';
import { ShownCapabilities } from '../shown-facts.ts';
import { StageInventory } from '../stage-link.ts';
import { MAX_OFFERED_MODELS } from '../upstream-report.ts';
import { Vitals } from '../vitals.ts';
import { DataScope, MAX_HELD_SCOPES } from '../erasure-link.ts';

/** What an agent says about itself when it connects. */

export const Gpu = z.object({
  name: z.string().max(200),
  backend: GpuBackend,
  memoryBytes: z.number().int().nonnegative(),
  /** The part of it that the driver keeps, and does not report as used. */
  reservedBytes: z.number().int().nonnegative().optional(),
  /** The GPU shares the machine's main memory. */
  unified: z.boolean().optional(),
  /** The driver version; absent if unknown. */
  driver: z.string().min(1).max(120).optional(),
  uuid: z.string().max(100).optional(),
  /** The engine that runs models on this GPU. If absent, `unused` gives the reason. */
  engine: ModelEngine.optional(),
  unused: z.string().max(500).optional(),
  /** Jobs must not be granted this GPU, except as `onRequest` allows. */
  withheld: z.boolean().optional(),
  /** The GPU is withheld only as the integrated GPU beside a card, so a job may ask for it. */
  onRequest: z.boolean().optional(),
  /** Why no job gets it. */
  notOffered: z.string().max(500).optional(),
});
export type Gpu = z.infer<typeof Gpu>;

/** Indices into `capabilities.gpus`. */
export const GpuIndices = z.array(z.number().int().min(0).max(63)).max(64);

/**
 * The capabilities that a machine reports. They are unverified: placement uses them, trust decisions never do. Unknown fields from a newer
 * agent, here and in the rest of the hello, are dropped and do not end the session.
 */
export const Capabilities = ShownCapabilities.extend({
  agentVersion: z.string().max(40),
  hostname: Label,
  os: z.enum(['linux', 'darwin', 'win32']),
  arch: z.enum(['x64', 'arm64']),
  systemVersion: SystemVersion.optional(),
  /** The processor family. Processors of one family compute identical results. Absent if unknown. */
  cpu: z.string().min(1).max(120).optional(),
  cores: z.number().int().min(1).max(4096),
  memoryBytes: z.number().int().positive(),
  /** The number of attempts that the machine runs at once. */
  slots: z.number().int().min(0).max(4096),
  kinds: z.array(JobKind).max(8),
  gpus: z.array(Gpu).max(64),
  /** The local model files that the machine offers to serve. */
  models: z
    .array(
      z.object({
        name: Label,
        sha256: Sha256,
        size: z.number().int().positive(),
        contextSize: z.number().int().positive(),
        /** The number of concurrent completions. */
        sequences: z.number().int().min(1).max(4096).optional(),
        /** The estimated memory of the loaded model, including its context. */
        needsBytes: z.number().int().nonnegative().optional(),
        /** The number of layers, which limits how finely the model can be split over GPUs. */
        layers: z.number().int().positive().optional(),
        /** See `largeBatchesOf`. */
        largeBatches: z
          .array(z.object({ size: z.int().positive(), bytes: z.number().nonnegative(), mainBytes: z.number().nonnegative() }))
          .max(8)
          .optional(),
        /** The model accepts images on this machine. */
        images: z.boolean().optional(),
        /** Absent if unknown. A kind that another level adds is read as unknown. */
        kind: z.enum(MODEL_KINDS).optional().catch(undefined),
      }),
    )
    .max(MAX_OFFERED_MODELS),
  /** The identities of models that it has downloaded from the grid. They are no offer: they only save a download of a stored model. */
  cachedModels: z.array(Sha256).max(MAX_OFFERED_MODELS).optional(),
  /** The number of concurrent completions for each model from the grid's store. */
  sequences: z.number().int().min(1).max(4096).optional(),
  /** What only some machines can do, such as `projectors`. */
  features: z.array(z.string().max(40)).max(64).optional(),
  /** See contract/level.ts. An outdated agent may state none. */
  level: z.number().int().nonnegative().optional(),
  /** Absent if commands can run. A code that another level adds is read as absent. */
  withoutCommands: CommandObstacle.optional().catch(undefined),
  access: AccessOffer.optional(),
  /** The agent serves only its own models. */
  downloadsModels: z.literal(false).optional(),
  installation: Installation.optional(),
  /** The agent only checks that it can connect, and exits then. It must be given no work. */
  checkOnly: z.literal(true).optional(),
});
export type Capabilities = z.infer<typeof Capabilities>;

/** False if the machine runs no shards of this kind, and so will never vote. Null capabilities are not yet known, and count as true. */
export function takesShards(capabilities: { readonly kinds: readonly JobKind[] } | null, kind: JobKind): boolean {
  return capabilities === null || capabilities.kinds.includes(kind);
}

/** The payload of the link's hello. `held` are the attempts that the agent is still running or has a vote for. */
export const AgentHello = z.object({
  capabilities: Capabilities,
  vitals: Vitals,
  held: z.array(Fence).max(100_000),
  /** The GPUs that running attempts were granted, by the text of their fence, so that a new session charges the same ones. */
  heldGpus: z.record(z.string().max(60), GpuIndices),
  /** The memory limits and reservations of the held attempts. */
  heldMemory: z.record(z.string().max(60), z.object({ limitMiB: z.int().positive(), reservedMiB: z.number().positive() })),
  /** How long its attempts have run, by fence number. That tells a machine that has slept from one that only lost its connection. */
  ranMs: z.record(z.string().max(20), z.number().int().nonnegative()),
  /** The highest epoch seen for each partition, by index. The coordinator's epochs must not be lower. */
  epochs: z.record(z.string().regex(/^\d{1,3}$/), z.number().int().nonnegative()),
  /** The running or recently ended generations whose logs the agent keeps. A restarted coordinator may reattach to them. */
  generations: z.array(GenerationId).max(10_000),
  stages: StageInventory.optional(),
  /** Whose data the machine holds. */
  scopes: z.array(DataScope).max(MAX_HELD_SCOPES),
});
export type AgentHello = z.infer<typeof AgentHello>;

/** The part of a hello that describes an agent's work and data, if it has none. */
export const NOTHING_HELD = { heldGpus: {}, heldMemory: {}, ranMs: {}, generations: [], scopes: [] } satisfies Partial<AgentHello>;
