import type { Services } from '#actors/services.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

import type { JobService } from '../jobs.protocol.ts';
import { checkJobVisible, requireJob } from '../require-job.ts';
import { exportResults } from './export-results.ts';
import { provingVotes } from './proving-votes.ts';
import { Receipts } from './receipts.ts';
import { SealedLog } from './sealed-log.ts';

type ResultService = Pick<JobService, 'outputs' | 'output' | 'receipts' | 'exportResults' | 'logHead' | 'logGrowth' | 'reload'>;

const MAX_EXPORTS_PER_TENANT = 4;
/** The client waits, and can repeat the request. */
const EXPORT_TRIES = 5;

/** The part of the JobService that reads accepted outputs, their receipts and the log of manifests. */
export function createResultService(services: Services, clock: Clock): ResultService {
  const { store } = services;
  const log = new SealedLog(services);
  const receipts = new Receipts(services, log);
  /** The tenant of each running export. */
  const exporting: string[] = [];

  return {
    async outputs(id, tenant, range) {
      await checkJobVisible(store, id, tenant);
      const shards = await store.shardsOf(id, range);
      return shards.flatMap((s) => (s.output === null ? [] : [{ index: s.index, ref: s.output }])).sort((a, b) => a.index - b.index);
    },
    async output(id, index, tenant) {
      const job = await requireJob(store, id, tenant);
      const [shard] = await store.shardsOf(id, index);
      if (shard === undefined || shard.output === null)
        throw new GridError('NOT_FOUND', `shard ${index} of job ${id} has no accepted output yet`);
      const ref = shard.output;
      const votes = await provingVotes(store, job, index);
      const inline = votes.find((v) => v.bytes !== null && v.refusal === null && v.output.sha256 === ref.sha256);
      return { ref, bytes: inline?.bytes ?? null };
    },
    async receipts(id, index, tenant) {
      const job = await requireJob(store, id, tenant);
      const manifest = await store.findManifest(id);
      if (manifest === null && job.state === 'done') throw new GridError('NOT_FOUND', `job ${id} has no shards, and so no receipts`);
      if (manifest === null) throw new GridError('NOT_FOUND', `job ${id} is ${job.state}: receipts exist once it is done`);
      return receipts.of(job, manifest, index);
    },
    async exportResults(id, order, tenant, signal) {
      const job = await requireJob(store, id, tenant);
      if ((await store.findManifest(id)) === null) {
        throw new GridError('CONFLICT', `job ${id} is ${job.state} and not sealed, so it has no final results`, {
          fix: 'wait until it is done; `corpgrid retry --failed` completes a job that was stopped',
        });
      }
      if (exporting.filter((each) => each === job.tenant).length >= MAX_EXPORTS_PER_TENANT)
        throw new GridError('BUSY', `a tenant may have at most ${MAX_EXPORTS_PER_TENANT} exports at a time`, {
          fix: 'try again when one has ended',
        });
      exporting.push(job.tenant);
      const options = { ...order, now: () => clock.wall(), signal, tries: EXPORT_TRIES };
      const { warnings, ...exported } = await exportResults(services, job, options).finally(() =>
        exporting.splice(exporting.indexOf(job.tenant), 1),
      );
      return { ...exported, ...(warnings && { warnings: warnings.map(({ text }) => text) }) };
    },
    logHead: () => log.head(clock.wall()),
    logGrowth: (from) => log.growth(from, clock.wall()),
    reload() {
      log.reload();
      receipts.reload();
    },
  };
}
