import { randomUUID } from 'node:crypto';

import { type ActorDefinition, defineActor } from '#runtime/actor/actor.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { type Protocol, protocol } from '#runtime/actor/protocol.ts';
import type { System } from '#runtime/actor/system.ts';
import { askAfterTell, AskGraph } from '#runtime/cluster/ask-graph.ts';
import { checkName } from '#runtime/cluster/call.ts';
import { type EntityArgs, hostEntities } from '#runtime/cluster/entities.ts';
import type { EntityHost } from '#runtime/cluster/entity-host.ts';
import { createMemoryCluster } from '#runtime/cluster/memory/memory-cluster.ts';
import { runTimers } from '#runtime/cluster/timers.ts';

import { type EntityRef, entityRef } from './deployments/entity-ref.ts';
import { afterDeletion, checkTimer, repeatedStep } from './deployments/entity-rules.ts';
import { isGenerator, type PartSink, withParts } from './deployments/handler-parts.ts';
import { decodeValue, encodeValue } from './deployments/message-values.ts';
import { encodeState, SavedState } from './deployments/saved-state.ts';

/** The cluster's entities and timers on a single node with one partition, stored in memory. */

/**
 * The argument of an entity's `start`. Its saved state and its timers outlive passivation and crashes, and in a deployment also the
 * process.
 */
export interface Entity<State> {
  readonly id: string;
  /** A copy of what was last saved; undefined at first. Changes of the copy that are not saved are gone after the turn. */
  readonly state: State | undefined;
  /** Identifies the current turn, and stays the same when a deployment retries it. Use it as an idempotency key for outside services. */
  readonly turnId: string;
  /**
   * Stores a copy of the state. It may hold plain objects, arrays, primitive values, dates, bytes, maps, sets, regular expressions and errors.
   *
   * @throws {TypeError} with the path of any other value, such as a `URL` or an instance of a class
   */
  save(state: State): Promise<void>;
  /**
   * Runs a recorded step. A deployment stores the result of `compute` before this resolves, and a retried turn gets that result without
   * computing it again. A step that throws or is interrupted stores nothing.
   *
   * @throws if this turn already has a step of this name, or if `compute` saves, sends a message or sets a timer in a deployment
   */
  once<T>(name: string, compute: () => T | Promise<T>): Promise<T>;
  /**
   * Sets or replaces the timer of this name. When it is due, the entity is started if necessary and gets the ask `timerDue`, which is
   * retried if its handler fails. With `repeat`, it is due again `inMs` after each of its turns, also a failed one, until it is cancelled
   * or replaced.
   *
   * @throws {RangeError} if the protocol lacks `timerDue: ask<TimerDue>()`, or the timer would repeat within 100 ms
   */
  setTimer(name: string, inMs: number, options?: { readonly repeat?: boolean }): Promise<void>;
  cancelTimer(name: string): Promise<void>;
  /**
   * Removes its state and its timers; `save` and `setTimer` throw afterwards. Its next message, also a queued one, starts it without a
   * state.
   */
  delete(): Promise<void>;
  /**
   * The entity with this protocol and id, which may be of another kind. An ask that would make entities wait for each other is refused with
   * `ASK_CYCLE`. An ask that follows a tell to the same entity in one turn rejects with an Error.
   *
   * @throws {RangeError} if the system, or the deployed module, has no kind with this protocol
   */
  get<P extends Protocol>(protocol: P, id: string): EntityRef<P>;
}

/** The kinds of one system, through which its entities reach each other. */
export interface EntityDirectory {
  readonly kinds: Map<string, EntityHost>;
  readonly asks: AskGraph;
}

export interface TimerDue {
  /** The name given to `setTimer`. */
  readonly timer: string;
}

export interface EntityOptions<P extends Protocol, State> {
  /** The name of its protocol names the kind, and must be unique among the entities of a system. */
  readonly actor: ActorDefinition<P, Entity<State>>;
  /** An entity that gets no message for this long is stopped. Default: 60,000. */
  readonly idleMs?: number;
}

export interface Entities<P extends Protocol> {
  /** The messages of the entity with this id, which may be any text. This call starts nothing. */
  get(id: string): EntityRef<P>;
}

