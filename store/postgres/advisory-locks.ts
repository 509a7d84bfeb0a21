/** The first key of the store's two-key advisory locks, by purpose. The second key is the hash of a job's id or a tenant's name, or 0. */
export const ADVISORY_LOCKS = {
  logs: 24_001,
  parallelLimit: 24_002,
  secrets: 24_003,
  usageTotals: 24_009,
  storage: 24_082,
  storageTotals: 24_083,
  backup: 24_100,
} as const;
