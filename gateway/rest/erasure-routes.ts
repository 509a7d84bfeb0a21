import { isOutdated } from '#contract/agent/link/greeting.ts';
import type { ErasureDetail, ErasureMachine, ErasureSummary } from '#contract/api/erasures.ts';
import { GridError } from '#runtime/errors.ts';
import type { ErasureRow } from '#store/erasures.ts';
import type { DeviceRow } from '#store/rows.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

type Devices = ReadonlyMap<string, DeviceRow>;

/** The state of a device that has not confirmed the erasure. */
function openStateOf(device: DeviceRow | undefined): Pick<ErasureMachine, 'state' | 'cause'> {
  if (device === undefined || device.state === 'revoked') return { state: 'unable', cause: 'revoked' };
  if (device.retired) return { state: 'unable', cause: 'retired' };
  if (isOutdated(device.capabilities)) return { state: 'unable', cause: 'old-agent' };
  return device.state === 'present' || device.state === 'draining' ? { state: 'waiting' } : { state: 'waiting', cause: 'offline' };
}

function summaryOf({ open, ...row }: ErasureRow, devices: Devices): ErasureSummary {
  const unable = open.filter((device) => openStateOf(devices.get(device)).state === 'unable').length;
  return { ...row, waiting: open.length - unable, unable };
}

/** The erasure of job data from machines, and their confirmations. */
export function erasureRoutes(serve: Serve, { jobs, services: { store }, host }: GatewayArgs): void {
  const readDevices = async (ids: string[]): Promise<Devices> =>
    new Map((await store.listDevices(ids)).map((device) => [device.id, device]));

  async function detailOf(id: string, tenant: string | undefined): Promise<ErasureDetail> {
    const [row] = await store.listErasures({ id, tenant, limit: 1 });
    if (row === undefined) {
      const fix = '`corpgrid erasures` lists them; `corpgrid erase JOB` or `corpgrid delete JOB` orders one';
      throw new GridError('NOT_FOUND', `there is no erasure ${id}`, { fix });
    }
    const confirmations = await store.erasureConfirmations(id);
    const devices = await readDevices([...row.open, ...confirmations.keys()]);
    // A device may have confirmed between the two reads.
    const open = row.open.filter((device) => !confirmations.has(device));
    const named = (device: string) => ({ device, name: devices.get(device)?.name ?? device });
    const machines: ErasureMachine[] = [
      ...open.map((device) => ({ ...named(device), ...openStateOf(devices.get(device)), confirmedAt: null })),
      ...Array.from(confirmations, ([device, confirmedAt]) => ({ ...named(device), state: 'confirmed' as const, confirmedAt })),
    ];
    machines.sort((a, b) => b.state.localeCompare(a.state) || a.name.localeCompare(b.name));
    return { ...summaryOf({ ...row, open, confirmed: confirmations.size }, devices), machines };
  }

  serve('GET /api/erasures', async ({ query, scope }) => {
    const rows = await store.listErasures({ ...query, tenant: scope ?? query.tenant });
    const devices = await readDevices(rows.flatMap(({ open }) => open));
    return rows.map((row) => summaryOf(row, devices));
  });

  serve('GET /api/erasures/:id', ({ params, scope }) => detailOf(params.id, scope ?? undefined));

  serve('POST /api/jobs/:id/erase', async ({ params, scope }) => {
    const job = await jobs.summary(params.id, scope);
    // An erasure does not wait for the last save of a cancelled session.
    const { id, state, finishedAt } = job.session && job.state === 'running' ? await jobs.control(job.id, 'abandon', scope) : job;
    if (finishedAt === null)
      throw new GridError('CONFLICT', `job ${id} is ${state}, so its machines still need its data`, { fix: 'wait for it, or cancel it' });
    await store.orderJobErasure(id, host.clock.wall());
    return detailOf(id, undefined);
  });
}
