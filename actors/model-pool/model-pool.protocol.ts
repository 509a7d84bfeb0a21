import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { StageBackend, StageEvent, StageCapacity } from '#actors/device/models/stage.protocol.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { PromptChain } from '#actors/generation/prompt-chain.ts';
import type { ModelNeed } from '#actors/services/models/model-need.ts';
import type { MemoryClaimant, MemoryObstacle } from '#actors/services/scheduling/memory-rule.ts';
import type { LimitSet } from '#contract/agent/machine-limits.ts';
import type { ModelBar } from '#contract/agent/model-bars.ts';
import type { UpstreamReport } from '#contract/agent/upstream-report.ts';
import type { MachineMemory } from '#contract/gguf/default-context.ts';
import type { ImageInput } from '#contract/inference/chat-image.ts';
import type { ModelKind } from '#contract/inference/model-kind.ts';
import type { ServerReport } from '#contract/inference/model-server.ts';
import type { DeviceLimits, ModelSettings } from '#contract/inference/model-settings.ts';
import type { ModelTrial, TrialResult } from '#contract/inference/model-trial.ts';
import type { ModelReplica } from '#contract/inference/models.ts';
import type { SavedUse } from '#contract/inference/saved-states.ts';
import type { ServerAbilities } from '#contract/inference/server-abilities.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';
import type { Membership, PoolRules, WorkScope } from '#contract/pools/pool-rules.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { ModelRow } from '#store/rows.ts';
import type { ModelSettingsRow, StoredModelRow, ModelServerRow } from '#store/stored-models.ts';

import type { SplitPlan } from './split/plan-split.ts';

/** A connected device that can serve models. Its `pools` are device pools, not the model pools of this file. */
export interface ServingDevice extends Partial<Membership> {
  readonly device: string;
  readonly name: string;
  readonly ref: DeviceRef;
  /** The machine's main memory, as the agent reports it (unverified). */
  readonly memoryBytes: number;
  /** The memory of the GPUs that one model can be split over; 0 without any. */
  readonly gpuBytes: number;
  /** The largest model that the device can run partly on its GPUs. */
  readonly offloadBytes?: number;
  /** How many completions it runs at once with a model from the grid's store. */
  readonly capacity: number;
  /** The identities of the models that it had downloaded when its agent started. */
  readonly cachedModels?: readonly string[] | undefined;
  /** The device's engine reads images with a model's projector. */
  readonly loadsProjectors?: boolean;
  readonly runsOnnx?: boolean;
  /** The device has a GPU that runs models, even if that GPU shares the main memory. */
  readonly hasModelGpu?: boolean;
  /** The device accepts no new work. */
  readonly draining: boolean;
  /** The device prefers no load (battery, heat or its owner): it gets a model only when no other device can. */
  readonly avoided: boolean;
  /** The device accepts no new work because it is too hot, which passes within minutes. */
  readonly coolsDown?: boolean;
  /** Why the device loads no model now. */
  readonly bar?: ModelBar | undefined;
  /** The machine's user has paused the agent. */
  readonly isPaused?: boolean;
  readonly site?: string | undefined;
  readonly trusted?: boolean;
  /** The device's ways to run a stage of a split model with all of its memory free. Absent if its agent runs none. */
  readonly backends?: readonly StageBackend[] | undefined;
  /** The models of which the device has had a stage recently. */
  readonly stages?: readonly string[];
  readonly limits?: readonly LimitSet[] | undefined;
}

/** Selects the devices that are considered for the stages of a split model. */
export interface HostQuery {
  readonly model: string;
  readonly sha256: string;
  /** The hash of the model's range table, by which agents know their slices. */
  readonly table: string | undefined;
  readonly limits: DeviceLimits;
  /** Only devices that may have this work, and only those that are in exactly these device pools. */
  readonly scope?: WorkScope | undefined;
  readonly devicePools?: readonly string[] | undefined;
  readonly claimant?: MemoryClaimant | undefined;
  /** Devices to ask even if others have more memory. */
  readonly include: readonly string[];
}

