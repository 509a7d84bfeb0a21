import { Migration } from '@mikro-orm/migrations';

/** Totals of what finished jobs store (decision 0082). They start empty, and a running coordinator fills them. */
export class CountedStorage extends Migration {
  override up(): void {
    this.addSql(`
      create table storage_totals (
        tenant text not null primary key, inputs bigint not null default 0, outputs bigint not null default 0,
        logs bigint not null default 0, files bigint not null default 0, answers_until bigint not null default -1
      )`);
    this.addSql('alter table jobs add counted jsonb null');
    this.addSql('alter table batches add counted_bytes bigint null');
    this.addSql('alter table objects add is_held boolean not null default false');
    this.addSql('alter table object_owners add counted_as text null, add needs_count boolean not null default false');
    this.addSql('alter table tenants add keep_days int null');
    this.addSql('alter table sweeps add swept_at bigint null, add problem text null, add full_check_at bigint not null default 0');
    // The key of an object is the first 60 bits of its hash. The high cost keeps the planner from calling these functions for a scan.
    this.addSql(`
      create function object_keys(t text) returns bigint[] language plpgsql immutable strict parallel safe cost 100000 as $$
      begin
        return array(
          select distinct ('x' || left(hash, 15))::bit(60)::bigint
          from unnest(string_to_array(t, '"')) word, unnest(
            case when length(word) = 64 and ltrim(word, '0123456789abcdef') = '' then array[word]
            else array(select (regexp_matches(word, '[0-9a-f]{64}', 'g'))[1]) end
          ) hash where length(word) >= 64
        );
      end $$`);
    this.addSql(`
      create function chunk_keys(hashes bytea) returns bigint[] language plpgsql immutable strict parallel safe cost 100000 as $$
      begin
        return array(
          select ('x' || encode(substring(hashes from n for 8), 'hex'))::bit(60)::bigint from generate_series(1, length(hashes), 32) n
        );
      end $$`);
  }

  override down(): void {
    this.addSql('drop function object_keys, chunk_keys');
    this.addSql('alter table sweeps drop swept_at, drop problem, drop full_check_at');
    this.addSql('alter table tenants drop keep_days');
    this.addSql('alter table object_owners drop counted_as, drop needs_count');
    this.addSql('alter table objects drop is_held');
    this.addSql('alter table batches drop counted_bytes');
    this.addSql('alter table jobs drop counted');
    this.addSql('drop table storage_totals');
  }
}
