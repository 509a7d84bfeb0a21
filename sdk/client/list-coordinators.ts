import type { CoordinatorSummary } from '#contract/api/coordinators.ts';
import { GridError } from '#runtime/errors.ts';

import type { GridApi } from './grid-api.ts';

/** The grid's coordinators; none for a released grid, which lacks the route. */
export function listCoordinators(api: Pick<GridApi, 'coordinators'>): Promise<CoordinatorSummary[]> {
  return api.coordinators().catch((error: unknown) => {
    if (error instanceof GridError && error.code === 'NOT_FOUND') return [];
    throw error;
  });
}
