import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import type { GenerationFailure } from '#contract/inference/generation-end.ts';
import type { WorkScope } from '#contract/pools/pool-rules.ts';

import { NOT_ALLOWED } from '../device-gate.ts';
import type { RouteStage } from './stage.protocol.ts';

type Report = Extract<FromAgent, { type: 'tokens' | 'values' | 'generationEnding' | 'generationEnded' }>;
type Command = Extract<ToAgent, { type: 'generate' | 'compute' }>;

/**
 * What the generations on a device are told. `back`: they may stay. `makeWay`: they move to a machine that is not in use. `leave`: they
 * move to any replica with free capacity. Each continues here until it has found another replica.
 *
 * `unheard`: the connection is lost. Each generation waits as long as another device would need to reach its position, and then leaves. The
 * length of the outage is unknown, and this rule costs at most twice the optimum (Karlin, Manasse, Rudolph, Sleator: Competitive snoopy
 * caching, 1988).
 */
export type MoveAdvice = 'back' | 'makeWay' | 'leave' | 'unheard';

/** The shortest wait in the state `unheard`. An agent's first reconnection starts within 30 ms. */
const MIN_WAIT_MS = 60;
/** The longest wait in the state `unheard`. A connection that has been lost for this long rarely returns soon. */
const MAX_WAIT_MS = 1_000;

/** An agent keeps a finished completion for this long. */
const KEPT_MS = 300_000;

/** A request that sees more routes (chains of the stages of a split model) break in a row may be the cause, and is ended. */
const MAX_BROKEN_ROUTES = 3;

/** The actor of a generation, and whose prompt it has. */
export interface GenerationOwner {
  readonly owner: GenerationRef;
  readonly scope: WorkScope;
}

interface OpenGeneration extends GenerationOwner {
  /** The model's pool on the client's coordinator. It is watched to detect the loss of that coordinator. */
  readonly home: ModelPoolRef | undefined;
  readonly model: string;
  /** The agent keeps the token log, so that another coordinator can resume the generation. */
  readonly isLogged: boolean;
  /** The owner has asked for `generationEnding`. One that resumed the generation has not. */
  readonly announcesEnd: boolean;
  readonly unwatch: () => void;
  readonly began: number;
  /** The time from the start to the first tokens, in ms. Null while the device is processing the prompt. */
  readMs: number | null;
  /** The number of reports relayed to the owner. */
  reports: number;
  /** On the head of a split model: the stages of each route that the generation has had. The first is empty if it is unknown. */
  readonly routes: (readonly RouteStage[])[] | undefined;
  /** The generation was started through another coordinator, or in an earlier session. */
  readonly isRevived: boolean;
  /** The number of new routes since its last output. */
  brokenRoutes: number;
}

export interface OpenGenerationsEvents {
  /** Whether the device may have this work now. */
  readonly allows: (scope: WorkScope) => boolean;
  /** A generation of a model starts (1) or ends (-1). */
  readonly onUse: (model: string, delta: 1 | -1) => void;
  /** Arranges a call of `orphaned` when that actor has ended. Returns a function that cancels the watch. */
  readonly watch: (ref: GenerationRef | ModelPoolRef, generation: string) => () => void;
  /** The current stages, if the device is the head of this model. */
  readonly routeOf: (model: string, isRevived: boolean) => readonly RouteStage[] | undefined;
  readonly after: (ms: number, run: () => void) => unknown;
  /** Monotonic, ms. */
  readonly now: () => number;
}

/** The generations and tasks of one device. It relays their reports to their GenerationActors. */
export class OpenGenerations {
  readonly #open = new Map<string, OpenGeneration>();
  /** Finished completions that the agent keeps: if their coordinator dies, their clients may not have received the end. */
  readonly #kept = new Set<string>();
  readonly #events: OpenGenerationsEvents;
  #advice: MoveAdvice = 'back';
  /** The number of changes of `#advice`. */
  #adviceChanges = 0;

  constructor(events: OpenGenerationsEvents) {
    this.#events = events;
  }

  get size(): number {
    return this.#open.size;
  }