const TIMER_POLL_MS = 100;
const NO_BYTES = new Uint8Array();
const TimersProtocol = protocol('entity-timers', {});

export function entityDirectory(): EntityDirectory {
  return { kinds: new Map(), asks: new AskGraph() };
}

export async function startEntities<P extends Protocol, State>(
  system: System,
  host: Host,
  directory: EntityDirectory,
  { actor, idleMs = 60_000 }: EntityOptions<P, State>,
): Promise<Entities<P>> {
  if (!(idleMs > 0 && Number.isFinite(idleMs))) throw new RangeError(`idleMs must be a finite number above 0, not ${idleMs}`);
  const kind = actor.protocol.name;
  const memory = createMemoryCluster(host.clock, 1);
  const node = await memory.store.join(
    { id: kind, address: kind, host: kind, publicKey: '', weight: 1, reach: { rank: 1, peers: [] } },
    Number.POSITIVE_INFINITY,
  );
  const epochs = await memory.store.takeOver(node, [0]);
  const entities = hostEntities({
    system,
    kind,
    actor: withEntity(actor, directory),
    store: memory.entities,
    timersOf: (key, epoch) => timers.of(key, epoch),
    partitions: 1,
    idleMs,
  });
  const hosts = new Map<string, EntityHost>([[kind, entities]]);
  // A handler that crashes is reported by its supervisor.
  const timers = runTimers({
    host,
    store: memory.timers,
    hosts,
    owned: () => epochs,
    onFailure: () => {},
    pollMs: TIMER_POLL_MS,
    untilNextMs: memory.untilNextTimerMs,
  });
  system.spawn({
    id: `timers-${kind}`,
    restart: 'permanent',
    actor: defineActor({
      protocol: TimersProtocol,
      start(context) {
        context.onStop(() => timers.stop());
        return {};
      },
    }),
  });
  await entities.activate(epochs);
  directory.kinds.set(kind, entities);
  return { get: (id) => refOf(directory, actor.protocol, id, null) };
}

/** The entity that uses a ref, and those that its running handler has sent tells to. */
interface Sender {
  readonly name: string;
  told: Set<string> | null;
}

function refOf<P extends Protocol>({ kinds: hosts, asks }: EntityDirectory, messages: P, id: string, from: Sender | null): EntityRef<P> {
  const kind = messages.name;
  const entities = hosts.get(kind);
  if (entities === undefined)
    throw new RangeError(`the system has no entities with the protocol '${kind}': start them with system.entities`);
  const path = `${kind}/${id}`;
  return entityRef(messages, {
    path,
    tell(message, payload) {
      from?.told?.add(path);
      return entities.tell(id, message, payload);
    },
    ask(message, payload, timeoutMs) {
      // A deployment refuses an ask after a tell, so local tests must fail in the same way.
      if (from?.told?.has(path) === true) return Promise.reject(askAfterTell(path, message));
      const cycle = from === null ? null : asks.add(from.name, path);
      if (cycle !== null) return Promise.reject(new Refusal('ASK_CYCLE', cycle));
      const reply = entities.ask(id, message, payload, timeoutMs);
      return from === null ? reply : reply.finally(() => asks.remove(from.name, path));
    },
  });
}

/** A local caller gets only the reply of a generator. Other iterables, such as streams, are replies by reference. */
function listOfParts(): PartSink {
  const parts: unknown[] = [];
  return { add: (part) => void parts.push(part), list: () => parts };
}

/** Gives each call of a handler its own `told`. */
function withTellTracking<H>(handlers: H, { kinds }: Protocol, sender: Sender): H {
  const given = handlers as Readonly<Record<string, unknown>> | undefined;
  const end = (): void => void (sender.told = null);
  const wrap = (handler: unknown): unknown => {
    if (typeof handler !== 'function') return handler;
    return (...args: unknown[]): unknown => {
      sender.told = new Set();
      let result: unknown;
      try {
        return (result = withParts(Reflect.apply(handler, handlers, args), listOfParts, isGenerator));
      } finally {
        if (result instanceof Promise) void result.then(end, end);
        else end();
      }
    };
  };
  return Object.fromEntries(kinds.map((name) => [name, wrap(given?.[name])])) as H;
}

