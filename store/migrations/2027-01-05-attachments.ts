import { Migration } from '@mikro-orm/migrations';

/** The second object that a vote may sign. Earlier votes have none. */
export class Attachments extends Migration {
  override up(): void {
    this.addSql('alter table shard_attempts add attachment_sha256 text, add attachment_size bigint, add attachment_bytes bytea');
    this.addSql(
      'create index shard_attempts_attachments on shard_attempts (attachment_sha256) where attachment_sha256 is not null and attachment_bytes is null',
    );
  }

  override down(): void {
    this.addSql('alter table shard_attempts drop attachment_sha256, drop attachment_size, drop attachment_bytes');
  }
}
