import { Migration } from '@mikro-orm/migrations';

/** Objects get owners: the tenants whose job specs, job outputs and files refer to them. */
export class ObjectOwners extends Migration {
  override up(): void {
    this.addSql('create table object_owners (sha256 text not null, tenant text not null, primary key (sha256, tenant))');
    // Specs are searched as text, because the JSON operators fail on a spec that contains U+0000. Quotes inside strings are
    // escaped, so a hash in an argument does not match.
    this.addSql(`
      insert into object_owners (sha256, tenant)
      select left(piece, 64), tenant from jobs cross join lateral unnest(string_to_array(spec::text, '"sha256":"')) piece
      where piece ~ '^[0-9a-f]{64}"'
      union
      select a.sha256, j.tenant from shard_attempts a join jobs j on j.id = a.job_id where a.state = 'voted' and a.bytes is null
      union
      select encode(substring(d.sha256s from i * 32 + 1 for 32), 'hex'), j.tenant
      from shard_chunks c join jobs j on j.id = c.job_id join chunk_attempts d on d.chunk = c.first_id
        cross join lateral generate_series(0, c.shards - 1) i
      where d.state = 'voted' and d.bytes is null
      union
      select sha256, tenant from api_files`);
  }

  override down(): void {
    this.addSql('drop table object_owners');
  }
}
