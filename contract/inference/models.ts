import { z } from 'zod';

import type { ModelPurpose } from '../gguf/gguf-purpose.ts';
import type { ModelEngine } from '../jobs/requirements.ts';
import { isTooDeep } from '../json-depth.ts';
import { isRecord, parseJson } from '../json-value.ts';
import { listChange } from '../list-change.ts';
import { PoolNames } from '../pools/pool-names.ts';
import { DeviceId, Label, OBJECT_LIMIT, ObjectRef, Sha256 } from '../primitives.ts';
import { AdapterScale } from './adapted-model.ts';
import { type ModelKind, SERVER_KINDS } from './model-kind.ts';
import type { ServerReport } from './model-server.ts';
import { KvCache, type ModelSettings, SamplingDefaults, Sequences } from './model-settings.ts';
import { EFFORT_LEVELS, EFFORT_VARIABLES } from './reasoning-effort.ts';
import type { ModelTrial } from './model-trial.ts';
import type { ReplicaPlacement } from './replica-placement.ts';
import { Quantization } from './quantization.ts';
import { MAX_STAGES, type SplitPreview, type StageReport } from './split-plan.ts';

/** The requests and responses of `/api/models`. */

/** The size that an agent reports for the model of an upstream, which has no file. */
export const UPSTREAM_SIZE = 1;
/** Stands in for the context of an upstream that has not reported one. The upstream enforces its own limit. */
export const UPSTREAM_CONTEXT = 32_768;
/** The requests that a server gets at once unless it states a number. It queues those that it cannot run yet. */
export const UPSTREAM_SEQUENCES = 256;

/** A model's name in URLs and requests. Upstream names usually contain a slash, as in `Qwen/Qwen3-8B`. */
export const ModelName = z
  .string()
  .regex(/^(?=.{1,120}$)[\w.:@-]+(?:\/[\w.:@-]+)*$/, 'letters, digits and . : @ _ - only, with / between them, at most 120');

/** The maximum tokens of prompt and completion together. */
export const ContextSize = z.number().int().min(64).max(1_048_576);

/** For an adapter: the stored model that it applies to, and its scale. */
const AdapterFields = { base: ModelName.optional(), scale: AdapterScale.optional() };

/** The file is no model: it becomes the projector of the stored model `name`, in place of any earlier one. */
const AsProjector = { asProjector: z.boolean().optional() };

/** Settings of `ConfigureModel` that are stored before any device can get the model. */
const PullLimits = z.object({ trustedOnly: z.boolean().optional(), pools: PoolNames.optional() });
export type PullLimits = z.infer<typeof PullLimits>;

export const PullEngine = z.enum(['onnx', 'llama.cpp']);
export type PullEngine = z.infer<typeof PullEngine>;

export const PullModel = z.strictObject({
  /** `hf:OWNER/REPOSITORY[:QUANT][@REVISION]`, `hf:OWNER/REPOSITORY/FILE.gguf[@REVISION]` or an http(s) address. */
  source: z.string().min(1).max(2_000),
  name: ModelName.optional(),
  sha256: Sha256.optional(),
  contextSize: ContextSize.optional(),
  ...AdapterFields,
  ...AsProjector,
  ...PullLimits.shape,
  /** False: do not download the projector that the repository has for the model. */
  withProjector: z.boolean().optional(),
  /** Loads the model after the download, to check which of its features work. Otherwise that trial follows the first load. */
  trial: z.boolean().optional(),
  /** For a repository: its GGUF file of this type, or else its safetensors converted to this type. */
  quantize: Quantization.optional(),
  /** What runs an embedding model or a reranker. Default: chosen for the repository and the connected machines. */
  engine: PullEngine.optional(),
});
export type PullModel = z.infer<typeof PullModel>;

/** A file that was uploaded to the object store before. */
export const AddModel = z.strictObject({
  name: ModelName,
  file: ObjectRef,
  contextSize: ContextSize.optional(),
  ...AdapterFields,
  ...AsProjector,
  ...PullLimits.shape,
});
export type AddModel = z.infer<typeof AddModel>;

/** A file above 4 GiB, which is checked in the background. A client may upload it in several parts. */
export const JoinModel = z.strictObject({
  ...AddModel.shape,
  file: z.strictObject({ sha256: Sha256, size: z.number().int().positive().max(OBJECT_LIMIT) }),
  /** In their order. */
  parts: z.array(ObjectRef).min(1).max(4_096),
});
export type JoinModel = z.infer<typeof JoinModel>;

