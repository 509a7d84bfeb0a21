import { ACCESS_ROUTES } from './access.ts';
import { DEPLOYMENT_ROUTES } from './deployments.ts';
import { DEVICE_ROUTES } from './devices.ts';
import { ENROLMENT_ROUTES } from './enrolment.ts';
import { ENVIRONMENT_ROUTES } from './environments.ts';
import { ERASURE_ROUTES } from './erasures.ts';
import { JOB_ROUTES } from './jobs.ts';
import { MODEL_MANAGEMENT_ROUTES } from './models.ts';
import { MONITORING_ROUTES } from './monitoring.ts';
import { NOTICE_ROUTES } from './notices.ts';
import { OBJECT_ROUTES } from './objects.ts';
import { POOL_ROUTES } from './pools.ts';
import { RECEIPT_ROUTES } from './receipts.ts';
import { SCHEDULE_ROUTES } from './schedules.ts';
import { SHARD_ROUTES } from './shards.ts';
import { USAGE_ROUTES } from './usage.ts';
import { WORKSPACE_ROUTES } from './workspaces.ts';

/** The routes of the REST API by their OpenAPI tag. Clients import only its type, so they load no schema. */
export const GRID_ROUTES = {
  Jobs: { ...JOB_ROUTES, ...SHARD_ROUTES, ...WORKSPACE_ROUTES },
  Schedules: SCHEDULE_ROUTES,
  Deployments: DEPLOYMENT_ROUTES,
  Notices: NOTICE_ROUTES,
  Erasures: ERASURE_ROUTES,
  Environments: ENVIRONMENT_ROUTES,
  Objects: OBJECT_ROUTES,
  Receipts: RECEIPT_ROUTES,
  Pools: POOL_ROUTES,
  Devices: DEVICE_ROUTES,
  Enrolment: ENROLMENT_ROUTES,
  Models: MODEL_MANAGEMENT_ROUTES,
  Usage: USAGE_ROUTES,
  Access: ACCESS_ROUTES,
  Monitoring: MONITORING_ROUTES,
};
