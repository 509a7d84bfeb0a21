import { MAX_WARM_ENTITIES, STATE_PREVIEW_LENGTH } from '#contract/deployments/limits.ts';
import type { Batch, Report, Step } from '#contract/deployments/turns.ts';
import type { Host } from '#runtime/actor/host.ts';
import { createSystem } from '#runtime/actor/system.ts';

import { entityContext } from './entity-context.ts';
import { kindsOf } from './entity-kinds.ts';
import { fromClone } from './exact-values.ts';
import { HostedEntity, type Worker } from './hosted-entity.ts';
import { previewOf } from './preview.ts';
import { VersionTrial } from './version-trial.ts';

/** Each batch of turns arrives as a shard. After this time in a batch, the worker begins no further turn. */
const BEGIN_MS = 100;
/** A batch is reported after this time even if a slow turn is still running. That turn continues during later batches. */
const HOLD_MS = 200;
/** A batch that has something to report is reported earlier, once no turn has made progress for this time. */
const QUIET_MS = 5;
const REPORT_BYTES = 4 * 1024 * 1024;
const WARM_BYTES = 64 * 1024 * 1024;
const IDLE_MS = 60_000;

interface RunnerOptions extends Pick<Worker, 'as' | 'log'> {
  /** Whether the user's code waits for something outside the host, such as a socket. */
  readonly hasPendingWork?: () => boolean;
}

type StepTarget = HostedEntity | 'unknown' | 'skipped';

/** Runs the turns of a deployment's entities in one worker, a batch at a time, and keeps the entities between batches. */
export class TurnRunner {
  readonly trial: VersionTrial;
  readonly #worker: Worker;
  readonly #id: string;
  /** The least recently used first. */
  readonly #entities = new Map<string, HostedEntity>();
  #tags = 0;
  /** From the worker's monotonic clock to the coordinator's wall clock. The batch that arrived fastest gives the best estimate. */
  #clockOffset: number | undefined;
  #onProgress = (): void => {};

