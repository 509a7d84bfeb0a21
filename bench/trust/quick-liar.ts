import type { Trust } from '#contract/jobs/spec/trust.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { officeGrid } from '#tests/support/office-grid.ts';

const STEP_MS = 20 * 60_000;
const FLEET = { desks: 20, liars: 6 };
const SHARDS = 4;
const LIE = new TextEncoder().encode('a lie');

/**
 * The share of wrong results when colluding machines answer at once, while the users of the honest ones come and go, and one
 * shard of each job is overdue. All actors are the real ones. Without `copies`, a suspended attempt can only move, so there is no race.
 */
export async function quickLiarError(trust: Trust, copies: boolean, jobs: number): Promise<number> {
  const office = await officeGrid(1, 3 * STEP_MS);
  const random = seededRandom(1);
  const honest = [];
  await office.add({ trusted: true });
  for (let n = 0; n < FLEET.liars; n++) await office.add({ slowness: 0, answer: () => LIE });
  for (let n = FLEET.liars + 1; n < FLEET.desks; n++) honest.push(await office.add());
  let wrong = 0;
  for (let n = 0; n < jobs; n++) {
    const job = await office.submit(SHARDS, (shard) => (shard === 0 ? 10 : 2.5) * STEP_MS, { trust, copies });
    while ((await office.store.findJob(job))?.finishedAt === null) {
      await office.pass(STEP_MS);
      for (const desk of honest) desk.senses({ owner: random() < 0.35 ? 'present' : 'away' });
    }
    const { state, reason } = (await office.store.findJob(job)) ?? {};
    if (state !== 'done') throw new Error(`a job failed: ${reason}`);
    wrong += (await office.store.shardsOf(job)).filter(({ output }) => output?.size === LIE.length).length;
  }
  return wrong / (jobs * SHARDS);
}
