import { defineEntity, p } from '@mikro-orm/core';

/** A schedule of recurring jobs. `body` is the whole `ScheduleRow`, and `steps` has the specs of the jobs of each run. */
export const ScheduleEntity = defineEntity({
  name: 'Schedule',
  tableName: 'schedules',
  properties: {
    id: p.uuid().primary(),
    tenant: p.text(),
    name: p.text(),
    revision: p.integer(),
    body: p.json().columnType('json'),
    steps: p.json().columnType('json'),
  },
  uniques: [{ name: 'schedules_name', properties: ['tenant', 'name'] }],
});
