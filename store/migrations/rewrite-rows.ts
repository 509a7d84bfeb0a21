import type { Migration } from '@mikro-orm/migrations';

/** Released migrations use this file, so its behaviour must not change. */

const BATCH_ROWS = 500;

interface Rewrite<Row> {
  readonly select: string;
  /** The values for `update`, or null if the row stays as it is. */
  readonly change: (row: Row) => object | null;
  /** Its only parameter is a JSON array of results of `change`. */
  readonly update: string;
}

/** Passes the selected rows through `change`, with one batch in memory at a time. The cursor does not see the updates. */
export async function rewriteRows<Row>(migration: Migration, { select, change, update }: Rewrite<Row>): Promise<void> {
  await migration.execute(`declare rewritten no scroll cursor for ${select}`);
  for (;;) {
    const rows = (await migration.execute(`fetch ${BATCH_ROWS} from rewritten`)) as Row[];
    if (rows.length === 0) break;
    const changed = rows.flatMap((row) => change(row) ?? []);
    if (changed.length > 0) await migration.execute(update, [JSON.stringify(changed)]);
  }
  await migration.execute('close rewritten');
}
