import type { LogStream } from '#contract/agent/attempt-report.ts';
import type { DeploymentLimits, EntitySummary } from '#contract/api/deployments.ts';
import { personName } from '#contract/api/person.ts';
import type { EntityKind, Outcome, Trial } from '#contract/deployments/turns.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';

/**
 * Deployments, and the state, messages and timers of their entities (decision 0063).
 *
 * One actor owns a deployment. Each of its commits replaces the deployment's stamp (a unique token), and each of its reads and writes names
 * the stamp that it expects. So it notices another owner, and also a failover that has lost its last commits.
 */

export interface VersionRow {
  readonly id: string;
  readonly version: number;
  readonly spec: JobSpec;
  readonly state: 'loading' | 'loaded' | 'failed';
  readonly kinds: readonly EntityKind[];
  readonly reason?: string;
  /** The version that a rollback has copied. */
  readonly copyOf?: number;
  readonly retryForSeconds?: number;
  readonly skipTrial?: boolean;
  /** What the client was given, for the next version to inherit. */
  readonly options?: Readonly<Record<string, unknown>>;
  /** Who has chosen those options, if a rollback has copied them. */
  readonly optionsBy?: string;
  readonly createdAt: number;
  readonly createdBy: string;
  /** The person to whom the deployment belongs. Default: `createdBy`. */
  readonly owner?: string;
  /** The API key on whose behalf it calls models. */
  readonly keyId?: string;
}

/** The stored entities of a deployment, and the bytes of their states. */
export interface DeploymentSize {
  readonly entities: number;
  readonly stateBytes: number;
}

export interface DeploymentRow extends DeploymentSize {
  readonly id: string;
  readonly tenant: string;
  readonly name: string;
  /** Newest first. The first that has loaded is the current one. Null: the deployment is being deleted. */
  readonly versions: readonly VersionRow[] | null;
  /** The highest number that a message has had. */
  readonly lastNumber: number;
  readonly turns: number;
  readonly seconds: number;
  readonly limits: DeploymentLimits;
}

export interface ListedDeployment extends DeploymentRow {
  /** The number of messages that are set aside: their turns kept crashing, so they are no longer retried. */
  readonly setAside: number;
}

export interface EntityName {
  readonly kind: string;
  readonly id: string;
}

export type EntityRow = Readonly<Omit<EntitySummary, 'deviceName' | 'queued'>>;

/** `turns` and `crashes` are added. A null `state`, `preview`, `device` or `lastCrash` keeps the stored one. */
export interface EntityChange extends Omit<EntityRow, 'stateBytes'> {
  readonly state: Uint8Array | null;
  /** The state as text. */
  readonly preview: string | null;
  /** Whether a missing row is created; if false, only a stored entity is updated. Always true if there is a `state`. */
  readonly creates: boolean;
}

/** A message in a mailbox, unless it has `dueAt` or `error`. */
export interface MessageRow extends EntityName {
  /** Unique in the deployment. A mailbox is read in the order of these numbers. */
  readonly number: number;
  readonly message: string;
  readonly payload: string;
  readonly crashes: number;
  /** The name of the timer that sends the message, and its due time while it has not fired. */
  readonly timer: string | null;
  readonly dueAt: number | null;
  /** The period of a timer that repeats. */
  readonly everyMs: number | null;
  /** The time of the first crash of its turn. */
  readonly failingSince: number | null;
  /** The id of its turn, which a retry keeps. Null: its `number`. */
  readonly turn: string | null;
  /** Why it was set aside. */
  readonly error: string | null;
}

/** The fields of a tell that has not been tried. */
export const UNTRIED = { crashes: 0, timer: null, dueAt: null, everyMs: null, failingSince: null, turn: null, error: null } as const;

export const turnOf = ({ turn, number }: MessageRow): string => turn ?? String(number);

/** The outcome of a call with an idempotency key, or of an ask or a recorded step of a turn. */
export interface CallRow {
  /** A hash of the entity and the key. */
  readonly key: string;
  /** A hash of a call's message and payload, or of an ask's kind and message. Empty for a step. */
  readonly digest: string;
  readonly outcome: Outcome;
  readonly at: number;
  /** The turn that made the ask or the step. */
  readonly turn: string | null;
  /** An ask with its payload and reply, or the name of a step, as text for people. */
  readonly summary: string | null;
}

/** The id of an asked entity's turn is `ROOT/KEY`. The root is the turn of the message or call that led to it, and whose retry repeats it. */
export const rootTurnOf = (turn: string): string => turn.split('/', 1).join('');

export interface RecordedAsk extends Pick<CallRow, 'key' | 'digest'> {
  readonly turn: string;
  readonly summary: string;
}

export interface Ownership {
  readonly id: string;
  readonly epoch: number;
  readonly stamp: string;
}

/** One transaction. No row appears in two of its lists, except that a removed message may also be a cancelled or ended timer. */
export interface DeploymentCommit {
  readonly stamp: string;
  readonly lastNumber: number;
  /** `turns` and `seconds` are added to the deployment's totals. */
  readonly turns: number;
  readonly seconds: number;
  readonly versions?: DeploymentRow['versions'] | undefined;
  readonly limits?: DeploymentLimits | undefined;
  readonly entities: readonly EntityChange[];
  /** Inserted, or replaced by their numbers. */
  readonly messages: readonly MessageRow[];
  readonly removed: readonly number[];
  /** The timers to delete, unless they have fired. */
  readonly cancelled: readonly (EntityName & { readonly timer: string })[];
  /** Entities that lose their stored state, messages and timers. */
  readonly deleted: readonly EntityName[];
  /** Entities that lose their stored state and the timers that have not fired, but keep their messages. */
  readonly ended: readonly EntityName[];
  readonly calls: readonly CallRow[];
  /** The turns whose asks and steps are deleted, except those in `calls`. */
  readonly endedTurns: readonly string[];
  /** The keys of further calls to delete. */
  readonly forgottenCalls: readonly string[];
}

