import type { InferEntity, MikroORM } from '@mikro-orm/postgresql';

import { EnrolmentToken } from '../../entities/access.ts';
import { poolsField } from '../../pools.ts';
import { principalOf, TEMPORARY } from '../../principal.ts';
import { storableText } from '../../rules/storable-text.ts';
import type { EnrolmentTokenRow } from '../../rows.ts';
import type { Store } from '../../store.ts';

export async function createEnrolmentToken(orm: MikroORM, token: Parameters<Store['createEnrolmentToken']>[0]): Promise<void> {
  const { hash, name, uses, expiresAt, createdAt, owner, trusted = false, builder = false, issuedBy = null } = token;
  const principal = principalOf(hash, owner, token.temporary);
  const pools = token.pools === undefined ? null : [...token.pools];
  await orm.em.fork().insert(EnrolmentToken, {
    hash,
    name: storableText(name),
    usesLeft: uses,
    expiresAt,
    createdAt,
    principal,
    trusted,
    builder,
    pools,
    issuedBy,
  });
}

export async function listEnrolmentTokens(orm: MikroORM, at: number): Promise<readonly EnrolmentTokenRow[]> {
  const tokens = await orm.em.fork().find(EnrolmentToken, isValid(at), { orderBy: { createdAt: 'asc', hash: 'asc' } });
  return tokens.map(rowOf);
}

export async function findEnrolmentToken(orm: MikroORM, hash: string): Promise<EnrolmentTokenRow | null> {
  const token = await orm.em.fork().findOne(EnrolmentToken, { hash });
  return token && rowOf(token);
}

type TokenRecord = InferEntity<typeof EnrolmentToken>;

function rowOf({ hash, name, usesLeft, createdAt, expiresAt, principal, trusted, pools, issuedBy }: TokenRecord): EnrolmentTokenRow {
  return { hash, name, usesLeft, createdAt, expiresAt, principal, trusted, ...poolsField(pools), ...(issuedBy && { issuedBy }) };
}

/** A machine that already enrolled with the token can still use it to look up its device. */
export async function revokeEnrolmentToken(orm: MikroORM, hash: string, at: number): Promise<boolean> {
  return (await orm.em.fork().nativeUpdate(EnrolmentToken, { hash, ...isValid(at) }, { usesLeft: 0 })) === 1;
}

export async function pruneTemporaryTokens(orm: MikroORM, before: number): Promise<void> {
  await orm.em.fork().nativeDelete(EnrolmentToken, { principal: { $like: `${TEMPORARY}%` }, expiresAt: { $lt: before } });
}

function isValid(at: number) {
  return { usesLeft: { $gt: 0 }, expiresAt: { $gt: at } };
}
