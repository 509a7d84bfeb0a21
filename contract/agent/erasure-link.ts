import { z } from 'zod';

import { JobId } from '../primitives.ts';

/** How a coordinator has an agent erase job data (docs/operate/retention.md). */

/** How long a machine keeps a job's data after its last use, unless the tenant's policy says otherwise. */
export const DEFAULT_CACHE_SECONDS = 86_400;

/** The most orders in one message. */
export const MAX_ERASE_ORDERS = 500;
/** The most scopes in one hello. */
export const MAX_HELD_SCOPES = 10_000;

/** Whose data something is, as far as pools are concerned: a tenant, and the pools to which its job has limited itself. */
export const DataScope = z.object({ tenant: z.string().max(120), pools: z.array(z.string().max(120)).max(100).readonly().optional() });
export type DataScope = z.infer<typeof DataScope>;

/** The scope of data on an agent's disk whose tenant is not recorded. */
export const UNKNOWN_SCOPE: DataScope = { tenant: '' };

/** Equal for equal scopes. */
export function scopeText({ tenant, pools = [] }: DataScope): string {
  return `${tenant} ${pools.join()}`;
}

export function distinctScopes(scopes: readonly DataScope[]): DataScope[] {
  return [...new Map(scopes.map((scope) => [scopeText(scope), scope])).values()];
}

/** Part of an attempt's command: whose data it brings, and for how long the machine may keep that after its last use. */
export const DataTerms = z.object({ scope: DataScope, cacheSeconds: z.number().int().nonnegative() });
export type DataTerms = z.infer<typeof DataTerms>;

const ErasureId = z.string().max(200);

/** The data of one job, or all data of a scope, including its environments and prompts. */
export const EraseOrder = z.union([z.strictObject({ id: ErasureId, job: JobId }), z.strictObject({ id: ErasureId, scope: DataScope })]);
export type EraseOrder = z.infer<typeof EraseOrder>;

/** The agent stops the work of these orders, and erases their data. It may get an order more than once. */
export const EraseMessage = z.strictObject({ type: z.literal('erase'), orders: z.array(EraseOrder).max(MAX_ERASE_ORDERS) });

/** The data of these orders is gone. An agent that fails to erase it sends nothing, and gets the orders again. */
export const ErasedMessage = z.strictObject({ type: z.literal('erased'), ids: z.array(ErasureId).max(MAX_ERASE_ORDERS) });
