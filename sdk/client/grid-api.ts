import { accessRoutes } from './api/access.ts';
import { dataRoutes } from './api/data.ts';
import { deploymentRoutes } from './api/deployments.ts';
import { deviceRoutes } from './api/devices.ts';
import { erasureRoutes } from './api/erasures.ts';
import { jobRoutes } from './api/jobs.ts';
import { modelRoutes } from './api/models.ts';
import { operationRoutes } from './api/operations.ts';
import { poolRoutes } from './api/pools.ts';
import { scheduleRoutes } from './api/schedules.ts';
import { routeCalls, type Transport, verbsOf } from './api/transport.ts';
import { usageRoutes } from './api/usage.ts';

/**
 * The typed routes of the REST API, through which the SDK, the CLI and the web UI make their calls. The files in `api/` import only types
 * from elsewhere, so they run in a browser. Responses are not validated, because the coordinator has the client's level.
 */
export function createGridApi(transport: Transport) {
  const calls = routeCalls(transport);
  return {
    ...jobRoutes(calls),
    ...dataRoutes(calls),
    ...deploymentRoutes(calls),
    ...scheduleRoutes(calls),
    ...deviceRoutes(calls),
    ...poolRoutes(calls),
    ...modelRoutes(calls, verbsOf(transport)),
    ...accessRoutes(calls),
    ...usageRoutes(calls),
    ...operationRoutes(calls),
    ...erasureRoutes(calls),
  };
}
export type GridApi = ReturnType<typeof createGridApi>;