type Handlers = Readonly<Record<string, (payload: unknown) => unknown>>;

function withEntity<P extends Protocol, State>(
  actor: ActorDefinition<P, Entity<State>>,
  directory: EntityDirectory,
): ActorDefinition<P, EntityArgs> {
  /** The timers of each entity that has any, by name. They outlive its actor. */
  const allTimers = new Map<string, Map<string, { readonly everyMs: number | null }>>();
  return defineActor({
    ...actor,
    async start(context, { key, epoch, store, timers }) {
      const stored = await store.claim(key, epoch);
      let version = stored?.version ?? 0;
      const sender: Sender = { name: `${key.kind}/${key.id}`, told: null };
      /** Null after `delete`, until the next message has started the entity again. */
      let current: Handlers | null = null;
      let state = new SavedState(null);
      let turn: { id?: string; steps?: Set<string> } = {};

      async function write(bytes: Uint8Array): Promise<void> {
        if (!(await store.write(key, { epoch, version: version++ }, bytes)))
          throw new Error(`a newer incarnation of ${key.kind} ${key.id} has saved its state`);
      }

      async function cancelTimer(name: string): Promise<void> {
        allTimers.get(key.id)?.delete(name);
        if (allTimers.get(key.id)?.size === 0) allTimers.delete(key.id);
        await timers.cancel(name);
      }

      async function begin(saved: Uint8Array | null | undefined): Promise<Handlers> {
        let isDeleted = false;
        state = new SavedState(saved?.length ? saved : null);
        const started = await actor.start(context, {
          id: key.id,
          get state() {
            return state.value as State | undefined;
          },
          get turnId() {
            return (turn.id ??= randomUUID());
          },
          async save(value) {
            if (isDeleted) throw afterDeletion();
            const bytes = encodeState(value);
            state.saved(bytes, value);
            await write(bytes);
          },
          async once(name, compute) {
            const steps = (turn.steps ??= new Set());
            if (steps.has(name)) throw repeatedStep(name);
            steps.add(name);
            try {
              return decodeValue(encodeValue(await compute(), `once(${JSON.stringify(name)})`)) as never;
            } catch (error) {
              steps.delete(name);
              throw error;
            }
          },
          async setTimer(name, inMs, options) {
            checkName(actor.protocol, 'timerDue', 'ask');
            checkTimer(name, inMs, options?.repeat === true);
            if (isDeleted) throw afterDeletion();
            allTimers.set(key.id, (allTimers.get(key.id) ?? new Map()).set(name, { everyMs: options?.repeat === true ? inMs : null }));
            await timers.set(name, inMs, NO_BYTES);
          },
          cancelTimer,
          async delete() {
            isDeleted = true;
            current = null;
            state.saved(null, undefined);
            await Promise.all([write(NO_BYTES), ...[...(allTimers.get(key.id)?.keys() ?? [])].map(cancelTimer)]);
          },
          get: (protocol, id) => refOf(directory, protocol, id, sender),
        });
        const handlers = withTellTracking(started, actor.protocol, sender) as Handlers;
        if (!isDeleted) current = handlers;
        return handlers;
      }

      function handle(name: string, payload: unknown): unknown {
        turn = {};
        state.endTurn();
        return current === null ? begin(null).then((handlers) => handlers[name]?.(payload)) : current[name]?.(payload);
      }

      async function timerDue(due: TimerDue): Promise<unknown> {
        const fired = allTimers.get(key.id)?.get(due.timer);
        const reply = await handle('timerDue', due);
        // The handler may have cancelled or replaced the timer.
        if (fired === undefined || fired !== allTimers.get(key.id)?.get(due.timer)) return reply;
        await (fired.everyMs === null ? cancelTimer(due.timer) : timers.set(due.timer, fired.everyMs, NO_BYTES));
        return reply;
      }

      // The runtime names a handler that is missing.
      const names = Object.entries(await begin(stored?.state)).flatMap(([name, handler]) => (typeof handler === 'function' ? name : []));
      return Object.fromEntries(
        names.map((name) => [name, name === 'timerDue' ? timerDue : (payload: unknown) => handle(name, payload)]),
      ) as never;
    },
  });
}
