import { availableParallelism } from 'node:os';

/**
 * Most of a coordinator's objects die young: the actors, messages and rows of each shard. A larger young generation saves CPU time, but takes
 * twice its size in memory. It is set from the start, because V8 grows it only when many objects survive. The last flag lets the old generation
 * grow to twice the live heap between collections, instead of four times (docs/internals/actor-runtime.md).
 */
const COORDINATOR = ['--min-semi-space-size=32', '--max-semi-space-size=32', '--heap-growing-percent=100'];

/** The version that the following flags were measured with. Node does not start with a flag that it does not know. */
const MEASURED_MAJOR = 26;

/**
 * An agent's live heap stays below 40 MiB, but under a stream of short attempts V8 would let garbage take over 250 MiB of a desktop: two
 * semi-spaces of 64 MiB, and an old generation of four times the live heap.
 */
const AGENT = ['--max-semi-space-size=16', '--heap-growing-percent=100'];

/**
 * For both ends of a link. Socket buffers lie outside V8's heap, and they would trigger frequent full collections, which delay
 * control messages. With these flags, collections of the young generation free them first, and at once.
 *
 * @param {number} oldSpaceMiB the old generation is not collected below this size, so a process keeps growing until it reaches it. Buffers
 *   count toward the limit and are freed after every 64 MiB, so a smaller size would make every collection a full one.
 */
const linkFlags = (oldSpaceMiB) => [
  '--external-memory-accounted-in-global-limit',
  `--initial-old-space-size=${oldSpaceMiB}`,
  '--no-concurrent-array-buffer-sweeping',
];

/** Node's default number of V8 background threads. */
const NODE_POOL_SIZE = 4;

/**
 * A simulation runs most of the grid's code, and little of it often. These flags make V8 optimise functions sooner and not pretenure a run's
 * objects, which saves a tenth of the time. The compilers get one thread less than there are cores, and the slower one only very hot
 * functions, which saves another seventh on two cores.
 */
const SIMULATION = [
  '--invocation-count-for-maglev=100',
  '--invocation-count-for-turbofan=7000',
  `--v8-pool-size=${Math.min(Math.max(availableParallelism() - 1, 1), NODE_POOL_SIZE)}`,
  '--minimum-invocations-after-ic-update=30',
  '--no-lazy-feedback-allocation',
  '--no-allocation-site-pretenuring',
  '--initial-old-space-size=256',
];

/**
 * Node's flags for a CLI command. This file is plain JavaScript, like with-node.js.
 * @param {readonly string[]} args the command and its arguments
 * @param {number} major version of the Node that is to run it; by default that of this one
 * @returns {string[]}
 */
export function nodeFlags([command], major = Number.parseInt(process.versions.node, 10)) {
  const isMeasured = major === MEASURED_MAJOR;
  if (command === 'up') return [...COORDINATOR, ...(isMeasured ? linkFlags(128) : [])];
  return command === 'agent' && isMeasured ? [...AGENT, ...linkFlags(64)] : [];
}

/**
 * Node's flags for `npm run simulate` and the unit tests.
 * @param {number} major as for `nodeFlags`
 * @returns {string[]}
 */
export function simulationFlags(major = Number.parseInt(process.versions.node, 10)) {
  return major === MEASURED_MAJOR ? [...SIMULATION] : [];
}
