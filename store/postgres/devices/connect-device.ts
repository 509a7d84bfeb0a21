import { sql } from 'kysely';

import type { Capabilities } from '#contract/agent/agent-link.ts';
import { isRetryable } from '#runtime/database/connection-errors.ts';

import { OPEN_SHARD_STATES, VOTING_ATTEMPT_STATES } from '../../rules/shard-rules.ts';
import type { Session } from '../../rows.ts';
import type { Store } from '../../store.ts';
import { chunkedAttempts } from '../shards/chunks.ts';
import { ATTEMPT_COLUMNS, type AttemptRecord, attemptRow, DEVICE_COLUMNS, type DeviceRecord, deviceRow, stateList } from '../rows.ts';
import { type Database, inTransaction } from '../transaction.ts';

interface SessionRequest {
  readonly device: string;
  readonly capabilities: Capabilities;
  readonly at: number;
  readonly answer: PromiseWithResolvers<Session | null>;
}

/**
 * Opens device sessions in batches. After a coordinator restarts, all agents reconnect at once. Requests that arrive while a transaction is
 * running share the next one.
 */
export function sessionOpener(db: Database): Store['openSession'] {
  let waiting: SessionRequest[] = [];
  let isOpening = false;

  async function openWaiting(): Promise<void> {
    isOpening = true;
    while (waiting.length > 0) {
      const batch = new Map<string, SessionRequest>();
      // A device that connected twice gets two sessions, in separate batches.
      const deferred = waiting.filter((opening) => {
        if (batch.has(opening.device)) return true;
        batch.set(opening.device, opening);
        return false;
      });
      waiting = deferred;
      await openTogether([...batch.values()]);
    }
    isOpening = false;
  }

  async function openTogether(batch: readonly SessionRequest[]): Promise<void> {
    try {
      const sessions = await openSessions(db, batch);
      for (const { device, answer } of batch) answer.resolve(sessions.get(device) ?? null);
    } catch (error) {
      if (batch.length === 1 || isRetryable(error)) for (const { answer } of batch) answer.reject(error);
      // One request is invalid. Retry them one by one, so that the others succeed.
      else for (const opening of batch) await openTogether([opening]);
    }
  }

  return (device, capabilities, at) => {
    const answer = Promise.withResolvers<Session | null>();
    waiting.push({ device, capabilities, at, answer });
    if (!isOpening) void openWaiting();
    return answer.promise;
  };
}

async function openSessions(db: Database, openings: readonly SessionRequest[]): Promise<ReadonlyMap<string, Session>> {
  const given = JSON.stringify(openings.map(({ device, capabilities, at }) => ({ device, capabilities, at })));
  return inTransaction(db, async (tx) => {
    const opened = await sql<DeviceRecord>`
      update devices d set
        session_epoch = session_epoch + 1,
        capabilities = given.capabilities,
        last_seen_at = given.at,
        state_at = given.at,
        state = 'present'
      from json_to_recordset(${given}::json) given (device text, capabilities json, at bigint)
      where d.id = given.device and d.state <> 'revoked' and not d.retired
      returning ${DEVICE_COLUMNS}
    `.execute(tx);
    const devices = sql`any(${opened.rows.map(({ id }) => id)}::text[])`;
    const inChunks = sql`d.device = ${devices} and d.state = 'leased' and c.state in (${stateList(OPEN_SHARD_STATES)})`;
    const { rows } = await sql<AttemptRecord>`
      select ${ATTEMPT_COLUMNS} from shard_attempts a join job_shards s on s.id = a.shard_id
      where a.device = ${devices}
        and a.state in (${stateList(VOTING_ATTEMPT_STATES)}) and s.state in (${stateList(OPEN_SHARD_STATES)})
      union all
      select ${ATTEMPT_COLUMNS} from (${chunkedAttempts(inChunks)}) a
      order by seq
    `.execute(tx);
    const attempts = Map.groupBy(rows.map(attemptRow), ({ device }) => device);
    // The session keeps the caller's capabilities in memory anyway, so its row refers to those instead of a copy.
    const capabilities = new Map(openings.map((opening) => [opening.device, opening.capabilities]));
    return new Map(
      opened.rows.map((record) => {
        const device = deviceRow({ ...record, capabilities: capabilities.get(record.id) ?? null });
        return [device.id, { sessionEpoch: record.sessionEpoch, device, attempts: attempts.get(device.id) ?? [] }];
      }),
    );
  });
}