/** A device of any coordinator, and what it can give to one model now. */
export interface StageHost extends StageCapacity, Pick<ServingDevice, 'device' | 'name' | 'ref' | 'avoided' | 'draining' | 'pools'> {
  /** The model's pool on the device's coordinator. */
  readonly pool: ModelPoolRef;
  readonly site: string | null;
  readonly trusted: boolean;
}

/** The memory of a serving device. One that is not connected has only the required fields. */
export type ServingMachine = MachineMemory &
  Pick<ServingDevice, 'runsOnnx' | 'hasModelGpu'> &
  Partial<Pick<ServingDevice, 'device' | 'name' | 'offloadBytes' | 'site' | 'trusted' | 'pools' | 'backends' | 'avoided' | 'draining'>>;

/** The measurements of one attempt at a completion. */
export interface SpeedSample {
  /** From the request to its first output, including the queue and a load. Null for an attempt that resumed a completion. */
  readonly firstTokenMs: number | null;
  /** The rate after the first output. Null if all output arrived at once. */
  readonly tokensPerSecond: number | null;
}

/** What the coordinator observed of one attempt: the time until its first output, and the time and number of its further tokens. */
export interface AttemptTiming {
  readonly readMs: number;
  readonly writeMs: number;
  readonly tokens: number;
}

export interface DeviceSample extends SpeedSample {
  readonly device: string;
}

export interface ReplicaReport extends ModelReplica {
  readonly state: 'offered' | 'downloading' | 'loading' | 'ready' | 'failed';
}

/** For a fallback, `limits` are those of the model that the client named. They apply in addition to the fallback's own. */
export type RequestScope = WorkScope & { readonly limits?: DeviceLimits | undefined };

/** A generation's request for a replica. `key` is the API key to charge; `exclude` lists devices that must not serve it. */
export interface Acquirer {
  readonly owner: GenerationRef;
  readonly key: string;
  readonly exclude: readonly string[];
  /** The owner of the prompt. Devices that may not have this owner's data are excluded too. */
  readonly scope: RequestScope;
  /** The prefix hashes of the prompt. A replica that has the prefix cached is preferred. */
  readonly prompt?: PromptChain | undefined;
  readonly maxTokens?: number | undefined;
  /** The estimated tokens of a task's inputs. */
  readonly taskTokens?: number | undefined;
  /** The task needs no sequence, and takes one of a replica's `VOCABULARY_SLOTS`. */
  readonly usesVocabulary?: boolean | undefined;
  /** The request only asks whether a machine can serve the model. It may start a load, but takes no slot and waits for no machine. */
  readonly isProbe?: boolean | undefined;
  /** The job that has sent the request, and keeps its resources while it waits. */
  readonly job?: string | undefined;
  /** The request's time in other queues, such as those of other pools. */
  readonly waitedMs?: number;
  /** The model's pools on other coordinators, which are asked in turn if this one has no replica available. */
  readonly elsewhere?: readonly ModelPoolRef[];
  /** The pools that have already forwarded this request. */
  readonly asked?: readonly ModelPoolRef[];
  /** How often a pool has sent the request to another pool that splits the model. */
  readonly redirects?: number;
  /** Why a split replica has failed in one of the pools that have forwarded it. */
  readonly splitFailure?: string | undefined;
  /** The last pool in `elsewhere` has a machine that is worth waiting for, and queues the request if no other pool can serve it. */
  readonly lastWaits?: boolean;
  /** Use only a ready replica; do not load the model for this request. */
  readonly readyOnly?: boolean;
  /** Exclude avoided devices, because the generation is trying to leave one. */
  readonly notAvoided?: boolean;
  /** It has a second choice, so it waits for no paused or busy machine. */
  readonly isTentative?: boolean;
  /** The acquirer's request has images. */
  readonly images?: boolean;
  /** Below 0, all other requests go first. Above 0, it goes before the other requests of its key. Default 0. */
  readonly priority?: number | undefined;
  /** The request belongs to a lane of a batch. `pool` has served the lane's previous request, and may have kept its slot. */
  readonly lane?: Readonly<{ id: string; batch: Readonly<{ id: string; lines: number }>; pool: ModelPoolRef | undefined }> | undefined;
  readonly piece?: PiecePlace | undefined;
}

