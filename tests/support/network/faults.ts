import type { ClientName } from './clients.ts';
import { blockPort, delay, dropFrom, filter, forgetIdleFlows, type HostName, lose, move, type Repair, unplug } from './hosts.ts';
import type { Production } from './production.ts';
import { RUN_SEED, withinBudget } from '../run-seed.ts';

/**
 * `owner` is the coordinator of the deployment and of the stream, and `oldest` the one that has served longer. `agent` is the machine that
 * computes the stream, and `linked` its coordinator.
 */
export type Targets = Readonly<Record<'owner' | 'other' | 'oldest' | 'agent' | 'linked', HostName>>;
type Role = keyof Targets | HostName;

export interface Fault {
  readonly inject: (targets: Targets, grid: Production) => Promise<Repair>;
  /** The clients that nothing can serve while it lasts. Their waits count from the repair. */
  readonly cutsOff?: readonly ClientName[] | 'all';
  /** The least duration. Default: a little longer than a coordinator's lease. */
  readonly ms?: number;
  /** It takes so long to set up that the stream may end first. */
  readonly isGradual?: true;
  /** The fault also lasts until this coordinator is on standby and has no agent. */
  readonly standby?: Role;
}

export const hostOf = (role: Role, targets: Targets): HostName => (role in targets ? targets[role as keyof Targets] : (role as HostName));

/** A partial partition: both hosts still reach all others. The one-way variant delivers the requests of `client`, and drops the replies. */
function partitions(name: string, client: Role, server: Role, more: Omit<Fault, 'inject'> = {}): Record<string, Fault> {
  const drop = (from: Role, to: Role, targets: Targets) => dropFrom(hostOf(from, targets), hostOf(to, targets));
  return {
    [name]: { inject: (targets) => filter(drop(server, client, targets), drop(client, server, targets)), ...more },
    [`${name}-one-way`]: { inject: (targets) => filter(drop(server, client, targets)), ...more },
  };
}

/** A full partition: the host reaches no other. */
const unplugged = (role: Role): Fault => ({ inject: (targets) => unplug(hostOf(role, targets)) });

const frozen = (role: Role): Fault => ({
  async inject(targets, { servers }) {
    const server = servers.get(hostOf(role, targets));
    server?.signal('SIGSTOP');
    return async () => server?.signal('SIGCONT');
  },
});

const killed = (role: Role): Fault => ({
  async inject(targets, grid) {
    await grid.servers.get(hostOf(role, targets))?.kill();
    return () => grid.restart(hostOf(role, targets));
  },
});

/** In the order in which they run. A coordinator waits ever longer before it rejoins, so similar faults are apart or have a restart between them. */
export const FAULTS: Readonly<Record<string, Fault>> = {
  ...partitions('coordinator-coordinator', 'owner', 'other'),
  ...partitions('coordinator-database', 'owner', 'db'),
  ...partitions('coordinator-s3', 'owner', 's3', { standby: 'owner' }),
  'coordinator-killed': killed('owner'),
  'coordinator-port-blocked': { inject: ({ oldest }) => blockPort(oldest, 7070), standby: 'oldest' },
  ...partitions('coordinator-redis', 'owner', 'redis'),
  ...partitions('agent-coordinator', 'agent', 'linked'),
  ...partitions('client-coordinator', 'client', 'owner'),
  ...partitions('balancer-coordinator', 'grid', 'owner'),
  ...partitions('agent-s3', 'agent', 's3'),
  ...partitions('client-s3', 'client', 's3'),
  ...partitions('client-balancer', 'client', 'grid', { cutsOff: ['balanced'] }),
  // A commit waits for the synchronous standby.
  ...partitions('standby-primary', 'standby', 'db', { cutsOff: 'all' }),
  'database-unplugged': { ...unplugged('db'), cutsOff: 'all' },
  'balancer-unplugged': { ...unplugged('grid'), cutsOff: ['balanced'] },
  'redis-unplugged': unplugged('redis'),
  's3-unplugged': unplugged('s3'),
  'coordinator-unplugged': unplugged('owner'),
  'coordinator-frozen': frozen('owner'),
  'coordinator-new-address': { inject: ({ owner }) => move(owner) },
  'agent-unplugged': unplugged('agent'),
  'agent-frozen': frozen('agent'),
  'agent-killed': killed('agent'),
  'agent-new-address': { inject: ({ agent }) => move(agent) },
  'redis-killed': killed('redis'),
  'idle-flows-dropped': { inject: () => forgetIdleFlows(['client', 'a', 'b'], 5), isGradual: true },
  'delay-with-jitter': { inject: ({ owner }) => delay(owner, 40, 20) },
  'loss-5-percent': { inject: () => lose(5), ms: 15_000 },
  'loss-20-percent': { inject: () => lose(20), ms: 30_000 },
  // Last, because it leaves no standby.
  'database-promoted': { inject: (_targets, grid) => grid.promoteStandby().then(() => async () => {}) },
};

/** The faults that CORPGRID_FAULTS, a regular expression, selects; all without it. */
export const selectedFaults = (): string[] =>
  Object.keys(FAULTS).filter((name) => new RegExp(process.env['CORPGRID_FAULTS'] ?? '').test(name));

/** The selected faults in their order, from one that the seed chooses, while the budget lasts. The promotion is always the last. */
export function* sampledFaults(): Generator<string> {
  const { last = [], others = [] } = Object.groupBy(selectedFaults(), (name) => (name === 'database-promoted' ? 'last' : 'others'));
  yield* withinBudget([...others.splice(RUN_SEED % others.length), ...others]);
  yield* last;
}
