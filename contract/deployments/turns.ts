import { z } from 'zod';

import {
  isName,
  MAX_ERROR_LENGTH,
  MAX_MAILBOX,
  MAX_OPEN_ASKS,
  MAX_STATE_BYTES,
  MAX_THROWN_LENGTH,
  MAX_TIMER_MS,
  MAX_TURN_EFFECTS,
  MAX_UNREPORTED_PARTS,
  MAX_VALUE_BYTES,
  NAME_RULE,
  PART_OVERHEAD,
  STATE_PREVIEW_LENGTH,
} from './limits.ts';

/**
 * The input and the result of a deployment's shard, both as JSON (decision 0063). The result comes from a machine, and is not trusted. It
 * names no entity for which it commits: its steps belong to those of the input by their position.
 */

export const Name = z.string().refine(isName, { error: `expected ${NAME_RULE}`, abort: true });

export const Storable = z.string().regex(/^[^\0\p{Cs}]*$/u);
/**
 * An encoded payload or reply: empty for undefined, JSON, or `~` and a structured clone in base64, which a space and a preview may follow.
 */
const Value = Storable.max(MAX_VALUE_BYTES);
const ErrorText = z.string().max(MAX_ERROR_LENGTH);

export const EntityKind = z.strictObject({
  /** The name of the protocol. */
  name: Name,
  exports: z.array(Name).max(100),
  asks: z.array(Name).max(1_000),
  tells: z.array(Name).max(1_000),
  mailbox: z.number().int().min(1).max(MAX_MAILBOX),
});
export type EntityKind = z.infer<typeof EntityKind>;

const Outcome = z.discriminatedUnion('type', [
  /** `parts`: how many its handler has streamed to a client. A step has digests of the committed `state`, and of its `inputs` if they are known. */
  z.strictObject({
    type: z.literal('reply'),
    value: Value,
    parts: z.number().int().min(1).optional(),
    state: z.string().max(100).optional(),
    inputs: z.string().max(100).optional(),
    /** The variables that a step has changed, with digests of their earlier values. */
    changed: z
      .array(z.tuple([Storable.max(200), Storable.max(100)]))
      .max(10)
      .optional(),
    /** The asked entity has changed nothing and begun nothing, so the ask had no effect. */
    isRead: z.literal(true).optional(),
  }),
  z.strictObject({
    type: z.literal('refusal'),
    code: ErrorText,
    message: ErrorText,
    path: ErrorText.optional(),
    fix: ErrorText.optional(),
    retryAfterMs: z.number().optional(),
    thrown: Value.optional(),
    /** The asked entity has changed nothing, or has set `retryAfterMs`. A retry asks it again, as after a crash. */
    isTransient: z.literal(true).optional(),
  }),
  /** `thrown` is an error with its fields and cause. Only another entity gets it here, because the fields of an unexpected error may hold the deployment's secrets. */
  z.strictObject({
    type: z.literal('crash'),
    message: ErrorText,
    stack: ErrorText,
    thrown: Storable.max(MAX_THROWN_LENGTH).optional(),
    /** The names of the classes of a step's error. */
    classes: z.array(Storable.max(100)).max(20).optional(),
    /** The turn of a client's call has asks or steps, from which it continues if the call is repeated with its key. */
    isResumable: z.literal(true).optional(),
  }),
  /** The payload violates the message's schema, so the entity had no turn. */
  z.strictObject({ type: z.literal('invalid'), message: ErrorText, path: ErrorText }),
]);
export type Outcome = z.infer<typeof Outcome>;

const Send = z.strictObject({ kind: Name, id: Name, message: Name, payload: Value });
export type Send = z.infer<typeof Send>;

/**
 * An ask, which is delivered while its turn runs. A turn that runs again gives it the same key. With `byPayload` the key follows from the
 * payload. A retry need not repeat the other asks: those of `start`, and those of a worker up to 0.5.0, which counts them.
 * With `isWarm` the worker has made such an ask before the turn, so it may have cached replies for which a retry has to ask.
 * `continues` is the key of an equal ask that has crashed, and whose turn this one repeats.
 */
const Request = Send.extend({
  key: z.string().max(1_000),
  byPayload: z.literal(true).optional(),
  isWarm: z.literal(true).optional(),
  continues: z.string().max(1_000).optional(),
});
export type Request = z.infer<typeof Request>;

/**
 * Looks up the record of a step, or with `outcome` stores it. A lookup that finds none is answered with a refusal. Without `step`, it stores
 * the failure of an ask or a step that the turn has handled. A retry need not repeat a step `ofStart`, which precedes the handler.
 */
const StepRequest = z.strictObject({
  key: Request.shape.key,
  step: Name.optional(),
  outcome: Outcome.optional(),
  ofStart: z.literal(true).optional(),
  /** Digests of the step's function and of the committed state. */
  origin: z
    .string()
    .regex(/^\w{1,50} [\w-]{1,50}$/)
    .optional(),
});
export type StepRequest = z.infer<typeof StepRequest>;

/** What a handler has streamed to a client since the last report. `first` is the number of its earlier parts. */
const Parts = z.strictObject({
  first: z.number().int().min(0),
  values: z
    .array(Value)
    .min(1)
    .max(MAX_UNREPORTED_PARTS / PART_OVERHEAD),
});
export type Parts = z.infer<typeof Parts>;