const sampling = SamplingDefaults.shape;

const SettingText = z
  .string()
  .max(100_000)
  .refine((text) => text.isWellFormed() && !text.includes('\0'), 'must be text');

function areVariables(text: string): boolean {
  const value = parseJson(text);
  return isRecord(value) && !isTooDeep(value) && !Object.keys(value).some((name) => EFFORT_VARIABLES.has(name));
}

export const MODEL_LISTS = { aliases: z.array(ModelName).max(32), sites: z.array(Label).max(64), pools: PoolNames };

/** A change of a model's settings. What is left out stays; null restores the default. */
export const ConfigureModel = z.strictObject({
  /** `auto`: chosen again for the devices that are connected now. */
  contextSize: z.union([ContextSize, z.literal('auto')]).optional(),
  /** Only for the model of a server or an upstream. */
  kind: z.enum(SERVER_KINDS).nullish(),
  sequences: Sequences.nullish(),
  kvCache: KvCache.optional(),
  sampling: z
    .strictObject({
      temperature: sampling.temperature.nullable(),
      topP: sampling.topP.nullable(),
      topK: sampling.topK.nullable(),
      minP: sampling.minP.nullable(),
      frequencyPenalty: sampling.frequencyPenalty.nullable(),
      presencePenalty: sampling.presencePenalty.nullable(),
      repetitionPenalty: sampling.repetitionPenalty.nullable(),
    })
    .partial()
    .optional(),
  /** The empty text removes it. */
  system: SettingText.optional(),
  effort: z.enum(['none', 'on', ...EFFORT_LEVELS]).nullish(),
  templateVariables: SettingText.refine(areVariables, 'must be a JSON object without the variables that the effort sets').nullish(),
  template: SettingText.min(1).nullish(),
  aliases: listChange(MODEL_LISTS.aliases).optional(),
  keepLoaded: z.boolean().optional(),
  /** How many replicas stay loaded while the model is idle. It also sets `keepLoaded`. */
  minReplicas: z.number().int().min(0).max(1_000).optional(),
  fallback: ModelName.nullish(),
  truncate: z.boolean().optional(),
  /** False turns speculative decoding off. */
  drafts: z.boolean().optional(),
  trustedOnly: z.boolean().optional(),
  /** An empty list permits every site. */
  sites: listChange(MODEL_LISTS.sites).optional(),
  /** The device pools to which the model is limited. An empty list ends the limit. */
  pools: listChange(MODEL_LISTS.pools).optional(),
});
export type ConfigureModel = z.infer<typeof ConfigureModel>;

export const UnloadModel = z.strictObject({ device: DeviceId.optional() });

export const LoadModel = z.strictObject({
  ...UnloadModel.shape,
  /** Without `device`: loads it whole on a device that runs trials, and on a trusted one if any is connected. */
  forTrial: z.boolean().optional(),
  /** Splits the model over this many machines until it is unloaded. 1 ends an earlier split. */
  split: z.number().int().min(1).max(MAX_STAGES).optional(),
});

/** The facts in a model file's header. */
export interface ModelFacts {
  readonly architecture: string;
  readonly contextLength: number | null;
  readonly vocabularySize: number;
  readonly hasChatTemplate: boolean;
  /** Null if a build from before the first release stored the file. */
  readonly purpose: ModelPurpose | null;
  readonly weightBytes: number;
}

export interface PullReport {
  readonly id: string;
  readonly source: string;
  readonly name: string;
  readonly state: 'downloading' | 'checking' | 'done' | 'failed';
  readonly received: number;
  /** Null until the server has reported it. */
  readonly size: number | null;
  /** Why the pull failed; for a pull that is done, what it left out. */
  readonly reason: string | null;
  readonly fix: string | null;
  /** The file that was chosen from a repository; the first part of a multi-part model. */
  readonly file?: string;
  /** Set if the download is safetensors: the disk space that their conversion needs. `size` is theirs until the pull is done. */
  readonly workBytes?: number | undefined;
  /** For a converted embedding model or reranker: which engine runs it, and why. */
  readonly engineNote?: string | undefined;
  /** What the converter is doing, such as "quantizing to Q8_0". The state is `checking` meanwhile. */
  readonly step?: string | undefined;
  /** Set while the pull waits for the server's rate limit: when it continues (wall clock, ms). */
  readonly resumesAt?: number | undefined;
  /** The error code of a failed pull, if it has one. */
  readonly code?: string;
  /** An administrator has cancelled it. Its state becomes `failed`. */
  readonly cancelled?: true | undefined;
  /** An admin has hidden it from the web UI. */
  readonly dismissed?: true;
}

