import { z } from 'zod';

import { LimitsChange, MachineLimits } from '../agent/machine-limits.ts';
import { listChange } from '../list-change.ts';
import { PoolName, PoolNames } from '../pools/pool-names.ts';
import { ALL_TENANTS } from '../pools/pool-rules.ts';
import { POOL_SETTINGS } from '../pools/pool-settings.ts';
import { DeviceId, Label } from '../primitives.ts';
import { changeShape, storedShape } from '../setting.ts';
import { TenantName } from './tenant-policy.ts';

/** The most names in one request, so that its entry in the audit log has all of them. */
export const MAX_LISTED = 100;

const Admitted = z.string().refine((name) => name === ALL_TENANTS || TenantName.safeParse(name).success, {
  error: 'expected a tenant name of lower-case letters, digits and -, such as finance, or * for all tenants',
});
export const PoolTenants = z.array(Admitted).max(MAX_LISTED);

/** The body of `POST /api/pools`. */
export const NewPool = z.strictObject({
  // The CLI uses these two words for an empty list.
  name: PoolName.refine((name) => name !== 'none' && name !== 'any', {
    error: 'none and any are reserved: choose a name such as finance-pcs',
  }),
  tenants: PoolTenants.default([]),
  /** Takes back the devices and enrolment tokens of a deleted pool of this name. Without it, such a name is refused. */
  restore: z.boolean().default(false),
});
export type NewPool = z.input<typeof NewPool>;

/** The body of `PUT /api/pools/NAME`. Omitted fields stay unchanged. */
export const PoolChange = z.strictObject({
  /** The tenants that the pool admits. */
  tenants: listChange(PoolTenants).optional(),
  /** What the grid may take of each of its devices. Where the machine's user or another pool has set a limit too, the stricter applies. */
  limits: LimitsChange.optional(),
  ...changeShape(POOL_SETTINGS),
});
export type PoolChange = z.infer<typeof PoolChange>;

/** The body of `POST /api/pools/NAME/add` and `/remove`. */
export const PoolDevices = z.strictObject({ devices: z.array(DeviceId).min(1).max(MAX_LISTED) });

/** The body of `PUT /api/devices/ID`. Omitted fields stay unchanged. */
export const DeviceChange = z.strictObject({
  name: Label.regex(/^(?=.*\S)\P{Cc}*$/u, 'expected a name on one line, such as finance-pc-7').optional(),
  /** A trusted device decides results alone, and can receive the secrets of every tenant whose work it may have. */
  trusted: z.boolean().optional(),
  pools: listChange(PoolNames).optional(),
  /** A builder installs the packages and images that the jobs of all tenants ask for. */
  builder: z.boolean().optional(),
});
export type DeviceChange = z.infer<typeof DeviceChange>;

/** A pool. Other keys than an admin's see only the pools that admit their tenant, and no other tenant's name. */
export const PoolSummary = z.strictObject({
  name: z.string(),
  /** The tenants that it admits; `*` stands for all. */
  tenants: z.array(z.string()),
  /** The tenants that are bound to it, and possibly to other pools. */
  boundTenants: z.array(z.string()),
  /** The ids of its devices, without revoked ones. */
  devices: z.array(DeviceId),
  /** How many of them are connected, are trusted, and build environments. */
  connected: z.number().int(),
  trusted: z.number().int(),
  builders: z.number().int(),
  /**
   * In the list: the waiting shards and model requests that another machine in the pool could serve. Other keys than an admin's count their
   * tenant's.
   */
  demand: z.number().int().optional(),
  /** In the list: what its autoscaler is doing, as text for users; absent if none runs. */
  autoscaler: z.string().optional(),
  /** Absent if the pool has no limits. */
  limits: MachineLimits.optional(),
  ...storedShape(POOL_SETTINGS),
});
export type PoolSummary = z.infer<typeof PoolSummary>;

export const MAX_MACHINES = 10_000;
const MaxMachines = z.number().int().min(1).max(MAX_MACHINES).describe('The most machines, including those that are only requested.');

/** The body of `POST /api/pools/NAME/autoscale`. */
export const AutoscalerReport = z.strictObject({
  run: z.uuid().describe('Changes when the autoscaler restarts. The grid then forgets what its earlier machines could not do.'),
  max: MaxMachines,
  isFailing: z.boolean().default(false),
});
export type AutoscalerReport = z.infer<typeof AutoscalerReport>;

export const PoolScale = z.strictObject({
  demand: z.number().int(),
  wanted: z.number().int().describe('The machines to request now.'),
  requested: z.number().int().describe('The machines that have a valid token, and have not connected yet.'),
  machines: z.number().int(),
  unserved: z.number().int().describe('The jobs and models that wait, and that such machines cannot serve.'),
});
export type PoolScale = z.infer<typeof PoolScale>;

/** The body of `POST /api/pools/NAME/tokens`. */
export const NewPoolToken = z.strictObject({
  max: MaxMachines,
  ttlSeconds: z
    .number()
    .int()
    .min(1)
    .max(30 * 86_400),
});
export type NewPoolToken = z.infer<typeof NewPoolToken>;

/** The response of `DELETE /api/pools/NAME`. These devices and tenants keep the pool's name, which admits nobody. */
export const DeletedPool = PoolSummary.pick({ name: true, devices: true, boundTenants: true }).extend({ deleted: z.literal(true) });
export type DeletedPool = z.infer<typeof DeletedPool>;
