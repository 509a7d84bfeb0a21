import type { EntitySchema } from '@mikro-orm/core';

import * as access from './entities/access.ts';
import * as appendedShards from './entities/appended-shards.ts';
import * as attemptReports from './entities/attempt-reports.ts';
import * as buckets from './entities/buckets.ts';
import * as cluster from './entities/cluster.ts';
import * as deployments from './entities/deployments.ts';
import * as devices from './entities/devices.ts';
import * as environments from './entities/environments.ts';
import * as erasures from './entities/erasures.ts';
import * as gridHistory from './entities/grid-history.ts';
import * as jobs from './entities/jobs.ts';
import * as notices from './entities/notices.ts';
import * as pools from './entities/pools.ts';
import * as reusedShards from './entities/reused-shards.ts';
import * as schedules from './entities/schedules.ts';
import * as serving from './entities/serving.ts';
import * as storageTotals from './entities/storage-totals.ts';
import * as trust from './entities/trust.ts';
import * as usageTotals from './entities/usage-totals.ts';

/**
 * All tables as MikroORM entities: every export of these modules. Times are bigint milliseconds since 1970, supplied by the caller. A test
 * checks that the migrations produce exactly this schema.
 */
export const entities = [
  access,
  appendedShards,
  attemptReports,
  buckets,
  cluster,
  deployments,
  devices,
  environments,
  erasures,
  gridHistory,
  jobs,
  notices,
  pools,
  reusedShards,
  schedules,
  serving,
  storageTotals,
  trust,
  usageTotals,
].flatMap((topic) => Object.values<EntitySchema>(topic));
