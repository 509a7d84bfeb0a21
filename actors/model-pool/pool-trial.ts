import type { Services } from '#actors/services.ts';
import { hasPassed, type ModelTrial, type TrialResult } from '#contract/inference/model-trial.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';

import type { PoolParts } from './pool-parts.ts';
import type { ReplicaEntry } from './replica-entry.ts';

const LOADED: TrialResult = { check: 'load', works: true };

/** Runs a trial (test requests) after each load of an unsplit replica, until the model has answered and, if it can, read an image. */
export class PoolTrial {
  readonly #parts: PoolParts;
  readonly #services: Services<'updateStoredModel'>;
  readonly #onTried: (trial: ModelTrial) => void;
  #last: ModelTrial | undefined;
  /** The admin's template in the last trial of this pool. */
  #template: string | undefined;
  /** The replica that was asked last, and its results while more are to follow. */
  #asked: { readonly entry: ReplicaEntry; partial: ModelTrial | undefined } | undefined;

  constructor(parts: PoolParts, services: Services<'updateStoredModel'>, onTried: (trial: ModelTrial) => void) {
    this.#parts = parts;
    this.#services = services;
    this.#onTried = onTried;
  }

  get report(): ModelTrial | undefined {
    const { entry, partial } = this.#asked ?? {};
    const isRunning = partial !== undefined && entry?.state === 'ready' && this.#parts.replicas.wholeAt(entry.device) === entry;
    return isRunning ? { ...partial, isRunning } : (this.#last ?? this.#parts.hosts.stored?.trial);
  }

  /** Call this before the replica gets the state that its device has reported. */
  onState(entry: ReplicaEntry, state: string, reason = 'unknown'): void {
    const { hosts } = this.#parts;
    const { report } = this;
    const hasImages = hosts.acceptsImages(entry.device);
    // Of an agent's own files, only vision models are tried, because the list of models states whether they read images.
    if (hosts.stored === null && (!hasImages || hosts.model.size === UPSTREAM_SIZE)) return;
    if (state === 'failed') {
      // A refusal for lack of memory precedes the start, and says nothing about the model.
      if (entry.state === 'loading' && entry.isStarted === true && hasPassed(report, 'load') !== true)
        this.#record(entry, [{ check: 'load', works: false, detail: reason }]);
      else if (report?.isRunning && this.#asked?.entry === entry && hasPassed(report, 'answer') === undefined)
        this.#record(entry, [LOADED, { check: 'answer', works: false, detail: reason }]);
    }
    if (state !== 'ready' || entry.state === 'ready' || report?.isRunning) return;
    if (hasPassed(report, 'answer') === true && (!hasImages || hasPassed(report, 'images') === true) && !this.#isOutdated) return;
    this.#ask(entry);
  }

  /** Another chat template needs another trial. */
  configured(): void {
    const entry = this.#parts.replicas.assignable.find(({ split }) => split === undefined);
    if (this.#isOutdated && this.report !== undefined && entry !== undefined) this.#ask(entry);
  }

  onResults(device: string, results: readonly TrialResult[], isComplete: boolean): void {
    if (this.#asked?.entry.device !== device) return;
    const { entry } = this.#asked;
    this.#asked.partial = isComplete ? undefined : this.#trialOf(entry, [LOADED, ...results]);
    if (isComplete) this.#record(entry, [LOADED, ...results]);
  }

  get #isOutdated(): boolean {
    return this.#template !== this.#parts.hosts.settings.template;
  }

  #ask(entry: ReplicaEntry): void {
    const { model, settings } = this.#parts.hosts;
    const { template } = settings;
    this.#template = template;
    this.#asked = { entry, partial: this.#trialOf(entry, [LOADED]) };
    entry.ref.tryModel({ model: model.name, ...(template !== undefined && { template }) });
  }

  #trialOf({ device }: ReplicaEntry, results: readonly TrialResult[]): ModelTrial {
    return { device: this.#parts.hosts.serving.get(device)?.name ?? device, results };
  }

  #record(entry: ReplicaEntry, results: readonly TrialResult[]): void {
    const { context, hosts } = this.#parts;
    const { store, log } = this.#services;
    const trial = this.#trialOf(entry, results);
    this.#last = trial;
    this.#onTried(trial);
    if (hosts.stored === null) return;
    context.pipe(store.updateStoredModel(hosts.stored, { trial }), (result) => {
      if (!result.ok) log.warn({ model: hosts.model.name, error: result.error }, 'trial not recorded');
    });
  }
}