/** The place of one piece in a divided embedding or rerank request. */
export interface PiecePlace {
  readonly isFirst: boolean;
  /** The estimated number of pieces that have not asked for a slot yet. */
  readonly following: number;
}

export interface PoolReport extends HostingReport {
  /** Acquirers in the queues, and the recent measurements. */
  readonly queued: number;
  /** The requests that the ready replicas can compute at once. */
  readonly slots: number;
  readonly speeds: readonly DeviceSample[];
  /** The requests that lack a machine, by scope. */
  readonly unserved: readonly Unserved[];
  /** The requests that wait for busy replicas while no connected machine adds another, by scope. */
  readonly overflow: readonly Pick<Unserved, 'scope' | 'waiting'>[];
}

/** The part of a pool's report that does not depend on its requests. */
export interface HostingReport {
  readonly model: ModelRow;
  readonly stored: StoredModelRow | null;
  /** The names of connected devices with enough memory. Only for stored models, whose memory is known. */
  readonly fitsOn: readonly string[];
  /** The devices in `fitsOn` whose GPUs would hold the model. */
  readonly fitsGpusOf: readonly string[];
  readonly needsBytes: number | null;
  /** The memory with the fewest sequences that the settings allow. */
  readonly minBytes: number | null;
  readonly settings: ModelSettings;
  readonly replicas: ReplicaReport[];
  readonly server?: ServerReport | undefined;
  readonly trial?: ModelTrial | undefined;
  /** The capacity of a single pool. Absent in a merged report. */
  readonly room?: PoolRoom | undefined;
}

export interface Unserved {
  readonly scope: RequestScope;
  /** Queued requests for which no machine has the model or is loading it. */
  readonly waiting: number;
  /** Requests that were refused for that reason, or went to a fallback, within the last minute. */
  readonly refused: number;
  readonly reason: string;
}

export interface PoolRoom {
  /** The time of a standard request on each replica that was measured recently, in ms. */
  readonly usualMs: ReadonlyMap<string, number>;
  /** The number of queued requests. */
  readonly waiting: number;
  /** The number of slots of each device whose replica is ready and accepts requests. */
  readonly slots: ReadonlyMap<string, number>;
  /** Devices that will or could have the model ready soon. */
  readonly soon: readonly string[];
  /** The devices to avoid, whether or not they have the model. */
  readonly avoided: readonly string[];
  /** Devices on which the model does not accept images. */
  readonly textOnly: readonly string[];
  /** The device pools of the devices in `slots` and `soon`. Absent in a grid without pools. */
  readonly members?: { readonly rules: PoolRules; readonly pools: ReadonlyMap<string, readonly string[]> } | undefined;
}

