import { sql } from 'kysely';

import { newReputation, type ReputationUnderChange } from '../../rules/reputation-rules.ts';
import type { AuditRow } from '../../rows.ts';
import type { Change } from '../../changes.ts';
import type { Store } from '../../store.ts';
import type { Database, Tx } from '../transaction.ts';

/** `app` is a module's hash. `a` and `b` are the evidence for and against the device. */
const COLUMNS = sql`r.app, r.device, r.a, r.b, r.results, r.strikes, r.quarantine, r.updated_at as "updatedAt"`;

export function reputationMethods(db: Database): Pick<Store, 'reputations' | 'pardon'> {
  return {
    async reputations(of) {
      const which = 'app' in of ? sql`r.app = ${of.app}` : sql`r.device = ${of.device}`;
      const listed = 'withoutRetired' in of ? sql`r.device in (select id from devices where not retired)` : sql`true`;
      const { rows } = await sql<ReputationUnderChange>`
        select ${COLUMNS} from device_reputation r where ${which} and ${listed} order by r.app collate "C", r.device collate "C"
      `.execute(db);
      return rows;
    },
    async pardon(device, app, at) {
      const { a, b } = newReputation(device, app, at);
      const pardon = JSON.stringify({ [app]: at });
      await sql`update devices set pardons = coalesce(pardons, '{}') || ${pardon}::jsonb where id = ${device}`.execute(db);
      const { rows } = await sql`
        update device_reputation set a = ${a}, b = ${b}, results = 0, strikes = 0, quarantine = null, updated_at = ${at}
        where app = ${app} and device = ${device} and quarantine is not null
        returning device
      `.execute(db);
      return rows.length > 0;
    },
  };
}

/** The reputations of a batch of changes, by `app device`. */
export type Reputations = ReadonlyMap<string, ReputationUnderChange>;

/**
 * Locks the reputations that these changes update, in a global order. Missing rows are created first, because only an existing row can be
 * locked and two coordinators may see a new device at the same time.
 */
export async function lockReputations(tx: Tx, changes: readonly Change[]): Promise<Reputations> {
  const wanted = new Map<string, ReputationUnderChange>();
  for (const change of changes) {
    if (change.type !== 'vote' || change.reputationUpdates === undefined) continue;
    const { app, updates } = change.reputationUpdates;
    for (const { device } of updates) wanted.set(`${app} ${device}`, newReputation(device, app, change.vote.at));
  }
  return lockReputationsOf(tx, [...wanted.values()]);
}

/** Locks these reputations, and inserts the given initial rows for those that do not exist yet. */
export async function lockReputationsOf(tx: Tx, initial: readonly ReputationUnderChange[]): Promise<Reputations> {
  const wanted = new Map(initial.map((row) => [`${row.app} ${row.device}`, row]));
  if (wanted.size === 0) return wanted;
  const found = await selectForChange(tx, [...wanted.values()]);
  if (found.size === wanted.size) return found;
  await insertNew(
    tx,
    [...wanted].flatMap(([name, row]) => (found.has(name) ? [] : [row])),
  );
  return selectForChange(tx, [...wanted.values()]);
}

async function selectForChange(tx: Tx, rows: readonly ReputationUnderChange[]): Promise<Reputations> {
  const found = await sql<ReputationUnderChange>`
    select ${COLUMNS} from device_reputation r
    where (r.app, r.device) in (select * from unnest(${rows.map((r) => r.app)}::text[], ${rows.map((r) => r.device)}::text[]))
    order by r.app, r.device for no key update
  `.execute(tx);
  return new Map(found.rows.map((row) => [`${row.app} ${row.device}`, row]));
}

async function insertNew(tx: Tx, rows: readonly ReputationUnderChange[]): Promise<void> {
  await sql`
    insert into device_reputation (app, device, a, b, results, strikes, updated_at)
    select * from unnest(
      ${rows.map((r) => r.app)}::text[], ${rows.map((r) => r.device)}::text[], ${rows.map((r) => r.a)}::float8[],
      ${rows.map((r) => r.b)}::float8[], ${rows.map((r) => r.results)}::bigint[], ${rows.map((r) => r.strikes)}::int[],
      ${rows.map((r) => r.updatedAt)}::bigint[]
    ) r (app, device, a, b, results, strikes, updated_at)
    order by app, device
    on conflict do nothing
  `.execute(tx);
}

export function writeReputations(tx: Tx, rows: readonly ReputationUnderChange[]): void {
  if (rows.length === 0) return;
  tx.send(sql`
    update device_reputation r
    set a = c.a, b = c.b, results = c.results, strikes = c.strikes, quarantine = c.quarantine, updated_at = c.updated_at
    from unnest(
      ${rows.map((r) => r.app)}::text[], ${rows.map((r) => r.device)}::text[], ${rows.map((r) => r.a)}::float8[],
      ${rows.map((r) => r.b)}::float8[], ${rows.map((r) => r.results)}::bigint[], ${rows.map((r) => r.strikes)}::int[],
      ${rows.map((r) => r.quarantine)}::text[], ${rows.map((r) => r.updatedAt)}::bigint[]
    ) c (app, device, a, b, results, strikes, quarantine, updated_at)
    where r.app = c.app and r.device = c.device
  `);
}

/** The opening of an audit, or its findings. */
export interface AuditChange {
  readonly shardId: number;
  readonly job: string;
  readonly index: number;
  readonly change: { readonly opened: AuditRow['reason']; readonly at: number } | { readonly wrong: readonly string[] };
}

/** Writes one statement per change, in order, because a batch may open an audit and close it. Audits are rare. */
export function writeAudits(tx: Tx, audits: readonly AuditChange[]): void {
  for (const { shardId, job, index, change } of audits) {
    if ('opened' in change) {
      tx.send(sql`
        insert into audits (job_id, shard_id, shard_index, reason, opened_at)
        values (${job}, ${shardId}, ${index}, ${change.opened}, ${change.at})
      `);
    } else {
      tx.send(sql`
        update audits set wrong = ${JSON.stringify([...new Set(change.wrong)])}::json
        where id = (select max(id) from audits where shard_id = ${shardId} and wrong is null)
      `);
    }
  }
}
