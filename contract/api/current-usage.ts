import { z } from 'zod';

export const CurrentFigures = z.strictObject({
  /** The running shards, and what is reserved for them. */
  running: z.number().int(),
  cores: z.number(),
  gpus: z.number(),
  /** The shards that made room for other work, or were paused. */
  suspended: z.number().int(),
  /** The jobs of which no shard runs. */
  waitingJobs: z.number().int(),
  /** Ignores jobs that no device can run, and jobs that wait behind others of the same person. */
  longestWaitSeconds: z.number(),
});
export type CurrentFigures = z.infer<typeof CurrentFigures>;

/** Who uses the grid now. Tenants and their people are ordered by cores, the most first. */
export const CurrentUsage = z.strictObject({
  tenants: z.array(CurrentFigures.extend({ tenant: z.string(), people: z.array(CurrentFigures.extend({ person: z.string() })) })),
  /** The sums of the tenants that the caller may not see. */
  others: CurrentFigures.pick({ running: true, cores: true, gpus: true }),
});
export type CurrentUsage = z.infer<typeof CurrentUsage>;

/** The rows of a table. A tenant with several people also has a row without `person`, for their sums. */
export function currentRows({ tenants, others }: CurrentUsage): (Partial<CurrentFigures> & { tenant: string; person?: string })[] {
  const rows = tenants.flatMap(({ people, ...sums }) => [
    ...people.map((row) => ({ ...row, tenant: sums.tenant })),
    ...(people.length > 1 ? [sums] : []),
  ]);
  return others.running === 0 ? rows : [...rows, { tenant: 'other tenants', ...others }];
}