/** One model: its replicas, their memory, and which replica a generation gets. */
export const ModelPoolProtocol = protocol('model-pool', {
  /** `capacity`: concurrent completions. `need`: the device's memory estimate for its own file, if it reports one. */
  offered: tell<{
    device: string;
    ref: DeviceRef;
    capacity: number;
    need?: ModelNeed;
    images?: boolean;
    replica?: UpstreamReport['replica'];
  }>(),
  /** The device no longer offers the model, because its upstream has dropped it. */
  withdrawn: tell<string>(),
  /** A device session starts. Its offers do not include the models that it has downloaded since its agent started. */
  back: tell<{ device: string; ref: DeviceRef; capacity: number }>(),
  /** The device has other limits, so a load that has failed there may be tried again at once. */
  limitsChanged: tell<string>(),
  /** The device stops (or resumes) accepting work; its completions move elsewhere. `coolsDown`: as in `ServingDevice`. */
  draining: tell<{ device: string; on: boolean; coolsDown?: boolean | undefined }>(),
  /** The device prefers no load (battery, heat or its owner): it serves only when no other device can. */
  avoid: tell<{ device: string; on: boolean }>(),
  state: tell<{
    device: string;
    state: 'downloading' | 'loading' | 'ready' | 'unloaded' | 'failed';
    memoryBytes: number;
    engine?: ModelEngine | null;
    reason?: string;
    /** The load was refused only because the memory is in use. */
    hold?: MemoryObstacle | undefined;
    /** The bytes of the file that the device has downloaded, or loaded. */
    receivedBytes?: number | undefined;
    sequences?: number | undefined;
    cpuBytes?: number | undefined;
    placement?: ModelReplica['placement'];
  }>(),
  /** The replica's saved conversations have changed. */
  savedStates: tell<SavedUse & { device: string }>(),
  tried: tell<{ device: string; results: readonly TrialResult[]; isComplete: boolean }>(),
  /**
   * From a device that needs memory: unloads the replica there if it gives way `to` that work. Without `to`, only an idle replica is
   * unloaded.
   */
  makeRoom: tell<{ device: string; to?: MemoryClaimant | undefined }>(),
  /** The device withdraws `makeRoom`. */
  mayStay: tell<string>(),
  /** From a device: the load waits for memory, and `hold` says what occupies it. */
  lacksMemory: tell<{ device: string; reason: string; hold: MemoryObstacle }>(),
  /** The device's connection is lost, but its session may resume. */
  disconnected: tell<{ device: string; on: boolean }>(),
  /** From a device, about its stage of a split replica. */
  stage: tell<{ pipeline: string; device: string; event: StageEvent }>(),
  /** The device has the head of a split replica from an earlier session. */
  foundHead: tell<{ device: string; ref: DeviceRef }>(),
  /** From the pool of another coordinator: a split replica belongs to the pool of its head's device. */
  startSplit: ask<{ plan: SplitPlan; hosts: readonly StageHost[] }>(),
  /** An audit has refuted a completion of these stages. They are replaced where other machines are free. */
  suspect: tell<readonly string[]>(),
  /** Requests a replica, and loads one if none is ready. The generation receives `replica` or `noReplica`. */
  acquire: tell<Acquirer>(),
  /** Registers the slot of a generation that was already running before this coordinator took it over. */
  adopt: tell<{ device: string; ref: DeviceRef; owner: GenerationRef; key: string; priority: number | undefined }>(),
  /** Withdraws a generation's queued request. */
  abandon: tell<GenerationRef>(),
  /** Sent to itself: the generation has ended and has sent all its messages. */
  gone: tell<GenerationRef>(),
  /** The reply to `preempt` from a generation that cannot move. */
  stays: tell<GenerationRef>(),
  /** Frees a slot and charges the key for the `tokens` generated in it. `unused`: the generation declined the slot. */
  release: tell<{
    device: string;
    owner: GenerationRef;
    tokens: number;
    unused?: boolean;
    /** The lane whose next request is about to ask for this slot. */
    keepFor?: string | undefined;
    speed?: SpeedSample | undefined;
    timing?: AttemptTiming | undefined;
  }>(),
  /** The reputation of a device that serves the model has changed. */
  judged: tell(),
  /** The grid stores the file, so any device can download it. Null: the file was removed. */
  stored: tell<StoredModelRow | null>(),
  /** An admin has registered the same server again, which ends the pause after its failure. */
  servedAgain: tell(),
  /** Settings have changed that need no reload. */
  configured: tell<ModelSettings>(),
  /** Unloads idle replicas now and the others when they finish, then stops the pool. Queued requests move to the successor. */
  close: tell<{
    successor: ModelPoolRef | null;
    /** The successor has the same file with other settings, so it also gets the acquirers that arrive later. */
    isReload?: boolean;
  }>(),
  /** From an administrator: one more replica, on this device or on the best one. */
  load: ask<{ device: string | undefined; forTrial?: boolean | undefined }>(),
  /** From an administrator: unloads the model on this device, or on all. Running completions move or end. */
  unload: ask<{ device: string | undefined }>(),
  report: ask<void, PoolReport>(),
});
// An interface and not a type alias, because the refs of actors refer to each other, which only interfaces allow.
export interface ModelPoolRef extends Ref<typeof ModelPoolProtocol> {}

