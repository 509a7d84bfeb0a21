import { AsyncLocalStorage } from 'node:async_hooks';

import type { DeploymentArgs } from '#actors/deployment/deployment-parts.ts';
import type { Services } from '#actors/services.ts';
import type { Batch, Report } from '#contract/deployments/turns.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import type { Host } from '#runtime/actor/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { blockNetwork } from '#sdk/deployments/block-network.ts';
import { trackPendingWork } from '#sdk/deployments/pending-work.ts';
import { TurnRunner } from '#sdk/deployments/turn-runner.ts';
import { commitTo, deploymentReads, listed, type MemoryDeployment, oldCalls, type Writer } from '#store/rules/memory-deployments.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { Store } from '#store/store.ts';

/** What a DeploymentActor needs of a grid, for one deployment in memory. Its workers are in this process. */

/** The virtual time that a batch takes. With 0, an entity that keeps sending itself messages would stop the clock. */
const BATCH_MS = 1;

const DIRECT_WRITER: Writer = {
  set: (row, changes) => void Object.assign(row, changes),
  put: (map, key, value) => void map.set(key, value),
  remove: (map, key) => void map.delete(key),
};

/** A trial starts a new version on stored states, without a network. Tests share this process, so only that worker is blocked. */
const running = new AsyncLocalStorage<TurnRunner>();
const onTrial = new Set<TurnRunner | undefined>();
let unblock = (): void => {};

function runTrial(runner: TurnRunner, batch: Batch): Promise<Report> {
  if (onTrial.add(runner).size === 1)
    unblock = blockNetwork(() => onTrial.has(running.getStore()) && running.getStore()?.trial.blocked() === true);
  return runner.run(batch).finally(() => onTrial.delete(runner) && onTrial.size === 0 && unblock());
}

function storeOf(rows: MemoryDeployment, jobs: ReadonlyMap<string, unknown>): Partial<Store> {
  return {
    ...deploymentReads(async (_method, _of, work) => work(rows)),
    createDeployment: async () => {},
    claimDeployment: async () => rows.row,
    findDeployment: async () => listed(rows),
    commitDeployment: async (_owner, commit) => commitTo(DIRECT_WRITER, rows, commit),
    findCalls: async (_owner, keys) => ({ calls: keys.flatMap((key) => rows.calls.get(key) ?? []), revoked: [] }),
    pruneCalls: async (_deployment, before, _limit, open) =>
      oldCalls(rows, before, open).filter(({ key }) => rows.calls.delete(key)).length,
    deploymentJobs: async () => Array.from(jobs.keys(), (id) => ({ id, isOpen: true })),
    findJob: async () => null,
    grantObjects: async () => {},
  };
}

/** @param modules the module of each deployed version. The `run` field of a version's job holds an index into this list. */
export function memoryGrid(
  host: Host,
  rows: MemoryDeployment,
  modules: readonly object[],
  log: (text: string) => void,
): Pick<DeploymentArgs, 'services' | 'jobs'> {
  const workers = new Map<string, TurnRunner>();
  const inputs = new Map<string, Uint8Array>();

  async function run(runner: TurnRunner | undefined, input: Uint8Array | undefined): Promise<Buffer> {
    await new Promise<void>((resolve) => host.scheduler.after(BATCH_MS, resolve));
    if (runner === undefined || input === undefined) throw new Error('the worker has ended');
    const batch = JSON.parse(Buffer.from(input).toString()) as Batch;
    return Buffer.from(JSON.stringify(await (batch.trial ? runTrial(runner, batch) : runner.run(batch))));
  }

  const jobs: DeploymentArgs['jobs'] = {
    async submit({ id, spec }) {
      const module = modules[Number(spec.run?.[0])] as Record<string, unknown>;
      const runner: TurnRunner = new TurnRunner(module, host, {
        as: (_entity, work) => running.run(runner, work),
        log,
        hasPendingWork: trackPendingWork(),
      });
      workers.set(id, runner);
      return undefined as never;
    },
    async call(id, { shard: { input, inputBase64 = '' } }) {
      const bytes = await run(workers.get(id), input ? inputs.get(input.sha256) : Buffer.from(inputBase64, 'base64'));
      const output = { output: { sha256: sha256Hex(bytes), size: bytes.length }, outputBase64: bytes.toString('base64') };
      const ran = { stderrBase64: '', exitCode: null, seconds: 0, device: null, deviceName: null };
      return { result: { shard: 0, state: 'done', ...output, ...ran }, stored: false, shards: 0 };
    },
    async control(id) {
      workers.get(id)?.close();
      workers.delete(id);
      return undefined as never;
    },
  };
  const services = {
    store: storeOf(rows, workers),
    objects: { put: async (bytes: Uint8Array, { sha256 }: ObjectRef) => void inputs.set(sha256, bytes) },
    epochs: new Map([[partitionOf(rows.row.id), 1]]),
    log: { debug() {}, warn: (_fields: unknown, text: string) => log(text) },
    retrying: (work: () => unknown) => work(),
  };
  return { services: services as unknown as Services, jobs };
}
