import { sql } from 'kysely';

import type { DeviceState } from '#contract/jobs/job-states.ts';
import { TEMPORARY } from '#store/principal.ts';

import type { DeviceRow } from '../../rows.ts';
import type { Store } from '../../store.ts';
import { DEVICE_COLUMNS, type DeviceRecord, deviceRow } from '../rows.ts';
import type { Database } from '../transaction.ts';

/**
 * Batches device lookups. After a coordinator restarts, all agents reconnect at once and each needs a lookup. Lookups that arrive while a
 * statement is running share the next one.
 */
export function deviceFinder(db: Database): Store['findDevice'] {
  let last: Promise<unknown> = Promise.resolve();
  let next: { readonly ids: Set<string>; readonly found: Promise<ReadonlyMap<string, DeviceRow>> } | null = null;

  async function readNext(ids: ReadonlySet<string>, before: Promise<unknown>): Promise<ReadonlyMap<string, DeviceRow>> {
    await before;
    next = null;
    const { rows } = await sql<DeviceRecord>`select ${DEVICE_COLUMNS} from devices d where d.id = any(${[...ids]}::text[])`.execute(db);
    return new Map(rows.map((row) => [row.id, deviceRow(row)]));
  }

  return async (id) => {
    // An unauthenticated client can send any id, and a NUL would make PostgreSQL reject the whole batch.
    if (id.includes('\0')) return null;
    if (next === null) {
      const ids = new Set<string>();
      next = { ids, found: readNext(ids, last) };
      last = next.found.catch(() => {});
    }
    const { ids, found } = next;
    ids.add(id);
    return (await found).get(id) ?? null;
  };
}

export async function listDevices(db: Database, ids?: readonly string[]): Promise<readonly DeviceRow[]> {
  if (ids?.length === 0) return [];
  const which = ids === undefined ? sql`not d.retired` : sql`d.id = any(${[...new Set(ids)]}::text[])`;
  const { rows } = await sql<DeviceRecord>`select ${DEVICE_COLUMNS} from devices d where ${which} order by d.enrolled_at, d.id`.execute(db);
  return rows.map(deviceRow);
}

export async function retireDevices(db: Database, seenBefore: number, only: string | null = null): Promise<readonly string[]> {
  const { rows } = await sql<{ id: string }>`
    update devices set retired = true, state = 'absent', session_epoch = session_epoch + 1
    where not retired and state <> 'revoked' and starts_with(principal, ${TEMPORARY}) and id = coalesce(${only}::text, id)
      and coalesce(last_seen_at, enrolled_at) < ${seenBefore}
    returning id
  `.execute(db);
  return rows.map(({ id }) => id);
}

export async function setSleepNote(db: Database, device: string, sessionEpoch: number, note: DeviceRow['sleep']): Promise<boolean> {
  const { rows } = await sql`
    update devices set sleep = ${note ? JSON.stringify(note) : null}::json where id = ${device} and session_epoch = ${sessionEpoch} returning id
  `.execute(db);
  return rows.length === 1;
}

export interface DeviceStateChange {
  readonly device: string;
  /** The session that requests the change, or null for an administrator. */
  readonly sessionEpoch: number | null;
  readonly state: DeviceState;
  readonly at: number;
}

/** A session can change only its own device's state. A revoked device stays revoked. */
export async function setDeviceState(db: Database, { device, sessionEpoch, state, at }: DeviceStateChange): Promise<boolean> {
  const { rows } = await sql`
    update devices set state = ${state}, state_at = ${at}
    where id = ${device} and state <> 'revoked' and (${sessionEpoch}::bigint is null or session_epoch = ${sessionEpoch}::bigint)
    returning id
  `.execute(db);
  return rows.length === 1;
}
