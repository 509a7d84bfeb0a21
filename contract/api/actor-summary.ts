/** `waiting`: the actor waits for its restart. The other phases are described in runtime/actor/phase.ts. */
export type ActorState = 'starting' | 'idle' | 'busy' | 'failed' | 'ending' | 'waiting' | 'stopped';

/** One actor, without its children. */
export interface ActorRow {
  readonly path: string;
  readonly protocol: string;
  readonly state: ActorState;
  /** The message being handled. */
  readonly inHand?: string;
  readonly mailbox: { readonly depth: number; readonly capacity: number };
  readonly handled: number;
  readonly restarts: number;
  readonly restartsInMs?: number;
  readonly lastError?: string;
}

export interface ActorNode extends ActorRow {
  readonly children: readonly ActorNode[];
}

/** The response of `GET /api/actors`. */
export interface ActorTree {
  readonly tree: ActorNode;
  readonly accounting: Readonly<Record<'sent' | 'handled' | 'deadLettered' | 'queued' | 'lost', number>>;
  readonly deadLetters: { readonly counts: Readonly<Record<string, number>> };
}

/** All live actors that have the same protocol, and whose supervisors are of the same kind. */
export interface ActorKind {
  /** The protocols from the top of the tree down, as in `jobs/job/quorum`. */
  readonly kind: string;
  readonly count: number;
  readonly states: Readonly<Partial<Record<ActorState, number>>>;
  /** Sums over the actors. */
  readonly queued: number;
  readonly handled: number;
  readonly restarts: number;
  /** The deepest mailbox. */
  readonly maxQueued: number;
  /** The last error of the first of these actors that has crashed, in the order of `ActorSummary.actors`. */
  readonly lastError?: string;
}

export interface ActorCrash {
  /** Milliseconds since 1970. */
  readonly at: number;
  readonly path: string;
  /** The message that was being handled, or another activity such as `start` or `timer`. */
  readonly during: string;
  readonly error: string;
  /** The supervisor's decision. */
  readonly outcome: 'restart' | 'stop' | 'escalate';
}

/** The response of `GET /api/actors/summary`. Its size does not depend on the number of actors. */
export interface ActorSummary {
  /** Each kind comes before the kinds that it supervises. */
  readonly kinds: readonly ActorKind[];
  /** How many actors match the query's `kind` and `find`. */
  readonly matching: number;
  /** The first 50 of them: the most restarts first, then the deepest mailbox, then by age. */
  readonly actors: readonly ActorRow[];
  /** The last 50, newest first. They include actors that were not restarted. */
  readonly crashes: readonly ActorCrash[];
  readonly deadLetters: number;
}

/** The response of `GET /api/actors/examine`. */
export interface ActorDetail {
  readonly report: ActorRow;
  readonly state?: unknown;
  /** Oldest first. */
  readonly recent: readonly { readonly at: number; readonly message: string }[];
}
