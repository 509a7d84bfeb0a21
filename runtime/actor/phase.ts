import type { Termination } from './actor.ts';

/**
 * The life of an actor.
 *
 * starting: its `start` is due or has not settled; messages queue.
 * running: it takes messages.
 * failed: it crashed, or a permanent one ended by itself; its supervisor decides.
 * ending: children are being stopped, the last started first, then cleanups run.
 * waiting: nothing of the incarnation is left; messages queue until the supervisor starts the next one.
 * stopped: for good; what was queued has become dead letters, the watchers are told.
 *
 * starting → running → ending → waiting → starting …    `halt` and `restart`, by the supervisor
 * starting, running → failed → ending                   its own code, or a supervisor's limit reached below it
 * any → ending → stopped                                `stop`: by itself, its parent, or the system
 */
export type Phase = 'starting' | 'running' | 'failed' | 'ending' | 'waiting' | 'stopped';

/** Why an actor ends for good. */
export type Ending = Omit<Termination, 'path'>;
