import type { AnswersRef } from '#actors/audit/answers.protocol.ts';
import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { ModelPoolRef, PiecePlace } from '#actors/model-pool/model-pool.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { DeviceLimits } from '#contract/inference/model-settings.ts';

import type { GenerationNote } from './generation-note.ts';
import type { GenerationSink } from './generation-sink.ts';
import type { GenerationLimits, ModelWork } from './generation-work.ts';
import type { UsageRef } from './usage.protocol.ts';

/** Requests of a batch that share a prompt prefix, and run in turn in one slot. */
export interface Lane {
  readonly id: string;
  readonly batch: { readonly id: string; readonly lines: number };
  /** Another request follows the running one. */
  readonly hasNext: () => boolean;
  /** The pool that has the lane's slot. A generation sets it for the next one. */
  pool?: ModelPoolRef;
}

export interface GenerationArgs {
  readonly services: Pick<Services, 'key' | 'log'>;
  readonly usageLog: UsageRef;
  /** The actor that stores signed statements. Null: devices are not asked to sign. */
  readonly answers: AnswersRef | null;
  readonly generation: string;
  readonly model: string;
  /** The SHA-256 of the model's file at the time of the request. */
  readonly modelFile: string;
  readonly pool: ModelPoolRef;
  readonly work: ModelWork;
  /** The model's context size in tokens: no replica accepts a longer prompt. */
  readonly contextSize?: number;
  /** The devices with the largest context, if others have a smaller one. */
  readonly largestOn?: readonly string[] | undefined;
  /** By device, the contexts that are known to be smaller. */
  readonly smallerContexts?: ReadonlyMap<string, number>;
  /** These devices would truncate a text to less than was asked for, so they must refuse one that is too long. */
  readonly wholeTextsOn?: readonly string[] | undefined;
  /** The replicas may have different weights, so a task that moves computes all its values again. */
  readonly restartsValues?: boolean | undefined;
  readonly usage: { readonly tenant: string; readonly apiKey: string };
  /** The tenant of the prompt, if another tenant pays for it. */
  readonly tenant?: string;
  /** The device pools of the job that sent the prompt. Without them, the tenant's apply. */
  readonly pools?: readonly string[] | undefined;
  /** That job's id. */
  readonly job?: string | undefined;
  /** The scopes of the caller's key. An error names no other model. */
  readonly modelScopes?: readonly string[] | undefined;
  /** If this model answers as the fallback of another: the device limits of the model that the client named. */
  readonly deviceLimits?: DeviceLimits | undefined;
  /** The generation ends as soon as a machine could take the work, which is neither done nor charged. */
  readonly isProbe?: boolean;
  /** Another choice of the same reply accounts for the prompt. */
  readonly sharesPrompt?: boolean;
  readonly lane?: Lane | undefined;
  /** The work is a part of a request. All pieces need the same `modelFile`, and only the first counts as a request. */
  readonly piece?: PiecePlace | undefined;
  readonly sink: GenerationSink;
  /** Returns a new UUID. Each attempt has its own id, so that reports of an abandoned attempt are not mistaken for the current one's. */
  readonly attemptId: () => string;
  /** Devices that must not serve the generation. */
  readonly notOn?: readonly string[];
  /** Devices that serve it only if no other can. */
  readonly avoided?: readonly string[];
  /** Use only replicas that are ready, and load none. */
  readonly readyOnly?: boolean;
  /** How long the work has waited before this generation. */
  readonly waitedMs?: number;
  /** The position in the model's queue; see the pool's `acquire`. */
  readonly priority?: number;
  /**
   * The number of devices that must agree on the completion, including its author. The text is streamed before they agree, and the end
   * after.
   */
  readonly quorum?: number;
  /** Permits speculative decoding on the devices that support it. */
  readonly drafts?: boolean;
  readonly limits?: Partial<GenerationLimits>;
  /**
   * The endpoint's serialized state for resuming the stream on another coordinator. Without it, the generation ends with this coordinator.
   */
  readonly shown?: string;
  /** The id of this coordinator. Other coordinators do not resume the completion while this one is reachable. */
  readonly coordinator?: string;
  /** An earlier coordinator started the generation, and a device still has it. */
  readonly revived?: { readonly device: string; readonly ref: DeviceRef; readonly pool: ModelPoolRef; readonly note: GenerationNote };
}
