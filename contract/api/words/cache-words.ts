import type { TenantSummary } from '../tenant-policy.ts';

/** How long machines keep a tenant's job data, for a table. */
export function cacheWords({ cacheSeconds, eraseAfterJob }: Pick<TenantSummary, 'cacheSeconds' | 'eraseAfterJob'>): string {
  if (eraseAfterJob === true) return 'until the job ends';
  if (cacheSeconds === undefined) return '1d';
  const units = [
    [86_400, 'd'],
    [3_600, 'h'],
    [60, 'm'],
  ] as const;
  const [size, unit] = units.find(([each]) => cacheSeconds % each === 0) ?? [1, 's'];
  return `${cacheSeconds / size}${unit}`;
}
