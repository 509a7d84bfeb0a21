import { sql } from 'kysely';

import { TEMPORARY } from '#store/principal.ts';

import type { DeviceRow } from '../../rows.ts';
import type { Store } from '../../store.ts';
import { DEVICE_COLUMNS, type DeviceRecord, deviceRow } from '../rows.ts';
import { type Database, inTransaction } from '../transaction.ts';
import { revokeDevice } from './keys.ts';

/**
 * Batches device lookups. After a coordinator restarts, all agents reconnect at once and each needs a lookup. Lookups that arrive while a
 * statement is running share the next one.
 */
function deviceFinder(db: Database): Store['findDevice'] {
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

type Methods = Pick<
  Store,
  | 'findDevice'
  | 'listDevices'
  | 'retireDevices'
  | 'setSleepNote'
  | 'setPendingUpdate'
  | 'dropPendingUpdate'
  | 'renewSessions'
  | 'setDeviceState'
  | 'setDrain'
>;

export function deviceMethods(db: Database): Methods {
  return {
    findDevice: deviceFinder(db),
    async listDevices(ids) {
      if (ids?.length === 0) return [];
      const which = ids === undefined ? sql`not d.retired` : sql`d.id = any(${[...new Set(ids)]}::text[])`;
      const { rows } = await sql<DeviceRecord>`select ${DEVICE_COLUMNS} from devices d where ${which} order by d.enrolled_at, d.id`.execute(
        db,
      );
      return rows.map(deviceRow);
    },
    async retireDevices(seenBefore, only) {
      const { rows } = await sql<{ id: string }>`
        update devices set retired = true, state = 'absent', session_epoch = session_epoch + 1
        where not retired and state <> 'revoked' and starts_with(principal, ${TEMPORARY}) and id = coalesce(${only ?? null}::text, id)
          and coalesce(last_seen_at, enrolled_at) < ${seenBefore}
        returning id
      `.execute(db);
      return rows.map(({ id }) => id);
    },
    async setSleepNote(device, sessionEpoch, note) {
      const { rows } = await sql`
        update devices set sleep = ${note ? JSON.stringify(note) : null}::json where id = ${device} and session_epoch = ${sessionEpoch} returning id
      `.execute(db);
      return rows.length === 1;
    },
    async setPendingUpdate(device, update) {
      await sql`update devices set pending_update = ${update ? JSON.stringify(update) : null}::jsonb where id = ${device}`.execute(db);
    },
    async dropPendingUpdate(device, release) {
      await sql`update devices set pending_update = null where id = ${device} and pending_update #>> '{package,sha256}' = ${release}`.execute(
        db,
      );
    },
    /** Renews all sessions in one statement. It runs in a transaction to get retries, because multi-row updates can deadlock. */
    async renewSessions(sessions, at) {
      if (sessions.length === 0) return new Set();
      return inTransaction(db, async (tx) => {
        const { rows } = await sql<{ id: string }>`
          update devices d set last_seen_at = ${at}
          from unnest(${sessions.map((s) => s.device)}::text[], ${sessions.map((s) => s.sessionEpoch)}::bigint[]) b (id, session_epoch)
          where d.id = b.id and d.session_epoch = b.session_epoch and d.state <> 'revoked'
          returning d.id
        `.execute(tx);
        return new Set(rows.map((row) => row.id));
      });
    },
    async setDrain(device, endsAt) {
      const { rows } = await sql`
        update devices set drain_ends_at = ${endsAt === null ? null : sql`least(drain_ends_at, ${endsAt})`}
        where id = ${device} and state <> 'revoked' returning id
      `.execute(db);
      return rows.length === 1;
    },
    /** A session can change only its own device's state. A revoked device stays revoked. */
    async setDeviceState(device, sessionEpoch, state, at) {
      if (state === 'revoked' && sessionEpoch === null) return revokeDevice(db, device, at);
      const { rows } = await sql`
        update devices set state = ${state}, state_at = ${at}
        where id = ${device} and state <> 'revoked' and (${sessionEpoch}::bigint is null or session_epoch = ${sessionEpoch}::bigint)
        returning id
      `.execute(db);
      return rows.length === 1;
    },
  };
}
