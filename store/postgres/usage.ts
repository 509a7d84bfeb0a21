import { sql } from 'kysely';

import { storableText } from '../rules/storable-text.ts';
import type { ModelRow } from '../rows.ts';
import type { UsageQuery, UsageRow, UsageSum } from '../usage.ts';
import { type Database, inTransaction } from './transaction.ts';

/**
 * Two coordinators may report the same completion if its device moved between them; the larger entry wins. Rows are sorted so that
 * concurrent writers cannot deadlock.
 */
export async function recordUsage(db: Database, usage: readonly UsageRow[]): Promise<void> {
  // One JSON parameter for all rows. An array per column takes three times as long to serialize.
  const given = JSON.stringify(usage.map((row) => ({ ...row, model: storableText(row.model), outcome: storableText(row.outcome) })));
  const largest = sql`
    select distinct on (id) * from json_to_recordset(${given}::json) as given (
      id text, tenant text, "apiKey" text, model text, device text,
      requests int, "promptTokens" int, "completionTokens" int, outcome text, at bigint
    )
    order by id, "promptTokens"::bigint + "completionTokens" desc
  `;
  const intoEntries = sql`insert into usage_entries (at, device, tenant, api_key, model, requests, prompt_tokens, completion_tokens)`;
  await inTransaction(db, async (tx) => {
    const { rows } = await sql<{ count: number }>`
      with inserted as (
        insert into usage (id, tenant, api_key, model, device, requests, prompt_tokens, completion_tokens, outcome, at)
        ${largest} on conflict (id) do nothing returning *
      ), entries as (
        ${intoEntries} select at, device, tenant, api_key, model, requests, prompt_tokens, completion_tokens from inserted
      )
      select count(*)::int from inserted
    `.execute(tx);
    if (rows[0]?.count === usage.length) return;
    // A new statement sees the rows that the insert has waited for. The totals lose each replaced row, and gain its replacement.
    tx.send(sql`
      with given as (${largest}), replaced as materialized (
        select u.* from usage u join given g using (id)
        where g."promptTokens"::bigint + g."completionTokens" > u.prompt_tokens::bigint + u.completion_tokens order by id for update of u
      ), updated as (
        update usage u set device = g.device, requests = g.requests, prompt_tokens = g."promptTokens",
          completion_tokens = g."completionTokens", outcome = g.outcome
        from given g join replaced using (id) where u.id = g.id returning u.*
      )
      ${intoEntries} select at, device, tenant, api_key, model, requests, prompt_tokens, completion_tokens from updated
      union all select at, device, tenant, api_key, model, -requests, -prompt_tokens, -completion_tokens from replaced
    `);
  });
}

export async function usageSums(db: Database, { tenant, apiKey, from, to }: UsageQuery): Promise<readonly UsageSum[]> {
  const ofTenant = tenant === null ? sql`` : sql`and tenant = ${tenant}`;
  const ofKey = apiKey === null ? sql`` : sql`and api_key = ${apiKey}`;
  const { rows } = await sql<{ tenant: string; key: string; model: string; requests: string; prompt: string; completion: string }>`
    select tenant, api_key as key, model, sum(requests) as requests,
      sum(prompt_tokens) as prompt, sum(completion_tokens) as completion
    from usage
    where at >= ${from} and at < ${to} ${ofTenant} ${ofKey}
    group by tenant, api_key, model
    order by tenant collate "C", api_key collate "C", model collate "C"
  `.execute(db);
  return rows.map(({ tenant, key, model, requests, prompt, completion }) => ({
    tenant,
    apiKey: key,
    model,
    requests: Number(requests),
    promptTokens: Number(prompt),
    completionTokens: Number(completion),
  }));
}

export async function modelsFirstSeen(db: Database, models: readonly Pick<ModelRow, 'name' | 'sha256'>[]): Promise<readonly number[]> {
  const { rows } = await sql<{ at: string | null }>`
    select m.first_seen_at as at
    from unnest(${models.map((m) => storableText(m.name))}::text[], ${models.map((m) => m.sha256)}::text[])
      with ordinality as asked (name, sha256, n)
    left join models m on m.name = asked.name and m.sha256 = asked.sha256
    order by asked.n
  `.execute(db);
  return rows.map(({ at }) => Number(at ?? 0));
}
