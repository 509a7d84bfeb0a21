import { z } from 'zod';

/** What `GET /api/jobs/ID/table` returns: each shard's parameters, joined with how it ended and with the fields of its result. */

export const ResultTable = z.strictObject({
  /** The names are unique. A `result` column is a field of the shards' results. */
  columns: z.array(z.strictObject({ name: z.string(), kind: z.enum(['shard', 'parameter', 'outcome', 'result']) })),
  /** False if `limit` left rows out. */
  complete: z.boolean(),
  /** The number of shards whose result could not be read into fields, or only in part. Their `error` says why. */
  unread: z.number().int(),
  /** In shard order; a result with several records has a row for each. A cell is the text that the program wrote, or null. */
  rows: z.array(z.array(z.string().nullable())),
});
export type ResultTable = z.infer<typeof ResultTable>;

/** The headers of a table as CSV, with its number of rows and its `unread`. */
export const TABLE_HEADERS = { rows: 'corpgrid-table-rows', unread: 'corpgrid-table-unread' } as const;
