import { setTimeout as sleep } from 'node:timers/promises';

import { MIB } from '#contract/primitives.ts';
import { ownBytes } from '#runtime/os/process-memory.ts';

import { rounded } from '../benchmark.ts';
import type { Office } from './week-office.ts';

const SAMPLE_MS = 1_000;

/**
 * The mean private memory of all coordinators and of all agents in MiB. It also notes that of each process. A single sample would depend
 * on the time since the last garbage collection, which frees up to a third of an agent's memory.
 */
export async function meanMemoryDuring(office: Office, work: () => Promise<void>): Promise<Record<string, number>> {
  const ended = work().then(() => true);
  async function meanOf(pid: number): Promise<number> {
    const samples: number[] = [];
    while (!(await Promise.race([ended, sleep(SAMPLE_MS, false)]))) samples.push(ownBytes(pid) / MIB);
    return samples.reduce((sum, mib) => sum + mib) / samples.length;
  }
  async function totalOf(pids: readonly (readonly [name: string, pid: number])[]): Promise<number> {
    const means = await Promise.all(pids.map(async ([name, pid]) => ({ name, mib: await meanOf(pid) })));
    office.logs.note(`mean memory in MiB: ${means.map(({ name, mib }) => `${name} ${Math.round(mib)}`).join(', ')}`);
    return rounded(means.reduce((sum, { mib }) => sum + mib, 0));
  }
  const [coordinators, agents] = await Promise.all([
    totalOf(office.coordinators().map(({ pid }, index) => [`coordinator-${index + 1}`, pid])),
    totalOf(Object.entries(office.agentPids())),
  ]);
  return { 'coordinators’ memory': coordinators, 'agents’ memory': agents };
}
