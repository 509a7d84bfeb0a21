import { defineEntity, p } from '@mikro-orm/core';

/** What a shard of an open job works on. */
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
});
