import { z } from 'zod';

import { CurrentUsage } from '../api/current-usage.ts';
import { DeviceHistoryQuery, DeviceHistoryRow, Prices, PricesChange, UsageTotals, UsageTotalsQuery } from '../api/usage-totals.ts';
import { OfTenant } from './parameters.ts';
import { ADMINS, AUDITORS, json, type Routes } from './route.ts';

const ByAnyDevice = z.object({ id: z.string().min(1).max(200) });

export const USAGE_ROUTES = {
  'GET /api/usage/totals': {
    id: 'getUsageTotals',
    summary: 'Get core-hours, GPU-hours, tokens and lost work by tenant, key, pool, device or day',
    roles: AUDITORS,
    query: UsageTotalsQuery,
    response: UsageTotals,
  },
  'GET /api/usage/now': {
    id: 'getCurrentUsage',
    summary: 'Get the running cores and GPUs, and the waiting jobs, by tenant and person',
    roles: AUDITORS,
    query: OfTenant,
    response: CurrentUsage,
  },
  'GET /api/devices/:id/history': {
    id: 'getDeviceHistory',
    summary: 'List what ran on a device, by day and job or model',
    roles: AUDITORS,
    params: ByAnyDevice,
    query: DeviceHistoryQuery,
    response: DeviceHistoryRow.array(),
  },
  'GET /api/usage/prices': {
    id: 'getPrices',
    summary: 'Get the prices from which the worth of usage is computed',
    roles: AUDITORS,
    response: json<{ prices: Prices | null }>(),
  },
  'PUT /api/usage/prices': {
    id: 'setPrices',
    summary: 'Replace the prices',
    roles: ADMINS,
    body: Prices,
    response: json<{ prices: Prices }>(),
    audit: ['settings', 'set/set the prices'],
  },
  'PATCH /api/usage/prices': {
    id: 'changePrices',
    summary: 'Change the named prices; if all are 0, they are removed',
    roles: ADMINS,
    body: PricesChange,
    response: json<{ prices: Prices | null }>(),
    audit: ['settings', 'set/set the prices'],
  },
  'DELETE /api/usage/prices': {
    id: 'deletePrices',
    summary: 'Remove the prices',
    roles: ADMINS,
    response: json<{ prices: null }>(),
    audit: ['settings', 'remove/removed the prices'],
  },
} satisfies Routes;
