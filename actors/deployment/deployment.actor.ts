import { DEFAULT_LIMITS } from '#contract/deployments/limits.ts';
import { defineActor, type Handlers, type Reply, type Timer } from '#runtime/actor/actor.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';
import { currentVersion, deploymentOwner, type EntityName } from '#store/deployments.ts';

import { CallAdmission, kindOf, turnIdOf } from './admission.ts';
import { Changes } from './changes.ts';
import { requireKind, takeCalls } from './client-calls.ts';
import type { DeploymentArgs, DeploymentParts } from './deployment-parts.ts';
import { DeploymentProtocol, type WatchOrder, type WatchPage } from './deployment.protocol.ts';
import { Lanes } from './lanes.ts';
import { type ActiveEntity, Mailboxes, nameOf } from './mailboxes.ts';
import { RecordedSteps } from './recorded-steps.ts';
import { shownPayload } from './shown-payload.ts';
import { StatePolls } from './state-polls.ts';
import { discardRetried, fireTimers, loadMailboxes, resolveSetAside, retryPage } from './stored-messages.ts';
import { Streams } from './streams.ts';
import { Turns } from './turns.ts';
import { withVersion } from './versions.ts';

/** The time between rounds while something waits: for a backoff, a poll or another worker. */
const TICK_MS = 100;
const UPKEEP_MS = 60_000;
/** How long an idempotency key is remembered. */
const KEEP_KEY_MS = 24 * 3_600_000;
const KEYS_PRUNED_AT_ONCE = 5_000;
const MISSING_DEPLOYMENT = {
  tenant: '',
  versions: null,
  lastNumber: 0,
  turns: 0,
  seconds: 0,
  entities: 0,
  stateBytes: 0,
  limits: DEFAULT_LIMITS,
};

/**
 * One deployment (decision 0063). It works in rounds, and whatever arrives during a round shares the next one:
 *
 *   fire timers ▶ apply the workers' reports ▶ record steps ▶ admit calls ▶ commit ▶ answer callers ▶ send batches to the workers
 *
 * Any failure of the store is a crash, after which it reads the deployment again. Callers repeat their calls, and turns run again.
 */
export const deploymentActor = defineActor({
  protocol: DeploymentProtocol,
  mailbox: { capacity: 65_536 },
  async start(context, args: DeploymentArgs) {
    const { services, id, epoch } = args;
    const owner = { id, epoch, stamp: [context.random(), context.random()].map((n) => n.toString(36).slice(2)).join('') };
    const row = await services.retrying(() => services.store.claimDeployment(owner));
    const changes = new Changes(services.store, row ?? { ...MISSING_DEPLOYMENT, id, name: id }, owner);
    let isRoundQueued = false;
    const wake = (): void => void (isRoundQueued ||= context.self.work() === 'accepted');
    const parts: DeploymentParts = { context, args, changes, mailboxes: new Mailboxes(context.clock), streams: new Streams(context), wake };
    const deployment = new Deployment(parts);
    if (row === null) context.stop();
    else await deployment.begin();
    return deployment.handlers(() => void (isRoundQueued = false));
  },
});

class Deployment {
  readonly #parts: DeploymentParts;
  readonly #admission: CallAdmission;
  readonly #steps: RecordedSteps;
  readonly #polls: StatePolls;
  readonly #lanes: Lanes;
  /** The asks that were put off. They would otherwise end only at their deadlines if the actor stops. */
  readonly #deferredReplies = new Set<Reply<never>>();
  readonly #removals: (() => void)[] = [];
  #tick: { readonly at: number; readonly timer: Timer } | null = null;

