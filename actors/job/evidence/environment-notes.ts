import { platformOf } from '#contract/environments/built-environment.ts';
import { environmentsOf } from '#contract/jobs/job-systems.ts';
import { environmentNotes } from '#contract/receipts/environment-notes.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { Store } from '#store/store.ts';

import type { JobService } from '../jobs.protocol.ts';

/** Adds to the receipts of a job with several environments which of them computed each shard. */
export function withEnvironmentNotes(jobs: JobService, store: Pick<Store, 'findJob' | 'listDevices'>): JobService {
  async function* noted(id: string, portions: AsyncIterable<readonly Receipt[]>): AsyncGenerator<readonly Receipt[]> {
    const environments = environmentsOf((await store.findJob(id))?.spec ?? {});
    if (environments.length < 2) return yield* portions;
    for await (const portion of portions) {
      const voters = await store.listDevices(portion.flatMap(({ leaf }) => leaf.votes.map(({ device }) => device)));
      const platforms = new Map(voters.map((row) => [row.id, row.capabilities && platformOf(row.capabilities)]));
      yield portion.map((receipt) => {
        const ranOn = receipt.leaf.votes.flatMap(({ device }) => platforms.get(device) ?? []);
        return { ...receipt, outputs: { ...receipt.outputs, ...environmentNotes(environments, ranOn, sha256) } };
      });
    }
  }
  return { ...jobs, receipts: async (id, ...rest) => noted(id, await jobs.receipts(id, ...rest)) };
}
