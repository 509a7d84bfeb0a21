import { onTestFinished } from 'vitest';

import type { DeploymentArgs } from '#actors/deployment/deployment-parts.ts';
import { deploymentId, DeploymentService } from '#actors/deployment/deployment-service.ts';
import { deploymentActor } from '#actors/deployment/deployment.actor.ts';
import type { Services } from '#actors/services.ts';
import type { Call } from '#contract/api/deployments.ts';
import type { WorkerCall, WorkerCallAnswer } from '#contract/api/open-jobs.ts';
import type { Batch, Report } from '#contract/deployments/turns.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { createLog } from '#runtime/observe/log.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { TurnRunner } from '#sdk/deployments/turn-runner.ts';
import { partitionOf } from '#store/rules/partition.ts';

import { memoryObjects } from './memory-objects.ts';
import { memoryStoreWithCluster, takePartitions } from './take-partitions.ts';

export const SHOP = { tenant: 'default', name: 'shop' };
export const BY = { tenant: 'default', name: 'client', role: 'submitter' } as const;
const ID = deploymentId(SHOP);
const SHARD_MS = 10;

/**
 * The deployment `shop` in virtual time: its service, actor, store and workers are real. A machine that a test can script takes the place of
 * the jobs' actors and the agents, which the simulation's scenario `bank` has.
 */
export async function hostedDeployment(module: Record<string, unknown>, bytesPerJob?: number) {
  const host = virtualHost(1);
  const system = createSystem({ host });
  const { store, cluster } = memoryStoreWithCluster();
  const [epochs, objects] = [await takePartitions(cluster, 'coordinator'), memoryObjects()];
  const epoch = epochs.get(partitionOf(ID)) ?? 0;
  const services = {
    store,
    objects,
    epochs,
    log: createLog('test', 'warn'),
    retrying: (work: () => unknown) => work(),
  } as unknown as Services;
  const machine = {
    answer: (report: Report): unknown => report,
    startMs: 0,
    shardMs: SHARD_MS,
    outputs: [] as { sha256: string; size: number }[],
  };
  const workers = new Map<string, { readonly runner: TurnRunner }>();

  /** As for a large call, so that every batch and report is stored. */
  async function runShard(runner: TurnRunner, { id, shard: { inputBase64 = '', input } }: WorkerCall): Promise<WorkerCallAnswer> {
    const shard = Number(id);
    const ms = machine.shardMs + (shard === 0 ? machine.startMs : 0);
    const parts = input === undefined ? [Buffer.from(inputBase64, 'base64')] : await (await objects.open(input.sha256))?.stream.toArray();
    await new Promise<void>((resolve) => host.scheduler.after(ms, resolve));
    const bytes = Buffer.from(JSON.stringify(machine.answer(await runner.run(JSON.parse(String(parts?.[0])) as Batch))));
    const output = objects.keep(bytes);
    machine.outputs.push(output);
    await store.recordObjects([output], host.clock.wall() - 1);
    return {
      result: { state: 'done', shard, output, device: null, seconds: shard === 0 ? machine.startMs / 1_000 : 0 },
      stored: true,
      shards: shard + 1,
    } as unknown as WorkerCallAnswer;
  }

  const jobs = {
    async submit({ id, spec }: { id: string; spec: JobSpec }) {
      workers.set(id, { runner: new TurnRunner(module, host, { as: (_, run) => run(), log: () => {} }) });
      await store.createJob({ id, tenant: BY.tenant, submittedBy: BY.name, spec, at: host.clock.wall() }, epoch);
    },
    async call(id: string, call: WorkerCall) {
      const worker = workers.get(id);
      return worker && runShard(worker.runner, call);
    },
    control: (id: string) => store.moveJob(id, epoch, ['queued'], 'cancelled', null, host.clock.wall()),
  } as unknown as DeploymentArgs['jobs'];

  await store.createDeployment({ id: ID, ...SHOP }, epoch);
  const spawn = () => system.spawn({ actor: deploymentActor, restart: 'temporary', args: { services, jobs, id: ID, epoch, bytesPerJob } });
  let actor = spawn();
  const service = new DeploymentService(services, () => actor, host.clock);
  let versions = 0;
  const nextId = (): string => `00000000-0000-4000-8000-${String((versions += 1)).padStart(12, '0')}`;

  /** Lets time pass until the promise has settled. */
  async function run<T>(promise: Promise<T>): Promise<T> {
    const state = { isSettled: false };
    const end = (): void => void (state.isSettled = true);
    void promise.then(end, end);
    while (!state.isSettled) await host.advance(SHARD_MS);
    return promise;
  }

  async function deploy(fields: object = {}, anyPool = false): Promise<void> {
    const spec = JobSpec.parse({ version: 1, name: 'shop', run: ['x'], worker: {}, open: {}, limits: { timeoutSeconds: 5 }, ...fields });
    await run(service.deploy(SHOP, { id: nextId(), spec, anyPool }, BY));
    await host.advance(100);
  }

  async function restart(): Promise<void> {
    await run(system.stop(actor));
    actor = spawn();
  }

  const send = (id: string, calls: readonly Call[], timeoutMs = 30_000) => run(service.call(SHOP, { kind: 'cart', id }, calls, timeoutMs));
  const call = async (id: string, message: string, payload?: unknown) => (await send(id, [{ message, payload }])).outcomes[0];
  onTestFinished(() => run(system.shutdown()));
  await deploy();
  const views = { services, deployments: service };
  return { id: ID, host, store, objects, machine, workers, service, views, actor: () => actor, nextId, run, deploy, restart, send, call };
}
