import { MAX_ERROR_LENGTH } from '#contract/deployments/limits.ts';
import type { Report, Trial } from '#contract/deployments/turns.ts';

import type { LoadedKind } from './entity-kinds.ts';
import { crashOf } from './failures.ts';
import { HostedEntity, MissingHandler, type Worker } from './hosted-entity.ts';
import { OpenTurn } from './open-turn.ts';

/** The trial starts no entity after this time, or after half a turn's time limit if that is less. Each gets half of the trial's time. */
const TRIAL_MS = 10_000;

/**
 * Starts a new version's entities without committing anything: each kind without a state, and then on the sampled states. No handler runs.
 * A start that waits for another entity or the network, or takes too long, proves nothing and passes.
 */
export class VersionTrial {
  readonly #worker: Worker;
  #giveUp = (): void => {};

  constructor(worker: Worker) {
    this.#worker = { ...worker, as: (name, run) => worker.as(`trial of ${name}`, run), progressed: () => {} };
  }

  /** Call this when the module uses the network or asks an entity, which hangs during a trial. It gives up on the current entity. */
  blocked(): true {
    // Yield first, because `start` may finish without awaiting the blocked call.
    this.#worker.host.scheduler.yieldThen(this.#giveUp);
    return true;
  }

  async run(trial: Trial, turnMs: number): Promise<NonNullable<Report['trial']>> {
    const failure = (await this.#failureOf(trial, Math.min(TRIAL_MS, turnMs / 2)))?.slice(0, MAX_ERROR_LENGTH);
    return failure === undefined ? {} : { failure };
  }

  async #failureOf({ states, messages }: Trial, limitMs: number): Promise<string | undefined> {
    const { kinds, host, log } = this.#worker;
    const gone = [...states, ...messages].find(({ kind }) => !kinds.has(kind));
    if (gone !== undefined) return `it has no kind ${gone.kind}, which has stored entities or messages`;
    const lacked = messages.find(({ kind, message }) => kinds.get(kind)?.actor.protocol.kinds.includes(message) !== true);
    if (lacked !== undefined) return `${lacked.kind} has no message '${lacked.message}', but such messages or timers are stored`;
    const until = host.clock.now() + limitMs;
    for (const { kind, id, state } of [...Array.from(kinds.keys(), (name) => ({ kind: name, id: 'trial', state: null })), ...states]) {
      const loaded = kinds.get(kind);
      if (loaded === undefined || host.clock.now() >= until) {
        log(`the trial had no time for ${kind}/${id} and those after it`);
        break;
      }
      const entity = new HostedEntity(this.#worker, { kind, id }, state === null ? null : Buffer.from(state, 'base64'));
      const crash = await this.#start(entity, loaded, limitMs / 2);
      if (crash?.error instanceof MissingHandler) return `${kind}: ${crash.error.message}`;
      // `start` may refuse the invented id.
      if (crash !== null && state !== null) return `${entity.name} does not start from its stored state: ${crashOf(crash.error).message}`;
    }
    return undefined;
  }

  async #start(entity: HostedEntity, kind: LoadedKind, limitMs: number): Promise<{ readonly error: unknown } | null> {
    const { host, log } = this.#worker;
    const turn = new OpenTurn(this.#worker, 'nobody', { turnId: 'trial' }, null);
    const hang = (): Promise<never> => new Promise(() => void this.blocked());
    Object.assign(turn, { ask: hang, once: hang });
    const givenUp = new Promise<'given up'>((resolve) => void (this.#giveUp = () => resolve('given up')));
    const limit = host.scheduler.after(limitMs, this.#giveUp);
    const result = await Promise.race([entity.tryStart(kind, turn, 2 * limitMs), givenUp]);
    limit.cancel();
    entity.close();
    if (result !== 'given up') return result;
    log(`the trial of ${entity.name} proves nothing: its start waits for another entity, a step or the network, or takes long`);
    return null;
  }
}
