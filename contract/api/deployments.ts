import { z } from 'zod';

import { LogStream } from '../agent/attempt-report.ts';
import { MAX_RETRY_DAYS, MAX_WAIT_MS } from '../deployments/limits.ts';
import { EntityKind, Name, Storable } from '../deployments/turns.ts';
import { JobSpec } from '../jobs/job-spec.ts';
import { DeviceId, JobId } from '../primitives.ts';

/** The requests and responses of deployments (docs/programs/durable-actors.md). Times are milliseconds since 1970. */

export const MAX_CALLS = 1_000;

export const DeploymentName = z.string().regex(/^[a-z0-9][a-z0-9_-]{0,62}$/, 'expected at most 63 lower-case letters, digits, - and _');

/** The options of `grid.deploy` that the next version inherits. Only clients read them. */
const VersionOptions = z.record(z.string(), z.unknown());

/** The options of the current version, or else of the newest. `isOwn`: the caller has deployed that version. */
export const InheritedOptions = z.strictObject({ version: z.number().int(), options: VersionOptions, isOwn: z.boolean() });
export type InheritedOptions = z.infer<typeof InheritedOptions>;

/**
 * The client chooses `id`, so that a repeated request creates one version. The deployment keeps its `constraints.trusted` and
 * `constraints.pools` unless the spec has its own. `anyPool` drops the pools.
 */
export const NewVersion = z.strictObject({
  id: JobId,
  spec: JobSpec,
  anyPool: z.boolean().optional(),
  /** How long a failing tell or timer is retried. Default: five tries for a tell, and an hour for a timer. */
  retryForSeconds: z
    .number()
    .min(0)
    .max(MAX_RETRY_DAYS * 86_400)
    .optional(),
  /** The version takes over without being started on stored states first. */
  skipTrial: z.boolean().optional(),
  options: VersionOptions.optional(),
});
export type NewVersion = z.infer<typeof NewVersion>;

/** Default: the last version before the current one that has loaded. */
export const Rollback = z.strictObject({ id: JobId.optional(), version: z.number().int().min(1).optional() });
export type Rollback = z.infer<typeof Rollback>;

/** The most entities that a deployment may store, and the most bytes of their states. Null: no limit. */
export const DeploymentLimits = z.strictObject({ entities: z.number().int().min(0).nullable(), bytes: z.number().int().min(0).nullable() });
export type DeploymentLimits = z.infer<typeof DeploymentLimits>;

/** A limit that is left out stays as it is. */
export const LimitsChange = DeploymentLimits.partial();
export type LimitsChange = z.infer<typeof LimitsChange>;

/** `left`: the failed messages that could not be queued again, because their mailboxes are full. */
export const Retried = z.strictObject({ retried: z.number().int(), left: z.number().int() });
export type Retried = z.infer<typeof Retried>;

export const VersionSummary = z.strictObject({
  id: JobId,
  version: z.number().int(),
  state: z.enum(['loading', 'current', 'replaced', 'failed']),
  /** Why it has failed. */
  reason: z.string().optional(),
  /** The version that a rollback has copied. */
  copyOf: z.number().int().optional(),
  createdAt: z.number(),
  createdBy: z.string(),
});
export type VersionSummary = z.infer<typeof VersionSummary>;

export const DeploymentSummary = z.strictObject({
  name: DeploymentName,
  tenant: z.string(),
  /** The person who created it. Colleagues may call it, but neither change it nor read its entities and logs. */
  owner: z.string(),
  /** The version that handles messages; null until one has loaded. */
  version: z.number().int().nullable(),
  kinds: z.array(EntityKind),
  /** The machines that the current version is limited to. */
  trusted: z.literal(true).optional(),
  pools: z.array(z.string()).optional(),
  /** The retry time of the current version, if it names one. */
  retryForSeconds: z.number().optional(),
  /** The number of messages that were taken out of their mailboxes after repeated failures. */
  setAside: z.number().int(),
  /** Newest first. */
  versions: z.array(VersionSummary),
  /** The committed turns, and the time for which workers ran its shards. */
  usage: z.strictObject({ turns: z.number(), seconds: z.number() }),
});
export type DeploymentSummary = z.infer<typeof DeploymentSummary>;

export const DeploymentDetail = DeploymentSummary.extend({
  entities: z.number().int(),
  stateBytes: z.number().int(),
  limits: DeploymentLimits,
  timers: z.number().int(),
  /** The messages in all mailboxes. */
  queued: z.number().int(),
  /** The open job of each worker, and the machine of its last shard. */
  workers: z.array(z.strictObject({ job: JobId, version: z.number().int(), device: DeviceId.nullable() })),
  /** Why messages or a new version wait, if they do. */
  waiting: z.string().optional(),
  /** The warning of the newest worker's job, such as a system that lacks a package. */
  warning: z.string().optional(),
});
export type DeploymentDetail = z.infer<typeof DeploymentDetail>;

