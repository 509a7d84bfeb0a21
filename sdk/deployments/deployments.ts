import type {
  DeploymentDetail,
  DeploymentLimits,
  DeploymentLogs,
  DeploymentSummary,
  EntityDetail,
  EntitySummary,
  LimitsChange,
  Retried,
  SetAsideMessage,
} from '#contract/api/deployments.ts';
import type { Ask, Declaration, Stream, Tell } from '#runtime/actor/declarations.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';

import type { WorkersOptions } from '../workers/workers.ts';

/** The public types of deployments (docs/programs/durable-actors.md). */

/** The module, and the fields of a job that apply to its workers. `limits.timeoutSeconds` is the limit of a turn, 60 by default. */
export interface DeployOptions extends Omit<WorkersOptions, 'name' | 'jobName' | 'workerData' | 'output'> {
  readonly name: string;
  /** A new version keeps the deployment's `constraints.trusted` and `constraints.pools` unless it has its own. This drops the pools. */
  readonly anyPool?: boolean;
  /** How long a failing tell or timer is retried before it is set aside. Default: five tries for a tell, and an hour for a timer. */
  readonly retryForSeconds?: number;
  /** The version takes over without being started on a sample of the stored states first. */
  readonly skipTrial?: boolean;
  /** A new version inherits the options of the current one, except `module`, `cwd` and `skipTrial`. This drops them, except `trusted` and `pools`. */
  readonly reset?: boolean;
  /** Is told the options that this version inherits, if there are any, and from which version. */
  readonly onInherited?: (options: Partial<DeployOptions>, version: number) => void;
  /** Is told why the version has not loaded yet, whenever that changes. */
  readonly onWaiting?: (reason: string) => void;
}

export interface EntityCallOptions {
  /** Includes the repetitions after an outage. Default: 60,000. */
  readonly timeoutMs?: number;
  /** Calls of one entity with the same key take effect once within a day, and get the same outcome. Default: a new random key. */
  readonly idempotencyKey?: string;
  /** Lets a crashed call that is repeated with its key differ from the asks and steps of its earlier tries. */
  readonly force?: boolean;
}

export interface EntityStreamOptions extends EntityCallOptions {
  /**
   * The parts so far are void: the turn runs again and may yield others, or its parts are no longer available and only the reply follows.
   * Without this option, the iteration then throws a `Refusal` with the code `STREAM_RESTARTED`.
   */
  readonly onRestart?: () => void;
}

/**
 * The parts of one call, which can be iterated once. They arrive before the turn is committed. An iteration that ends without an error or a
 * restart has yielded exactly the parts of the committed turn. Leaving it early does not stop the turn.
 */
export interface EntityStream<Part = unknown, Reply = unknown> extends AsyncIterable<Part> {
  /** Settles like the call. If it rejects, so does the iteration. */
  readonly reply: Promise<Reply>;
}

export interface WatchOptions {
  /** Ends the watch, and its iteration without an error. */
  readonly signal?: AbortSignal;
}

/**
 * Yields the entity's committed state, and then each newer version, without a turn. It yields undefined while the entity has no state. A
 * slow reader skips versions, and the watch continues through outages. It throws a `GridError` once the key may not read the state, or the
 * deployment is deleted. Leaving the loop ends it.
 */
export type StateWatch<State = unknown> = AsyncGenerator<State | undefined, void>;

type Stub<Payload, Options, Result> = [Payload] extends [void]
  ? (payload?: undefined, options?: Options) => Result
  : (payload: Payload, options?: Options) => Result;

type AskStub<Payload, Part, Reply> = Stub<Payload, EntityCallOptions, Promise<Reply>> & {
  readonly stream: Stub<Payload, EntityStreamOptions, EntityStream<Part, Reply>>;
};

type RemoteStub<M extends Declaration> =
  M extends Stream<infer P, infer Part, infer R>
    ? AskStub<P, Part, R>
    : M extends Ask<infer P, infer R>
      ? AskStub<P, unknown, R>
      : M extends Tell<infer P>
        ? Stub<P, EntityCallOptions, Promise<void>>
        : never;

