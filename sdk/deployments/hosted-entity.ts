import { inspect } from 'node:util';

import { MAX_ERROR_LENGTH } from '#contract/deployments/limits.ts';
import type { Delivery, Outcome, Progress, Step, Turn } from '#contract/deployments/turns.ts';
import { type Context, defineActor } from '#runtime/actor/actor.ts';
import { ActorClosed, ActorCrashed, Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { ask, protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { System } from '#runtime/actor/system.ts';

import { contextOf, entityOf, type EntityScope } from './entity-api.ts';
import type { LoadedKind } from './entity-kinds.ts';
import { withParts } from './handler-parts.ts';
import { decodeValue, encodeValue } from './message-values.ts';
import { OpenTurn } from './open-turn.ts';
import type { Audience } from './turn-parts.ts';

/** Every message is an ask here, so that the end of a tell's handler is known too. */
const Hosted = protocol('entity', { turn: ask<{ readonly name: string; readonly payload: unknown }, unknown>() });

/** An entity begins no further turn in a shard once it has this much to report. */
const REPORTED_LENGTH = 1024 * 1024;
const MAX_REPORTED_TELLS = 2_000;
/** The allowance in a report for one tell or timer, besides its payload. */
const EFFECT_OVERHEAD_BYTES = 700;

export interface Worker {
  readonly host: Host;
  readonly system: System;
  readonly kinds: ReadonlyMap<string, LoadedKind>;
  /** The entities whose actors are running, by actor path. */
  readonly running: Map<string, HostedEntity>;
  /** Runs the user's code, so that what it prints is attributed to the entity. */
  readonly as: <T>(entity: string, run: () => T) => T;
  readonly log: (text: string) => void;
  /** A turn has ended, has made a request, or has a new part. */
  readonly progressed: () => void;
}

/** The frames of this program would bury those of the user's module. */
const OWN_FRAME = /\n +at .*(?:\/\.corpgrid-worker\/|node:async_hooks|node:internal\/async_local_storage).*/g;

const truncateError = (text: unknown): string => String(text).slice(0, MAX_ERROR_LENGTH);

/** This error does not depend on the entity's id or state. */
export class MissingHandler extends TypeError {}

export function crashOf(error: unknown): Outcome & { readonly type: 'crash' } {
  if (error instanceof Error)
    return { type: 'crash', message: truncateError(error.message), stack: truncateError(error.stack ?? '').replaceAll(OWN_FRAME, '') };
  return { type: 'crash', message: truncateError(inspect(error)), stack: '' };
}

/** The copy of one entity in a worker: its actor, what it has saved, and the turns that it has not reported yet. */
export class HostedEntity {
  readonly name: string;
  /** Identifies this copy as of its last batch. The coordinator sends the tag instead of the state to continue with the copy. */
  tag = '';
  usedAt = 0;
  saved: Uint8Array | null;
  readonly #worker: Worker;
  readonly #step: Pick<Step, 'kind' | 'id'>;
  #ref: Ref<typeof Hosted> | null = null;
  #turn: OpenTurn | null = null;
  #stopsAfterTurn = false;
  #queue: Delivery[] = [];
  #isRunning = false;
  #endedTurns: Turn[] = [];
  #hasSaved = false;
  #isDeleted = false;
  #unreportedLength = 0;
  #unreportedTells = 0;

  constructor(worker: Worker, { kind, id }: Pick<Step, 'kind' | 'id'>, saved: Uint8Array | null) {
    this.#worker = worker;
    this.#step = { kind, id };
    this.name = `${kind}/${id}`;
    this.saved = saved;
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** Whether the entity is idle, or cannot continue until the worker has reported to the coordinator. */
  get isSettled(): boolean {
    return !this.#isRunning || this.#turn?.waits === true || this.#turn?.parts.isFull === true;
  }

  /** About the size of its next report. */
  get reportLength(): number {
    return (
      this.#unreportedLength + (this.#turn?.bytes ?? 0) + (this.#turn?.parts.bytes ?? 0) + (this.#hasSaved ? (this.saved?.length ?? 0) : 0)
    );
  }

  /** @param until after this time it begins no further message. Monotonic, ms. */
  continue({ messages, answers }: Step, turnMs: number, until: number): void {
    if (messages.length === 0) return this.#turn?.answer(answers);
    this.#queue = [...messages];
    this.#isRunning = true;
    void this.#handleAll(answers, turnMs, until);
  }

  /**
   * Returns the entity's progress since the last report. Messages that it has not begun are dropped, and the coordinator sends them again.
   * With `isDeferred`, its turns wait for a later report.
   */
  report(isDeferred: boolean): Omit<Progress, 'tag'> {
    this.#queue = [];
    if (isDeferred) return { turns: [], open: { requests: [], waits: false } };
    const state = this.#hasSaved && this.saved !== null && { state: Buffer.from(this.saved).toString('base64') };
    const turn = this.#turn;
    const open = turn !== null && {
      open: { requests: turn.takeRequests(), waits: turn.waits && !turn.parts.isFull, ...turn.parts.take() },
    };
    const progress = { turns: this.#endedTurns, ...state, ...(this.#isDeleted && { deleted: true as const }), ...open };
    this.#endedTurns = [];
    this.#hasSaved = false;
    this.#isDeleted = false;
    this.#unreportedLength = 0;
    this.#unreportedTells = 0;
    return progress;
  }

  /** Runs only `start`, within a turn that is never reported, and stops the actor again. Resolves to its crash, if there is one. */
  async tryStart(kind: LoadedKind, turn: OpenTurn, timeoutMs: number): Promise<{ readonly error: unknown } | null> {
    this.#turn = turn;
    const ref = (this.#ref = this.#spawn(kind));
    // No handler has the empty name, so this ask only waits for the start.
    const started = ref.turn({ name: '', payload: undefined }, { timeoutMs }).then(
      () => null,
      () => null,
    );
    const failure = await Promise.race([turn.failure, started]);
    await this.#worker.system.stop(ref);
    return failure;
  }

  /** The entity's actor has crashed. Between turns nothing is lost, because the next message starts it from what it has saved. */
  crashed(error: unknown): void {
    if (this.#turn === null) this.#worker.log(`${this.name} crashed between turns: ${crashOf(error).stack || inspect(error)}`);
    this.#turn?.fail(error);
    this.#stop();
  }

  close(): void {
    this.#queue = [];
    this.#turn?.fail(new Error('its turn was given up'));
    this.#stop();
  }

  async #handleAll(answers: Step['answers'], turnMs: number, until: number): Promise<void> {
    const { host, progressed } = this.#worker;
    for (let message = this.#queue.shift(), given = answers; message !== undefined; message = this.#queue.shift(), given = []) {
      const turn = new OpenTurn(host, progressed, this.#audienceOf(message));
      turn.answer(given);
      this.#turn = turn;
      const limit = host.scheduler.after(turnMs, () => turn.fail(new Error(`the turn exceeded its time limit of ${turnMs / 1_000} s`)));
      const failed = turn.failure.then(({ error }) => crashOf(error));
      const outcome = await Promise.race([failed, this.#handle(message, turn, turnMs).catch(crashOf)]);
      limit.cancel();
      this.#end(message, turn, outcome);
      const isFull = this.#unreportedLength > REPORTED_LENGTH || this.#unreportedTells > MAX_REPORTED_TELLS;
      if (outcome.type === 'crash' || turn.isDeleted || isFull || host.clock.now() > until) this.#queue = [];
      this.#isRunning = this.#queue.length > 0;
      progressed();
    }
  }

  #audienceOf({ name, asJson }: Delivery): Audience {
    if (name === 'timerDue' || this.#worker.kinds.get(this.#step.kind)?.description.asks.includes(name) !== true) return 'nobody';
    return asJson ? 'client' : 'entity';
  }

  async #handle({ name, payload, asJson }: Delivery, turn: OpenTurn, turnMs: number): Promise<Outcome> {
    const kind = this.#worker.kinds.get(this.#step.kind);
    const isAsk = kind?.description.asks.includes(name) === true;
    if (kind === undefined || !(isAsk || kind.description.tells.includes(name)))
      throw new Error(`this version of the deployment has no message '${name}' for the kind ${this.#step.kind}`);
    this.#ref ??= this.#spawn(kind);
    const outcome = await this.#ref.turn({ name, payload: decodeValue(payload) }, { timeoutMs: turnMs + 1_000 }).then(
      (reply): Outcome => ({
        type: 'reply',
        value: isAsk && name !== 'timerDue' ? encodeValue(reply, asJson) : '',
        ...(turn.parts.count > 0 && { parts: turn.parts.count }),
      }),
      (error: unknown): Outcome => {
        if (error instanceof ActorCrashed) throw error.cause;
        // Nobody could be told of the refusal of a tell or a timer.
        if (!Refusal.is(error) || error instanceof ActorClosed || !isAsk || name === 'timerDue') throw error;
        return { type: 'refusal', code: truncateError(error.code), message: truncateError(error.message) };
      },
    );
    await turn.answered();
    return outcome;
  }

  #end({ name }: Delivery, { state, tells, timers, bytes, parts, isDeleted }: OpenTurn, outcome: Outcome): void {
    this.#turn = null;
    if (outcome.type === 'crash' || isDeleted || this.#stopsAfterTurn) this.#stop();
    this.#unreportedLength += JSON.stringify(outcome).length + parts.bytes;
    if (outcome.type === 'crash') {
      this.#worker.as(this.name, () => this.#worker.log(`crashed while it handled '${name}': ${outcome.stack || outcome.message}`));
      return void this.#endedTurns.push({ outcome, tells: [], timers: [], ...parts.end() });
    }
    this.#endedTurns.push({ outcome, tells, timers: [...timers.values()], ...parts.end() });
    this.#unreportedLength += bytes + EFFECT_OVERHEAD_BYTES * (tells.length + timers.size);
    this.#unreportedTells += tells.length;
    if (isDeleted) {
      this.saved = null;
      this.#hasSaved = false;
      this.#isDeleted = true;
    }
    if (state === undefined || (this.saved !== null && Buffer.compare(state, this.saved) === 0)) return;
    this.saved = state;
    this.#hasSaved = true;
  }

  #spawn(kind: LoadedKind): Ref<typeof Hosted> {
    const { system, kinds, running, as } = this.#worker;
    const scope: EntityScope = {
      kinds,
      kind,
      id: this.#step.id,
      saved: this.saved,
      turn: () => {
        if (this.#ref === ref && this.#turn !== null) return this.#turn;
        throw new Error(`${this.name} is not handling a message: a deployed entity saves, sends and sets timers only during a turn`);
      },
      stop: () => {
        if (this.#ref !== ref) return;
        if (this.#turn === null) this.#stop();
        else this.#stopsAfterTurn = true;
      },
    };
    const actor = defineActor({
      protocol: Hosted,
      ...(kind.actor.supervise && { supervise: kind.actor.supervise }),
      start: async (context) => {
        const started = await as(this.name, () =>
          kind.actor.start(contextOf(context as unknown as Context<never>, scope), entityOf(scope)),
        );
        const handlers = started as Readonly<Record<string, (payload: unknown) => unknown>>;
        const missing = kind.actor.protocol.kinds.find((name) => typeof handlers?.[name] !== 'function');
        if (missing !== undefined) throw new MissingHandler(`start returned no handler for '${missing}'`);
        return { turn: ({ name, payload }) => as(this.name, () => withParts(handlers[name]?.(payload), () => scope.turn().parts)) };
      },
    });
    const ref: Ref<typeof Hosted> = system.spawn({ actor, restart: 'temporary' });
    running.set(ref.path, this);
    return ref;
  }

  #stop(): void {
    const ref = this.#ref;
    this.#ref = null;
    this.#stopsAfterTurn = false;
    if (ref === null) return;
    this.#worker.running.delete(ref.path);
    void this.#worker.system.stop(ref);
  }
}
