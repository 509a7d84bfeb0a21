import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import type { GenerationFailure } from '#contract/inference/generation.ts';

type Report = Extract<FromAgent, { type: 'tokens' | 'values' | 'generationEnded' }>;
type Command = Extract<ToAgent, { type: 'generate' | 'compute' }>;

/**
 * What those that run there hear, by what they understand: `back` they may stay, `makeWay` they go on where they disturb nobody, `leave`
 * they go on wherever there is room. Each goes on where it is until it has found another place.
 *
 * `unheard`: the line to their device is cut. Each waits for it as long as it would take to be where it is on another device, and leaves then. Nobody
 * knows how long the line stays cut, and so nobody waits for more than twice what was needed (Karlin, Manasse, Rudolph, Sleator: Competitive
 * snoopy caching, 1988).
 */
export type Stay = 'back' | 'makeWay' | 'leave' | 'unheard';

/** An agent's first try to connect again begins within 30 ms. */
const LEAST_PATIENCE_MS = 60;
/** A line that was cut for so long mostly stays cut. */
const MOST_PATIENCE_MS = 1_000;

/** So long an agent keeps an answer that is whole. */
const KEPT_MS = 300_000;

interface Open {
  readonly owner: GenerationRef;
  /** An actor that lives as long as its coordinator. */
  readonly home: ModelPoolRef | undefined;
  readonly model: string;
  /** Its agent keeps a log of it, for the coordinator after the one that asked for it. */
  readonly isLogged: boolean;
  readonly unwatch: () => void;
  readonly began: number;
  /** What its device took to read all there was, milliseconds; null: it reads yet. */
  readMs: number | null;
  /** The number of reports relayed to the owner. */
  reports: number;
}

export interface OpenGenerationsEvents {
  /** One of a model begins, or ends. */
  readonly onUse: (model: string, by: 1 | -1) => void;
  /** Has `orphaned` called when that actor has ended. @returns how not to hear of it any more */
  readonly watch: (ref: GenerationRef | ModelPoolRef, generation: string) => () => void;
  readonly after: (ms: number, run: () => void) => unknown;
  /** Monotonic, ms. */
  readonly now: () => number;
}

/** The generations and tasks of one device: whose they are, and how their news get there. */
export class OpenGenerations {
  readonly #open = new Map<string, Open>();
  /** Whole answers that their agent keeps: their clients may not have had all of them when their coordinator dies. */
  readonly #kept = new Set<string>();
  readonly #events: OpenGenerationsEvents;
  #stay: Stay = 'back';
  /** How often that has changed. */
  #turns = 0;

  constructor(events: OpenGenerationsEvents) {
    this.#events = events;
  }

  get size(): number {
    return this.#open.size;
  }

  /** @param command says whether it went on its way */
  begin(owner: GenerationRef, message: Command, command: (message: Command) => boolean, home?: ModelPoolRef): void {
    const { generation, model } = message;
    this.#enter(generation, { owner, home, model, isLogged: message.type === 'generate' && message.note !== undefined });
    if (command(message)) return this.#greet(generation);
    this.close(generation);
    refuse(generation, owner, 'DEVICE_LOST', 'the device is not reachable');
  }

  /** It runs already. */
  add(generation: string, owner: GenerationRef, model: string): void {
    this.#enter(generation, { owner, home: undefined, model, isLogged: true });
    this.#greet(generation);
  }

  close(generation: string): void {
    const known = this.#open.get(generation);
    if (known === undefined) return;
    this.#open.delete(generation);
    known.unwatch();
    this.#events.onUse(known.model, -1);
  }

  /**
   * Its owner died, for example with its coordinator; otherwise the owner would have cancelled it. This coordinator resumes what it can.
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
    if (open === undefined) return;
    const sequence = open.reports++;
    if (message.type === 'tokens') {
      open.readMs ??= this.#events.now() - open.began;
      open.owner.tokens({ ...message, sequence });
    } else if (message.type === 'values') open.owner.values({ ...message, sequence });
    else {
      open.owner.ended({ ...message, sequence });
      if (message.outcome === 'stop' || message.outcome === 'length') this.#keep(generation);
      this.close(generation);
    }
  }

  /** Of those that are here and of those that come. */
  turn(stay: Stay): void {
    if (stay === this.#stay) return;
    this.#stay = stay;
    this.#turns += 1;
    for (const generation of this.#open.keys()) this.#tell(generation);
  }

  lost(): void {
    for (const [generation, { owner }] of this.#open) refuse(generation, owner, 'DEVICE_LOST', 'the device was lost');
  }

  #enter(generation: string, open: Omit<Open, 'unwatch' | 'began' | 'readMs' | 'reports'>): void {
    const unwatch = this.#events.watch(open.owner, generation);
    this.#open.set(generation, { ...open, unwatch, began: this.#events.now(), readMs: null, reports: 0 });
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

  /** Nothing else may have been ready, or this device looked best as it has nothing to do: all that comes would stay here. */
  #greet(generation: string): void {
    if (this.#stay !== 'back') this.#tell(generation);
  }

  #tell(generation: string): void {
    const open = this.#open.get(generation);
    if (open === undefined) return;
    if (this.#stay !== 'unheard') return void open.owner[this.#stay](generation);
    const turn = this.#turns;
    const lostMs = open.readMs ?? this.#events.now() - open.began;
    this.#events.after(Math.min(Math.max(lostMs, LEAST_PATIENCE_MS), MOST_PATIENCE_MS), () => {
      if (turn === this.#turns && this.#open.has(generation)) open.owner.leave(generation);
    });
  }
}

export function refuse(generation: string, owner: GenerationRef, code: GenerationFailure, reason: string): void {
  owner.ended({ generation, outcome: 'failed', promptTokens: 0, completionTokens: 0, code, reason, retryable: true });
}

/** Its agent does not know all that the request asks for. It may know the same in older words. */
export function refuseAsTooOld(generation: string, owner: GenerationRef): void {
  const reason = 'the agent of the device is too old for this request';
  owner.ended({
    generation, outcome: 'failed', promptTokens: 0, completionTokens: 0, code: 'UNSUPPORTED', reason, retryable: true, tooOld: true,
  }); // prettier-ignore
}