/**
 * One method for each message. An ask resolves to the reply after its turn was committed, and a tell when it is stored. They reject with a
 * `Refusal` whose code is the handler's, `ACTOR_CRASHED`, `ASK_TIMEOUT` or `MAILBOX_FULL`, or with a `GridError`. A message named
 * `watch` hides the method of that name.
 */
export type RemoteRef<P extends Protocol> = { readonly [K in keyof P['messages']]: RemoteStub<P['messages'][K]> } & Omit<
  { watch<State>(options?: WatchOptions): StateWatch<State> },
  keyof P['messages']
>;

export interface EntityListOptions {
  readonly kind?: string | undefined;
  /** Only ids that begin with this. */
  readonly prefix?: string | undefined;
  /** The last entity of the previous page. */
  readonly after?: { readonly kind: string; readonly id: string } | undefined;
  /** 100 by default, and at most 1,000. */
  readonly limit?: number | undefined;
}

export interface EntityCalls {
  /** The entity with this id. It gets the calls of this handle in their order. This call starts nothing. */
  get<P extends Protocol>(protocol: P, id: string): RemoteRef<P>;
  /** Calls an entity by the names of its kind and message, without a typed protocol. */
  call(kind: string, id: string, message: string, payload?: unknown, options?: EntityCallOptions): Promise<unknown>;
  /** Like `call`, with the parts that the handler yields. */
  stream(kind: string, id: string, message: string, payload?: unknown, options?: EntityStreamOptions): EntityStream;
  /** Watches an entity by the name of its kind. */
  watch<State>(kind: string, id: string, options?: WatchOptions): StateWatch<State>;
}

/** A deployment by its name. Its methods throw GridError NOT_FOUND if there is none. */
export interface Deployment extends EntityCalls {
  readonly name: string;
  status(): Promise<DeploymentDetail>;
  entities(options?: EntityListOptions): Promise<EntitySummary[]>;
  entity(kind: string, id: string): Promise<EntityDetail>;
  /** Deletes its state, messages and timers. A turn that is running commits nothing. */
  deleteEntity(kind: string, id: string): Promise<void>;
  /** What the entities, or one of them, have printed. Without `after`, the end of that. */
  logs(after?: number, entity?: { readonly kind: string; readonly id: string }): Promise<DeploymentLogs>;
  /** The first 100 messages with a number above `after` that kept crashing their entities. */
  setAside(after?: number): Promise<SetAsideMessage[]>;
  /** With `force`, its next try may change or leave out earlier asks and steps, and use a step's result although the state has changed. */
  retry(number: number, options?: { readonly force?: boolean | undefined }): Promise<void>;
  /** Retries all of them in their order. Those that find a full mailbox are `left`. */
  retryAll(): Promise<Retried>;
  /** Changes the limits on its stored entities and the bytes of their states; null removes one. It needs an admin key. */
  setLimits(change: LimitsChange): Promise<DeploymentLimits>;
  /** Deletes a message that was set aside, or a tell that is being retried. */
  discard(number: number): Promise<void>;
  /** Deploys an earlier version again, by default the previous one, and waits like `deploy`. */
  rollback(version?: number): Promise<DeploymentDetail>;
  /** Deletes all its entities and versions, and orders the machines to erase their copies. */
  delete(): Promise<void>;
}

export interface Deployments {
  /**
   * Deploys a module as a new version, and waits until a machine has loaded and tried it. Each named export that is an actor becomes a kind
   * of entity.
   *
   * @example
   * const support = await grid.deploy({ module: './tickets.js', name: 'support' });
   * console.log(await support.get(Ticket, 'T-17').write('The printer is on fire'));
   * @throws GridError BAD_SPEC with the option in `path`; WORKER_FAILED if it does not load or fails its trial, which leaves the earlier version running
   */
  deploy(options: DeployOptions): Promise<Deployment>;
  readonly deployments: {
    list(): Promise<DeploymentSummary[]>;
    /** Returns a handle without sending a request. An admin may name another tenant. */
    get(name: string, options?: { readonly tenant?: string }): Deployment;
  };
}