  /** @throws if the module has no valid kinds */
  constructor(module: Readonly<Record<string, unknown>>, given: Host, { as, log, hasPendingWork = () => false }: RunnerOptions) {
    // The worker's own timers are no pending work of the entity that has caused them.
    const after: Host['scheduler']['after'] = (ms, run) => entityContext.exit(() => given.scheduler.after(ms, run));
    const host = { ...given, scheduler: { ...given.scheduler, after } };
    const running = new Map<string, HostedEntity>();
    const system = createSystem({ name: 'entities', host, onCrash: ({ path, error }) => running.get(path)?.crashed(error) });
    const wall = (): number => host.clock.wall();
    const clock = { wall, now: () => (this.#clockOffset === undefined ? wall() : host.clock.now() + this.#clockOffset) };
    const handlers = { open: 0 };
    this.#worker = {
      host,
      clock,
      system,
      kinds: kindsOf(module),
      running,
      handlers,
      hasPendingWork: () => system.timers() > handlers.open || hasPendingWork(),
      makesRequests: new Map(),
      firstAskers: new Map(),
      as,
      log,
      progressed: () => this.#onProgress(),
    };
    this.trial = new VersionTrial(this.#worker);
    this.#id = [host.random(), host.random()].map((n) => n.toString(36).slice(2)).join('');
  }

  async run({ steps, trial, now, turnMs, runsToEnd }: Batch): Promise<Report> {
    const { host, kinds } = this.#worker;
    if (now !== undefined) this.#clockOffset = Math.max(this.#clockOffset ?? -Infinity, now - host.clock.now());
    if (steps.length === 0) {
      const tried = trial && { trial: await this.trial.run(trial, turnMs) };
      return { worker: this.#id, kinds: Array.from(kinds.values(), ({ description }) => description), ...tried, steps: [] };
    }
    const startedAt = host.clock.now();
    const targets: StepTarget[] = [];
    let hasBegunTurn = false;
    for (const step of steps) {
      // Lets the earlier turns run, so that their time counts.
      if (targets.length > 0) await new Promise<void>((resolve) => host.scheduler.yieldThen(resolve));
      const isLate = hasBegunTurn && step.messages.length > 0 && host.clock.now() - startedAt > BEGIN_MS;
      const entity = isLate ? 'skipped' : this.#entityOf(step);
      if (typeof entity === 'object') entity.continue(step, turnMs, startedAt + BEGIN_MS);
      hasBegunTurn ||= step.messages.length > 0;
      targets.push(entity);
    }
    if (steps.some(({ held }) => held)) {
      // The answers of this batch may lead to further asks.
      await new Promise<void>((resolve) => host.scheduler.yieldThen(resolve));
      this.#withdrawIfDeadlocked();
    }
    await this.#untilReportIsDue(
      targets.filter((entity) => typeof entity === 'object'),
      runsToEnd ? Infinity : startedAt + HOLD_MS,
    );
    const report = this.#reportOf(targets);
    this.#evict();
    return report;
  }

  /** Ends its turns and stops its entities, as the end of its process would. */
  close(): void {
    for (const entity of this.#entities.values()) entity.close();
  }

  /** Entities share the module's locks and connections, so any timer, request or turn in the worker may yet lead to a repeated ask. */
  #withdrawIfDeadlocked(): void {
    const turns = [...this.#entities.values()].flatMap(({ turn }) => turn ?? []);
    if (turns.every(({ isHeld }) => isHeld) && !this.#worker.hasPendingWork()) for (const turn of turns) turn.withdrawHeld();
  }

  #entityOf(step: Step): HostedEntity | 'unknown' {
    const { kind, id, state, tag } = step;
    const name = `${kind}\0${id}`;
    let entity = this.#entities.get(name);
    if (state === undefined && (entity === undefined || entity.tag !== tag)) return 'unknown';
    if (state !== undefined || entity === undefined) {
      entity?.close();
      entity = new HostedEntity(this.#worker, step, typeof state === 'string' ? Buffer.from(state, 'base64') : null);
    }
    // The tag changes with each batch, so that a repeated batch does not run on the state that its first run has left.
    entity.tag = `${this.#id}.${(this.#tags += 1).toString(36)}`;
    entity.usedAt = this.#worker.host.clock.now();
    this.#entities.delete(name);
    this.#entities.set(name, entity);
    return entity;
  }

  #untilReportIsDue(entities: readonly HostedEntity[], deadline: number): Promise<void> {
    const { clock, scheduler } = this.#worker.host;
    const hasAnythingToReport = (): boolean => entities.some(({ isSettled, reportLength }) => isSettled || reportLength > 0);
    return new Promise((resolve) => {
      let timer: { cancel(): void } | undefined;
      const finish = (): void => {
        timer?.cancel();
        this.#onProgress = () => {};
        // A handler may be in the middle of making several requests.
        scheduler.yieldThen(resolve);
      };
      this.#onProgress = () => {
        if (entities.every(({ isSettled }) => isSettled)) return finish();
        timer?.cancel();
        if (deadline < Infinity)
          timer = scheduler.after(Math.max(0, Math.min(hasAnythingToReport() ? QUIET_MS : Infinity, deadline - clock.now())), finish);
      };
      this.#onProgress();
    });
  }

  #reportOf(targets: readonly StepTarget[]): Report {
    let bytes = 0;
    const steps = targets.map((entity) => {
      if (typeof entity === 'string') return entity;
      const { state, ...progress } = entity.report(bytes > REPORT_BYTES);
      const preview = state !== undefined && entity.saved !== null && { preview: previewOf(fromClone(entity.saved), STATE_PREVIEW_LENGTH) };
      const step = { tag: entity.tag, ...progress, ...preview };
      bytes += Buffer.byteLength(JSON.stringify(step)) + (state?.length ?? 0);
      return state === undefined ? step : { ...step, state };
    });
    return { worker: this.#id, steps };
  }

  #evict(): void {
    const now = this.#worker.host.clock.now();
    let bytes = 0;
    for (const { saved } of this.#entities.values()) bytes += saved?.length ?? 0;
    for (const [name, entity] of this.#entities) {
      const isIdle = now - entity.usedAt >= IDLE_MS;
      if (!isIdle && this.#entities.size <= MAX_WARM_ENTITIES && bytes <= WARM_BYTES) return;
      // The coordinator asks for an open turn every second, unless it has given it up.
      if (!isIdle && (entity.isRunning || entity.reportLength > 0)) continue;
      bytes -= entity.saved?.length ?? 0;
      entity.close();
      this.#entities.delete(name);
    }
  }
}
