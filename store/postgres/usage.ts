import { sql } from 'kysely';

import { DAY_MS } from '#contract/api/usage-totals.ts';

import { storableText } from '../rules/storable-text.ts';
import type { UsageMethods, UsageSum } from '../usage.ts';
import { tenantsIn } from './storage/tenants-in.ts';
import { type Database, inTransaction } from './transaction.ts';

export function usageMethods(db: Database): UsageMethods {
  return {
    /**
     * Two coordinators may report the same completion if its device moved between them; the larger entry wins. Rows are sorted so that
     * concurrent writers cannot deadlock.
     */
    async recordUsage(usage) {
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
    },
    async usageSums({ tenant, apiKey, from, to }) {
      const ofTenant = sql`tenant = any(${tenantsIn('usage_days', { tenant: tenant ?? undefined })})`;
      const firstDay = Math.min(to, Math.ceil(from / DAY_MS) * DAY_MS);
      const endOfDays = Math.max(firstDay, to - (to % DAY_MS));
      const ofKey = apiKey === null ? sql`` : sql`and api_key = ${apiKey}`;
      const part = (table: string, time: string, start: number, end: number) => sql`
        select tenant, api_key, model, requests, prompt_tokens, completion_tokens from ${sql.table(table)}
        where ${ofTenant} ${ofKey} and ${sql.id(time)} >= ${start} and ${sql.id(time)} < ${end}
      `;
      const { rows } = await sql<UsageSum>`
        select tenant, api_key as "apiKey", model, sum(requests)::float8 as requests,
          sum(prompt_tokens)::float8 as "promptTokens", sum(completion_tokens)::float8 as "completionTokens"
        from (
          ${part('usage', 'at', from, firstDay)} union all ${part('usage_days', 'day', firstDay, endOfDays)}
          union all ${part('usage', 'at', endOfDays, to)}
        ) parts
        group by tenant, api_key, model
        order by tenant collate "C", api_key collate "C", model collate "C"
      `.execute(db);
      return rows;
    },
  };
}