/** Medians over the last 100 completions per coordinator that ended within 15 minutes. Null: nothing was measured. */
export interface ModelSpeed {
  readonly samples: number;
  /** The speed of one completion, after its first token. */
  readonly tokensPerSecond: number | null;
  /** From the request to the first token, including the queue and a load. */
  readonly firstTokenMs: number | null;
}

export interface ModelReport {
  readonly name: string;
  /** The hash of the model file; for a model with an adapter, that of its base. */
  readonly sha256: string;
  readonly size: number;
  readonly adapter: { readonly sha256: string; readonly size: number; readonly scale: number } | null;
  /** The stored file with which the model reads images. */
  readonly projector: { readonly sha256: string; readonly size: number } | null;
  /** True if the grid stores the file, so that devices can download it. */
  readonly stored: boolean;
  /** For a model whose server the grid starts. */
  readonly server?: ServerReport;
  readonly source: string | null;
  readonly createdAt: number | null;
  readonly facts: ModelFacts | null;
  /** Null until a machine has loaded it. Absent for a model that gets no trial. */
  readonly trial?: ModelTrial | null | undefined;
  /** The context of each completion, in tokens. `facts` has the length that the model was trained for. */
  readonly contextSize: number;
  /** The model's server has reported no context, so `contextSize` is only a default. */
  readonly isContextAssumed?: true | undefined;
  /** The upstreams that offer this name have different files or contexts. */
  readonly differentServers?: { readonly weights: boolean; readonly contextSizes: readonly number[] } | undefined;
  /** Set if the model's name is ambiguous, so that requests for it are refused. This name always means the present model. */
  readonly fixedName?: string | undefined;
  /** For the model of a server or an upstream, if the agent has observed it or an admin has set it. */
  readonly kind?: ModelKind | undefined;
  /** The estimated memory with this context and the usual number of sequences; null without facts. */
  readonly needsBytes: number | null;
  /** The estimated memory with one sequence, unless the settings fix their number. */
  readonly minBytes: number | null;
  readonly settings: ModelSettings;
  /** The names of the connected devices with enough memory. */
  readonly fitsOn: readonly string[];
  /** The devices in `fitsOn` whose GPUs would hold the model. */
  readonly fitsGpusOf: readonly string[];
  /** For a stored model that fits no connected device, or was loaded with `split`. */
  readonly split?: SplitPreview;
  /** Requests that wait for a slot or for a load. */
  readonly queued: number;
  /** The queued requests that wait for a machine or its memory, and why. A key without the role admin sees only its tenant's requests. */
  readonly waiting?: { readonly requests: number; readonly reason: string };
  readonly speed: ModelSpeed;
  readonly replicas: readonly (ModelReplica & { readonly speed: ModelSpeed })[];
}

/** A model on one device, or split over several. */
export interface ModelReplica {
  readonly device: string;
  readonly state: string;
  readonly memoryBytes: number;
  /** The GPU engine that runs the replica. Null if it runs on the CPU or is not loaded. */
  readonly engine: ModelEngine | null;
  readonly active: number;
  /** For a ready replica, if its agent reports them: its parallel sequences, and the main memory that it uses besides its GPUs. */
  readonly sequences?: number | undefined;
  readonly cpuBytes?: number | undefined;
  /** The main memory and disk space of its saved conversations, in addition to `memoryBytes`. Absent if there are none. */
  readonly savedBytes?: number | undefined;
  readonly placement?: ReplicaPlacement | undefined;
  /** While it is downloading or loading: the finished share of that step, from 0 to 1, if the agent reports it. */
  readonly progress?: number;
  /** Why it failed, or what holds the memory that its load waits for. */
  readonly reason?: string;
  /** For a split replica: its stages in the order of their layers. `device` is the last one, and `memoryBytes` their sum. */
  readonly stages?: readonly StageReport[];
  /** For a split replica: the planner's estimate for one completion. */
  readonly expectedTokensPerSecond?: number;
}
