import { z } from 'zod';

export const PoolName = z
  .string()
  .regex(/^[a-z0-9][a-z0-9-]{0,39}$/, 'expected a pool name of up to 40 lower-case letters, digits and -, such as finance-pcs');

/** The most pools of one device, tenant or model. */
export const MAX_POOLS = 100;

export const PoolNames = z.array(PoolName).max(MAX_POOLS);

/** The most pools of one job. They are part of the key with which its shards call models. */
export const MAX_JOB_POOLS = 16;
