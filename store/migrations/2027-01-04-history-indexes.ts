import { Migration } from '@mikro-orm/migrations';

/** Indexes with which daily work reads no history (decision 0015). Each class is a step, at which an interrupted upgrade continues. */
abstract class Indexes extends Migration {
  /** By name: the table and the rest of the definition. */
  abstract readonly indexes: Readonly<Record<string, string>>;

  override up(): void {
    for (const [name, definition] of Object.entries(this.indexes)) this.addSql(`create index ${name} on ${definition}`);
  }

  override down(): void {
    this.addSql(`drop index ${Object.keys(this.indexes).join(', ')}`);
  }
}

export class JobIndexes extends Indexes {
  readonly indexes = {
    jobs_uncounted: `jobs (tenant, finished_at) where counted is null`,
    jobs_finished: `jobs (tenant, finished_at) where finished_at is not null`,
    jobs_largest: `jobs (tenant, ((counted ->> 'total')::bigint) desc, id) where counted ->> 'total' is not null`,
    jobs_named: `jobs ((counted ->> 'name'), submitted_at) where counted ->> 'name' is not null`,
    jobs_scheduled: `jobs ((counted ->> 'schedule'), submitted_at) where counted ->> 'schedule' is not null`,
    jobs_of_project: `jobs ((counted ->> 'project'), submitted_at) where counted ->> 'project' is not null`,
    jobs_objects: `jobs using gin (object_keys(spec::text)) with (fastupdate = off) where counted is not null`,
  };
}

export class ChunkIndexes extends Indexes {
  readonly indexes = {
    chunk_attempts_keys: `chunk_attempts using gin (chunk_keys(sha256s)) with (fastupdate = off) where state = 'voted' and bytes is null`,
  };
}

export class SignatureIndexes extends Indexes {
  readonly indexes = {
    chunk_attempts_signature: `chunk_attempts (signature_seq) where signature_seq is not null`,
    shard_attempts_signature: `shard_attempts (signature_seq) where signature_seq is not null`,
  };
}

export class InputIndexes extends Indexes {
  readonly indexes = {
    appended_shards_objects: `appended_shards using gin (object_keys(case when bytes is null then sha256 else '' end || coalesce(bundles::text, ''))) with (fastupdate = off) where bytes is null or bundles is not null`,
    reused_shards_objects: `reused_shards using gin (object_keys(objects::text)) with (fastupdate = off)`,
    attempt_reports_failed_files: `attempt_reports ((failed_files ->> 'sha256')) where failed_files is not null`,
  };
}

export class ObjectIndexes extends Indexes {
  readonly indexes = {
    objects_unheld: `objects (sha256) where not is_held`,
    object_owners_to_count: `object_owners (tenant, sha256) where needs_count`,
    chunk_lists_list: `chunk_lists (list)`,
  };
}

export class RecordIndexes extends Indexes {
  readonly indexes = {
    answers_by_time: `answers (tenant, at)`,
    batches_uncounted: `batches (tenant) where counted_bytes is null`,
    audit_events_of_target: `audit_events (target, id)`,
    device_work_age: `device_work (day)`,
  };

  override up(): void {
    super.up();
    this.addSql('drop index answers_of_tenant');
  }

  override down(): void {
    super.down();
    this.addSql('create index answers_of_tenant on answers (tenant)');
  }
}

export class SearchIndexes extends Indexes {
  readonly indexes = {
    jobs_of_person: `jobs (submitted_by, submitted_at)`,
    audit_events_of_key: `audit_events (key_id, id)`,
    audit_events_of_action: `audit_events (action, id)`,
    audit_events_failed: `audit_events (id) where status >= 400`,
  };
}
