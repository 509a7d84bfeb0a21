import { z } from 'zod';

import { TenantName } from '../api/tenant-policy.ts';
import { DeviceId, JobId, MAX_SHARDS } from '../primitives.ts';

/** The parameters that routes of several tags share. */

export const ByJob = z.object({ id: JobId });
export const ByShard = z.object({ id: JobId, index: z.coerce.number().int().min(0).max(MAX_SHARDS) });
export const ByDevice = z.object({ id: DeviceId });
export const ById = z.object({ id: z.string().min(1).max(100) });
export const OfTenant = z.strictObject({ tenant: TenantName.optional() });
export const PageSize = z.coerce.number().int().min(1).max(1_000).default(100);
