import type { ErasureDetail, ErasureSummary } from '#contract/api/erasures.ts';

import type { Verbs } from './transport.ts';

/** Which erasures to list. */
export interface ErasureFilter {
  /** For an admin key; other keys see their own tenant's. */
  readonly tenant?: string | undefined;
  /** The id of a machine. */
  readonly device?: string | undefined;
  /** Only those that a machine, or the given one, has not confirmed. */
  readonly open?: boolean | undefined;
  /** 100 by default, and at most 1,000. */
  readonly limit?: number | undefined;
}

/** The erasure of job data from machines. */
export function erasureRoutes({ get, post }: Verbs) {
  return {
    erasures: (filter: ErasureFilter = {}) => get<ErasureSummary[]>('/api/erasures', { ...filter }),
    erasure: (id: string, signal?: AbortSignal) => get<ErasureDetail>(`/api/erasures/${encodeURIComponent(id)}`, {}, signal),
    eraseJob: (id: string) => post<ErasureDetail>(`/api/jobs/${encodeURIComponent(id)}/erase`),
  };
}
