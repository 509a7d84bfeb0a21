import { z } from 'zod';

import { LogStream } from '../agent/attempt-report.ts';
import { EntityKind, Name } from '../deployments/turns.ts';
import { JobSpec } from '../jobs/job-spec.ts';
import { DeviceId, JobId } from '../primitives.ts';

/** The requests and responses of deployments (docs/programs/durable-actors.md). Times are milliseconds since 1970. */

export const MAX_CALLS = 1_000;
const MAX_WAIT_MS = 600_000;

export const DeploymentName = z.string().regex(/^[a-z0-9][a-z0-9_-]{0,62}$/, 'expected at most 63 lower-case letters, digits, - and _');

/**
 * The client chooses `id`, so that a repeated request creates one version. The deployment keeps its `constraints.trusted` and
 * `constraints.pools` unless the spec has its own. `anyPool` drops the pools.
 */
export const NewVersion = z.strictObject({ id: JobId, spec: JobSpec, anyPool: z.boolean().optional() });
export type NewVersion = z.infer<typeof NewVersion>;

/** Default: the last version before the current one that has loaded. */
export const Rollback = z.strictObject({ id: JobId.optional(), version: z.number().int().min(1).optional() });
export type Rollback = z.infer<typeof Rollback>;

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
  /** The version that handles messages; null until one has loaded. */
  version: z.number().int().nullable(),
  kinds: z.array(EntityKind),
  /** The machines that the current version is limited to. */
  trusted: z.literal(true).optional(),
  pools: z.array(z.string()).optional(),
  /** Newest first. */
  versions: z.array(VersionSummary),
  /** The committed turns, and the time for which workers ran its shards. */
  usage: z.strictObject({ turns: z.number(), seconds: z.number() }),
});
export type DeploymentSummary = z.infer<typeof DeploymentSummary>;

export const DeploymentDetail = DeploymentSummary.extend({
  entities: z.number().int(),
  timers: z.number().int(),
  setAside: z.number().int(),
  /** The messages in all mailboxes. */
  queued: z.number().int(),
  /** The open job of each worker, and the machine of its last shard. */
  workers: z.array(z.strictObject({ job: JobId, version: z.number().int(), device: DeviceId.nullable() })),
  /** Why messages or a new version wait, if they do. */
  waiting: z.string().optional(),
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
const Shown = z.string();

export const SetAsideMessage = z.strictObject({
  number: z.number().int(),
  kind: z.string(),
  id: z.string(),
  message: z.string(),
  payload: Shown,
  error: z.string(),
});
export type SetAsideMessage = z.infer<typeof SetAsideMessage>;

/** Each list has its first 100 entries. */
export const EntityDetail = EntitySummary.extend({
  state: Shown.nullable(),
  mailbox: z.array(z.strictObject({ message: z.string(), payload: Shown, crashes: z.number().int() })),
  timers: z.array(z.strictObject({ name: z.string(), dueAt: z.number() })),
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

export const OneCall = z.strictObject({ payload: z.unknown().optional(), timeoutMs: TimeoutMs });
export const CallReply = z.strictObject({ reply: z.unknown() });

export const Call = z.strictObject({ message: Name, payload: z.unknown().optional(), key: IdempotencyKey.optional() });
export type Call = z.infer<typeof Call>;

/** Calls of one entity, which it gets in this order. */
export const Calls = z.strictObject({ calls: z.array(Call).min(1).max(MAX_CALLS), timeoutMs: TimeoutMs });
export type Calls = z.input<typeof Calls>;

const CallError = z.strictObject({ code: z.string(), message: z.string(), refusal: z.string().optional() });

/** The outcomes of the first calls. The others have not ended yet, or did not fit into the response: send them again with their keys. */
export const CallOutcomes = z.strictObject({
  outcomes: z.array(z.strictObject({ reply: z.unknown().optional(), error: CallError.optional() })),
});
export type CallOutcomes = z.infer<typeof CallOutcomes>;
