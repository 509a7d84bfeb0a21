import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { ERASURE } from '#contract/agent/erasure-link.ts';
import { type ErasureDetail, type ErasureMachine, ErasureQuery, type ErasureSummary } from '#contract/api/erasures.ts';
import { JobId } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { ErasureRow } from '#store/erasures.ts';
import type { DeviceRow } from '#store/rows.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, tenantScope } from '../http/requests.ts';

/** The id of a job, or of an erasure after a change of pools, which is a UUID too. */
export const ById = z.object({ id: JobId });

type Devices = ReadonlyMap<string, DeviceRow>;

/** The state of a device that has not confirmed. */
function openStateOf(device: DeviceRow | undefined): Pick<ErasureMachine, 'state' | 'cause'> {
  if (device === undefined || device.state === 'revoked') return { state: 'unable', cause: 'revoked' };
  if (device.retired) return { state: 'unable', cause: 'retired' };
  if (device.capabilities?.features?.includes(ERASURE) !== true) return { state: 'unable', cause: 'old-agent' };
  return device.state === 'present' || device.state === 'draining' ? { state: 'waiting' } : { state: 'waiting', cause: 'offline' };
}

function summaryOf({ open, ...row }: ErasureRow, devices: Devices): ErasureSummary {
  const unable = open.filter((device) => openStateOf(devices.get(device)).state === 'unable').length;
  return { ...row, waiting: open.length - unable, unable };
}

/** The erasure of job data from machines, and their confirmations. */
export function erasureRoutes(app: FastifyInstance, { tenants, jobs, services: { store }, host }: GatewayArgs): void {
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

  app.get('/api/erasures', async (request): Promise<ErasureSummary[]> => {
    const by = await authenticate(tenants, bearerOf(request));
    const query = parse(ErasureQuery, request.query);
    const rows = await store.listErasures({ ...query, tenant: tenantScope(by) ?? query.tenant });
    const devices = await readDevices(rows.flatMap(({ open }) => open));
    return rows.map((row) => summaryOf(row, devices));
  });

  app.get('/api/erasures/:id', async (request): Promise<ErasureDetail> => {
    const by = await authenticate(tenants, bearerOf(request));
    return detailOf(parse(ById, request.params).id, tenantScope(by) ?? undefined);
  });

  app.post('/api/jobs/:id/erase', async (request): Promise<ErasureDetail> => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id, state, finishedAt } = await jobs.summary(parse(ById, request.params).id, tenantScope(by));
    if (finishedAt === null)
      throw new GridError('CONFLICT', `job ${id} is ${state}, so its machines still need its data`, { fix: 'wait for it, or cancel it' });
    await store.orderJobErasure(id, host.clock.wall());
    return detailOf(id, undefined);
  });
}
