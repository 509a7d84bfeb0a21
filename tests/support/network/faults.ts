import { delay, dropFrom, filter, forgetIdleFlows, type HostName, lose, move, type Repair, unplug } from './hosts.ts';
import type { Production } from './production.ts';

/** `owner` is the coordinator of the deployment and of the stream, `agent` the machine that computes the stream, and `linked` its coordinator. */
export type Victims = Readonly<Record<'owner' | 'other' | 'agent' | 'linked', HostName>>;
type Role = keyof Victims | HostName;
type Fault = (victims: Victims, grid: Production) => Promise<Repair>;

const hostOf = (role: Role, victims: Victims): HostName => (role in victims ? victims[role as keyof Victims] : (role as HostName));

function partitions(name: string, a: Role, b: Role): Record<string, Fault> {
  const between = (victims: Victims) => [
    dropFrom(hostOf(a, victims), hostOf(b, victims)),
    dropFrom(hostOf(b, victims), hostOf(a, victims)),
  ];
  return { [name]: (victims) => filter(...between(victims)), [`${name}-one-way`]: (victims) => filter(...between(victims).slice(1)) };
}

const freeze =
  (role: Role): Fault =>
  async (victims, { servers }) => {
    const server = servers.get(hostOf(role, victims));
    server?.signal('SIGSTOP');
    return async () => server?.signal('SIGCONT');
  };

const kill =
  (role: Role): Fault =>
  async (victims, grid) => {
    await grid.servers.get(hostOf(role, victims))?.kill();
    return () => grid.restart(hostOf(role, victims));
  };

/** In the order in which they run. A restart comes between the faults of the coordinators' link, whose rejoin would otherwise take ever longer. */
export const FAULTS: Readonly<Record<string, Fault>> = {
  ...partitions('coordinator-coordinator', 'owner', 'other'),
  'coordinator-killed': kill('owner'),
  ...partitions('coordinator-database', 'owner', 'db'),
  ...partitions('coordinator-redis', 'owner', 'redis'),
  ...partitions('coordinator-s3', 'owner', 's3'),
  ...partitions('coordinator-agent', 'linked', 'agent'),
  ...partitions('coordinator-client', 'owner', 'client'),
  ...partitions('coordinator-balancer', 'owner', 'grid'),
  ...partitions('agent-s3', 'agent', 's3'),
  'coordinator-unplugged': ({ owner }) => unplug(owner),
  'coordinator-frozen': freeze('owner'),
  'coordinator-new-address': ({ owner }) => move(owner),
  'agent-unplugged': ({ agent }) => unplug(agent),
  'agent-frozen': freeze('agent'),
  'agent-killed': kill('agent'),
  'agent-new-address': ({ agent }) => move(agent),
  'redis-killed': kill('redis'),
  'idle-flows-dropped': () => forgetIdleFlows(['client', 'a', 'b'], 5),
  'delay-with-jitter': ({ owner }) => delay(owner, 40, 20),
  'loss-5-percent': () => lose(5),
  'loss-20-percent': () => lose(20),
  // Last, because it leaves no standby.
  'database-promoted': (_victims, grid) => grid.promoteStandby().then(() => async () => {}),
};

/** The faults that CORPGRID_FAULTS, a regular expression, selects; all without it. */
export const selectedFaults = (): string[] =>
  Object.keys(FAULTS).filter((name) => new RegExp(process.env['CORPGRID_FAULTS'] ?? '').test(name));
