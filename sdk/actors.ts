/**
 * The actor runtime that CorpGrid is built on, for one process (docs/programs/local-actors.md).
 * It is packed into deployments, whose environments may have a Node as old as 20.
 *
 * @example
 * const Counter = protocol('counter', { add: tell<number>(), total: ask<void, number>() });
 * const counter = defineActor({
 *   protocol: Counter,
 *   start() {
 *     let total = 0;
 *     return { add: (n) => void (total += n), total: () => total };
 *   },
 * });
 * const ref = createSystem().spawn({ actor: counter, restart: 'permanent' });
 * ref.add(2);
 * await ref.total(undefined, { timeoutMs: 1_000 });
 * @module
 */

export { type ActorDefinition, type Context, defineActor } from '#runtime/actor/actor.ts';
export type { CrashReport } from '#runtime/actor/crash-report.ts';
export { Refusal } from '#runtime/actor/errors.ts';
export { ask, protocol, stream, tell } from '#runtime/actor/protocol.ts';
export type { Ref } from '#runtime/actor/ref.ts';

export { createSystem, type System, type SystemOptions, type VirtualHost, virtualHost } from './actor-system.ts';
export type { EntityRef } from './deployments/entity-ref.ts';
export type { Entities, Entity, TimerDue } from './entities.ts';