/** An `inMs` of null cancels the timer. With `repeat`, it is also the period. */
const Timer = z.strictObject({ name: Name, inMs: z.number().min(0).max(MAX_TIMER_MS).nullable(), repeat: z.literal(true).optional() });

const Keys = z
  .array(Request.shape.key)
  .max(10 * MAX_OPEN_ASKS)
  .optional();

/** What a turn adds to the order of its asks, steps and timers. Only workers read it. */
const History = Storable.min(1).max(MAX_VALUE_BYTES).optional();

const Turn = z.strictObject({
  outcome: Outcome,
  /** The asks and steps for which the turn already had the answers of an earlier run. */
  reused: Keys,
  /** The asks and steps with whose failures the turn has crashed. Its retry runs them again, even if they are stored. */
  rethrown: Keys,
  /** The reads that no effect has followed before a crash. They are asked again after the message was set aside. */
  unusedReads: Keys,
  /** The crashed turn has read `entity.turnId`, under which an outside service may have accepted a request. */
  hasUsedId: z.literal(true).optional(),
  /** Only after a crash. */
  history: History,
  /** As for an open turn. */
  withdrawn: Keys,
  tells: z.array(Send).max(MAX_TURN_EFFECTS),
  timers: z.array(Timer).max(MAX_TURN_EFFECTS),
  parts: Parts.optional(),
});
export type Turn = z.infer<typeof Turn>;

const Progress = z.strictObject({
  /** Identifies the entity's current in-memory state in this worker. A later step names it to continue from there. */
  tag: z.string().max(100),
  /** One for each message that was handled, from the first on. Only the last one can be a crash. */
  turns: z.array(Turn),
  /** What these turns saved last, in base64. */
  state: z
    .base64()
    .max(Math.ceil(MAX_STATE_BYTES / 3) * 4)
    .optional(),
  /** The saved state as text. */
  preview: Storable.max(STATE_PREVIEW_LENGTH).optional(),
  /** The last of these turns has deleted the entity. */
  deleted: z.literal(true).optional(),
  /** The turn of the next message goes on in the worker. It waits if it has requests without answers. */
  open: z
    .strictObject({
      requests: z.array(Request).max(MAX_OPEN_ASKS + MAX_TURN_EFFECTS),
      reused: Keys,
      /** The keys of the held asks that it has failed, and that must not be delivered. */
      withdrawn: Keys,
      steps: z
        .array(StepRequest)
        .max(10 * MAX_OPEN_ASKS)
        .optional(),
      history: History,
      waits: z.boolean(),
      parts: Parts.optional(),
    })
    .optional(),
});
export type Progress = z.infer<typeof Progress>;

export const Report = z.strictObject({
  /** Differs for each process. */
  worker: z.string().max(100),
  /** The answer to a batch without steps. */
  kinds: z.array(EntityKind).min(1).max(1_000).optional(),
  /** The process has tried a new version on stored states. That may leave side effects in it, so it gets no real turns. */
  trial: z.strictObject({ failure: ErrorText.optional() }).optional(),
  /** `unknown`: the worker does not have the tag. `skipped`: it had no time left to begin. */
  steps: z.array(z.union([Progress, z.enum(['unknown', 'skipped'])])),
});
export type Report = z.infer<typeof Report>;

export interface Delivery {
  readonly name: string;
  readonly payload: string;
  /** Identical for every run of the message's turn, also after a restart. The keys of the turn's asks and steps are derived from it. */
  readonly turnId: string;
  /** The reply and the parts go to a client, as JSON unless `isExact`. */
  readonly asJson: boolean;
  /** The client also reads structured clones. */
  readonly isExact?: true | undefined;
  /** An earlier run of its turn may have recorded asks or steps. */
  readonly isRetry?: boolean | undefined;
  /** An operator lets the turn differ from its earlier tries. */
  readonly isForced?: true | undefined;
}

/** The work of one entity. It starts from `state` (null if it has none), or else continues from `tag`. */
export interface Step {
  readonly kind: string;
  readonly id: string;
  readonly state?: string | null;
  readonly tag?: string;
  /** Empty if a turn is open. */
  readonly messages: readonly Delivery[];
  /** The answers to the requests of the open turn, or of the first message's turn. */
  readonly answers: readonly (readonly [key: string, outcome: Outcome])[];
  /** The order of that turn's waits in its earlier runs. It comes with the first answers. */
  readonly history?: string;
  /**
   * The asks that the coordinator holds until the turn has repeated earlier ones, and their errors if it never does. An ask without an error
   * only waits behind another.
   */
  readonly held?: readonly (readonly [key: string, error: Outcome | null])[];
}

/** What a new version must be able to take over. */
export interface Trial {
  /** A sample of the stored states, in base64. */
  readonly states: readonly { readonly kind: string; readonly id: string; readonly state: string }[];
  /** The names of the stored tells and timers. */
  readonly messages: readonly { readonly kind: string; readonly message: string }[];
}

export interface Batch {
  readonly steps: readonly Step[];
  /** Only without steps. The worker of a deployment that was stored up to data format 3 ignores it. */
  readonly trial?: Trial;
  /** The coordinator's wall clock, to which the entities' clock is anchored. */
  readonly now?: number;
  /** The time limit of a turn. */
  readonly turnMs: number;
  /** The report waits until each turn has ended or waits for an answer. */
  readonly runsToEnd: boolean;
}
