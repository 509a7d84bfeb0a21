import { type RawBuilder, sql } from 'kysely';

import type { JobLimits } from '#contract/api/job-limits.ts';
import { type Person, personName } from '#contract/api/person.ts';
import type { KeyLimits } from '#contract/api/usage.ts';

import { nameInUse } from '../rules/edits.ts';
import type { JobLimitMethods } from '../rules/job-limits.ts';
import { countQuotas, HAS_QUOTA, type JobWithQuota, PERSON, readLimitedJobs, readResources } from './claims/hold-quotas.ts';
import { unfoldWhere } from './shards/chunks.ts';
import { type Database, inTransaction } from './transaction.ts';

/** Omitted limits stay. */
export function upsertKeyLimits(
  key: string,
  { requestsPerMinute, tokensPerMinute, monthlyTokens }: Partial<KeyLimits>,
): RawBuilder<unknown> {
  return sql`
    insert into api_key_limits as l (key, requests_per_minute, tokens_per_minute, monthly_tokens)
    values (${key}, ${requestsPerMinute ?? null}, ${tokensPerMinute ?? null}, ${monthlyTokens ?? null})
    on conflict (key) do update set
      requests_per_minute = ${requestsPerMinute === undefined ? sql`l.requests_per_minute` : requestsPerMinute},
      tokens_per_minute = ${tokensPerMinute === undefined ? sql`l.tokens_per_minute` : tokensPerMinute},
      monthly_tokens = ${monthlyTokens === undefined ? sql`l.monthly_tokens` : monthlyTokens}
  `;
}

export function jobLimitMethods(db: Database): JobLimitMethods {
  return {
    async personLimits() {
      const { rows } = await sql<Person & { limits: JobLimits }>`
        select tenant, name, json_strip_nulls(json_build_object('maxPriority', max_priority, 'maxCores', max_cores)) as limits from person_limits
      `.execute(db);
      return ({ tenant, name }) => rows.find((row) => row.tenant === tenant && row.name === personName(name))?.limits ?? {};
    },
    changePersonLimits: ({ tenant, name }, { maxPriority, maxCores }, rates) =>
      inTransaction(db, async (tx) => {
        if (rates !== undefined) tx.send(upsertKeyLimits(rates.key, rates));
        tx.send(sql`
          insert into person_limits as p (tenant, name, max_priority, max_cores) values (${tenant}, ${personName(name)}, ${maxPriority ?? null}, ${maxCores ?? null})
          on conflict (tenant, name) do update set
            max_priority = ${maxPriority === undefined ? sql`p.max_priority` : maxPriority},
            max_cores = ${maxCores === undefined ? sql`p.max_cores` : maxCores}
        `);
        if (typeof maxPriority !== 'number') return [];
        const { rows } = await sql<{ id: string }>`
          update jobs set priority = ${maxPriority} where id in (
            select id from jobs
            where tenant = ${tenant} and ${PERSON} = ${personName(name)} and priority > ${maxPriority} and state in ('queued', 'running', 'paused')
            order by id for no key update
          )
          returning id
        `.execute(tx);
        return rows.map(({ id }) => id);
      }),
    countedResources: () => readResources(db),
    async setCountedResource(name, count, create = false) {
      if (count === null) return void (await sql`delete from counted_resources where name = ${name}`.execute(db));
      const { rows } = await sql`
        insert into counted_resources values (${name}, ${count})
        on conflict (name) do update set count = excluded.count where not ${create}::boolean returning name
      `.execute(db);
      if (rows.length === 0) throw nameInUse(`resource ${name}`);
    },
    resourceUsers: (at) => readLimitedJobs(db, [], [], at),
    async quotasOf(jobs, at) {
      const limited = sql<JobWithQuota>`select id, tenant, uses from jobs where id = any(${[...jobs]}::uuid[]) and ${HAS_QUOTA}`;
      return countQuotas(db, (await limited.execute(db)).rows, 'read', at);
    },
    confirmEnd: (device, { epoch, seq }) =>
      inTransaction(db, async (tx) => {
        // An attempt whose end is not stored yet may still share the row of a chunk.
        await unfoldWhere(
          tx,
          sql`c.first_id in (select chunk from chunk_attempts where device = ${device} and state = 'leased')
            and ${seq}::bigint between c.seq and c.seq + c.shards * c.attempts - 1`,
        );
        tx.send(sql`update shard_attempts set end_confirmed = true where epoch = ${epoch} and seq = ${seq} and device = ${device}`);
      }),
  };
}
