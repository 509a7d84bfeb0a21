import { Migration } from '@mikro-orm/migrations';

import { readableJson } from './readable-json.ts';

/**
 * Fills in what rows of version 0.1.0 lack:
 *
 * - An owner gets the recorded size of its object.
 * - A job's cached outline without the command line is removed, so that the next list computes it again.
 * - A schedule from before `{date}` and `TZ` is marked as literal, so that its jobs keep running as they were stored.
 */
export class CompleteRows extends Migration {
  override up(): void {
    this.addSql('update object_owners w set size = coalesce((select size from objects where sha256 = w.sha256), 0) where size is null');
    this.addSql('alter table object_owners alter size set not null');
    this.addSql(`update jobs set outline = null where outline is not null and ${readableJson('outline')} -> 'commandLine' is null`);
    this.addSql(`
      update schedules set body = (
        select case when old ->> 'isDated' = 'true' then old - 'isDated' else old || '{"isLiteral": true}' end
        from (select ${readableJson('body')}) b (old)
      )::json`);
  }

  override down(): void {
    this.addSql(`
      update schedules set body = (
        case when body ->> 'isLiteral' = 'true' then body::jsonb - 'isLiteral' else body::jsonb || '{"isDated": true}' end
      )::json`);
    this.addSql('alter table object_owners alter size drop not null');
  }
}
