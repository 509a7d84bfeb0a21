import { Migration } from '@mikro-orm/migrations';

const TRIGGERS = {
  insert: 'new table as added',
  update: 'new table as added old table as removed',
  delete: 'old table as removed',
};

const addToDays = (rows: string, sign: 1 | -1): string => `
  insert into usage_days as d (tenant, api_key, day, model, records, requests, prompt_tokens, completion_tokens)
  select tenant, api_key, floor(at / 86400000.0) * 86400000, model,
    ${sign} * count(*), ${sign} * sum(requests), ${sign} * sum(prompt_tokens), ${sign} * sum(completion_tokens)
  from ${rows} group by 1, 2, 3, 4 order by 1, 2, 3, 4
  on conflict (tenant, api_key, day, model) do update set records = d.records + excluded.records, requests = d.requests + excluded.requests,
    prompt_tokens = d.prompt_tokens + excluded.prompt_tokens, completion_tokens = d.completion_tokens + excluded.completion_tokens`;

/** The sums of `usage` for each day, which triggers keep equal to its rows. */
export class UsageDays extends Migration {
  override up(): void {
    this.addSql(`
      create table usage_days (
        tenant text not null, api_key text not null, day bigint not null, model text not null, records bigint not null,
        requests bigint not null, prompt_tokens bigint not null, completion_tokens bigint not null, primary key (tenant, api_key, day, model)
      )`);
    this.addSql('create index usage_days_empty on usage_days (day) where records = 0');
    this.addSql(`
      create function sum_usage_days() returns trigger language plpgsql as $$
      begin
        if tg_op <> 'DELETE' then ${addToDays('added', 1)}; end if;
        if tg_op <> 'INSERT' then ${addToDays('removed', -1)}; end if;
        if tg_op = 'DELETE' then delete from usage_days where records = 0; end if;
        return null;
      end $$`);
    for (const [event, tables] of Object.entries(TRIGGERS))
      this.addSql(`create trigger usage_${event} after ${event} on usage referencing ${tables} execute function sum_usage_days()`);
    this.addSql(addToDays('usage', 1));
  }

  override down(): void {
    this.addSql('drop function sum_usage_days cascade');
    this.addSql('drop table usage_days');
  }
}
