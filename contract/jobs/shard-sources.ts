import { z } from 'zod';

import { JobId, MAX_INLINE_SHARDS, MAX_SHARDS, ObjectRef } from '../primitives.ts';
import { IndexRanges } from './index-ranges.ts';
import { SourcePatterns } from './job-sources.ts';
import { AppendedShards } from './open-job.ts';
import { ParameterGrid } from './parameter-grid.ts';
import { ShardTable } from './shard-table.ts';
import { ValueSources } from './spec/shard-product.ts';

/**
 * The source of the map shards: a count; one shard per input object, which is its standard input; one per parameter combination, index or
 * table row; or one per output of another job (a merged result counts as one), which becomes `inputs` when that job is done; or one per
 * matching file of the jobs in `from`, which becomes a `table` when they are done.
 */
export const Shards = z.union(
  [
    z.strictObject({ count: z.number().int().min(1).max(MAX_SHARDS) }),
    z.strictObject({
      inputs: z.array(ObjectRef).min(1).max(MAX_INLINE_SHARDS),
      /** The inputs are file sets, which are extracted into the working directory. */
      extract: z.literal(true).optional(),
    }),
    z.strictObject({ array: IndexRanges }),
    z.strictObject({ table: ShardTable }),
    z.strictObject({ grid: ParameterGrid }),
    z.strictObject({
      each: SourcePatterns,
      /** Each file gets a shard for each combination of these. */
      values: ValueSources.optional(),
    }),
    AppendedShards,
    z.strictObject({
      outputsOf: JobId,
      /** Set by the coordinator to the number of outputs of that job. */
      count: z.number().int().min(1).max(MAX_INLINE_SHARDS).optional(),
    }),
  ],
  { error: 'expected `count`, `inputs`, `array`, `table`, `grid`, `each` or `outputsOf`' },
);
export type Shards = z.infer<typeof Shards>;