  constructor(parts: DeploymentParts) {
    this.#parts = parts;
    this.#admission = new CallAdmission(parts);
    this.#steps = new RecordedSteps(parts, this.#admission);
    this.#polls = new StatePolls(parts);
    this.#lanes = new Lanes(parts, new Turns(parts, this.#admission, this.#steps));
    parts.context.onStop(() => {
      const moving = new GridError('UNREACHABLE', 'the deployment is restarting, or moving to another coordinator', { fix: 'try again' });
      for (const reply of this.#deferredReplies) reply.reject(moving);
    });
  }

  async begin(): Promise<void> {
    const { context, changes, wake } = this.#parts;
    if (changes.row.versions === null) return this.#purge();
    await loadMailboxes(this.#parts);
    context.every(UPKEEP_MS, () => this.#upkeep());
    wake();
  }

  handlers(onRound: () => void): Handlers<typeof DeploymentProtocol> {
    const { args, context, changes, mailboxes, streams, wake } = this.#parts;
    return {
      work: () => (onRound(), this.#round()),
      call: (order) => {
        this.#requireVersions();
        wake();
        return this.#answerLater((answer) => takeCalls(this.#parts, this.#admission, order, answer));
      },
      parts: (order) => {
        const kind = kindOf(currentVersion(changes.row)?.kinds ?? [], order.kind)?.name ?? order.kind;
        return this.#answerLater((answer) => streams.read(turnIdOf(args.id, { kind, id: order.id }, order.key), order, answer));
      },
      watch: (order) => this.#watch(order),
      deploy: (order) =>
        this.#commitChange(() => {
          const { versions, name } = changes.row;
          if (versions === null) throw new GridError('UNREACHABLE', `an earlier deployment ${name} is being deleted`, { fix: 'try again' });
          if (![undefined, order.owner].includes(deploymentOwner(changes.row)))
            throw new GridError('CONFLICT', `someone else has just created the deployment ${name}`, { fix: 'choose another name' });
          if (!versions.some(({ id }) => id === order.id)) changes.setVersions(withVersion(versions, order, context.clock.wall()));
          this.#lanes.forgetFailure();
        }),
      handOver: (to) => this.#commitChange(() => changes.setVersions(changes.row.versions?.map((one) => ({ ...one, ...to })) ?? null)),
      remove: async () => {
        if (changes.row.versions !== null) {
          await this.#commitChange(() => changes.setVersions(null));
          this.#purge();
        }
        return this.#answerLater<void>((answer) => this.#removals.push(answer));
      },
      removeEntity: (entity) => this.#commitChange(() => this.#removeEntity(entity)),
      resolve: ({ number, action }) =>
        this.#commitChange(async () => {
          const abandon = (entity: ActiveEntity): void => this.#lanes.abandon(entity);
          if (action !== 'discard' || !(await discardRetried(this.#parts, number, abandon)))
            await resolveSetAside(this.#parts, number, action);
        }),
      retryPage: (position) => this.#commitChange(() => retryPage(this.#parts, position)),
      setLimits: ({ entities = changes.row.limits.entities, bytes = changes.row.limits.bytes }) =>
        this.#commitChange(() => changes.setLimits({ entities, bytes })),
      status: () => ({ queued: mailboxes.queued, ...this.#lanes.status }),
      mailboxes: ({ entities, shown }) =>
        entities.map((entity) => {
          const { queue = [] } = mailboxes.find(entity) ?? {};
          const first = queue.slice(0, shown).map(({ name, payload, row }) => {
            return {
              message: name,
              payload: shownPayload(payload),
              crashes: row?.crashes ?? 0,
              ...(row !== null && row.crashes > 0 && { number: row.number }),
            };
          });
          return { queued: queue.length, first };
        }),
    };
  }

  async #round(): Promise<void> {
    const { changes, context, mailboxes } = this.#parts;
    if (changes.row.versions === null) return;
    await fireTimers(this.#parts);
    await this.#lanes.settle();
    await this.#steps.answer();
    await this.#admission.admit();
    await changes.commit();
    await this.#lanes.dispatch();
    const isWaiting = mailboxes.queued > 0 || changes.row.versions[0]?.state === 'loading';
    this.#wakeIn(Math.min(isWaiting ? TICK_MS : UPKEEP_MS, Math.max(changes.nextDueAt - context.clock.wall(), isWaiting ? 10 : 0)));
  }

  async #watch(given: WatchOrder): Promise<WatchPage> {
    const { changes } = this.#parts;
    this.#requireVersions();
    const order = { ...given, kind: requireKind(changes.row, given.kind) };
    const pageOf = (state: WatchPage['state']): WatchPage => ({ state, owner: deploymentOwner(changes.row) ?? '' });
    const state = await this.#polls.newerThan(order);
    if (state !== null || order.waitMs === 0) return pageOf(state);
    return this.#answerLater((answer) => this.#polls.wait(order, order.waitMs, (next) => answer(pageOf(next))));
  }

  #wakeIn(ms: number): void {
    const { context, wake } = this.#parts;
    const at = context.clock.now() + ms;
    if (this.#tick !== null && this.#tick.at <= at) return;
    this.#tick?.timer.cancel();
    const timer = context.after(ms, () => {
      this.#tick = null;
      wake();
    });
    this.#tick = { at, timer };
  }

  /** Commits a change between two rounds. `make` may refuse it before it has changed anything. */
  async #commitChange<T>(make: () => T | Promise<T>): Promise<T> {
    const result = await make();
    await this.#parts.changes.commit().catch((cause: unknown) => {
      // A refusal would only answer the ask, and the actor would go on without knowing what is stored.
      throw Refusal.is(cause) ? new Error('a change of a deployment may or may not be stored', { cause }) : cause;
    });
    this.#parts.wake();
    return result;
  }

  #answerLater<T>(begin: (answer: (value: T) => void) => void): T {
    return this.#parts.context.answerLater<T>((reply) => {
      begin((value) => {
        this.#deferredReplies.delete(reply);
        reply.resolve(value);
      });
      this.#deferredReplies.add(reply);
    });
  }

  #requireVersions(): void {
    const { versions, name } = this.#parts.changes.row;
    if (versions === null) throw new GridError('NOT_FOUND', `the deployment ${name} was deleted`);
  }

  #removeEntity(name: EntityName): void {
    const { changes, mailboxes } = this.#parts;
    const entity = mailboxes.find(name);
    if (entity !== undefined) {
      this.#lanes.abandon(entity);
      for (const { settle } of entity.queue) settle?.({ type: 'refusal', code: 'ACTOR_CLOSED', message: `${entity.name} was deleted` });
      while (entity.queue.length > 0) mailboxes.take(entity, entity.queue.length - 1);
      mailboxes.release(entity);
    }
    this.#lanes.forget(nameOf(name));
    changes.deleteEntity(name);
  }

  /** Reading the timers again also notices a failover that no outage has announced. */
  #upkeep(): void {
    const { args, changes, context, mailboxes, wake } = this.#parts;
    const prune = async (): Promise<void> => {
      const before = (args.services.retentionTime?.() ?? context.clock.wall()) - KEEP_KEY_MS;
      while ((await args.services.store.pruneCalls(args.id, before, KEYS_PRUNED_AT_ONCE, mailboxes.openRoots)) === KEYS_PRUNED_AT_ONCE);
    };
    context.pipe(prune(), (result) => {
      if (!result.ok) args.services.log.warn({ deployment: args.id, error: result.error }, 'old idempotency keys could not be deleted');
    });
    changes.nextDueAt = 0;
    wake();
  }

  #purge(): void {
    const { args, changes, context } = this.#parts;
    const purge = async (): Promise<void> => {
      await this.#lanes.removeAll();
      while (await args.services.store.purgeDeployment(changes.owner));
    };
    context.pipe(purge(), (result) => {
      if (!result.ok) throw result.error;
      for (const answer of this.#removals) answer();
      context.stop();
    });
  }
}
