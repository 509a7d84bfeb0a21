import { defineActor, type ActorDefinition } from '#runtime/actor/actor.ts';
import { ActorClosed, MailboxFull } from '#runtime/actor/errors.ts';
import { protocol, tell, type Protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { System } from '#runtime/actor/system.ts';

import { partitionOfEntity } from './assignment.ts';
import { askByName, checkName, tellByName } from './call.ts';
import type { EntityKey, EntityStore } from './cluster-store.ts';
import type { EntityHost } from './entity-host.ts';
import type { EntityTimers } from './timers.ts';

/** What an entity's actor starts with. */
export interface EntityArgs {
  readonly key: EntityKey;
  /** Every write carries the epoch. A refused write means that another node owns the entity. */
  readonly epoch: number;
  readonly store: EntityStore;
  /** The entity's durable timers. They fire as the protocol's ask `timerDue`. */
  readonly timers: EntityTimers;
}

export interface EntityKindOptions<P extends Protocol> {
  readonly system: System;
  readonly kind: string;
  readonly actor: ActorDefinition<P, EntityArgs>;
  readonly store: EntityStore;
  readonly timersOf: (key: EntityKey, epoch: number) => EntityTimers;
  /** The number of partitions of the whole cluster. */
  readonly partitions: number;
  /** An entity that receives no message for this long is passivated; the next message activates it again. */
  readonly idleMs: number;
}

interface Delivery {
  readonly id: string;
  readonly name: string;
  readonly payload: unknown;
  readonly ask?: { readonly timeoutMs: number; readonly resolve: (value: unknown) => void; readonly reject: (error: unknown) => void };
}

const EntitiesProtocol = protocol('entities', {
  deliver: tell<Delivery>(),
  activate: tell<ReadonlyMap<number, number>>(),
  deactivate: tell<{ partitions: readonly number[]; handleMs: number; done: () => void }>(),
});

/** How long a handover waits for entities to handle their queued messages. The rest become dead letters. */
const DRAIN_MAILBOXES_MS = 5_000;
/** The interval for polling the mailboxes of stopping entities. */
const POLL_MS = 5;

interface ActiveEntity<P extends Protocol> {
  readonly ref: Ref<P>;
  readonly partition: number;
  readonly epoch: number;
  usedAt: number;
  /** Messages that arrived while it is being passivated. */
  leaving: Delivery[] | undefined;
}

/** Partitions that are being handed over, with their epochs. */
interface Handover {
  readonly epochs: ReadonlyMap<number, number | undefined>;
  /** The deadline for their entities to handle their queued messages. */
  readonly until: number;
  readonly done: () => void;
}

/** Hosts entities that are activated by their first message and passivated when idle: one actor each, under one supervisor. */
export function hostEntities<P extends Protocol>(options: EntityKindOptions<P>): EntityHost {
  const { system, kind, actor, store, idleMs } = options;
  /** The owned partitions must survive a restart of the supervisor, which crashes when too many entities fail at once. */
  const epochs = new Map<number, number>();
  /** The handovers in progress must survive that restart too, or their callers would wait for ever. */
  const handovers = new Set<Handover>();
  const entities = system.spawn({
    id: `entities-${kind}`,
    restart: 'permanent',
    actor: defineActor({
      protocol: EntitiesProtocol,
      supervise: { strategy: 'one-for-one', intensity: 1_000, periodMs: 10_000 },
      mailbox: { capacity: 262_144 },
      start(context) {
        const live = new Map<string, ActiveEntity<P>>();

        context.every(Math.max(idleMs / 2, 1), () => {
          for (const [id, entity] of live) {
            if (context.clock.now() - entity.usedAt >= idleMs && system.queued(entity.ref) === 0) passivate(id, entity);
          }
        });

        function activateEntity(id: string): ActiveEntity<P> | undefined {
          const partition = partitionOfEntity(id, options.partitions);
          const epoch = epochs.get(partition);
          if (epoch === undefined) return undefined;
          const key = { kind, id, partition };
          const args: EntityArgs = { key, epoch, store, timers: options.timersOf(key, epoch) };
          // The definition takes exactly these arguments, but the conditional type of a spec cannot infer that.
          const ref = context.spawn<P, EntityArgs>({ id: actorIdOf(id), actor, restart: 'transient', args });
          const entity: ActiveEntity<P> = { ref, partition, epoch, usedAt: 0, leaving: undefined };
          live.set(id, entity);
          context.watch(ref, () => {
            if (live.get(id) !== entity) return;
            live.delete(id);
            for (const delivery of entity.leaving ?? []) deliver(delivery);
          });
          return entity;
        }

        function passivate(id: string, entity: ActiveEntity<P>): void {
          if (entity.leaving !== undefined) return;
          entity.leaving = [];
          void context.stopChild(actorIdOf(id));
        }

        function deliver(delivery: Delivery): void {
          const { id, name, payload, ask } = delivery;
          const entity = live.get(id) ?? activateEntity(id);
          if (entity === undefined) return ask?.reject(new ActorClosed(`${kind} ${id}`, name));
          entity.usedAt = context.clock.now();
          if (entity.leaving !== undefined) return void entity.leaving.push(delivery);
          if (ask === undefined) tellByName(entity.ref, actor.protocol, name, payload);
          else askByName(entity.ref, actor.protocol, name, payload, ask.timeoutMs).then(ask.resolve, ask.reject);
        }

        function finishHandover(handover: Handover): void {
          const left = [...live].filter(([, { partition, epoch }]) => handover.epochs.get(partition) === epoch);
          const isBusy = left.some(([, { ref, leaving }]) => system.queued(ref) > 0 || (leaving?.length ?? 0) > 0);
          if (isBusy && context.clock.now() < handover.until) return void context.after(POLL_MS, () => finishHandover(handover));
          for (const [partition, epoch] of handover.epochs) if (epochs.get(partition) === epoch) epochs.delete(partition);
          context.pipe(Promise.all(left.map(([id]) => context.stopChild(actorIdOf(id)))), () => {
            handovers.delete(handover);
            handover.done();
          });
        }

        for (const handover of handovers) finishHandover(handover);

        return {
          deliver,
          activate(more) {
            for (const [partition, epoch] of more) epochs.set(partition, epoch);
          },
          deactivate({ partitions, handleMs, done }) {
            // The partitions may be taken again, at other epochs, before the last entity of this handover has stopped.
            const handover = {
              epochs: new Map(partitions.map((partition) => [partition, epochs.get(partition)])),
              until: context.clock.now() + handleMs,
              done,
            };
            handovers.add(handover);
            finishHandover(handover);
          },
        };
      },
    }),
  });

  return {
    async activate(epochs) {
      entities.activate(epochs);
    },
    deactivate: (partitions, why) =>
      new Promise((resolve, reject) => {
        const admission = entities.deactivate({ partitions, handleMs: why === 'lost' ? 0 : DRAIN_MAILBOXES_MS, done: resolve });
        // The entities are still running, so another node must not start yet.
        if (admission === 'full' && why === 'handed-off') reject(new MailboxFull(`the entities of ${kind}`, 'deactivate'));
        else if (admission !== 'accepted') resolve();
      }),
    tell(id, name, payload) {
      checkName(actor.protocol, name, 'tell');
      return entities.deliver({ id, name, payload });
    },
    ask: (id, name, payload, timeoutMs) =>
      new Promise((resolve, reject) => {
        const admission = entities.deliver({ id, name, payload, ask: { timeoutMs, resolve, reject } });
        if (admission !== 'accepted') reject(new ActorClosed(`${kind} ${id}`, name));
      }),
  };
}

/** The id of an entity's actor. Entity ids may contain any character, but actor ids may not. */
function actorIdOf(id: string): string {
  return `:${id.replaceAll('%', '%25').replaceAll('/', '%2F')}`;
}