/** A model that a device offers, and how many completions it runs at once. */
export interface OfferedModel extends ModelRow, ServerAbilities<true> {
  readonly sequences?: number | undefined;
  /** The device's memory estimate and the model's layer count. Absent for the model of an upstream. */
  readonly needsBytes?: number | undefined;
  readonly layers?: number | undefined;
  readonly replica?: UpstreamReport['replica'];
  readonly largeBatches?: ModelNeed['largeBatches'];
  /** The model accepts images on this device. */
  readonly images?: boolean | undefined;
  readonly kind?: ModelKind | undefined;
  readonly isContextAssumed?: true | undefined;
  readonly chatContextSize?: number | undefined;
  readonly weights?: string | undefined;
  readonly origin?: UpstreamReport['origin'];
}

/** An upstream, or a replica of a model server. */
export interface ModelServer {
  readonly device: string;
  readonly origin: string;
  /** 0 if it is unknown. */
  readonly contextSize: number;
  readonly sequences: number;
}

/** The distinct values that the servers of a model report. The contexts ascend. */
export interface ServerVariants {
  readonly contextSizes: readonly number[];
  readonly weights: readonly string[];
  /** A server's context is not among `contextSizes`. */
  readonly hasUnknownContext: boolean;
  /** The number of servers that the grid has not started. */
  readonly upstreams: number;
  /** Those with the largest context come first, and among them those with the most sequences. */
  readonly servers: readonly ModelServer[];
}

/** A model that accepts requests. It has an ability if all of its servers are known to, and none is defined while no server offers it. */
export interface FoundModel extends ServerAbilities<boolean> {
  readonly pool: ModelPoolRef;
  readonly model: ModelRow;
  /** Milliseconds since 1970 when the grid first saw this file under this name. */
  readonly createdAt: number;
  readonly settings: ModelSettings;
  /** Undefined if neither a stored file nor a device reports the model's kind. */
  readonly kind?: ModelKind | undefined;
  /** The context in `model` is only a default; see `knownContext`. */
  readonly isContextAssumed?: true | undefined;
  /** The context of a chat, if that in `model` is the lower limit of a server's embeddings. */
  readonly chatContextSize?: number | undefined;
  readonly variants?: ServerVariants | undefined;
  /** The grid does not provide the weights, so they may change without its notice. */
  readonly hasUnidentifiedWeights?: boolean | undefined;
  /** For a model server, this identifies its answers in place of the model's hash. See `definitionOf`. */
  readonly definition?: string | undefined;
  /** Set if devices offer another model under this name, or if it first meant another upstream model. Requests must use this one. */
  readonly fixedName?: string | undefined;
  /** The grid starts the model's server. */
  readonly isServer?: boolean;
  /** The architecture of a stored file. */
  readonly architecture?: string | undefined;
  readonly images: ImageInput;
  /** Whether it read an image in its trial, or its server has shown that it does. After a failure, requests still try each device. */
  readonly hasReadImages?: boolean | undefined;
}

/** All models that some device offers. */
export const ModelsProtocol = protocol('models', {
  /** All models of the device. A later offer replaces this one. */
  offered: tell<{ device: string; ref: DeviceRef; models: OfferedModel[] }>(),
  /** The device can serve stored models that it does not offer. Sent again when `draining` or `avoided` changes. */
  serving: tell<ServingDevice>(),
  /** The device has the model loaded from a request that predates this coordinator. */
  found: tell<{ device: string; ref: DeviceRef; model: string }>(),
  /** The device has the head of a split replica, loaded for an earlier session or coordinator. */
  foundHead: tell<{ device: string; ref: DeviceRef; model: string }>(),
  /** The devices that are most suitable for the stages of a model. */
  stageHosts: ask<HostQuery, readonly StageHost[]>(),
  stored: tell<StoredModelRow>(),
  served: tell<ModelServerRow>(),
  removed: tell<string>(),
  configured: tell<ModelSettingsRow>(),
  /** The memory of the connected devices that serve models. */
  machines: ask<void, readonly ServingMachine[]>(),
  /** Models may have been stored or removed without this coordinator being notified. */
  reload: tell(),
  /** By a model's name or one of its aliases. */
  find: ask<string, FoundModel | null>(),
  /** All models that `find` knows. */
  names: ask<void, readonly FoundModel[]>(),
  list: ask<void, PoolReport[]>(),
});
export type ModelsRef = Ref<typeof ModelsProtocol>;
