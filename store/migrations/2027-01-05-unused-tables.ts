import { Migration } from '@mikro-orm/migrations';

/**
 * No coordinator reads the three tables of the cluster. A row of `copy_uses` never kept its object from the sweep, so the copies that
 * nothing else refers to are deleted as before, two days after their last use.
 */
export class UnusedTables extends Migration {
  override up(): void {
    this.addSql('drop function cluster_write(text, text, bigint, bigint, bytea)');
    this.addSql('drop table coordinators, cluster_entities, cluster_timers, copy_uses');
  }

  override down(): void {
    for (const statement of DOWN) this.addSql(statement);
  }
}

const DOWN = [
  'create table coordinators (id text primary key, took_partitions_at bigint not null)',
  `create table cluster_entities (
     kind text not null, id text not null, partition smallint not null, epoch bigint not null, version bigint not null, state bytea,
     primary key (kind, id)
   ) with (fillfactor = 70)`,
  `create table cluster_timers (
     kind text not null, id text not null, timer text not null, partition smallint not null, version bigint not null,
     due_at timestamptz not null, payload bytea not null, primary key (kind, id, timer)
   )`,
  'create index cluster_timers_due on cluster_timers (partition, due_at)',
  `create function cluster_write(of_kind text, of_id text, at_epoch bigint, at_version bigint, new_state bytea) returns boolean
   language plpgsql as $$
   begin
     update cluster_entities set version = version + 1, state = new_state
       where kind = of_kind and id = of_id and epoch = at_epoch and version = at_version;
     return found;
   end $$`,
  `create table copy_uses (
     sha256 text not null, tenant text not null, original text not null, holder text not null,
     size bigint not null, used_at bigint not null, primary key (sha256, tenant, original, holder)
   )`,
  'create index copy_uses_original on copy_uses (tenant, original)',
];
