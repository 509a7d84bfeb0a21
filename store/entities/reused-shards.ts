import { defineEntity, p } from '@mikro-orm/core';

/** A shard whose result comes from an earlier job, with a copy of that job's votes. */
export const ReusedShardVotes = defineEntity({
  name: 'ReusedShardVotes',
  tableName: 'reused_shards',
  properties: {
    jobId: p.uuid().primary(),
    shardIndex: p.integer().primary(),
    votes: p.json().columnType('json'),
    /** The hashes of the outputs that the object store must keep. */
    objects: p.json().columnType('json'),
  },
  indexes: [
    {
      name: 'reused_shards_objects',
      expression: `create index reused_shards_objects on reused_shards using gin (object_keys(objects::text)) with (fastupdate = off)`,
    },
  ],
});
