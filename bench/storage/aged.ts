import { setTimeout } from 'node:timers/promises';

import { CHECK_INTERVAL_MS } from '#actors/retention/retention.actor.ts';
import { NO_KEY } from '#contract/routes/route.ts';
import { ROUTES } from '#gateway/access/actions.ts';
import type { SqlClient } from '#runtime/database/sql-client.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

import { type Benchmark, merged, type Part } from '../benchmark.ts';
import { addHistory, addMembers, connectToDatabaseOf, type Cost, costOf, type Member, runJob } from './aged-grid.ts';

const YEAR_MS = 365 * 86_400_000;
/** More than five, after which PostgreSQL may keep one plan for a prepared statement. */
const REQUESTS = 8;
/** The grid's timers add up to this many rows to a measurement. Smaller counts are compared as if they were this. */
const NOISE_ROWS = 200;
const SWEEP_OF_OBJECTS = 'a sweep of unused objects';

interface Probe {
  readonly name: string;
  readonly url: string;
  readonly key: string;
}
/** `bytes` is the size of the reply. */
type Measured = Cost & { readonly bytes?: number };

/** Requests for every GET route: as an admin and as a tenant, and with each query parameter that has a sample. */
function probesOf(grid: Grid, { tenant, key, keyId, jobs }: Member, unusedDevice: string): Probe[] {
  const job = jobs.at(-1) ?? '';
  const device = grid.agents[0]?.device ?? '';
  const ids: Record<string, string> = { jobs: job, archives: job, devices: device, keys: keyId };
  const required: Record<string, string> = {
    olderThanSeconds: String((2 * YEAR_MS) / 1000),
    shards: '0',
    project: 'a'.repeat(64),
    path: '/',
  };
  // The costly searches are those that find little.
  const samples: Record<string, readonly (string | number | boolean)[]> = {
    device: [device, unusedDevice],
    tenant: [tenant, 'default'],
    key: [keyId],
    name: ['single', 'nobody'],
    by: ['nobody', 'tenant', 'key', 'device', 'day'],
    prefix: [job.slice(0, 8)],
    target: [job],
    job: [job],
    action: ['PUT /api/tenants/:name'],
    find: ['nobody'],
    kind: ['settings'],
    from: [1, Date.now() - YEAR_MS],
    ...Object.fromEntries(['mine', 'failed', 'open', 'steps'].map((name) => [name, [true]])),
  };
  return [...ROUTES].flatMap(([name, route]): Probe | Probe[] => {
    if (!name.startsWith('GET ')) return [];
    const at = name
      .slice(4)
      .replace(/(\w+)\/:id/, (_all, kind: string) => `${kind}/${ids[kind] ?? 'none'}`)
      .replace(':index', '0')
      .replaceAll(/:\w+|\*/g, 'none');
    if (at.includes('/none')) return { name, url: grid.url + at, key: grid.adminKey };
    const fields = Object.entries(route.query?.shape ?? {});
    const needed = fields.flatMap(([field, schema]) => (schema.safeParse(undefined).success ? [] : [[field, required[field] ?? '1']]));
    const variants = fields.flatMap(([field, schema]) =>
      (samples[field] ?? []).flatMap((value, n) =>
        schema.safeParse(String(value)).success ? { label: `?${field}=#${n}`, query: [[field, String(value)]] } : [],
      ),
    );
    const callers =
      route.roles !== NO_KEY && route.roles.includes('submitter') && !at.includes(job)
        ? { '': grid.adminKey, ' (tenant)': key }
        : { '': grid.adminKey };
    return [{ label: '', query: [] }, ...variants].flatMap(({ label, query }) =>
      Object.entries(callers).map(([who, used]) => ({
        name: name + label + who,
        url: `${grid.url}${at}?${new URLSearchParams(Object.fromEntries([...needed, ...query])).toString()}`,
        key: used,
      })),
    );
  });
}

