import type {
  DeploymentDetail,
  DeploymentLogs,
  DeploymentSummary,
  EntityDetail,
  EntitySummary,
  SetAsideMessage,
} from '#contract/api/deployments.ts';
import type { Ask, Declaration, Tell } from '#runtime/actor/declarations.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';

import type { WorkersOptions } from '../workers/workers.ts';

/** The public types of deployments (docs/programs/durable-actors.md). */

/** The module, and the fields of a job that apply to its workers. `limits.timeoutSeconds` is the limit of a turn, 60 by default. */
export interface DeployOptions extends Omit<WorkersOptions, 'name' | 'jobName' | 'workerData' | 'output'> {
  readonly name: string;
  /** A new version keeps the deployment's `constraints.trusted` and `constraints.pools` unless it has its own. This drops the pools. */
  readonly anyPool?: boolean;
  /** Is told why the version has not loaded yet, whenever that changes. */
  readonly onWaiting?: (reason: string) => void;
}

export interface EntityCallOptions {
  /** Includes the repetitions after an outage. Default: 60,000. */
  readonly timeoutMs?: number;
  /** Calls of one entity with the same key take effect once within a day, and get the same outcome. Default: a new random key. */
  readonly idempotencyKey?: string;
}

type Stub<Payload, Reply> = [Payload] extends [void]
  ? (payload?: undefined, options?: EntityCallOptions) => Promise<Reply>
  : (payload: Payload, options?: EntityCallOptions) => Promise<Reply>;

type RemoteStub<M extends Declaration> = M extends Ask<infer P, infer R> ? Stub<P, R> : M extends Tell<infer P> ? Stub<P, void> : never;

/**
 * One method for each message. An ask resolves to the reply after its turn was committed, and a tell when it is stored. They reject with a
 * `Refusal` whose code is the handler's, `ACTOR_CRASHED`, `ASK_TIMEOUT` or `MAILBOX_FULL`, or with a `GridError`.
 */
export type RemoteRef<P extends Protocol> = { readonly [K in keyof P['messages']]: RemoteStub<P['messages'][K]> };

export interface EntityListOptions {
  readonly kind?: string | undefined;
  /** Only ids that begin with this. */
  readonly prefix?: string | undefined;
  /** The last entity of the previous page. */
  readonly after?: { readonly kind: string; readonly id: string } | undefined;
  /** 100 by default, and at most 1,000. */
  readonly limit?: number | undefined;
}

/** A deployment by its name. Its methods throw GridError NOT_FOUND if there is none. */
export interface Deployment {
  readonly name: string;
  /** The entity with this id. It gets the calls of this handle in their order. Payloads and replies are JSON. This call starts nothing. */
  get<P extends Protocol>(protocol: P, id: string): RemoteRef<P>;
  /** The same without the protocol. */
  call(kind: string, id: string, message: string, payload?: unknown, options?: EntityCallOptions): Promise<unknown>;
  status(): Promise<DeploymentDetail>;
  entities(options?: EntityListOptions): Promise<EntitySummary[]>;
  entity(kind: string, id: string): Promise<EntityDetail>;
  /** Deletes its state, messages and timers. A turn that is running commits nothing. */
  deleteEntity(kind: string, id: string): Promise<void>;
  /** What the entities, or one of them, have printed. Without `after`, the end of that. */
  logs(after?: number, entity?: { readonly kind: string; readonly id: string }): Promise<DeploymentLogs>;
  /** The first 100 messages with a number above `after` that kept crashing their entities. */
  setAside(after?: number): Promise<SetAsideMessage[]>;
  retry(number: number): Promise<void>;
  discard(number: number): Promise<void>;
  /** Deploys an earlier version again, by default the previous one, and waits like `deploy`. */
  rollback(version?: number): Promise<DeploymentDetail>;
  /** Deletes all its entities and versions, and orders the machines to erase their copies. */
  delete(): Promise<void>;
}

export interface Deployments {
  /**
   * Deploys a module as a new version, and waits until a machine has loaded it. Each named export that is an actor becomes a kind of entity.
   *
   * @example
   * const support = await grid.deploy({ module: './tickets.js', name: 'support' });
   * console.log(await support.get(Ticket, 'T-17').write('The printer is on fire'));
   * @throws GridError BAD_SPEC with the option in `path`; WORKER_FAILED if it does not load, which leaves the earlier version running
   */
  deploy(options: DeployOptions): Promise<Deployment>;
  readonly deployments: {
    list(): Promise<DeploymentSummary[]>;
    /** It sends no request. An admin may name another tenant. */
    get(name: string, options?: { readonly tenant?: string }): Deployment;
  };
}
