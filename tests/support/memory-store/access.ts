import { poolsField } from '#store/pools.ts';
import { isTemporary, principalOf } from '#store/principal.ts';
import { storableText } from '#store/rules/storable-text.ts';
import type { Store } from '#store/store.ts';
import type { MemoryToken, Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

type Access = Pick<
  Store,
  | 'clusterSecret'
  | 'gridKeySeed'
  | 'createApiKey'
  | 'findApiKey'
  | 'findApiKeys'
  | 'listApiKeys'
  | 'revokeApiKey'
  | 'expireApiKey'
  | 'createEnrolmentToken'
  | 'listEnrolmentTokens'
  | 'findEnrolmentToken'
  | 'pruneTemporaryTokens'
  | 'revokeEnrolmentToken'
>;

function isValid({ usesLeft, expiresAt }: MemoryToken, at: number): boolean {
  return usesLeft > 0 && expiresAt > at;
}

export function accessMethods(connection: Connection, tables: Tables, makeSeed: () => Uint8Array): Access {
  const secret = (method: string, name: string, make: () => Uint8Array): Promise<Uint8Array> =>
    connection.transaction(method, async (tx) => {
      await tx.statement();
      await tx.lock('secret', [name], 'update');
      const kept = tables.secrets.get(name);
      if (kept) return new Uint8Array(kept);
      const made = make();
      tx.put(tables.secrets, name, made);
      return new Uint8Array(made);
    });
  return {
    clusterSecret: () => secret('clusterSecret', 'object-urls', makeSeed),
    gridKeySeed: (offered) => secret('gridKeySeed', 'grid-key', () => offered),
    createApiKey: (row, hash) =>
      connection.transaction('createApiKey', async (tx) => {
        await tx.statement();
        await tx.lock('api key', [hash, row.id].toSorted(), 'update');
        if (tables.apiKeys.has(hash) || [...tables.apiKeys.values()].some(({ id }) => id === row.id)) {
          throw new Error(`API key ${row.id} already exists.`);
        }
        tx.put(tables.apiKeys, hash, { ...row, name: storableText(row.name) });
      }),
    findApiKeys: (hashes) =>
      connection.read('findApiKeys', () => {
        const found = hashes.map((hash) => [hash, tables.apiKeys.get(hash)] as const);
        const sharing = (tenant: string) => tables.tenantPolicies.get(tenant)?.shareWork && { sharesWork: true as const };
        return new Map(
          found.flatMap(([hash, key]) => (key?.revokedAt === null ? [[hash, { ...key, ...sharing(key.tenant) }] as const] : [])),
        );
      }),
    findApiKey: (id) => connection.read('findApiKey', () => [...tables.apiKeys.values()].find((key) => key.id === id) ?? null),
    listApiKeys: () =>
      connection.read('listApiKeys', () =>
        [...tables.apiKeys.values()].map((key) => ({ ...key })).sort((a, b) => a.createdAt - b.createdAt || (a.id < b.id ? -1 : 1)),
      ),
    expireApiKey: (id, at) =>
      connection.transaction('expireApiKey', async (tx) => {
        await tx.statement();
        await tx.lock('api key', [id], 'update');
        const [hash, key] = [...tables.apiKeys].find(([, each]) => each.id === id && (each.expiresAt ?? 0) > at) ?? [];
        if (hash !== undefined && key !== undefined) tx.put(tables.apiKeys, hash, { ...key, expiresAt: at });
        return hash !== undefined;
      }),
    revokeApiKey: (id, at) =>
      connection.transaction('revokeApiKey', async (tx) => {
        await tx.statement();
        await tx.lock('api key', [id], 'update');
        for (const [hash, key] of tables.apiKeys) {
          if (key.id !== id || key.revokedAt !== null) continue;
          tx.put(tables.apiKeys, hash, { ...key, revokedAt: at });
          return true;
        }
        return false;
      }),
    createEnrolmentToken: ({
      hash,
      name,
      uses,
      createdAt,
      expiresAt,
      owner,
      temporary,
      trusted = false,
      builder = false,
      pools,
      issuedBy,
    }) =>
      connection.transaction('createEnrolmentToken', async (tx) => {
        await tx.statement();
        await tx.lock('token', [hash], 'update');
        if (tables.tokens.has(hash)) throw new Error('This enrolment token already exists.');
        const about = { name: storableText(name), principal: principalOf(hash, owner, temporary), trusted, builder, ...poolsField(pools) };
        tx.put(tables.tokens, hash, { hash, usesLeft: uses, createdAt, expiresAt, ...about, ...(issuedBy && { issuedBy }) });
      }),
    listEnrolmentTokens: (at) =>
      connection.read('listEnrolmentTokens', () =>
        [...tables.tokens.values()]
          .filter((token) => isValid(token, at))
          .map(tokenRow)
          .sort((a, b) => a.createdAt - b.createdAt || (a.hash < b.hash ? -1 : 1)),
      ),
    findEnrolmentToken: (hash) =>
      connection.read('findEnrolmentToken', () => {
        const token = tables.tokens.get(hash);
        return token === undefined ? null : tokenRow(token);
      }),
    pruneTemporaryTokens: (before) =>
      connection.transaction('pruneTemporaryTokens', async (tx) => {
        await tx.statement();
        for (const [hash, token] of tables.tokens)
          if (isTemporary(token.principal) && token.expiresAt < before) tx.remove(tables.tokens, hash);
      }),
    revokeEnrolmentToken: (hash, at) =>
      connection.transaction('revokeEnrolmentToken', async (tx) => {
        await tx.statement();
        await tx.lock('token', [hash], 'update');
        const token = tables.tokens.get(hash);
        if (!token || !isValid(token, at)) return false;
        tx.set(token, { usesLeft: 0 });
        return true;
      }),
  };
}

function tokenRow({ builder: _builder, ...row }: MemoryToken): Omit<MemoryToken, 'builder'> {
  return row;
}