  /** @param command sends the message, and returns false if the device is unreachable */
  begin({ owner, scope }: GenerationOwner, message: Command, command: (message: Command) => boolean, home?: ModelPoolRef): void {
    const { generation, model } = message;
    const { note, announceEnd = false } = message.type === 'generate' ? message : {};
    if (!this.#events.allows(scope)) return refuse(generation, owner, 'DEVICE_LOST', NOT_ALLOWED);
    this.#register(generation, { owner, scope, home, model, isLogged: note !== undefined, announcesEnd: announceEnd, isRevived: false });
    if (command(message)) return this.#notifyNew(generation);
    this.close(generation);
    refuse(generation, owner, 'DEVICE_LOST', 'the device is not reachable');
  }

  /** Registers a generation that is already running on the device. */
  add(generation: string, owned: GenerationOwner, model: string): void {
    this.#register(generation, { ...owned, home: undefined, model, isLogged: true, announcesEnd: false, isRevived: true });
    this.#notifyNew(generation);
  }

  close(generation: string): void {
    const known = this.#open.get(generation);
    if (known === undefined) return;
    this.#open.delete(generation);
    known.unwatch();
    this.#events.onUse(known.model, -1);
  }

  /**
   * Called when the generation's actor died without cancelling it, for example with its coordinator. This coordinator resumes what it can.
   */
  orphaned(generation: string, command: (message: ToAgent) => boolean): void {
    if (this.#kept.delete(generation)) return void command({ type: 'reattach', generation });
    const known = this.#open.get(generation);
    if (known === undefined) return;
    this.close(generation);
    command({ type: known.isLogged ? 'reattach' : 'cancelGeneration', generation });
  }

  report(message: Report): void {
    const { generation } = message;
    const open = this.#open.get(generation);
    if (open === undefined || (message.type === 'generationEnding' && !open.announcesEnd)) return;
    const sequence = open.reports++;
    if (message.type === 'tokens' && message.tokens.length > 0) open.brokenRoutes = 0;
    if (message.type === 'tokens') {
      open.readMs ??= this.#events.now() - open.began;
      open.owner.tokens({ ...message, sequence });
    } else if (message.type === 'values') open.owner.values({ ...message, sequence });
    else if (message.type === 'generationEnding') open.owner.ending({ ...message, sequence, ...(open.routes && { routes: open.routes }) });
    else {
      // A revived completion may have finished on a head that has been unloaded since.
      const routes = open.routes ?? (open.isRevived && message.receipt?.statement.stages !== undefined ? [[]] : undefined);
      open.owner.ended({ ...message, sequence, ...(routes && { routes }) });
      if (message.outcome === 'stop' || message.outcome === 'length') this.#keep(generation);
      this.close(generation);
    }
  }

  /** The head of a split model has a new route. */
  rerouted(model: string, stages: readonly RouteStage[], command: (message: ToAgent) => boolean): void {
    for (const [generation, open] of this.#open) {
      if (open.model !== model || open.routes === undefined) continue;
      open.routes.push(stages);
      if (++open.brokenRoutes <= MAX_BROKEN_ROUTES) continue;
      this.close(generation);
      command({ type: 'cancelGeneration', generation });
      refuse(generation, open.owner, 'HOST_LOST', `the stages of the model failed ${open.brokenRoutes} times in a row`);
    }
  }

  /** Ends the generations on the head of a split model, so that they resume on its replacement without waiting for their timeout. */
  headLost(model: string, command: (message: ToAgent) => boolean): void {
    for (const [generation, open] of this.#open) {
      if (open.model !== model || open.routes === undefined) continue;
      this.close(generation);
      command({ type: 'cancelGeneration', generation });
      refuse(generation, open.owner, 'DEVICE_LOST', 'the connection to the head of the model was lost');
    }
  }

  /** Ends the generations that the device may no longer have, so that they resume elsewhere. Returns whether there were any. */
  evict(command: (message: ToAgent) => boolean): boolean {
    const disallowed = [...this.#open].filter(([, { scope }]) => !this.#events.allows(scope));
    for (const [generation, { owner }] of disallowed) {
      this.close(generation);
      command({ type: 'cancelGeneration', generation });
      refuse(generation, owner, 'DEVICE_LOST', NOT_ALLOWED);
    }
    return disallowed.length > 0;
  }

  /** Sets what running and future generations are told. */
  setMoveAdvice(advice: MoveAdvice): void {
    if (advice === this.#advice) return;
    this.#advice = advice;
    this.#adviceChanges += 1;
    for (const generation of this.#open.keys()) this.#notify(generation);
  }

  lost(): void {
    for (const [generation, { owner }] of this.#open) refuse(generation, owner, 'DEVICE_LOST', 'the device was lost');
  }

  #register(generation: string, open: Omit<OpenGeneration, 'unwatch' | 'began' | 'readMs' | 'reports' | 'routes' | 'brokenRoutes'>): void {
    const route = this.#events.routeOf(open.model, open.isRevived);
    const unwatch = this.#events.watch(open.owner, generation);
    this.#open.set(generation, {
      ...open,
      unwatch,
      began: this.#events.now(),
      readMs: null,
      reports: 0,
      routes: route && [route],
      brokenRoutes: 0,
    });
    this.#events.onUse(open.model, 1);
  }

  #keep(generation: string): void {
    const { home, isLogged } = this.#open.get(generation) ?? {};
    if (home === undefined || isLogged !== true) return;
    this.#kept.add(generation);
    const unwatch = this.#events.watch(home, generation);
    this.#events.after(KEPT_MS, () => {
      unwatch();
      this.#kept.delete(generation);
    });
  }

  /** A new generation must learn of the device's state too: the pool may have chosen the device because it is idle, or the only one. */
  #notifyNew(generation: string): void {
    if (this.#advice !== 'back') this.#notify(generation);
  }

  #notify(generation: string): void {
    const open = this.#open.get(generation);
    if (open === undefined) return;
    if (this.#advice !== 'unheard') return void open.owner[this.#advice](generation);
    const changes = this.#adviceChanges;
    const redoMs = open.readMs ?? this.#events.now() - open.began;
    this.#events.after(Math.min(Math.max(redoMs, MIN_WAIT_MS), MAX_WAIT_MS), () => {
      if (changes === this.#adviceChanges && this.#open.has(generation)) open.owner.leave(generation);
    });
  }
}

function refuse(generation: string, owner: GenerationRef, code: GenerationFailure, reason: string): void {
  owner.ended({ generation, outcome: 'failed', promptTokens: 0, completionTokens: 0, code, reason, retryable: true });
}