async function measure(
  grid: Grid,
  db: SqlClient,
  member: Member,
  probes: readonly Probe[],
  quick: boolean,
): Promise<Map<string, Measured>> {
  const costs = new Map<string, Measured>();
  const sweep = (): Promise<unknown> => grid.client.sweepObjects(false);
  costs.set('the first count', await costOf(grid, db, sweep));
  await grid.client.get('/api/usage/totals');
  // The automatic sweep and the monthly check stay out of the other measurements.
  await db.query(`update sweeps set full_check_at = ${Date.now() + 86_400_000}`);
  await db.query('vacuum analyze');
  for (const { name, url, key } of probes) {
    let bytes = 0;
    async function request(): Promise<void> {
      const response = await fetch(url, { headers: { authorization: `Bearer ${key}` } });
      bytes = (await response.arrayBuffer()).byteLength;
      if (response.status === 500) throw new Error(`${name} has failed:\n${grid.coordinator.output()}`);
    }
    // The first request reads what is new, such as the latest entries of the transparency log.
    await request();
    costs.set(name, { ...(await costOf(grid, db, request, quick ? 1 : REQUESTS)), bytes });
  }
  costs.set('a job under a quota', await costOf(grid, db, () => runJob(member.client, 'new', 'true'), 3));
  costs.set('an idle sweep', await costOf(grid, db, sweep));
  if (!quick) costs.set('the timers of a minute', await costOf(grid, db, () => setTimeout(CHECK_INTERVAL_MS)));
  await db.query(
    `insert into objects (sha256, size, recorded_at) select md5(n || random()::text) || md5(n::text), 1, 1 from generate_series(1, ${quick ? 2_000 : 20_000}) n`,
  );
  costs.set(SWEEP_OF_OBJECTS, await costOf(grid, db, sweep));
  return costs;
}

function compared(name: string, small: Measured, large: Measured): Part {
  const kind = name === SWEEP_OF_OBJECTS ? 'cpu' : 'rows';
  const ratio = kind === 'cpu' ? large.cpuMs / small.cpuMs : Math.max(large.rows, NOISE_ROWS) / Math.max(small.rows, NOISE_ROWS);
  const growth = Math.max(1, (large.bytes ?? 0) / (small.bytes || 1));
  const figures = Object.entries({ small, large }).flatMap(([size, { rows, cpuMs, peakMb }]) =>
    Object.entries({ rows, cpu_ms: cpuMs, peak_mb: peakMb }).map(([unit, value]) => [`${name}: ${size} ${unit}`, value]),
  );
  return {
    figures: Object.fromEntries(figures),
    ratios: { [`${name}: ${kind}`]: ratio },
    targets: name === 'the first count' ? {} : { [`${name}: ${kind}`]: { atMost: Math.round(2 * growth) } },
  };
}

export const aged: Benchmark = {
  about: 'every GET route and recurring task on a grid with 1,000,000 shards, beside one with 100,000',
  async run({ quick, note }) {
    const grid = await startGrid();
    try {
      for (const name of ['desk-1', 'desk-2']) await grid.startAgent(name, { slots: 2, dedicated: true });
      const members = await addMembers(grid);
      const [member] = members as [Member];
      const probes = probesOf(grid, member, (await grid.startAgent('new-desk')).device);
      for (const agent of grid.agents.slice(1)) await agent.stop();
      const db = await connectToDatabaseOf(grid);
      const sizes = [];
      for (const shards of quick ? [3_000, 27_000] : [100_000, 900_000]) {
        note(`adding ${shards} shards, and sending ${probes.length} kinds of requests`);
        await addHistory(grid, db, members, shards);
        sizes.push(await measure(grid, db, member, probes, quick));
      }
      await db.close();
      const [small, large] = sizes as [Map<string, Measured>, Map<string, Measured>];
      return merged(Array.from(small, ([name, cost]) => compared(name, cost, large.get(name) ?? cost)));
    } finally {
      await grid.end();
    }
  },
};
