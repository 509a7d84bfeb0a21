import { z } from 'zod';

import { AutoscalerReport, DeletedPool, NewPool, NewPoolToken, PoolChange, PoolDevices, PoolScale, PoolSummary } from '../api/pools.ts';
import { PoolName } from '../pools/pool-names.ts';
import { ById } from './parameters.ts';
import { ADMINS, AUTOSCALERS, json, type Routes, VIEWERS } from './route.ts';
import type { GridPins } from '../agent/join-line.ts';

const ByName = z.object({ name: PoolName });

export const POOL_ROUTES = {
  'GET /api/pools': {
    id: 'listPools',
    summary: 'List the device pools that admit the key’s tenant; an admin gets all',
    roles: VIEWERS,
    response: z.array(PoolSummary),
  },
  'POST /api/pools': {
    id: 'createPool',
    summary: 'Create a device pool',
    roles: ADMINS,
    body: NewPool,
    status: 201,
    response: PoolSummary,
    takesIdempotencyKey: true,
    audit: ['devices', 'create/created the pool {target}'],
  },
  'PUT /api/pools/:name': {
    id: 'changePool',
    summary: 'Change the tenants that a pool admits, or the limits of its devices',
    roles: ADMINS,
    params: ByName,
    body: PoolChange,
    response: PoolSummary,
    audit: ['devices', 'change/changed the pool {target}'],
  },
  'DELETE /api/pools/:name': {
    id: 'deletePool',
    summary: 'Delete a pool; its restrictions on devices and tenants remain',
    roles: ADMINS,
    params: ByName,
    response: DeletedPool,
    audit: ['devices', 'delete/deleted the pool {target}'],
  },
  'POST /api/pools/:name/add': {
    id: 'addToPool',
    summary: 'Put devices into a pool',
    roles: ADMINS,
    params: ByName,
    body: PoolDevices,
    response: PoolSummary,
    audit: ['devices', 'add/added devices to the pool {target}'],
  },
  'POST /api/pools/:name/remove': {
    id: 'removeFromPool',
    summary: 'Take devices out of a pool, also out of a deleted one',
    roles: ADMINS,
    params: ByName,
    body: PoolDevices,
    response: json<PoolSummary | Pick<DeletedPool, 'name' | 'deleted'>>(),
    audit: ['devices', 'remove/removed devices from the pool {target}'],
  },
  'POST /api/pools/:name/autoscale': {
    id: 'autoscalePool',
    summary: 'Report that a pool’s autoscaler runs, and get the number of machines to request',
    roles: AUTOSCALERS,
    params: ByName,
    body: AutoscalerReport,
    response: PoolScale,
    audit: false,
  },
  'POST /api/pools/:name/tokens': {
    id: 'createPoolToken',
    summary: 'Create a single-use token for a temporary device of a pool',
    roles: AUTOSCALERS,
    params: ByName,
    body: NewPoolToken,
    status: 201,
    response: json<{ id: string; token: string; expiresAt: number } & GridPins>(),
    audit: ['devices', 'request/requested a machine for the pool {target}'],
  },
  'POST /api/pools/:name/tokens/revoke': {
    id: 'revokePoolToken',
    summary: 'Revoke such a token, unless it has been used',
    roles: AUTOSCALERS,
    params: ByName,
    body: z.strictObject(ById.shape),
    response: json<{ revoked: boolean }>(),
    audit: ['devices', 'withdraw/withdrew the request for a machine of the pool {target}'],
  },
} satisfies Routes;
