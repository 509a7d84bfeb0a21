import { Migration } from '@mikro-orm/migrations';

import { readableJson } from './readable-json.ts';

/** A coordinator of version 0.1.0 let agents give a command's inputs to it as symbolic links or read-only files. */
const MAY_HAVE_LINKS = `j.state <> 'queued'
  and ${readableJson('j.spec')} @@ '$.kind == "process" && !exists($.regularInputs) && !exists($.build)'`;
const IS_BELOW_LEVEL_2 = `coalesce((${readableJson('capabilities')} ->> 'level')::numeric, 0) < 2`;

const WARNING = {
  code: 'unreliable',
  text: 'some results of this job may be wrong, because it ran before an upgrade, when agents gave some inputs to a command as symbolic links or read-only files: submit it again',
};

/**
 * Marks the jobs whose results no other job may take. Besides those with linked inputs, they are the jobs with a result from an agent below
 * level 2 (version 0.3.0), which did not notice damaged files in its caches. An open attempt counts too, because its agent may deliver the
 * result after its update.
 */
export class UnreliableResults extends Migration {
  override up(): void {
    this.addSql('alter table jobs add column is_unreliable boolean not null default false');
    this.addSql(`
      with recursive unchecked (device, until) as (
        select id, case when ${IS_BELOW_LEVEL_2} then 9e18::bigint else checks_files_since end from devices
        where ${IS_BELOW_LEVEL_2} or checks_files_since is not null
      ), marked (id) as (
        select a.job_id from shard_attempts a join unchecked u using (device)
        where a.leased_at < u.until and a.state in ('leased', 'suspect', 'expired', 'voted')
        union select c.job_id from chunk_attempts a join unchecked u using (device) join shard_chunks c on c.first_id = a.chunk
        where c.leased_at < u.until
        union select r.job_id from reused_shards r, json_array_elements(r.votes) vote, unchecked u
        where u.device = vote ->> 'device' and (vote ->> 'at')::numeric < u.until
        union select j.id from jobs j where ${MAY_HAVE_LINKS}
        union select j.id from jobs j join marked m on j.retry_of = m.id
      )
      update jobs j set is_unreliable = true from marked m where j.id = m.id`);
    this.addSql(`
      update jobs j set warnings = coalesce(warnings, '[]') || '${JSON.stringify([WARNING])}'
      where is_unreliable and finished_at is null and ${MAY_HAVE_LINKS} and j.spec::text ~ '"(readOnly|placeFiles|extract)": *true'`);
    this.addSql('alter table devices drop column checks_files_since');
  }

  override down(): void {
    this.addSql('alter table devices add column checks_files_since bigint');
    this.addSql('alter table jobs drop column is_unreliable');
  }
}
