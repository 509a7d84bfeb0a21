import type { Termination } from './actor.ts';

/**
 * The lifecycle of an actor.
 *
 * - starting: its `start` is scheduled or has not settled; messages queue.
 * - running: it handles messages.
 * - failed: it crashed, or a permanent actor stopped itself; its supervisor decides.
 * - ending: its children are being stopped in reverse start order, and then its cleanups run.
 * - waiting: the incarnation has ended; messages queue until the supervisor starts the next one.
 * - stopped: it has ended permanently; queued messages are dead letters, and watchers are notified.
 *
 *   starting → running → ending → waiting → starting …    `halt` and `restart`, by the supervisor
 *   starting, running → failed → ending                   its own code, or an escalation from its children
 *   any → ending → stopped                                `stop`: by itself, its parent, or the system
 */
export type Phase = 'starting' | 'running' | 'failed' | 'ending' | 'waiting' | 'stopped';

/** Why an actor ends permanently. */
export type Ending = Omit<Termination, 'path'>;
