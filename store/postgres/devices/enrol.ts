import { sql } from 'kysely';

import { storableText } from '../../rules/storable-text.ts';
import type { DeviceRow } from '../../rows.ts';
import { namesColumn } from './pools.ts';
import { DEVICE_COLUMNS, type DeviceRecord, deviceRow } from '../rows.ts';
import { type Database, inTransaction, type Tx } from '../transaction.ts';

type NewDevice = Pick<DeviceRow, 'id' | 'name' | 'publicKey'>;

/**
 * Consumes one use of the token and enrols the device atomically.
 *
 * A machine that lost the response retries with the same key and gets its existing device. That is free with its original token, and costs
 * one use of any other token. A revoked device is refused.
 */
export async function enrol(db: Database, tokenHash: string, device: NewDevice, at: number): Promise<DeviceRow | null> {
  return inTransaction(db, async (tx) => {
    // Lock the token first, valid or not, so that two requests with one key cannot both find no device.
    const token = await lockToken(tx, tokenHash);
    if (!token) return null;
    const known = await findByKey(tx, device.publicKey);
    if (known?.device.state === 'revoked' || (await isReplacedKey(tx, device.publicKey))) return null;
    if (known?.enrolledWith === tokenHash) return known.device;
    if (token.uses_left === 0 || token.expires_at <= at) return null;
    await sql`update enrolment_tokens set uses_left = uses_left - 1 where hash = ${tokenHash}`.execute(tx);
    return known ? known.device : insertDevice(tx, { hash: tokenHash, ...token }, device, at);
  });
}

interface Token {
  uses_left: number;
  expires_at: number;
  principal: string;
  trusted: boolean;
  builder: boolean;
  pools: string[] | null;
}

async function lockToken(tx: Tx, hash: string): Promise<Token | undefined> {
  const { rows } = await sql<Token>`
    select uses_left, expires_at, principal, trusted, builder, pools from enrolment_tokens where hash = ${hash} for update
  `.execute(tx);
  return rows[0];
}

/** A replaced key may be compromised, so it can never enrol again. */
async function isReplacedKey(tx: Tx, publicKey: string): Promise<boolean> {
  const { rows } = await sql`select 1 from former_keys where public_key = ${publicKey}`.execute(tx);
  return rows.length > 0;
}

async function findByKey(tx: Tx, publicKey: string): Promise<{ device: DeviceRow; enrolledWith: string } | undefined> {
  const { rows } = await sql<DeviceRecord & { enrolledWith: string }>`
    select ${DEVICE_COLUMNS}, d.enrolled_with as "enrolledWith" from devices d where d.public_key = ${publicKey} for update
  `.execute(tx);
  return rows.map(({ enrolledWith, ...record }) => ({ device: deviceRow(record), enrolledWith }))[0];
}

async function insertDevice(tx: Tx, token: Token & { hash: string }, device: NewDevice, at: number): Promise<DeviceRow> {
  const { rows } = await sql<DeviceRecord>`
    insert into devices as d (id, name, public_key, state, state_at, enrolled_at, enrolled_with, principal, trusted, builder, pools)
    values (${device.id}, ${storableText(device.name)}, ${device.publicKey}, 'enrolled', ${at}, ${at}, ${token.hash},
      ${token.principal}, ${token.trusted}, ${token.builder}, ${namesColumn(token.pools)}::jsonb)
    returning ${DEVICE_COLUMNS}
  `.execute(tx);
  const [record] = rows;
  if (!record) throw new Error(`internal error: PostgreSQL returned no row for the newly enrolled device ${device.id}`);
  return deviceRow(record);
}
