import type { RouteCalls } from './transport.ts';

/** Which erasures to list. */
export interface ErasureFilter {
  /** For an admin key; other keys see their own tenant's. */
  readonly tenant?: string | undefined;
  /** The id of a machine. */
  readonly device?: string | undefined;
  /** Only the erasures that a machine, or the given one, has not confirmed. */
  readonly open?: boolean | undefined;
  /** 100 by default, and at most 1,000. */
  readonly limit?: number | undefined;
}

/** The erasure of job data from machines. */
export function erasureRoutes({ call }: RouteCalls) {
  return {
    erasures: (filter: ErasureFilter = {}) => call('GET /api/erasures', { query: filter }),
    erasure: (id: string, signal?: AbortSignal) => call('GET /api/erasures/:id', { params: { id }, signal }),
    eraseJob: (id: string) => call('POST /api/jobs/:id/erase', { params: { id } }),
  };
}
