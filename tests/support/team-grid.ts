import { DEFAULT_POLICY } from '#store/tenant-policy.ts';

import { type OfficeMachine, officeGrid } from './office-grid.ts';
import type { SimulatedAgent } from './simulated-agent.ts';

export const SECOND = 1_000;
export const MINUTE = 60 * SECOND;
export const HOUR = 60 * MINUTE;
export const HOST = 'licences.example:27000';
export const GPU = { resources: { gpu: { count: 1 } } };

export interface Server {
  readonly slots: number;
  readonly gpus?: number;
  readonly memoryMiB?: number;
  /** The settings of its pool, which admits only the default tenant. */
  readonly pool?: object;
  readonly answer?: OfficeMachine['answer'];
}

/** Servers that several people use, in virtual time. */
export async function team(...servers: Server[]) {
  const office = await officeGrid(1, HOUR);
  await office.store.setTenantPolicy('default', { ...DEFAULT_POLICY, allowHosts: [HOST] }, 0);
  const agents: SimulatedAgent[] = [];
  for (const { slots, gpus = 0, memoryMiB, pool, answer } of servers) {
    if (pool !== undefined) {
      await office.store.createPool('own', ['default'], 0);
      await office.store.changePool('own', pool);
      // The coordinator polls the pools.
      await office.pass(HOUR + SECOND);
    }
    const capabilities = {
      slots,
      cores: slots,
      kinds: ['wasm', 'process', 'inference'],
      gpus: Array.from({ length: gpus }, () => ({ name: 'card', backend: 'cuda', memoryBytes: 2 ** 34 })),
      access: { hosts: [HOST], folders: [], encryptionKey: office.key.publicKey },
      ...(memoryMiB !== undefined && { memoryBytes: memoryMiB * 2 ** 20 }),
    };
    agents.push(
      await office.add({
        isServer: true,
        trusted: true,
        capabilities,
        memoryMiB: ({ process }) => Number(process?.env['USED_MIB'] ?? 48),
        allocatesWithinMs: SECOND,
        pools: pool && ['own'],
        answer,
      }),
    );
  }
  const programs = () => agents.flatMap((agent) => agent.programs);
  return {
    ...office,
    agents,
    programs,
    /** `who` is a person, or `person@tenant`. */
    async run(who: string, shards: number, ms: number, changes = {}) {
      const [person, tenant] = who.split('@');
      const job = await office.submit(shards, ms, changes, tenant, person);
      await office.pass(SECOND);
      return job;
    },
    running: (job: string) => programs().filter(({ command, state }) => command.job === job && state === 'running').length,
    suspensions: () => programs().reduce((sum, { suspensions }) => sum + suspensions, 0),
    /** The number of the job's attempts in each state. */
    async ends(job: string) {
      const byState = Map.groupBy(await office.store.attemptsOf(job, null), ({ state }) => state);
      return Object.fromEntries(Array.from(byState, ([state, { length }]) => [state, length]));
    },
    async blocks(job: string) {
      const blocks = office.refs.placement.blocks({ job, shard: null, barred: new Map(), machineClass: null }, { timeoutMs: SECOND });
      await office.pass(1);
      return blocks;
    },
    async obstacles(job: string) {
      return (await this.blocks(job))?.obstacles;
    },
  };
}