export const EntitySummary = z.strictObject({
  kind: z.string(),
  id: z.string(),
  turns: z.number().int(),
  stateBytes: z.number().int(),
  /** The time and the machine of its last turn. */
  activeAt: z.number(),
  device: DeviceId.nullable(),
  deviceName: z.string().nullable(),
  crashes: z.number().int(),
  lastCrash: z.strictObject({ at: z.number(), error: z.string() }).nullable(),
  /** The number of messages in its mailbox. */
  queued: z.number().int(),
});
export type EntitySummary = z.infer<typeof EntitySummary>;

/** A payload or a state as JSON text for display, which is cut if it is very long. */
const DisplayJson = z.string();

export const SetAsideMessage = z.strictObject({
  number: z.number().int(),
  kind: z.string(),
  id: z.string(),
  message: z.string(),
  payload: DisplayJson,
  error: z.string(),
});
export type SetAsideMessage = z.infer<typeof SetAsideMessage>;

/** Each list has its first 100 entries. */
export const EntityDetail = EntitySummary.extend({
  state: DisplayJson.nullable(),
  /** A stored message that has crashed has a `number`, by which it can be discarded. */
  mailbox: z.array(
    z.strictObject({ message: z.string(), payload: DisplayJson, crashes: z.number().int(), number: z.number().int().optional() }),
  ),
  /** `everyMs`: the period of one that repeats. `crashes`: its failed turns in a row. */
  timers: z.array(
    z.strictObject({ name: z.string(), dueAt: z.number(), everyMs: z.number().optional(), crashes: z.number().int().optional() }),
  ),
  setAside: z.array(SetAsideMessage),
});
export type EntityDetail = z.infer<typeof EntityDetail>;

export const DeploymentLogs = z.strictObject({
  entries: z.array(z.strictObject({ stream: LogStream, text: z.string() })),
  /** The `after` of the next request. */
  next: z.number().int(),
});
export type DeploymentLogs = z.infer<typeof DeploymentLogs>;

export const IdempotencyKey = z.string().min(1).max(255);
const TimeoutMs = z.number().int().min(1).max(MAX_WAIT_MS).default(60_000);

/**
 * The SDK's form of a payload, which replaces `payload`: `text` is an encoded value, and `digest` identifies a structured clone. The outcome
 * and the parts are then encoded too, with `asJson` only as JSON.
 */
const Encoded = z.strictObject({ text: Storable, digest: z.string().max(100).optional(), asJson: z.literal(true).optional() });

/** Lets the turn of a crashed call that is repeated with its key differ from its earlier tries. */
const Force = z.boolean().optional();

/** `key` replaces the header `Idempotency-Key`, which can hold only ASCII. */
export const OneCall = z.strictObject({
  payload: z.unknown().optional(),
  encoded: Encoded.optional(),
  key: IdempotencyKey.optional(),
  force: Force,
  timeoutMs: TimeoutMs,
});
export const CallReply = z.strictObject({ reply: z.unknown() });

export const Call = z.strictObject({
  message: Name,
  payload: z.unknown().optional(),
  encoded: Encoded.optional(),
  key: IdempotencyKey.optional(),
  force: Force,
});
export type Call = z.infer<typeof Call>;

/** Calls of one entity, which it gets in this order. */
export const Calls = z.strictObject({ calls: z.array(Call).min(1).max(MAX_CALLS), timeoutMs: TimeoutMs });
export type Calls = z.input<typeof Calls>;

const CallError = z.strictObject({
  code: z.string(),
  message: z.string(),
  refusal: z.string().optional(),
  path: z.string().optional(),
  fix: z.string().optional(),
  retryAfterMs: z.number().optional(),
  thrown: z.string().optional(),
});

/**
 * The outcomes of the first calls. The others have not ended yet, or did not fit into the response: send them again with their keys.
 * `parts` is the number of parts that a handler has streamed.
 */
export const CallOutcomes = z.strictObject({
  outcomes: z.array(
    z.strictObject({
      reply: z.unknown().optional(),
      encoded: z.string().optional(),
      parts: z.number().int().optional(),
      error: CallError.optional(),
    }),
  ),
});
export type CallOutcomes = z.infer<typeof CallOutcomes>;

/** A committed state as an encoded value, which is empty if the entity has none. Equal states may have the same `version`. */
export interface WatchedState {
  readonly version: string;
  readonly encoded: string;
}

/** Receives what a handler streams, before its turn is committed. */
export interface PartListener {
  /** A repeated call that names `position` continues behind this part, which is an encoded value. */
  part(value: string, position: string): void;
  /** The earlier parts are void. All parts of another run of the turn follow, or none if they are no longer available. */
  restart(): void;
}
