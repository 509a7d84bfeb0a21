import { defineEntity, p } from '@mikro-orm/core';

/** The input of a shard that a client has appended to a job after submitting it. */
export const AppendedShardInput = defineEntity({
  name: 'AppendedShardInput',
  tableName: 'appended_shards',
  properties: {
    jobId: p.uuid().primary(),
    shardIndex: p.integer().primary(),
    /** The standard input. `bytes` is null if it is a stored object. */
    sha256: p.text(),
    size: p.bigint('number'),
    bytes: p.blob().nullable(),
    /** Null if the shard has no bundles. */
    bundles: p.json().columnType('json').nullable(),
    /** The input digest that its votes sign. */
    digest: p.text(),
  },
  indexes: [
    {
      name: 'appended_shards_objects',
      expression: `create index appended_shards_objects on appended_shards using gin (object_keys(case when bytes is null then sha256 else '' end || coalesce(bundles::text, ''))) with (fastupdate = off) where bytes is null or bundles is not null`,
    },
  ],
});
