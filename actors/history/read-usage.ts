import { dateOf, tokensOf } from '#contract/api/words/usage-words.ts';
import {
  DAY_MS,
  dayStart,
  NO_POOL,
  type DeviceHistoryRow,
  type Prices,
  type UsageFigures,
  type UsageTotals,
  type UsageTotalsQuery,
  type UsageTotalsRow,
} from '#contract/api/usage-totals.ts';
import { userOf } from '#contract/api/usage.ts';
import { isServerJob } from '#contract/jobs/private-job.ts';
import { DeviceId } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { Store } from '#store/store.ts';
import { type Amounts, type DeviceWorkQuery, DIMENSIONS, sumOfAmounts, type TotalsQuery, type TotalsRow } from '#store/usage-totals.ts';

/** Reports what the grid delivered, including all usage that is stored at the time of the call. */

const HOUR_SECONDS = 3_600;
const GROUPS = { tenant: ['tenant'], key: ['tenant', 'name'], pool: ['name'], device: ['name'], day: ['day'] } as const;

/** @throws GridError BAD_REQUEST if the period is empty, or the query combines two of key, pool and device */
export async function readUsageTotals(store: Store, query: UsageTotalsQuery, now: number): Promise<UsageTotals> {
  const { by } = query;
  const from = dayStart(query.from);
  const to = query.to === undefined ? dayStart(Math.max(now, from)) + DAY_MS : dayStart(query.to + DAY_MS - 1);
  if (to <= from)
    throw new GridError('BAD_REQUEST', 'the period is empty', { path: 'to', fix: 'give an end that is later than the start' });
  const selection = { from, to, runningAt: now, ...(await selectionOf(store, query)) };
  await store.sumUsage();
  // A device may be in several pools, so the total is read separately instead of summing the rows.
  const isOverlapping = by === 'pool' && selection.name === undefined;
  const [rows, whole, prices] = await Promise.all([
    store.usageTotals({ ...selection, groupBy: GROUPS[by] }),
    isOverlapping ? store.usageTotals({ ...selection, dimension: 'key', groupBy: [] }) : null,
    store.prices(),
  ]);
  const devices = by === 'device' ? await store.listDevices(rows.flatMap(({ name }) => name ?? [])) : [];
  const deviceNames = new Map(devices.map(({ id, name }) => [id, name]));
  const labelOf = ({ tenant = '', name = '', day = 0 }: TotalsRow): Pick<UsageTotalsRow, 'name' | 'id' | 'tenant'> => {
    if (by === 'tenant') return { name: tenant };
    if (by === 'key') return { name: keyLabel(tenant, name), tenant };
    if (by === 'pool') return { name: name || NO_POOL };
    if (by === 'day') return { name: dateOf(day) };
    return name === '' ? { name: 'no device' } : { name: deviceNames.get(name) ?? name, id: name };
  };
  const labelled = rows.map((row) => ({ ...labelOf(row), ...figuresOf(row, prices) }));
  labelled.sort(
    (a, b) => (by === 'day' ? 0 : b.coreHours - a.coreHours || tokensOf(b) - tokensOf(a)) || a.name.localeCompare(b.name, 'en'),
  );
  return { by, from, to, prices, total: figuresOf(sumOfAmounts(whole ?? rows), prices), rows: labelled };
}

/** Only an admin gets the job of a model server; others get its model. @throws GridError NOT_FOUND */
export async function readDeviceHistory(
  store: Store,
  given: string,
  query: DeviceWorkQuery,
  isAdmin: boolean,
): Promise<DeviceHistoryRow[]> {
  const device = await deviceId(store, given);
  await store.sumUsage();
  const [rows, prices] = await Promise.all([store.deviceWork(device, query), store.prices()]);
  const names = await store.jobNames([...new Set(rows.map(({ job }) => job))], null);
  function workOf(job: string, model: string): Pick<DeviceHistoryRow, 'job' | 'model'> {
    if (job === '') return { job: null, model };
    const name = names.get(job) ?? null;
    return isAdmin || !isServerJob(job) ? { job: { id: job, name }, model: null } : { job: null, model: name ?? 'server' };
  }
  return rows.map(({ lastAt, tenant, key, job, model, ...amounts }) => ({
    lastAt,
    tenant,
    key: keyLabel(tenant, key),
    ...workOf(job, model),
    ...figuresOf(amounts, prices),
  }));
}

async function selectionOf(store: Store, query: UsageTotalsQuery): Promise<Pick<TotalsQuery, 'dimension' | 'name' | 'tenant'>> {
  const [dimension = 'key', other] = DIMENSIONS.filter((one) => query.by === one || query[one] !== undefined);
  if (other !== undefined) {
    const fix = `filter by one of them, and group by the same one, by tenant or by day`;
    throw new GridError('BAD_REQUEST', `usage is not recorded by ${dimension} and ${other} together`, { path: 'by', fix });
  }
  const { tenant, [dimension]: name } = query;
  if (dimension === 'device' && name !== undefined) return { dimension, name: await deviceId(store, name), tenant };
  const key = dimension === 'key' && name !== undefined && /^\w+$/.test(name) ? await store.findApiKey(name) : null;
  if (key !== null && key.tenant === (tenant ?? key.tenant)) return { dimension, name: key.name, tenant: key.tenant };
  if (dimension === 'key' && name === AUDITS_LABEL) return { dimension, name: 'audits', tenant };
  return { dimension, name: dimension === 'pool' && name === NO_POOL ? '' : name, tenant };
}

/** Resolves an id, an id prefix or a name here, because an auditor cannot list the devices. */
async function deviceId(store: Store, given: string): Promise<string> {
  if (DeviceId.safeParse(given).success && (await store.findDevice(given)) !== null) return given;
  const [found, ...others] = (await store.listDevices()).filter(({ id, name }) => name === given || id.startsWith(given));
  const where = { path: 'device', fix: '`corpgrid usage --by device --json` shows the names and ids' };
  if (found === undefined) throw new GridError('NOT_FOUND', `there is no device ${JSON.stringify(given)}`, where);
  if (others.length > 0) throw new GridError('BAD_REQUEST', `${others.length + 1} devices match ${JSON.stringify(given)}`, where);
  return found.id;
}

/** The grid's own audits of completions are recorded under a key that does not exist. */
const AUDITS_LABEL = userOf({ apiKey: 'audits', keyName: null });

function keyLabel(tenant: string, name: string): string {
  return tenant === 'grid' && name === 'audits' ? AUDITS_LABEL : name;
}

function figuresOf(amounts: Amounts, prices: Prices | null): UsageFigures {
  const { shards, requests, promptTokens, completionTokens } = amounts;
  // A reversed loss can leave a rounding error.
  const hours = (seconds: number): number => (seconds < 1e-6 ? 0 : seconds / HOUR_SECONDS);
  const coreHours = hours(amounts.coreSeconds);
  const gpuHours = hours(amounts.gpuSeconds);
  const worth =
    prices &&
    coreHours * prices.coreHour +
      gpuHours * prices.gpuHour +
      (promptTokens * prices.millionPromptTokens + completionTokens * prices.millionCompletionTokens) / 1e6;
  const lost = { lostCoreHours: hours(amounts.lostCoreSeconds), lostGpuHours: hours(amounts.lostGpuSeconds) };
  return { shards, coreHours, gpuHours, ...lost, requests, promptTokens, completionTokens, worth };
}
