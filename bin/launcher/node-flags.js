import { availableParallelism } from 'node:os';

/**
 * A coordinator makes much that is garbage a moment later: actors, messages and rows of each shard. With the usual 16 MiB of young
 * space too much of it lives to be copied; 64 MiB save a tenth of the coordinator's processor time. It has them from the
 * start: V8 lets the young space grow by what lives in it, which under many short requests is little, and collects all the time.
 *
 * What lives for a second is in the old space when it dies. V8 would let that come to four times what lives before it looks there again;
 * now it comes to as much as lives (docs/actor-runtime.md).
 */
const COORDINATOR = ['--min-semi-space-size=64', '--max-semi-space-size=64', '--heap-growing-percent=100'];

/**
 * For either end of a link. What a socket reads lies outside of V8's heap, and V8 answers every 32 MiB of that with a collection of everything,
 * which each control message then waits for. With these, collections of the young space free it first (docs/actor-runtime.md). Only for the Node
 * that they were measured with: one that does not know a flag does not start.
 */
const LINKED = { major: 24, flags: ['--external-memory-accounted-in-global-limit', '--initial-old-space-size=128'] };

/** Threads that Node gives V8 for its work in the background, unless it is told otherwise. */
const NODE_POOL_SIZE = 4;

/**
 * A play runs through most of the grid's code, and through little of it often. V8 would wait for hundreds of calls before it optimises a
 * function, and for as many again after each new kind of object that it met there; and it would take what a play builds for long-lived. These save
 * a tenth of the time. And as much of it is compiled, the compilers must not crowd the play off its core: they get one thread less than there
 * are cores, and the slower one gets only what runs very often. That saves another seventh on two cores.
 */
const SIMULATION = {
  major: 24,
  flags: [
    '--invocation-count-for-maglev=100',
    '--invocation-count-for-turbofan=7000',
    `--v8-pool-size=${Math.min(Math.max(availableParallelism() - 1, 1), NODE_POOL_SIZE)}`,
    '--minimum-invocations-after-ic-update=30',
    '--no-lazy-feedback-allocation',
    '--no-allocation-site-pretenuring',
    '--initial-old-space-size=256',
  ],
};

/**
 * Flags of Node for a command of the CLI. Plain JavaScript, as with-node.js is.
 * @param {readonly string[]} args the command and its arguments
 * @param {number} major version of the Node that is to run it; by default that of this one
 * @returns {string[]}
 */
export function nodeFlags([command], major = Number.parseInt(process.versions.node, 10)) {
  const linked = major === LINKED.major ? LINKED.flags : [];
  if (command === 'up') return [...COORDINATOR, ...linked];
  return command === 'agent' ? [...linked] : [];
}

/**
 * Flags of Node for `npm run simulate`.
 * @param {number} major as for `nodeFlags`
 * @returns {string[]}
 */
export function simulationFlags(major = Number.parseInt(process.versions.node, 10)) {
  return major === SIMULATION.major ? [...SIMULATION.flags] : [];
}
