import { randomUUID } from 'node:crypto';

import type { ShardDetail } from '#contract/api/live.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { isOver } from '#sdk/client/follow-job.ts';
import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';
import { paintAlone, submitPicture } from '#tests/support/fault-job.ts';

import type { SoakCluster } from './cluster.ts';
import { withRetries } from './with-retries.ts';

/** Four tiles that are stored as objects, and a merge. */
const PICTURE = { side: 128, tile: 64, samples: 1 };

export interface JobCounts {
  jobs: number;
  /** Acknowledged and never sealed. */
  jobsLost: number;
  shardsWrong: number;
  shardsAcceptedTwice: number;
  attemptsLeftOpen: number;
  receiptsInvalid: number;
}

export interface JobLoad {
  /** Submits one job, waits for its end and checks it against a run without a grid. */
  next(): Promise<void>;
  readonly counts: Readonly<JobCounts>;
}

export async function jobLoad({ grid, urls }: SoakCluster, note: (text: string) => void): Promise<JobLoad> {
  const { tiles, result } = await paintAlone(PICTURE);
  const expected = [...tiles, result].map((bytes) => sha256Hex(bytes));
  const clientOf = (url: string): GridClient => createGridClient({ url, key: grid.adminKey });
  const first = clientOf(urls[0]);
  const second = clientOf(urls[1]);
  const counts: JobCounts = { jobs: 0, jobsLost: 0, shardsWrong: 0, shardsAcceptedTwice: 0, attemptsLeftOpen: 0, receiptsInvalid: 0 };

  async function next(): Promise<void> {
    const id = randomUUID();
    const serial = counts.jobs++;
    const ask = <T>(what: string, work: (client: GridClient) => Promise<T>): Promise<T> =>
      withRetries(`${what} of job ${id}`, (tries) => work((serial + tries) % 2 === 0 ? first : second));
    await ask('the submission', (client) => submitPicture(client, PICTURE, id));
    const end = await ask('the end', async (client) => {
      const job = await client.job(id);
      if (!isOver(job)) throw new Error(`it is ${job.state}: ${(await client.why(id)).text}`);
      return job.state === 'done' ? null : `job ${id} is ${job.state}: ${job.reasons[0]?.reason}`;
    }).catch(String);
    if (end !== null) {
      counts.jobsLost += 1;
      return note(end);
    }
    for (const [index, hash] of expected.entries()) {
      const shard = await ask('a shard', (client) => client.shard(id, index));
      const bytes = await ask('an output', async (client) => new Uint8Array(await (await client.output(id, index)).arrayBuffer()));
      if (shard.output?.sha256 !== hash || sha256Hex(bytes) !== hash) counts.shardsWrong += 1;
      if (!isAcceptedOnce(shard)) counts.shardsAcceptedTwice += 1;
      counts.attemptsLeftOpen += shard.attempts.filter(({ state }) => state === 'leased' || state === 'suspect').length;
    }
    const receipts = await ask('the receipts', (client) => client.receipts(id));
    counts.receiptsInvalid +=
      expected.length - receipts.filter((one) => verifyReceipt(one, { sha256, verify, gridKey: grid.gridKey }).ok).length;
  }

  return { next, counts };
}

/** Whether exactly a quorum of votes was accepted, each from a different device and attempt. */
function isAcceptedOnce({ votes, attempts, quorum }: ShardDetail): boolean {
  const counted = votes.filter(({ state }) => state === 'accepted');
  const sizes = [
    counted.length,
    new Set(counted.map(({ device }) => device)).size,
    attempts.filter(({ state }) => state === 'voted').length,
  ];
  return sizes.every((size) => size === quorum);
}
