import type { Delivery, Outcome, Progress, Step, Turn } from '#contract/deployments/turns.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { ActorClosed, ActorCrashed, Refusal } from '#runtime/actor/errors.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { firstIssue } from '#runtime/actor/payload-schema.ts';
import { ask, protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { System } from '#runtime/actor/system.ts';

import { contextOf, entityOf, type EntityScope } from './entity-api.ts';
import { entityContext } from './entity-context.ts';
import type { LoadedKind } from './entity-kinds.ts';
import { crashOf, isFailedAsk, refusalOf, thrownOf, truncated } from './failures.ts';
import { withParts } from './handler-parts.ts';
import { decodeValue } from './message-values.ts';
import { OpenTurn, type TurnHost } from './open-turn.ts';
import { SavedState } from './saved-state.ts';
import { recordOfOutput, UNCHANGED, withRecordedOutput } from './schema-output.ts';
import { type Audience, encodeFor } from './turn-parts.ts';

/** Every message is an ask here, so that the end of a tell's handler is known too. */
const Hosted = protocol('entity', { turn: ask<{ readonly name: string; readonly payload: unknown }, unknown>() });

/** An entity begins no further turn in a shard once it has this much to report. */
const REPORTED_LENGTH = 1024 * 1024;
const MAX_REPORTED_TELLS = 2_000;
/** The allowance in a report for one tell or timer, besides its payload. */
const EFFECT_OVERHEAD_BYTES = 700;

export interface Worker extends TurnHost {
  /** The clock that the entities see. */
  readonly clock: Clock;
  readonly system: System;
  readonly kinds: ReadonlyMap<string, LoadedKind>;
  /** The entities whose actors are running, by actor path. */
  readonly running: Map<string, HostedEntity>;
  /** The handlers that have not answered yet, for each of which the system has a timer. */
  readonly handlers: { open: number };
  /** Runs the user's code, so that what it prints is attributed to the entity. */
  readonly as: <T>(entity: string, run: () => T) => T;
  readonly log: (text: string) => void;
  /** By kind and message: whether any of its turns in this worker had asks or steps. */
  readonly makesRequests: Map<string, boolean>;
}

/** This error does not depend on the entity's id or state. */
export class MissingHandler extends TypeError {}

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
  #state: SavedState | null = null;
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

  get turn(): OpenTurn | null {
    return this.#turn;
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
  continue({ messages, answers, history, held }: Step, turnMs: number, until: number): void {
    this.#turn?.hold(held);
    if (messages.length === 0) return this.#turn?.answer(answers, history);
    this.#queue = [...messages];
    this.#isRunning = true;
    void this.#handleAll(answers, history, turnMs, until);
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
      open: { ...turn.takeRequests(), waits: turn.waits && !turn.parts.isFull, ...turn.parts.take() },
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
  tryStart(kind: LoadedKind, turn: OpenTurn, timeoutMs: number): Promise<{ readonly error: unknown } | null> {
    this.#turn = turn;
    const ref = (this.#ref = this.#spawn(kind));
    // No handler has the empty name, so this ask only waits for the start.
    return new Promise((resolve) => {
      turn.fail = (error) => resolve({ error });
      const stop = (): Promise<void> => this.#worker.system.stop(ref).then(() => resolve(null));
      ref.turn({ name: '', payload: undefined }, { timeoutMs }).then(stop, stop);
    });
  }

  /** The entity's actor has crashed. Between turns nothing is lost, because the next message starts it from what it has saved. */
  crashed(error: unknown): void {
    if (this.#turn === null) this.#logCrash('between turns', crashOf(error));
    this.#turn?.fail(error);
    this.#stop();
  }

  close(): void {
    this.#queue = [];
    this.#turn?.fail(new Error('its turn was given up'));
    this.#stop();
  }

  async #handleAll(answers: Step['answers'], history: Step['history'], turnMs: number, until: number): Promise<void> {
    const { host, progressed } = this.#worker;
    for (let message = this.#queue.shift(), given = answers; message !== undefined; message = this.#queue.shift(), given = []) {
      const audience = this.#audienceOf(message);
      const turn = new OpenTurn(this.#worker, audience, message, this.saved);
      turn.answer(given, history);
      this.#turn = turn;
      const outcome = await this.#outcomeOf(message, turn, audience, turnMs);
      this.#end(message, turn, outcome);
      const isFull = this.#unreportedLength > REPORTED_LENGTH || this.#unreportedTells > MAX_REPORTED_TELLS;
      if (outcome.type === 'crash' || turn.isDeleted || isFull || host.clock.now() > until) this.#queue = [];
      this.#isRunning = this.#queue.length > 0;
      progressed();
    }
  }

  async #outcomeOf(message: Delivery, turn: OpenTurn, audience: Audience, turnMs: number): Promise<Outcome> {
    let onLimit = (): void => {};
    const isOver = new Promise<void>((resolve) => void (onLimit = resolve));
    const limit = this.#worker.host.scheduler.after(turnMs, () => {
      const cause = turn.obstacle;
      turn.fail(new Error(`the turn exceeded its time limit of ${turnMs / 1_000} s`, cause && { cause }));
      onLimit();
    });
    const ended = await new Promise<Outcome | { readonly error: unknown }>((resolve) => {
      turn.fail = (error) => resolve({ error });
      this.#handle(message, turn, audience, turnMs).then(resolve, turn.fail);
    });
    if ('error' in ended) {
      this.#stop();
      await Promise.race([isOver, turn.finishSteps(ended.error)]);
    }
    limit.cancel();
    return 'error' in ended ? { ...crashOf(ended.error), ...(audience === 'entity' && thrownOf(ended.error)) } : ended;
  }

  #audienceOf({ name, asJson, isExact }: Delivery): Audience {
    if (name === 'timerDue' || this.#worker.kinds.get(this.#step.kind)?.description.asks.includes(name) !== true) return 'nobody';
    return asJson ? (isExact ? 'sdk' : 'json') : 'entity';
  }

  async #handle(delivery: Delivery, turn: OpenTurn, audience: Audience, turnMs: number): Promise<Outcome> {
    const { name, payload: text } = delivery;
    const kind = this.#worker.kinds.get(this.#step.kind);
    if (kind?.actor.protocol.kinds.includes(name) !== true)
      throw new Error(`this version of the deployment has no message '${name}' for the kind ${this.#step.kind}`);
    const schema = kind.actor.protocol.messages[name]?.schema;
    let value: unknown;
    try {
      value = decodeValue(text);
    } catch {
      return { type: 'invalid', message: 'is damaged', path: 'payload' };
    }
    const checked = schema === undefined ? { value } : await schema['~standard'].validate(value);
    if (checked.issues !== undefined) {
      const { message, path } = firstIssue(checked.issues);
      return { type: 'invalid', message: truncated(message), path: truncated(path) };
    }
    const payload = schema === undefined ? value : await this.#outputOf(delivery, turn, checked.value);
    if (this.#turn !== turn) throw new Error('the turn has ended while its payload was checked');
    turn.isStarting = this.#ref === null;
    this.#ref ??= this.#spawn(kind);
    const { handlers } = this.#worker;
    handlers.open += 1;
    const outcome = await this.#ref.turn({ name, payload }, { timeoutMs: turnMs + 1_000 }).then(
      (reply): Outcome => {
        handlers.open -= 1;
        const encoded = audience === 'nobody' ? '' : encodeFor(audience, reply, 'reply');
        return { type: 'reply', value: encoded, ...(turn.parts.count > 0 && { parts: turn.parts.count }) };
      },
      (error: unknown): Outcome => {
        handlers.open -= 1;
        if (error instanceof ActorCrashed) throw error.cause;
        // Nobody could be told of the refusal of a tell or a timer.
        if (!Refusal.is(error) || error instanceof ActorClosed || isFailedAsk(error) || audience === 'nobody') throw error;
        const isTransient = audience === 'entity' && (!turn.hasEffects || Number.isFinite(error.retryAfterMs));
        return { ...refusalOf(error, audience), ...(isTransient && { isTransient }) };
      },
    );
    const isRead = outcome.type === 'reply' && audience === 'entity' && (await turn.isRead());
    await turn.answered();
    return isRead ? { ...outcome, isRead } : outcome;
  }

  /** The output of the message's schema, as the first try has got it. */
  async #outputOf({ name, payload, isRetry }: Delivery, turn: OpenTurn, computed: unknown): Promise<unknown> {
    const record = recordOfOutput(payload, computed);
    // A lookup costs a round trip, and only a turn with asks or steps has a record.
    const mayDiffer = (record !== UNCHANGED || isRetry) && this.#worker.makesRequests.get(`${this.#step.kind}\0${name}`) !== false;
    const stored = mayDiffer ? await turn.storedOutput() : undefined;
    const output = stored === undefined ? computed : withRecordedOutput(payload, computed, stored);
    turn.output = stored === undefined ? record : recordOfOutput(payload, output);
    return output;
  }

  #end({ name }: Delivery, turn: OpenTurn, outcome: Outcome): void {
    const { state, tells, timers, bytes, parts, isDeleted } = turn;
    const { makesRequests } = this.#worker;
    const message = `${this.#step.kind}\0${name}`;
    if (turn.hasRequests || outcome.type === 'reply') makesRequests.set(message, turn.hasRequests || makesRequests.get(message) === true);
    this.#turn = null;
    turn.end();
    this.#state?.endTurn();
    if (outcome.type === 'crash' || isDeleted || this.#stopsAfterTurn) this.#stop();
    this.#unreportedLength += JSON.stringify(outcome).length + parts.bytes;
    if (outcome.type === 'crash') {
      this.#logCrash(`while it handled '${name}'`, outcome);
      return void this.#endedTurns.push({ ...turn.afterCrash(outcome), tells: [], timers: [], ...parts.end() });
    }
    const { reused, withdrawn } = turn.takeRequests();
    this.#endedTurns.push({
      outcome,
      ...(reused && { reused }),
      ...(withdrawn && { withdrawn }),
      tells,
      timers: [...timers.values()],
      ...parts.end(),
    });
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

  #logCrash(when: string, { stack, message }: ReturnType<typeof crashOf>): void {
    this.#worker.as(this.name, () => this.#worker.log(`crashed ${when}: ${stack || message}`));
  }

  #spawn(kind: LoadedKind): Ref<typeof Hosted> {
    const { system, kinds, clock, running, as } = this.#worker;
    const own = { crash: (error: unknown) => (this.#ref === ref ? this.crashed(error) : this.#logCrash('after its end', crashOf(error))) };
    const within: EntityScope['within'] = (run, handler) =>
      as(this.name, () => entityContext.run(handler ? { ...own, handler } : own, run));
    this.#state = new SavedState(this.saved);
    const scope: EntityScope = {
      kinds,
      kind,
      id: this.#step.id,
      state: this.#state,
      clock,
      within,
      turn: () => {
        if (this.#ref === ref && this.#turn !== null) return this.#turn;
        throw new Error(`${this.name} is not handling a message: a deployed entity saves, sends and sets timers only during a turn`);
      },
      rejected: () => void (this.#turn && (this.#turn.mayHaveRejected = true)),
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
        const given = contextOf(context, scope);
        const started = await within(() => kind.actor.start(given, entityOf(scope, given)));
        if (this.#ref === ref && this.#turn !== null) this.#turn.isStarting = false;
        const handlers = started as Readonly<Record<string, (payload: unknown) => unknown>>;
        const missing = kind.actor.protocol.kinds.find((name) => typeof handlers?.[name] !== 'function');
        if (missing !== undefined) throw new MissingHandler(`start returned no handler for '${missing}'`);
        return {
          turn: ({ name, payload }) =>
            within(() => withParts(handlers[name]?.(payload), () => scope.turn().parts), this.#turn?.beginHandler()),
        };
      },
    });
    const ref: Ref<typeof Hosted> = system.spawn({ actor, restart: 'temporary' });
    running.set(ref.path, this);
    return ref;
  }

  #stop(): void {
    const ref = this.#ref;
    this.#ref = null;
    this.#state = null;
    this.#stopsAfterTurn = false;
    if (ref === null) return;
    this.#worker.running.delete(ref.path);
    void this.#worker.system.stop(ref);
  }
}
