import { defineEntity, p } from '@mikro-orm/core';

import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';

/** The cache of built environments: one row for each tenant, platform and request. */
export const EnvironmentEntity = defineEntity({
  name: 'Environment',
  tableName: 'environments',
  properties: {
    id: p.text().primary(),
    tenant: p.text(),
    name: p.text(),
    platform: p.text(),
    /** The job that builds it. */
    build: p.uuid(),
    built: p.json<BuiltEnvironment>().nullable(),
    /** The device that built it. */
    builder: p.text().nullable(),
    createdAt: p.bigint('number'),
    usedAt: p.bigint('number'),
  },
});