export interface MessageQuery {
  /** Timers come in the order of their times, and the others in that of their numbers. */
  readonly which: 'queued' | 'timers' | 'set-aside';
  readonly entity?: EntityName;
  /** Only messages with a higher `number`. */
  readonly after?: number;
  readonly limit: number;
}

export interface EntityQuery {
  readonly kind?: string | undefined;
  /** Only ids that begin with this. */
  readonly prefix?: string | undefined;
  readonly after?: EntityName | undefined;
  readonly limit: number;
}

export const STATE_PAGE_BYTES = 4 * 1024 * 1024;

/** The methods with an `Ownership` throw StaleEpoch unless the deployment has its stamp. Writes also need its epoch. */
export interface DeploymentMethods {
  /** Creates a deployment with the default limits. Does nothing if the deployment exists. */
  createDeployment(row: Pick<DeploymentRow, 'id' | 'tenant' | 'name'>, epoch: number): Promise<void>;
  /** Gives the deployment this stamp, whatever it had. Null if it does not exist. */
  claimDeployment(owner: Ownership): Promise<DeploymentRow | null>;
  commitDeployment(owner: Ownership, commit: DeploymentCommit): Promise<DeploymentSize>;
  /** Deletes some of the deployment's rows, and at last its own. Returns false once that is gone. */
  purgeDeployment(owner: Ownership): Promise<boolean>;
  /** The saved states of the first of these entities, up to the one that reaches `STATE_PAGE_BYTES`. Null for an entity without one. */
  entityStates(of: Ownership | string, entities: readonly EntityName[]): Promise<readonly (Uint8Array | null)[]>;
  /** The bytes of each one's state. Null for an entity that is not stored. */
  entitySizes(owner: Ownership, entities: readonly EntityName[]): Promise<readonly (number | null)[]>;
  /**
   * For each kind, the `each` entities with a state whose last turns are the oldest, and as many with the newest, the extremes of all kinds
   * first. It leaves out those whose last turn crashed.
   */
  sampleEntities(deployment: string, kinds: readonly string[], each: number): Promise<readonly EntityName[]>;
  /** The distinct names of the queued messages and the timers, in order. */
  messageNames(deployment: string): Promise<Trial['messages']>;
  /**
   * The timers, fired or not, of those entities that have more than `moreThan` and at least one. Those that were set aside do not count.
   */
  timerNames(
    owner: Ownership,
    entities: readonly (EntityName & { readonly moreThan: number })[],
  ): Promise<readonly (EntityName & { readonly timers: readonly string[] })[]>;
  /** What admission needs, in one query: the calls with these idempotency keys, and those ids of `apiKeys` that are revoked or unknown. */
  findCalls(
    owner: Ownership,
    keys: readonly string[],
    apiKeys: readonly string[],
  ): Promise<{ readonly calls: readonly Omit<CallRow, 'turn' | 'summary'>[]; readonly revoked: readonly string[] }>;
  /** The stored asks and steps of these turns, in the order of their keys. */
  recordedAsks(owner: Ownership, turns: readonly string[]): Promise<readonly RecordedAsk[]>;
  /**
   * Deletes at most `limit` calls from before this time, and returns their number. Asks and steps stay if their root turn is that of a
   * stored message, or is in `openRoots`.
   */
  pruneCalls(deployment: string, before: number, limit: number, openRoots: readonly string[]): Promise<number>;
  /** The coordinator that owns the deployment passes an `Ownership`. */
  deploymentMessages(of: Ownership | string, query: MessageQuery): Promise<readonly MessageRow[]>;

  findDeployment(id: string): Promise<ListedDeployment | null>;
  /** By tenant and name. Null: of all tenants. */
  listDeployments(tenant: string | null): Promise<readonly ListedDeployment[]>;
  deploymentsIn(partitions: readonly number[]): Promise<readonly string[]>;
  /** Counts the timers that have not fired. */
  countTimers(deployment: string): Promise<number>;
  /** By kind and id. */
  listEntities(deployment: string, query: EntityQuery): Promise<readonly EntityRow[]>;
  findEntity(deployment: string, entity: EntityName): Promise<(EntityRow & Pick<EntityChange, 'preview'>) | null>;
  /** The jobs that run the deployment's workers, newest first. `isOpen`: the job has not ended. */
  deploymentJobs(id: string): Promise<readonly { readonly id: string; readonly isOpen: boolean }[]>;
  /**
   * What the workers of those jobs have printed: the first chunks behind `after`, or with null the last ones. In the order of their ids.
   * With `containing`, only chunks that have this text.
   */
  deploymentLogs(
    id: string,
    after: number | null,
    limit: number,
    containing?: string,
  ): Promise<readonly { id: number; stream: LogStream; bytes: Uint8Array }[]>;
}

export function currentVersion({ versions }: Pick<DeploymentRow, 'versions'>): VersionRow | undefined {
  return versions?.find(({ state }) => state === 'loaded');
}

/** The person whose jobs and secrets its workers use. Undefined if it has no version. */
export function deploymentOwner(row: Pick<DeploymentRow, 'versions'> | null): string | undefined {
  const version = (row && currentVersion(row)) ?? row?.versions?.[0];
  return version && personName(version.owner ?? version.createdBy);
}
