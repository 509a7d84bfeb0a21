import type { CoordinatorSummary } from '#contract/api/coordinators.ts';
import { nullIfNotFound } from '#runtime/errors.ts';

import type { GridApi } from './grid-api.ts';

/** The grid's coordinators; none for a grid up to data format 3, which lacks the route. */
export async function listCoordinators(api: Pick<GridApi, 'coordinators'>): Promise<CoordinatorSummary[]> {
  return (await api.coordinators().catch(nullIfNotFound)) ?? [];
}
